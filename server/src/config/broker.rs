//! Converts the server's configuration to the broker's.

use std::time::Duration;

use quorate_core::{
    broker::config::{BrokerConfig, ClusterDefaults, ListenerConfig, Timings},
    metadata::{command::SecurityProtocol, image::DurabilityLevel},
};

use super::server_config::ServerConfig;

const DURABILITY: &str = "quorate.durability";

/// Elections must follow the same configs on every node, so these become cluster-wide defaults in the metadata when the
/// cluster is bootstrapped. Any other topic config comes from the broker's own file unless it is set for the cluster.
const ELECTION_CONFIGS: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];

impl ServerConfig {
    pub(crate) fn broker_config(&self) -> BrokerConfig {
        let listeners = self.listeners.iter().map(|listener| ListenerConfig {
            name: listener.name.clone(),
            // The configuration permits no other yet.
            protocol: SecurityProtocol::Plaintext,
            purpose: listener.purpose,
        });
        let voters = self.voters.iter().map(|(node, endpoint)| (*node, endpoint.to_string()));
        BrokerConfig {
            node: self.node,
            roles: self.roles,
            listeners: listeners.collect(),
            inter_broker_listener: self.inter_broker_listener.clone(),
            voters: voters.collect(),
            has_backend_listeners: self.consensus.options.contains_key("consensus.peers"),
            rack: self.rack.clone(),
            log_dirs: self.log_dirs.clone(),
            metadata_dir: self.metadata_dir.clone(),
            backend: self.consensus.name.clone(),
            bootstrap: self.cluster_defaults(),
            file: self.file.clone(),
            timings: self.timings(),
        }
    }

    fn cluster_defaults(&self) -> ClusterDefaults {
        let replicated = self.file.get(DURABILITY).is_some_and(|level| level == "replicated");
        let configs = self.file.iter().filter(|(name, _)| ELECTION_CONFIGS.contains(&name.as_str()));
        ClusterDefaults {
            durability: if replicated { DurabilityLevel::Replicated } else { DurabilityLevel::Synced },
            defaults: configs.map(|(name, value)| (name.clone(), value.clone())).collect(),
        }
    }

    fn timings(&self) -> Timings {
        let defaults = Timings::default();
        let number = |key: &str| self.file.get(key).and_then(|text| text.parse::<u64>().ok());
        let millis = |key, defaults| number(key).map_or(defaults, Duration::from_millis);
        let rebalance = number("leader.imbalance.check.interval.seconds").map(Duration::from_secs);
        let is_controlled = self.file.get("controlled.shutdown.enable").is_none_or(|text| text != "false");
        Timings {
            // The session timeout of the active controller applies, which may be the default.
            heartbeat: millis("broker.heartbeat.interval.ms", defaults.heartbeat).min(defaults.session / 3),
            session: millis("broker.session.timeout.ms", defaults.session),
            request: millis("request.timeout.ms", defaults.request),
            connect: millis("socket.connection.setup.timeout.ms", defaults.connect).max(defaults.connect),
            rebalance: rebalance.unwrap_or(defaults.rebalance),
            controlled_shutdown: if is_controlled { defaults.controlled_shutdown } else { Duration::ZERO },
            ..defaults
        }
    }
}
