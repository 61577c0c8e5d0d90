//! All keys of a configuration file: the broker's, which DescribeConfigs returns too, and the consensus backends'.

use quorate_core::metadata::configs::{self, ConfigScope, Key, Kind};

use super::consensus_keys;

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

/// The key of this name, or the longest pattern that matches it.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    let longest = |key: &&'static Key| key.name.len();
    all()
        .find(|key| key.name == name)
        .or_else(|| all().filter(|key| matches_pattern(key, name)).max_by_key(longest))
}

fn matches_pattern(key: &Key, name: &str) -> bool {
    let rest = key.name.strip_suffix('*').and_then(|beginning| name.strip_prefix(beginning));
    rest.is_some_and(|rest| !rest.is_empty())
}

/// The message for an unknown key, with the most similar one.
pub(crate) fn unknown(name: &str) -> String {
    let hint = nearest(name).map(|near| format!("; did you mean '{near}'?"));
    format!("unknown key '{name}'{}", hint.unwrap_or_default())
}

/// Returns true if ignoring an unknown key could put records at risk: it is a misspelling of one that protects them and is not
/// set, or has a prefix of Quorate's own keys.
pub(crate) fn is_unsafe_to_ignore(name: &str, is_set: impl Fn(&str) -> bool) -> bool {
    const PROTECTIONS: [&str; 9] = [
        "authorizer.class.name",
        "consensus",
        "controller.quorum.voters",
        "default.replication.factor",
        "listener.security.protocol.map",
        "log.dirs",
        "metadata.log.dir",
        "min.insync.replicas",
        "offsets.topic.replication.factor",
    ];
    let name = normalized(name);
    let is_missing = |key: &&str| !(is_set(key) || *key == "log.dirs" && is_set("log.dir"));
    [BACKEND_PREFIX, "quorate."].iter().any(|prefix| name.starts_with(prefix))
        || configs::nearest(&name, 0, PROTECTIONS.into_iter().filter(is_missing)).is_some()
}

fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}

/// Ignores case and the kind of separators. A missing unit, as in `log.retention`, is the smallest difference.
fn nearest(name: &str) -> Option<&'static str> {
    let name = normalized(name);
    let names = || all().map(|key| key.name);
    let adds_unit = |known: &&str| matches!(known.strip_prefix(name.as_str()), Some(".ms" | ".bytes"));
    names().find(adds_unit).or_else(|| configs::nearest(&name, name.len() / 3, names()))
}
