//! The arguments of `quorate config`.

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};

use super::cluster::ClusterArgs;
use crate::resource_configs::{Listener, Resource};

#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ConfigCommand {
    /// List the configs that are set, with their values and sources.
    List(ConfigListArgs),
    /// Print the values and sources of some configs.
    Get(ConfigKeysArgs),
    /// Set configs without a restart: all of them, or none.
    Set(ConfigSetArgs),
    /// Delete configs, so that the value of the next source applies.
    Delete(ConfigKeysArgs),
    /// List the groups that have configs, and the subscriptions to client metrics.
    Resources(ClusterArgs),
}

#[derive(Args, Debug)]
pub struct ConfigListArgs {
    /// Also list the configs that have their defaults
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) target: ConfigTarget,
}

#[derive(Args, Debug)]
pub struct ConfigKeysArgs {
    /// The keys of the configs, or the names of loggers
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<String>,
    #[command(flatten)]
    pub(crate) target: ConfigTarget,
}

#[derive(Args, Debug)]
pub struct ConfigSetArgs {
    /// One argument for each config. A value may contain commas and equals signs
    #[arg(value_name = "KEY=VALUE", required = true)]
    pub(crate) configs: Vec<String>,
    #[command(flatten)]
    pub(crate) target: ConfigTarget,
}

#[derive(Args, Debug)]
pub(crate) struct ConfigTarget {
    /// The configs of one broker [default: those of the cluster, which apply to all brokers]
    #[arg(long, value_name = "ID", group = "resource", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    /// The configs of a consumer, share or streams group, which need not exist yet
    #[arg(long, value_name = "GROUP", group = "resource", value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// The configs of a topic
    #[arg(long, value_name = "TOPIC", group = "resource", value_parser = NonEmptyStringValueParser::new())]
    topic: Option<String>,
    /// The log levels of a node, until it restarts
    #[arg(long, value_name = "ID", group = "resource", value_parser = clap::value_parser!(i32).range(0..))]
    logger: Option<i32>,
    /// The configs of a subscription to the metrics of clients. It exists while it has one
    #[arg(long, value_name = "NAME", group = "resource", value_parser = NonEmptyStringValueParser::new())]
    client_metrics: Option<String>,
    /// Connect to controller listeners instead of brokers: a comma-separated list
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "bootstrap_server")]
    bootstrap_controller: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ConfigTarget {
    pub(crate) fn resource(&self) -> Resource {
        let node = self.broker.map(Resource::Broker).or(self.logger.map(Resource::Logger));
        node.or_else(|| self.group.clone().map(Resource::Group))
            .or_else(|| self.topic.clone().map(Resource::Topic))
            .or_else(|| self.client_metrics.clone().map(Resource::ClientMetrics))
            .unwrap_or(Resource::Cluster)
    }

    pub(crate) fn listener(&self) -> Listener {
        if self.bootstrap_controller.is_some() { Listener::Controller } else { Listener::Broker }
    }

    /// As [`ClusterArgs::flags`].
    pub(crate) fn cluster_flags(&self) -> String {
        let flags = self.cluster().flags();
        match self.listener() {
            Listener::Broker => flags,
            Listener::Controller => flags.replacen(" -b ", " --bootstrap-controller ", 1),
        }
    }

    pub(crate) fn cluster(&self) -> ClusterArgs {
        let mut cluster = self.cluster.clone();
        cluster.bootstrap_server = self.bootstrap_controller.clone().or(cluster.bootstrap_server);
        cluster
    }
}
