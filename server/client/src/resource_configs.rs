//! Reads and changes the configs of the cluster, and of brokers, topics and groups.

use std::{collections::BTreeMap, fmt};

use quorate_metadata::{
    command::ConfigOperation,
    configs::{
        Source,
        resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
    },
};
use quorate_protocol::{
    bodies::{
        DescribeClusterRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest, RequestBody,
        describe_configs_response::DescribeConfigsResourceResult,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text,
    },
    errors::ErrorCode,
};

pub use crate::released::resource_configs::*;
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, configs_request, endpoint, error_text},
    terminal::{shell::quoted, table::list},
};

/// The endpoint type of DescribeCluster for the listeners of the controllers (KIP-919).
pub(crate) const CONTROLLER_ENDPOINTS: i8 = 2;

/// In the order of their precedence.
const SOURCES: [(Source, &str); 8] = [
    (Source::Topic, "topic"),
    (Source::Group, "group"),
    (Source::ClientMetrics, "subscription"),
    (Source::BrokerLogger, "logger"),
    (Source::DynamicBroker, "broker"),
    (Source::DynamicCluster, "cluster"),
    (Source::StaticBroker, "broker file"),
    (Source::Default, "default"),
];

/// An owner of configs. It is displayed as the subject of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resource {
    /// The dynamic configs of all brokers.
    Cluster,
    Broker(i32),
    /// The log levels of a node.
    Logger(i32),
    Topic(String),
    Group(String),
    /// A subscription to the metrics of clients (KIP-714).
    ClientMetrics(String),
}

impl Resource {
    /// The flag of `quorate config` that selects the resource, after a space.
    pub fn flags(&self) -> String {
        let (flag, name) = (self.type_name().replace('_', "-"), self.name());
        match self {
            Self::Cluster => String::new(),
            _ if name.starts_with('-') => format!(" --{flag}={}", quoted(name)),
            _ => format!(" --{flag} {}", quoted(name)),
        }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Broker(_) => "broker",
            Self::Logger(_) => "logger",
            Self::Topic(_) => "topic",
            Self::Group(_) => "group",
            Self::ClientMetrics(_) => "client_metrics",
        }
    }

    /// The name in requests, which is empty for the cluster.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Cluster => String::new(),
            Self::Broker(node) | Self::Logger(node) => node.to_string(),
            Self::Topic(name) | Self::Group(name) | Self::ClientMetrics(name) => name.clone(),
        }
    }

    /// Kafka's resource type, and the source of the values that the resource sets itself.
    fn codes(&self) -> (i8, Source) {
        match self {
            Self::Cluster => (BROKER, Source::DynamicCluster),
            Self::Broker(_) => (BROKER, Source::DynamicBroker),
            Self::Logger(_) => (BROKER_LOGGER, Source::BrokerLogger),
            Self::Topic(_) => (TOPIC, Source::Topic),
            Self::Group(_) => (GROUP, Source::Group),
            Self::ClientMetrics(_) => (CLIENT_METRICS, Source::ClientMetrics),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => write!(formatter, "the cluster"),
            Self::Broker(node) => write!(formatter, "broker {node}"),
            Self::Logger(node) => write!(formatter, "the loggers of node {node}"),
            Self::Topic(name) => write!(formatter, "topic '{name}'"),
            Self::Group(name) => write!(formatter, "group '{name}'"),
            Self::ClientMetrics(name) => write!(formatter, "subscription '{name}'"),
        }
    }
}

/// The effective value of a key, at the node that has responded.
#[derive(Clone, Debug)]
pub struct Config {
    pub key: String,
    /// `None` if the key has no value, or a secret one.
    pub value: Option<String>,
    pub is_sensitive: bool,
    /// Only a restart changes the value.
    pub is_read_only: bool,
    /// The resource sets the value itself.
    pub is_override: bool,
    /// The broker key that provides the value, if it has another name.
    pub broker_key: Option<String>,
    pub documentation: String,
    source: i8,
}

