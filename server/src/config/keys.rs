//! All keys of a configuration file: the broker's, which DescribeConfigs returns too, and the consensus backends'.

use quorate_core::metadata::configs::{self, ConfigScope, Key, Kind, keys};

use super::{consensus_keys, secrets};

/// The prefix of the consensus backends' keys.
pub(crate) const BACKEND_PREFIX: &str = "consensus.";

/// Keys that are valid in the configuration file alone.
const FILE_KEYS: &[Key] = &[Key {
    name: "config.providers.*",
    kind: Kind::Text,
    default: None,
    scope: ConfigScope::ReadOnly,
    doc: "The class of a provider that config.providers names (NAME.class), and its parameters (NAME.param.*).",
}];

/// All keys, the broker's first.
pub(crate) fn all() -> impl Iterator<Item = &'static Key> {
    configs::broker_keys().chain(FILE_KEYS).chain(consensus_keys::KEYS)
}

/// The key of this name, also with the prefix of a listener or a backend, or the longest pattern that matches it.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    if let Some((_, Some(common))) = consensus_keys::split_named(name) {
        return if common.starts_with(consensus_keys::NAMED) { None } else { find(&common) };
    }
    let longest = |key: &&'static Key| key.name.len();
    all()
        .find(|key| key.name == name)
        .or_else(|| configs::listener_key(name).map(|(_, key)| key))
        .or_else(|| all().filter(|key| matches_pattern(key, name)).max_by_key(longest))
}

fn matches_pattern(key: &Key, name: &str) -> bool {
    let rest = key.name.strip_suffix('*').and_then(|beginning| name.strip_prefix(beginning));
    rest.is_some_and(|rest| !rest.is_empty())
}

/// The message for an unknown key, with the most similar one.
pub(crate) fn unknown(name: &str) -> String {
    let shown = secrets::shown_key(name);
    let bare = [".ssl.", ".sasl."].iter().filter_map(|family| shown.rfind(family)).max();
    let (prefix, bare) =
        shown.split_at(bare.filter(|_| shown.starts_with(configs::LISTENER_PREFIX)).map_or(0, |at| at + 1));
    let near = match consensus_keys::split_named(&shown) {
        Some((backend, Some(common))) => nearest(&common)
            .and_then(|near| near.strip_prefix(BACKEND_PREFIX))
            .map(|near| format!("{}{backend}.{near}", consensus_keys::NAMED)),
        _ => nearest(bare).map(|near| format!("{prefix}{near}")),
    };
    let hint = near.map(|near| format!("; did you mean '{near}'?"));
    format!("unknown key '{shown}'{}", hint.unwrap_or_default())
}

/// Keys whose absence puts records at risk. Each is followed by the keys that can take its place.
const PROTECTIONS: [&[&str]; 14] = [
    &[keys::AUTHORIZER_CLASS_NAME.key.name],
    &[keys::CONSENSUS.key.name],
    &[keys::CONTROLLER_QUORUM_VOTERS.key.name],
    &[keys::DEFAULT_REPLICATION_FACTOR.key.name],
    &[keys::DELETE_TOPIC_ENABLE.key.name],
    &[keys::LISTENER_SECURITY_PROTOCOL_MAP.key.name],
    &[keys::LOG_CLEANUP_POLICY.key.name],
    &[keys::LOG_DIRS.key.name, keys::LOG_DIR.key.name],
    &[
        keys::LOG_RETENTION_HOURS.key.name,
        keys::LOG_RETENTION_MINUTES.key.name,
        keys::LOG_RETENTION_MS.key.name,
    ],
    &[keys::LOG_RETENTION_MINUTES.key.name, keys::LOG_RETENTION_MS.key.name],
    &[keys::LOG_RETENTION_MS.key.name],
    &[keys::METADATA_LOG_DIR.key.name],
    &[keys::MIN_INSYNC_REPLICAS.key.name],
    &[keys::OFFSETS_TOPIC_REPLICATION_FACTOR.key.name],
];

/// Returns true if ignoring an unknown key could put records at risk: it is a misspelling of one that protects them and is not
/// set, or has a prefix of Quorate's own keys.
pub(crate) fn is_unsafe_to_ignore(name: &str, is_set: impl Fn(&str) -> bool) -> bool {
    [BACKEND_PREFIX, "quorate."].iter().any(|prefix| normalized(name).starts_with(prefix))
        || misspells_protection(name, is_set)
}

/// Returns true if an unknown key resembles one of [`PROTECTIONS`] that is not set.
pub(super) fn misspells_protection(name: &str, is_set: impl Fn(&str) -> bool) -> bool {
    let name = normalized(name);
    // Some container images have variables such as `KAFKA_CFG_LOG_DIRS`.
    let name = name.strip_prefix("cfg.").unwrap_or(&name);
    let missing = PROTECTIONS.into_iter().filter(|keys| !keys.iter().any(|key| is_set(key)));
    configs::nearest(name, 0, missing.filter_map(|keys| keys.first().copied())).is_some()
}

pub(super) fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}

/// Ignores case and the kind of separators. A missing unit, as in `log.retention`, is the smallest difference.
fn nearest(name: &str) -> Option<&'static str> {
    let name = normalized(name);
    let names = || all().map(|key| key.name);
    let adds_unit = |known: &&str| matches!(known.strip_prefix(name.as_str()), Some(".ms" | ".bytes"));
    names().find(adds_unit).or_else(|| configs::nearest(&name, name.len() / 3, names()))
}
