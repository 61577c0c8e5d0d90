//! The real `raftrs` backend on the simulated disks and network. The voters of each log have host names of their own.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    task::{Context, Wake, Waker},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{BoxStream, poll_fn},
};
use parking_lot::Mutex;
use quorate_consensus::{
    Committed, Consensus, ConsensusHandle, Epoch, Leader, LogId, LogIndex, NodeId, Resume, StartError,
    runtime::{Connection, Listener, Network, Runtime, TaskScope, simulated::SimulatedNetwork},
};
use quorate_consensus_kit::config::{Timings, VoterConfig};
use quorate_consensus_raftrs::Raftrs;
use quorate_core::{
    broker::storage::{backend_dirs, log_dirs},
    metadata::generation::Generation,
};
use tokio::sync::mpsc;

use super::{NodeBackends, backend::Handle};
use crate::node::{BACKEND, CONTROLLER_PORT, METADATA, name};

pub(crate) struct RaftCluster {
    /// Precedes the host name of a node.
    prefix: String,
    network: SimulatedNetwork,
    tasks: TaskScope,
    voters: Vec<NodeId>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: BTreeMap<NodeId, Weak<dyn ConsensusHandle>>,
    cut_off: BTreeSet<NodeId>,
    log_id: Option<LogId>,
    /// The entries that any node has read.
    entries: BTreeMap<LogIndex, (Epoch, Bytes)>,
    readers: Vec<Waker>,
}

impl RaftCluster {
    pub(super) fn new(
        record: &Generation,
        network: SimulatedNetwork,
        tasks: TaskScope,
        voters: Vec<NodeId>,
    ) -> Arc<Self> {
        Arc::new(Self {
            prefix: format!("{}-", record.id.simple()),
            network,
            tasks,
            voters,
            state: Mutex::default(),
        })
    }

    /// Constructs a voter as the server does.
    pub(super) fn construct(
        self: Arc<Self>,
        own: &NodeBackends,
        record: Option<&Generation>,
        runtime: &Runtime,
    ) -> io::Result<Voter> {
        let NodeBackends { logs, node, directory } = own;
        let mut voters = logs.first.voters.clone();
        if let Some(record) = record.filter(|record| !record.is_decided() || record.log_id.is_none()) {
            voters.retain(|voter, _| voter == node || record.voters.contains_key(voter));
        }
        self.kill(*node);
        let network = Arc::new(Interface { cluster: self.clone(), node: *node });
        let mut listener = network.listen(SocketAddr::from(([0, 0, 0, 0], CONTROLLER_PORT)))?;
        let (accepted, incoming) = mpsc::channel(64);
        self.tasks.spawn(async move {
            while let Ok(connection) = listener.accept().await
                && accepted.send(connection).await.is_ok()
            {}
        });
        let backend = Raftrs::new(VoterConfig {
            node: *node,
            directory_id: log_dirs::voter_id(runtime, METADATA.as_ref(), *directory)?,
            dir: backend_dirs::path(METADATA.as_ref(), BACKEND, record),
            voters,
            incoming,
            timings: Timings::with_election_timeout(Duration::from_millis(500)),
            catch_up_entries: logs.seed % 2 * 10_000,
            runtime: Runtime { network, ..runtime.clone() },
        });
        Ok(Voter { backend: backend.map_err(io::Error::other)?, cluster: self, own: own.clone() })
    }

