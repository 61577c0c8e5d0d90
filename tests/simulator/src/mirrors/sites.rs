//! The state that the two clusters of a run share with the operator, the clients and the checks.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use quorate_consensus::{
    NodeId,
    ids::PartitionId,
    runtime::{Clock, Moment, Network, TaskScope, simulated::SimulatedNetwork},
};
use quorate_core::{
    broker::{Broker, BrokerConfig, mirror_source::MirrorSources, security::Security},
    metadata::Image,
    partition::replica::Replica,
    security::Properties,
};

use super::{
    Migration,
    faults::AimedFault,
    network::{Interface, Route, SimulatedSources, User},
};
use crate::{
    Choice, Scenario,
    client::SharedHistory,
    invariants::{self, mirrors::Observed},
    losses::Lost,
    node::Shared,
    topology::Topology,
};

/// One of the two clusters. The applications begin in the east.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    East,
    West,
}

impl Side {
    pub(crate) const BOTH: [Self; 2] = [Self::East, Self::West];

    pub(crate) fn other(self) -> Self {
        self.choose([Self::West, Self::East])
    }

    /// Returns the name of the cluster as a source.
    pub(crate) fn name(self) -> &'static str {
        self.choose(["east", "west"])
    }

    pub(crate) fn first_node(self) -> NodeId {
        NodeId(self.choose([1, 11]))
    }

    pub(crate) fn choose<T>(self, [east, west]: [T; 2]) -> T {
        if self == Self::East { east } else { west }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

pub(crate) struct Sites {
    pub(crate) migration: Migration,
    /// The clusters deny what no ACL allows, and mirrors copy the ACLs. Otherwise resources without an ACL are open.
    pub(crate) copies_access: bool,
    /// The application includes a share group.
    pub(crate) has_share_group: bool,
    pub(crate) clock: Clock,
    pub(super) tasks: TaskScope,
    pub(super) is_held: bool,
    pub(super) scenario: Option<Scenario>,
    topologies: [Topology; 2],
    networks: [SimulatedNetwork; 2],
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) clusters: Clusters,
    pub(crate) observed: Observed,
    /// The random faults end at this time, until the operator moves it.
    pub(crate) calm_at: Moment,
    /// The topic `again` must not exist in the east.
    pub(crate) deletes_topic: bool,
    /// The key `doomed` is to be deleted in the east.
    pub(crate) deletes_key: bool,
    /// The operator's steps, with their time in milliseconds.
    notes: Vec<(u64, String)>,
}

#[derive(Default)]
pub(crate) struct Clusters([ClusterState; 2]);

#[derive(Default)]
pub(crate) struct ClusterState {
    pub(crate) brokers: BTreeMap<NodeId, Arc<Broker>>,
    /// The newest image that a node has applied.
    pub(crate) image: Arc<Image>,
    /// The partitions that have had an unclean election.
    pub(crate) lost: BTreeMap<PartitionId, Lost>,
    pub(crate) history: SharedHistory,
    /// The way of the other cluster's nodes to this one.
    pub(super) route: Route,
    pub(super) route_since_ms: i64,
    /// The first one is being injected.
    pub(super) aimed_faults: VecDeque<AimedFault>,
}

/// A cluster's place in the run.
#[derive(Clone)]
pub(crate) struct Site {
    pub(crate) sites: Arc<Sites>,
    pub(crate) side: Side,
    /// The login of clients.
    pub(crate) user: User,
}

impl Sites {
    pub(super) fn new(migration: Migration, copies_access: bool, [east, west]: &[Shared; 2]) -> Arc<Self> {
        let (clock, tasks) = (east.clock.clone(), east.tasks.clone());
        let networks = [east.network.clone(), west.network.clone()];
        Arc::new(Self {
            migration,
            copies_access,
            has_share_group: east.world.has(Choice::ShareGroups),
            is_held: east.world.has(Choice::HeldVersion),
            scenario: east.world.scenario(),
            topologies: [east.topology.clone(), west.topology.clone()],
            clock,
            tasks,
            networks,
            state: Mutex::default(),
        })
    }

