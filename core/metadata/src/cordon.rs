//! Cordoned log directories (KIP-1066), which get no new replicas. A broker is cordoned if all of its directories are.
//!
//! The dynamic config `cordoned.log.dirs` of a broker overrides that of its file. To evaluate and validate it, also for a
//! stopped broker, the controller needs the paths of `log.dirs` and the value of the file. A registration has both among its
//! features, which all releases store unchanged, so that cordons do not depend on the metadata version.

use std::path::{Path, PathBuf};

use quorate_consensus::ids::NodeId;

use super::{
    configs::{Configs, Values, items, keys::CORDONED_LOG_DIRS},
    image::{BrokerRegistration, Image},
};

/// The value that cordons all log directories.
pub const ALL: &str = "*";

/// Precedes the path of a log directory in the name of a feature.
const FEATURE_PREFIX: &str = "quorate.log.dir:";

/// Returns a feature for each log directory, with its highest level: 1 if the config file cordons it, else 0.
pub fn features(log_dirs: &[PathBuf], file: &Configs) -> Vec<(String, i16)> {
    let value = Values::of(file).get(CORDONED_LOG_DIRS);
    let feature =
        |path: &PathBuf| (format!("{FEATURE_PREFIX}{}", path.display()), includes(&value, path).into());
    log_dirs.iter().map(feature).collect()
}

/// Iterates over the log directories of a broker, and whether its file cordons each. Earlier releases register none.
pub fn log_dirs(broker: &BrokerRegistration) -> impl Iterator<Item = (&str, bool)> {
    broker.features.iter().filter_map(|(name, (_, max))| Some((name.strip_prefix(FEATURE_PREFIX)?, *max > 0)))
}

/// Returns whether a value of `cordoned.log.dirs` includes a log directory.
#[must_use]
pub fn includes(value: &str, path: &Path) -> bool {
    items(value).into_iter().any(|item| item == ALL || Path::new(item) == path)
}

/// Returns whether a broker is registered, and all its log directories are cordoned.
#[must_use]
pub fn is_cordoned(image: &Image, node: NodeId) -> bool {
    let Some(broker) = image.brokers.get(&node) else { return false };
    let dynamic = image.broker_configs.get(&node).and_then(|configs| configs.get(CORDONED_LOG_DIRS.name));
    if log_dirs(broker).next().is_none() {
        return dynamic.is_some_and(|value| items(value).contains(&ALL));
    }
    log_dirs(broker).all(|(path, in_file)| dynamic.map_or(in_file, |value| includes(value, Path::new(path))))
}

/// Checks the items of a value of `cordoned.log.dirs`.
///
/// # Errors
/// The reason: `*` is not the only item, or an item is none of `log_dirs`.
pub fn check(items: &[&str], log_dirs: &[&Path]) -> Result<(), String> {
    if items.contains(&ALL) {
        let is_alone = items.iter().all(|item| *item == ALL);
        return if is_alone { Ok(()) } else { Err(format!("{ALL} must not be combined with other values")) };
    }
    let Some(unknown) = items.iter().find(|item| !log_dirs.contains(&Path::new(item))) else { return Ok(()) };
    let known: Vec<_> = log_dirs.iter().map(|path| path.display().to_string()).collect();
    Err(format!(
        "'{unknown:.300}' is not in the broker's log.dirs ({}): name one of them, or {ALL}",
        known.join(",")
    ))
}
