//! Configuration of a broker: plain data that is never changed.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use crate::{
    ids::NodeId,
    metadata::{
        command::SecurityProtocol,
        configs::{Values, keys},
        generation::Generation,
        image::{Configs, DurabilityLevel, ProcessRoles},
    },
};

/// Configuration of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerConfig {
    /// `node.id`.
    pub node: NodeId,
    /// `process.roles`.
    pub roles: ProcessRoles,
    /// `listeners`.
    pub listeners: Vec<ListenerConfig>,
    /// Name of the listener for connections between brokers; empty on a node that is only a controller.
    pub inter_broker_listener: String,
    /// The voters of `controller.quorum.voters` with their controller listeners. Observers read the log from them.
    pub voters: BTreeMap<NodeId, String>,
    /// The backend has listeners of its own, so the addresses that it reports are not those of controller listeners.
    pub has_backend_listeners: bool,
    /// `broker.rack`: replicas of a partition are distributed over racks.
    pub rack: Option<String>,
    /// `log.dirs`; at least one.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, which contains the durable image.
    pub metadata_dir: PathBuf,
    /// Name of the consensus backend at the start. The record of a generation has precedence.
    pub backend: String,
    /// Metadata of a new cluster, if this node bootstraps it.
    pub bootstrap: ClusterDefaults,
    /// The configs of the file, by their names: DescribeConfigs returns them, and they are the defaults of topics.
    pub file: Configs,
    /// Intervals and timeouts of the session with the controller.
    pub timings: Timings,
}

/// An entry of `listeners`, without its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The part before `://`.
    pub name: String,
    /// From `listener.security.protocol.map`.
    pub protocol: SecurityProtocol,
    /// Determines the APIs that the listener serves.
    pub purpose: ListenerPurpose,
}

/// The peers that a listener is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerPurpose {
    /// Clients.
    Client,
    /// Brokers, and clients too.
    InterBroker,
    /// Controllers, brokers that send requests to the controller, and the consensus backend's peers.
    Controller,
}

/// Initial metadata of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDefaults {
    /// Durability of topics that have no config for it.
    pub durability: DurabilityLevel,
    /// Cluster-wide dynamic configs, from the configs of the file that apply to a whole cluster.
    pub defaults: Configs,
}

/// Intervals and timeouts. An interval must be several round trips, a session timeout several intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timings {
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat: Duration,
    /// `broker.session.timeout.ms`: a broker without heartbeats is fenced after this time.
    pub session: Duration,
    /// Timeout of a request to the controller.
    pub request: Duration,
    /// Timeout of an attempt to connect to another node.
    pub connect: Duration,
    /// `leader.imbalance.check.interval.seconds`: interval of preferred leader elections.
    pub rebalance: Duration,
    /// Timeout of a controlled shutdown.
    pub controlled_shutdown: Duration,
    /// The image is written to the disk when it has not changed for this time. A node that starts while there is no
    /// active controller serves from it, and it shows which entries were committed if the consensus backend is restored
    /// from an older backup.
    pub image: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self::read(Values::DEFAULTS)
    }
}

impl Timings {
    /// Reads the configs of a broker.
    #[must_use]
    pub fn read(values: Values<'_>) -> Self {
        // The session timeout of the active controller applies, which may be the default.
        let heartbeat_max = keys::BROKER_SESSION_TIMEOUT_MS.default_value() / 3;
        let connect_min = keys::SOCKET_CONNECTION_SETUP_TIMEOUT_MS.default_value();
        let is_controlled = values.get(keys::CONTROLLED_SHUTDOWN_ENABLE);
        Self {
            heartbeat: values.get(keys::BROKER_HEARTBEAT_INTERVAL_MS).min(heartbeat_max),
            session: values.get(keys::BROKER_SESSION_TIMEOUT_MS),
            request: values.get(keys::REQUEST_TIMEOUT_MS),
            connect: values.get(keys::SOCKET_CONNECTION_SETUP_TIMEOUT_MS).max(connect_min),
            rebalance: Duration::from_secs(values.get(keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS)),
            controlled_shutdown: if is_controlled { Duration::from_secs(30) } else { Duration::ZERO },
            image: Duration::from_secs(5),
        }
    }
}

impl BrokerConfig {
    /// Returns the controller listeners of the voters that the backend of a generation reports, as far as they are known.
    pub(super) fn controller_listeners(
        &self,
        generation: Option<&Generation>,
        mut voters: BTreeMap<NodeId, String>,
    ) -> BTreeMap<NodeId, String> {
        let has_listeners =
            generation.map_or(self.has_backend_listeners, |record| record.kind.starts_with("plugin:"));
        for (node, address) in voters.iter_mut().filter(|_| has_listeners) {
            if let Some(configured) = self.voters.get(node).or_else(|| generation?.voters.get(node)) {
                address.clone_from(configured);
            }
        }
        voters
    }

    /// Returns the listener with this name in `listeners`.
    #[must_use]
    pub fn listener(&self, name: &str) -> Option<&ListenerConfig> {
        self.listeners.iter().find(|listener| listener.name == name)
    }

    /// Returns true for a listener whose connections count towards the limits for clients: without a client listener,
    /// the inter-broker listener is one.
    #[must_use]
    pub fn is_for_clients(&self, purpose: ListenerPurpose) -> bool {
        let is_client = |purpose| purpose == ListenerPurpose::Client;
        is_client(purpose)
            || (purpose == ListenerPurpose::InterBroker
                && !self.listeners.iter().any(|listener| is_client(listener.purpose)))
    }

    /// Returns the name of the controller listener; `None` on a node that is only a broker.
    #[must_use]
    pub fn controller_listener(&self) -> Option<&str> {
        let mut listeners = self.listeners.iter();
        let controller = listeners.find(|listener| listener.purpose == ListenerPurpose::Controller)?;
        Some(&controller.name)
    }
}
