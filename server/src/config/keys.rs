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

/// The key that differs from `name` in two characters at most, apart from case and from `_` and `-` instead of `.`, or that has
/// another unit: `log.retention` instead of `log.retention.ms`.
pub(crate) fn near_miss(name: &str) -> Option<&'static str> {
    let name = normalized(name);
    let names = || all().map(|key| key.name);
    let lacks_unit = |known: &&str| {
        known.strip_prefix(name.as_str()).is_some_and(|rest| [".ms", ".bytes"].contains(&rest))
    };
    configs::nearest(&name, 2, names()).or_else(|| names().find(lacks_unit))
}

/// The hint "; did you mean …?" with the key nearest to an unknown name; empty if none is near.
pub(crate) fn suggestion(name: &str) -> String {
    configs::nearest(&normalized(name), name.len() / 3, all().map(|key| key.name))
        .map_or_else(String::new, |near| format!("; did you mean '{near}'?"))
}

fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}