    /// Records the entries of a reader. Tokio wakes the readers in an order that no seed decides, so the first wakes them all.
    pub(super) fn observe(
        self: Arc<Self>,
        handle: Arc<dyn ConsensusHandle>,
        after: LogIndex,
    ) -> BoxStream<'static, Committed> {
        let (mut entries, waker, cluster) =
            (handle.committed(after), Waker::from(self.clone()), self.clone());
        let ordered = poll_fn(move |context| {
            cluster.state.lock().readers.push(context.waker().clone());
            entries.poll_next_unpin(&mut Context::from_waker(&waker))
        });
        Box::pin(ordered.inspect(move |committed| {
            let (log_id, mut state) = (handle.status().log_id, self.state.lock());
            state.log_id = state.log_id.or(log_id);
            // Invariant 35 finds a node that has read another entry.
            if let Committed::Entry { index, epoch, data } = committed {
                state.entries.entry(*index).or_insert_with(|| (*epoch, data.clone()));
            }
        }))
    }

    pub(super) fn log_id(&self) -> LogId {
        self.state.lock().log_id.unwrap_or_default()
    }

    pub(super) fn newest_epoch(&self) -> Epoch {
        self.state.lock().entries.values().next_back().map(|(epoch, _)| *epoch).unwrap_or_default()
    }

    pub(super) fn committed(&self) -> LogIndex {
        self.state.lock().entries.keys().next_back().copied().unwrap_or_default()
    }

    pub(super) fn entries(&self, after: LogIndex) -> Vec<(LogIndex, Epoch, Bytes)> {
        let state = self.state.lock();
        state
            .entries
            .range(LogIndex(after.0 + 1)..)
            .map(|(index, (epoch, data))| (*index, *epoch, data.clone()))
            .collect()
    }

    pub(super) fn leader(&self) -> Option<(NodeId, Epoch)> {
        let events =
            self.voters.iter().filter_map(|node| Some((*node, self.handle(*node)?.leader_events().last()?)));
        let leaders = events.filter(|(_, event)| matches!(event.leader, Leader::Me { .. }));
        leaders.map(|(node, event)| (node, event.epoch)).max_by_key(|(_, epoch)| *epoch)
    }

    /// Without a leader, the voters cannot change.
    pub(super) fn is_voter(&self, node: NodeId) -> bool {
        self.leader()
            .and_then(|(leader, _)| self.handle(leader))
            .is_none_or(|leader| leader.status().voters.contains_key(&node))
    }

    /// Returns whether a node runs, and has no entries.
    pub(super) fn is_empty(&self, node: NodeId) -> bool {
        self.handle(node).is_some_and(|handle| handle.status().committed.0 == 0)
    }

    pub(super) fn depose(&self) {
        if let Some((leader, epoch)) =
            self.leader().and_then(|(node, epoch)| Some((self.handle(node)?, epoch)))
        {
            self.tasks.spawn(async move { leader.resign(epoch).await });
        }
    }

    pub(super) fn cut(&self, node: NodeId) {
        self.state.lock().cut_off.insert(node);
        self.hold(node);
        self.voters.iter().for_each(|other| self.network.cut(&self.host(node), &self.host(*other)));
    }

    /// The caller heals the network.
    pub(super) fn heal(&self, node: NodeId) {
        self.state.lock().cut_off.remove(&node);
    }

    pub(super) fn hold(&self, node: NodeId) {
        self.voters.iter().for_each(|other| self.network.cut(&self.host(*other), &self.host(node)));
    }

    pub(super) fn release(&self, node: NodeId) {
        self.voters.iter().for_each(|other| self.network.heal(&self.host(*other), &self.host(node)));
    }

    pub(super) fn kill(&self, node: NodeId) {
        self.state.lock().running.remove(&node);
        self.network.kill(&self.host(node));
    }

    fn handle(&self, node: NodeId) -> Option<Arc<dyn ConsensusHandle>> {
        self.state.lock().running.get(&node)?.upgrade()
    }

    fn host(&self, node: NodeId) -> String {
        format!("{}{}", self.prefix, name(node))
    }
}

impl Wake for RaftCluster {
    fn wake(self: Arc<Self>) {
        let readers = std::mem::take(&mut self.state.lock().readers);
        readers.into_iter().for_each(Waker::wake);
    }
}

pub(super) struct Voter {
    backend: Raftrs,
    cluster: Arc<RaftCluster>,
    own: NodeBackends,
}

#[async_trait]
impl Consensus for Voter {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let Self { backend, cluster, own: NodeBackends { logs, node, .. } } = *self;
        let inner = Box::new(backend).start(resume).await?;
        cluster.state.lock().running.insert(node, Arc::downgrade(&inner));
        Ok(Arc::new(Handle { inner, logs, node, lacks_votes: false, raft: Some(cluster) }))
    }
}

struct Interface {
    cluster: Arc<RaftCluster>,
    node: NodeId,
}

#[async_trait]
impl Network for Interface {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        let RaftCluster { network, prefix, state, .. } = &*self.cluster;
        if state.lock().cut_off.contains(&self.node) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        network.machine(&self.cluster.host(self.node)).connect(&format!("{prefix}{endpoint}")).await
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        self.cluster.network.machine(&self.cluster.host(self.node)).listen(address)
    }
}
