//! The configs of a topic.

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    resource_configs::{self, Config, Resource},
};

/// The effective value of a key, at the broker that has responded.
#[derive(Debug)]
pub struct TopicConfig {
    pub key: String,
    pub value: String,
    /// The broker key that provides the value, if it has another name.
    pub broker_key: Option<String>,
    pub documentation: String,
    source: &'static str,
    is_override: bool,
}

impl TopicConfig {
    /// Returns true if the topic sets the value itself.
    pub fn is_override(&self) -> bool {
        self.is_override
    }

    /// Names the place where the value is set.
    pub fn source(&self) -> &'static str {
        self.source
    }

    fn new(config: Config) -> Self {
        Self {
            source: config.source(),
            is_override: config.is_override,
            key: config.key,
            value: config.value.unwrap_or_default(),
            broker_key: config.broker_key,
            documentation: config.documentation,
        }
    }
}

/// Splits `key=value`. The value may be empty, or contain `=`.
pub fn parse_config(assignment: &str) -> Result<(&str, &str), String> {
    assignment.split_once('=').ok_or_else(|| format!("'{assignment}' is not key=value"))
}

/// Returns all configs of a topic, by the precedence of their sources and then by key.
pub async fn describe_configs(
    cluster: &mut ClusterClient,
    name: &str,
) -> Result<Vec<TopicConfig>, AttemptError> {
    let configs = resource_configs::describe(cluster, &Resource::Topic(name.to_owned())).await?;
    Ok(configs.into_iter().map(TopicConfig::new).collect())
}

/// Applies all changes or none. A key without a value is deleted, so that the topic inherits it.
pub async fn try_alter_configs(
    cluster: &mut ClusterClient,
    name: &str,
    changes: &[(&str, Option<&str>)],
) -> Result<(), Error> {
    resource_configs::try_alter(cluster, &Resource::Topic(name.to_owned()), changes).await
}