impl Config {
    /// Names the place where the value is set.
    pub fn source(&self) -> &'static str {
        SOURCES.get(self.precedence()).map_or("unknown", |(_, name)| name)
    }

    /// Returns true if the value is set nowhere.
    pub fn is_default(&self) -> bool {
        self.source == Source::Default as i8
    }

    fn precedence(&self) -> usize {
        SOURCES.iter().position(|(source, _)| *source as i8 == self.source).unwrap_or(SOURCES.len())
    }

    fn new(described: &DescribeConfigsResourceResult, resource: &Resource) -> Self {
        // The cluster's values are those of a broker, without its own.
        let applies = |source| *resource != Resource::Cluster || source != Source::DynamicBroker as i8;
        let synonym = described.synonyms.iter().find(|synonym| applies(synonym.source));
        let (value, source) = match synonym {
            _ if applies(described.config_source) => (described.value.as_deref(), described.config_source),
            Some(synonym) => (synonym.value.as_deref(), synonym.source),
            None => (None, Source::Default as i8),
        };
        let other_key = synonym.filter(|synonym| synonym.name != described.name);
        Self {
            key: described.name.to_string(),
            value: value.filter(|_| !described.is_sensitive).map(str::to_owned),
            is_sensitive: described.is_sensitive,
            is_read_only: described.read_only,
            is_override: source == resource.codes().1 as i8,
            broker_key: other_key.map(|synonym| synonym.name.to_string()),
            documentation: described.documentation.as_deref().unwrap_or_default().to_owned(),
            source,
        }
    }
}

/// Returns all configs of a resource, by the precedence of their sources and then by key. The cluster has only those that
/// are set.
pub async fn describe(cluster: &mut ClusterClient, resource: &Resource) -> Result<Vec<Config>, AttemptError> {
    Listener::Broker.describe(cluster, resource, false).await.map(|(_, configs)| configs)
}

/// Applies all changes or none. A key without a value is deleted, so that the resource inherits it.
pub async fn try_alter(
    cluster: &mut ClusterClient,
    resource: &Resource,
    changes: &[(&str, Option<&str>)],
) -> Result<(), Error> {
    Listener::Broker.alter(cluster, resource, changes).await
}

/// Returns the groups that have configs, and the subscriptions to metrics.
pub(crate) async fn configured(cluster: &mut ClusterClient) -> Result<Vec<Resource>, AttemptError> {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP, CLIENT_METRICS]);
    let mut response = cluster.send(&request).await?;
    AttemptError::check(ErrorCode(response.error_code), "the resources with configs", None)?;
    response.config_resources.sort_by_cached_key(|one| (-one.resource_type, one.resource_name.to_string()));
    let resources = response.config_resources.iter().map(|one| match one.resource_type {
        GROUP => Resource::Group(one.resource_name.to_string()),
        _ => Resource::ClientMetrics(one.resource_name.to_string()),
    });
    Ok(resources.collect())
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

/// The kind of listener that the bootstrap addresses of a client belong to. That of a controller does not serve Metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listener {
    Broker,
    Controller,
}

impl Listener {
    /// As [`describe`]. `with_defaults` adds the keys that the cluster does not set. Those have the values of one node, whose id
    /// is returned too.
    pub(crate) async fn describe(
        self,
        cluster: &mut ClusterClient,
        resource: &Resource,
        with_defaults: bool,
    ) -> Result<(Option<i32>, Vec<Config>), AttemptError> {
        let mut defaults_node = None;
        if with_defaults && *resource == Resource::Cluster {
            let ready = self.nodes(cluster).await?.into_iter().find(|(_, address)| address.is_some());
            let (node, _) = ready.ok_or_else(|| AttemptError::retriable("no broker is ready"))?;
            defaults_node = Some(node);
        }
        let requested = &defaults_node.map_or_else(|| resource.clone(), Resource::Broker);
        let request = configs_request(requested.codes().0, [requested.name()], None)
            .with_include_synonyms(true)
            .with_include_documentation(true);
        let response = match requested {
            Resource::Broker(node) | Resource::Logger(node) => self.send_to(cluster, *node, &request).await?,
            _ => cluster.send(&request).await?,
        };
        let mut configs = Vec::new();
        for result in response.results {
            let error = ErrorCode(result.error_code);
            if let (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Resource::Topic(name)) = (error, requested) {
                if self == Self::Controller {
                    return Err(AttemptError::Fatal(error_text(error, &resource.to_string(), None)));
                }
                // This ends the retries, unless the broker only lags behind the creation.
                cluster.topic(name, false).await?;
            }
            AttemptError::check(error, &resource.to_string(), result.error_message.as_deref())?;
            configs.extend(result.configs.iter().map(|config| Config::new(config, resource)));
        }
        configs.sort_unstable_by(|a, b| (a.precedence(), &a.key).cmp(&(b.precedence(), &b.key)));
        Ok((defaults_node, configs))
    }

