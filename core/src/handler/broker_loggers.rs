//! The resource type BROKER_LOGGER (KIP-412): the log levels of one node. A change is not stored, and needs no controller.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{
    bodies::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    errors::ErrorCode,
};
use tracing::level_filters::LevelFilter;

/// The logger whose level applies to all that have none.
pub const ROOT_LOGGER: &str = "root";

const SET: i8 = 0;
const DELETE: i8 = 1;

/// The loggers of the process.
pub trait Loggers: Send + Sync {
    /// Returns the effective level of each logger, including [`ROOT_LOGGER`].
    fn levels(&self) -> BTreeMap<String, LevelFilter>;

    /// Sets the level of a logger. With `None` it inherits that of its parent.
    fn set_level(&self, logger: &str, level: Option<LevelFilter>);
}

pub(super) type LoggerError = (ErrorCode, String);

/// Applies all changes of a resource, or none.
pub(super) fn alter(
    loggers: &dyn Loggers,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), LoggerError> {
    let known: BTreeSet<String> = loggers.levels().into_keys().collect();
    let mut changes = BTreeMap::new();
    for config in &resource.configs {
        let name = config.name.as_str();
        if !known.contains(name) {
            let message = format!("there is no logger '{name}': describe the loggers for their names");
            return Err((ErrorCode::INVALID_CONFIG, message));
        }
        if changes.insert(name, new_level(config)?).is_some() {
            return Err((ErrorCode::INVALID_REQUEST, format!("logger '{name}' is changed twice")));
        }
    }
    if !validate_only {
        changes.into_iter().for_each(|(name, level)| loggers.set_level(name, level));
    }
    Ok(())
}

fn new_level(config: &AlterableConfig) -> Result<Option<LevelFilter>, LoggerError> {
    let invalid = |message: &str| Err((ErrorCode::INVALID_REQUEST, message.to_owned()));
    match (config.config_operation, config.value.as_deref()) {
        (SET, Some(level)) => parse_level(level).map(Some),
        (SET, None) => invalid("a level cannot be null"),
        (DELETE, _) if config.name.as_str() == ROOT_LOGGER => invalid("the root logger needs a level"),
        (DELETE, _) => Ok(None),
        _ => invalid("a level can only be set or deleted"),
    }
}

fn parse_level(name: &str) -> Result<LevelFilter, LoggerError> {
    match name {
        "TRACE" => Ok(LevelFilter::TRACE),
        "DEBUG" => Ok(LevelFilter::DEBUG),
        "INFO" => Ok(LevelFilter::INFO),
        "WARN" => Ok(LevelFilter::WARN),
        "ERROR" => Ok(LevelFilter::ERROR),
        // A fatal error is printed at every level.
        "FATAL" | "OFF" => Ok(LevelFilter::OFF),
        _ => Err((
            ErrorCode::INVALID_CONFIG,
            "the levels are TRACE, DEBUG, INFO, WARN, ERROR and OFF".to_owned(),
        )),
    }
}
