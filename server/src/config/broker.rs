//! Converts the server's configuration to the broker's.

use std::collections::BTreeMap;

use quorate_core::{
    broker::config::{BrokerConfig, ClusterDefaults, ListenerConfig, Timings},
    ids::NodeId,
    metadata::{
        configs::{Values, keys},
        generation::Generation,
        image::DurabilityLevel,
    },
};

use super::{consensus_keys, server_config::ServerConfig};

/// Elections must follow the same configs on every node, so these become cluster-wide defaults in the metadata when the
/// cluster is bootstrapped. Any other topic config comes from the broker's own file unless it is set for the cluster.
const ELECTION_CONFIGS: [&str; 2] =
    [keys::MIN_INSYNC_REPLICAS.key.name, keys::UNCLEAN_LEADER_ELECTION_ENABLE.key.name];

/// The keys with this prefix exist only for the whole cluster.
const BALANCER_PREFIX: &str = "quorate.balancer.";

impl ServerConfig {
    pub(crate) fn broker_config(&self) -> BrokerConfig {
        let listeners = self.listeners.iter().map(|listener| ListenerConfig {
            name: listener.name.clone(),
            protocol: self.security.protocol(&listener.name),
            purpose: listener.purpose,
        });
        BrokerConfig {
            node: self.node,
            roles: self.roles,
            listeners: listeners.collect(),
            inter_broker_listener: self.inter_broker_listener.clone(),
            voters: self.voter_addresses(),
            has_backend_listeners: self
                .consensus
                .resolve(&self.consensus.name)
                .option(consensus_keys::PEERS)
                .is_some(),
            rack: self.rack.clone(),
            log_dirs: self.log_dirs.clone(),
            metadata_dir: self.metadata_dir.clone(),
            backend: self.consensus.name.clone(),
            bootstrap: self.cluster_defaults(),
            file: self.file.clone(),
            timings: Timings::read(Values::of(&self.file)),
        }
    }

    pub(crate) fn voter_addresses(&self) -> BTreeMap<NodeId, String> {
        self.voters.iter().map(|(node, endpoint)| (*node, endpoint.to_string())).collect()
    }

    /// The voters with which a generation began, and this controller, which a backend expects among them also before it is
    /// added. The configured addresses have precedence: they may have changed since.
    pub(crate) fn first_voters(&self, record: Option<&Generation>) -> BTreeMap<NodeId, String> {
        let mut configured = self.voter_addresses();
        let Some(record) = record else { return configured };
        configured.retain(|node, _| *node == self.node || record.voters.contains_key(node));
        record.voters.clone().into_iter().chain(configured).collect()
    }

    fn cluster_defaults(&self) -> ClusterDefaults {
        let replicated = Values::of(&self.file).get(keys::QUORATE_DURABILITY) == "replicated";
        let configs = self.file.iter().filter(|(name, _)| {
            ELECTION_CONFIGS.contains(&name.as_str()) || name.starts_with(BALANCER_PREFIX)
        });
        ClusterDefaults {
            durability: if replicated { DurabilityLevel::Replicated } else { DurabilityLevel::Synced },
            defaults: configs.map(|(name, value)| (name.clone(), value.clone())).collect(),
        }
    }
}
