//! Checks changes of `cordoned.log.dirs`, and manual assignments to cordoned brokers.

use std::path::Path;

use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    Image,
    command::{ConfigChange, ConfigOperation},
    configs::{items, keys::CORDONED_LOG_DIRS},
    cordon,
    image::BrokerRegistration,
};
use quorate_protocol::errors::ErrorCode;

use super::RequestError;

/// Checks the brokers that are to get a new replica.
///
/// # Errors
/// Kafka's error for the first one that is cordoned.
pub fn check_uncordoned(image: &Image, mut nodes: impl Iterator<Item = NodeId>) -> Result<(), RequestError> {
    let Some(node) = nodes.find(|node| cordon::is_cordoned(image, *node)) else { return Ok(()) };
    let message = format!(
        "The manual partition assignment includes broker {node}, but all its log directories are cordoned."
    );
    Err(RequestError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
}

/// Returns the directories that the config file of a broker cordons.
pub(super) fn file_value(image: &Image, node: NodeId) -> Option<String> {
    let cordoned = cordon::log_dirs(image.brokers.get(&node)?).filter(|(_, in_file)| *in_file);
    Some(cordoned.map(|(path, _)| path).collect::<Vec<_>>().join(","))
}

/// Checks the value that results from changes of a broker's configs. Removing items is always possible.
pub(super) fn check_changes(
    image: &Image,
    node: NodeId,
    changes: &[ConfigChange],
) -> Result<(), RequestError> {
    let stored = image.broker_configs.get(&node).and_then(|configs| configs.get(CORDONED_LOG_DIRS.name));
    let before = stored.map(|value| items(value)).unwrap_or_default();
    let mut after = before.clone();
    for change in changes.iter().filter(|change| change.name == CORDONED_LOG_DIRS.name) {
        match change.operation() {
            ConfigOperation::Set | ConfigOperation::Delete => after = items(&change.value),
            ConfigOperation::Append => after.extend(items(&change.value)),
            ConfigOperation::Subtract => after.retain(|item| !items(&change.value).contains(item)),
        }
    }
    let is_extended = after.iter().any(|item| !before.contains(item));
    let Some(broker) = image.brokers.get(&node).filter(|_| is_extended) else { return Ok(()) };
    // As the active controller, such a node would ignore the cordon. As a broker, it places replicas in any directory.
    let ignores_it = |other: &BrokerRegistration| {
        cordon::log_dirs(other).next().is_none()
            && ((other.roles.controller && !other.fenced) || (other.node == node && after != [cordon::ALL]))
    };
    if let Some(old) = image.brokers.values().find(|other| ignores_it(other)) {
        let message = format!(
            "{} cannot be set, because node {} runs a release that would ignore it: upgrade that node.",
            CORDONED_LOG_DIRS.name, old.node
        );
        return Err(RequestError::new(ErrorCode::INVALID_CONFIG, message));
    }
    let log_dirs: Vec<_> = cordon::log_dirs(broker).map(|(path, _)| Path::new(path)).collect();
    cordon::check(&after, &log_dirs).map_err(|reason| {
        RequestError::new(ErrorCode::INVALID_REQUEST, format!("{}: {reason}.", CORDONED_LOG_DIRS.name))
    })
}
