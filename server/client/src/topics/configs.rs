//! The configs of a topic.

use quorate_metadata::{
    command::ConfigOperation,
    configs::{Source, resource_type::TOPIC},
};
use quorate_protocol::{
    bodies::{
        DescribeConfigsRequest, IncrementalAlterConfigsRequest,
        describe_configs_request::DescribeConfigsResource,
        describe_configs_response::DescribeConfigsResourceResult,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text,
    },
    errors::ErrorCode,
};

use crate::cluster::{AttemptError, ClusterClient, error_text};

const SOURCES: [(Source, &str); 5] = [
    (Source::Topic, "topic"),
    (Source::DynamicBroker, "broker"),
    (Source::DynamicCluster, "cluster"),
    (Source::StaticBroker, "broker file"),
    (Source::Default, "default"),
];

/// The effective value of a key, at the broker that has responded.
#[derive(Debug)]
pub struct TopicConfig {
    pub key: String,
    pub value: String,
    /// The broker key that provides the value, if it has another name.
    pub broker_key: Option<String>,
    pub documentation: String,
    source: i8,
}

impl TopicConfig {
    /// Returns true if the topic sets the value itself.
    pub fn is_override(&self) -> bool {
        self.source == Source::Topic as i8
    }

    /// Names the place where the value is set.
    pub fn source(&self) -> &'static str {
        SOURCES.iter().find(|(source, _)| *source as i8 == self.source).map_or("unknown", |(_, name)| name)
    }

    fn new(described: &DescribeConfigsResourceResult) -> Self {
        let synonym = described.synonyms.first().filter(|synonym| synonym.name != described.name);
        Self {
            key: described.name.to_string(),
            value: described.value.as_deref().unwrap_or_default().to_owned(),
            broker_key: synonym.map(|synonym| synonym.name.to_string()),
            documentation: described.documentation.as_deref().unwrap_or_default().to_owned(),
            source: described.config_source,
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
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true)
        .with_include_documentation(true);
    let mut configs = Vec::new();
    for result in cluster.send(&request).await?.results {
        let error = ErrorCode(result.error_code);
        if error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            // This ends the retries, unless the broker only lags behind the creation.
            cluster.topic(name, false).await?;
        }
        AttemptError::check(error, &format!("topic '{name}'"), result.error_message.as_deref())?;
        configs.extend(result.configs.iter().map(TopicConfig::new));
    }
    configs.sort_unstable_by(|a, b| (a.source, &a.key).cmp(&(b.source, &b.key)));
    Ok(configs)
}

/// Applies all changes or none. A key without a value is deleted, so that the topic inherits it.
pub async fn alter_configs(
    cluster: &mut ClusterClient,
    name: &str,
    changes: &[(&str, Option<&str>)],
) -> Result<(), String> {
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![config_changes(TOPIC, name, changes)]);
    let subject = format!("topic '{name}'");
    let altered = cluster.retry(async |cluster| {
        let results = cluster.send_to_controller(&request).await?.responses;
        results.iter().try_for_each(|result| match ErrorCode(result.error_code) {
            // Unlike a broker, the controller does not lag.
            error @ ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                Err(AttemptError::Fatal(error_text(error, &subject, None)))
            }
            error => AttemptError::check(error, &subject, result.error_message.as_deref()),
        })
    });
    altered.await
}

/// A resource of IncrementalAlterConfigs. A key without a value is deleted.
pub(crate) fn config_changes(kind: i8, name: &str, changes: &[(&str, Option<&str>)]) -> AlterConfigsResource {
    let configs = changes.iter().map(|&(key, value)| {
        let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(operation as i8)
            .with_value(value.map(text))
    });
    AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.collect())
}