    pub(crate) async fn alter(
        self,
        cluster: &mut ClusterClient,
        resource: &Resource,
        changes: &[(&str, Option<&str>)],
    ) -> Result<(), Error> {
        let changes = config_changes(resource.codes().0, &resource.name(), changes);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![changes]);
        let subject = resource.to_string();
        let altered = cluster.with_retries(async |cluster| {
            let response = match *resource {
                Resource::Logger(node) => self.send_to(cluster, node, &request).await?,
                // A running broker validates its own configs in Kafka, and reloads its key stores.
                Resource::Broker(node)
                    if self.nodes(cluster).await?.get(&node).is_some_and(Option::is_some) =>
                {
                    self.send_to(cluster, node, &request).await?
                }
                _ => cluster.send_to_controller(&request).await?,
            };
            response.responses.iter().try_for_each(|result| match ErrorCode(result.error_code) {
                // Unlike a broker, the controller does not lag.
                error @ ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                    Err(AttemptError::Fatal(error_text(error, &subject, None)))
                }
                error => AttemptError::check(error, &subject, result.error_message.as_deref()),
            })
        });
        altered.await
    }

    /// Returns the controllers or the registered brokers, with the address of each that is not fenced.
    async fn nodes(self, cluster: &mut ClusterClient) -> Result<BTreeMap<i32, Option<String>>, AttemptError> {
        let request = match self {
            Self::Broker => {
                cluster.brokers().await?;
                DescribeClusterRequest::default().with_include_fenced_brokers(true)
            }
            Self::Controller => DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS),
        };
        let response = cluster.send_describe_cluster(request).await?;
        AttemptError::check(ErrorCode(response.error_code), "the nodes", response.error_message.as_deref())?;
        let nodes = response.brokers.iter();
        Ok(nodes
            .map(|node| (node.broker_id.0, (!node.is_fenced).then(|| endpoint(&node.host, node.port))))
            .collect())
    }

    async fn send_to<R: RequestBody>(
        self,
        cluster: &mut ClusterClient,
        node: i32,
        request: &R,
    ) -> Result<R::Response, AttemptError> {
        let nodes = self.nodes(cluster).await?;
        let known = list(nodes.keys());
        match (nodes.get(&node), self) {
            (Some(Some(endpoint)), _) => {
                let client = cluster.connect(node, endpoint).await?;
                cluster.call(node, &client, client.call(request, REQUEST_TIMEOUT)).await
            }
            (Some(None), _) => Err(AttemptError::Retriable(format!("broker {node} is not running"))),
            _ if nodes.is_empty() => Err(AttemptError::Retriable("no broker is ready".to_owned())),
            (None, Self::Broker) => Err(AttemptError::Fatal(format!(
                "node {node} is not among the brokers ({known}): check its node.id, or reach a controller with \
                 --bootstrap-controller"
            ))),
            (None, Self::Controller) => Err(AttemptError::Fatal(format!(
                "node {node} is not among the controllers ({known}): reach a broker with --bootstrap-server"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::bodies::describe_configs_response::DescribeConfigsSynonym;

    use super::*;

    fn described(values: &[(Source, &str)]) -> DescribeConfigsResourceResult {
        let synonym = |&(source, value): &(Source, &str)| {
            DescribeConfigsSynonym::default().with_source(source as i8).with_value(Some(text(value)))
        };
        DescribeConfigsResourceResult::default()
            .with_config_source(values[0].0 as i8)
            .with_value(Some(text(values[0].1)))
            .with_synonyms(values.iter().map(synonym).collect())
    }

    #[test]
    fn the_value_of_one_broker_is_not_that_of_the_cluster() {
        let both = described(&[(Source::DynamicBroker, "1"), (Source::DynamicCluster, "2")]);
        let view = |described, resource| {
            let config = Config::new(described, &resource);
            (config.value.clone(), config.source(), config.is_override)
        };
        assert_eq!(view(&both, Resource::Broker(1)), (Some("1".to_owned()), "broker", true));
        assert_eq!(view(&both, Resource::Cluster), (Some("2".to_owned()), "cluster", true));
        let own = described(&[(Source::DynamicBroker, "1")]);
        assert_eq!(view(&own, Resource::Cluster), (None, "default", false));
    }

    #[test]
    fn a_secret_is_dropped_even_if_a_broker_sends_it() {
        let secret = described(&[(Source::StaticBroker, "password")]).with_is_sensitive(true);
        assert_eq!(Config::new(&secret, &Resource::Broker(1)).value, None);
    }

    #[test]
    fn a_name_stays_the_value_of_its_flag() {
        let flags = |name: &str| Resource::Group(name.to_owned()).flags();
        assert_eq!(["a b", "-g"].map(flags), [" --group 'a b'", " --group=-g"]);
    }
}