    pub(super) fn site(self: &Arc<Self>, side: Side) -> Site {
        Site { sites: self.clone(), side, user: User::Administrator }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// As [`Sites::lock`], with the current images and logs.
    pub(crate) fn observe(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        invariants::mirrors::observe(&mut state);
        state
    }

    pub(crate) fn history(&self, side: Side) -> SharedHistory {
        self.lock().clusters.of(side).history.clone()
    }

    pub(super) fn topology(&self, side: Side) -> &Topology {
        side.choose(self.topologies.each_ref())
    }

    pub(super) fn network(&self, side: Side) -> &SimulatedNetwork {
        side.choose(self.networks.each_ref())
    }

    /// Changes the way to a cluster, and resets the connections of the other one.
    pub(super) fn set_route(&self, to: Side, route: Route) {
        self.note(format!("the route to {to} is {route:?}"));
        self.lock().clusters.of_mut(to).route = route;
        self.lock().clusters.of_mut(to).route_since_ms = self.clock.wall_ms();
        for node in self.topology(to.other()).nodes() {
            Side::BOTH.iter().for_each(|side| self.network(*side).kill(&Interface::of_mirror(node)));
        }
    }

    pub(super) fn note(&self, text: String) {
        let now = u64::try_from(self.clock.now().since(Moment::default()).as_millis());
        tracing::debug!("== {text}");
        self.lock().notes.push((now.unwrap_or(0), text));
    }

    /// Releases the brokers, which refer to the sites. Returns the notes and the events of the run.
    pub(super) fn finish(&self) -> (Vec<(u64, String)>, BTreeSet<String>) {
        let state = std::mem::take(&mut *self.lock());
        (state.notes, state.observed.events)
    }
}

impl Clusters {
    pub(crate) fn of(&self, side: Side) -> &ClusterState {
        side.choose(self.0.each_ref())
    }

    pub(crate) fn of_mut(&mut self, side: Side) -> &mut ClusterState {
        side.choose(self.0.each_mut())
    }
}

impl ClusterState {
    pub(crate) fn partition_id(&self, topic: &str, index: i32) -> Option<PartitionId> {
        let topic = self.image.topic(topic)?;
        topic.partition(index).map(|_| PartitionId { topic: topic.id, index })
    }

    /// Returns the current leader of a partition, if it serves requests and is not dormant.
    pub(crate) fn leader(&self, id: PartitionId) -> Option<Arc<Replica>> {
        let partition = self.image.partition(id)?;
        let replica = self.brokers.get(&partition.leader)?.partitions.get(id)?;
        let now = replica.progress();
        (now.leads && now.leader_epoch == partition.leader_epoch && !now.is_out_of_service).then_some(replica)
    }
}

impl Site {
    pub(crate) fn network(&self, machine: &str) -> Arc<dyn Network> {
        Arc::new(Interface { sites: self.sites.clone(), machine: machine.to_owned(), user: self.user })
    }

    pub(crate) fn sources(&self, node: NodeId) -> Arc<dyn MirrorSources> {
        Arc::new(SimulatedSources { site: self.clone(), node })
    }

    /// Returns the configs of the authorizer. The nodes are anonymous on their own listeners.
    pub(crate) fn configs(&self) -> [(&'static str, &'static str); 3] {
        let allows_everyone = if self.sites.copies_access { "false" } else { "true" };
        [
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS;User:administrator"),
            ("allow.everyone.if.no.acl.found", allows_everyone),
        ]
    }

    pub(crate) fn security(&self, config: &BrokerConfig) -> Result<Security, String> {
        Security::read(config, &Properties::from_iter(self.configs())).map_err(|error| error.to_string())
    }

    pub(crate) fn process_started(&self, broker: &Arc<Broker>) {
        self.sites.lock().clusters.of_mut(self.side).brokers.insert(broker.node(), broker.clone());
    }

    /// Observes the last batches and the last image of a process.
    pub(crate) fn process_ends(&self, node: NodeId) {
        let broker = self.sites.observe().clusters.of_mut(self.side).brokers.remove(&node);
        drop(broker);
    }
}
