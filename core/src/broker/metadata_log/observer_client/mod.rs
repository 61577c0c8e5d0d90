//! Observes the metadata log: reads committed entries from the voters over their controller listeners, and never
//! leads. It works with every backend whose voters are Quorate's nodes.

mod committed_tail;
mod monitor;
mod observer_file;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use committed_tail::CommittedTail;
use futures_util::stream::BoxStream;
use observer_file::ObserverFile;
use parking_lot::Mutex;
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, Leader, LeaderAnnouncer, LeaderEvents, LogId,
    MembershipChange, MembershipError, Peer, ProposeError, Resume, Snapshot, StartError, Status, Unavailable,
    leader_channel,
};
use quorate_protocol::{
    apis::ApiKey,
    client::{Client, ClientError},
    header::InternalFields,
    internal::{ConnectionPurpose, HelloRequest},
    observe::{ObserveRequest, ObserveResponse},
    primitives::Malformed,
    schemas,
};
use uuid::Uuid;

pub use self::monitor::{ObserverMonitor, ObserverTraffic};
use crate::{
    broker::storage::identity::observer_file::{Observed, Voters, load, path},
    ids::{BrokerEpoch, DirectoryId, Epoch, LogIndex, NodeId},
    metadata::generation::Generation,
    runtime::{Moment, Runtime, watch},
};

/// A voter whose last contact with a quorum is older counts as partitioned. On etcd it is up to two seconds old in
/// normal operation.
pub(crate) const QUORUM_CONTACT_AGE_MAX: Duration = Duration::from_secs(5);
/// Time without a response from a voter that reaches a quorum, after which the leader is unknown.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which entries are applied without the observer file. A node with a hanging disk must learn that it is fenced.
const FILE_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// An observer that is not started.
pub struct Observer {
    runtime: Runtime,
    hello: HelloRequest,
    configured: Voters,
    dir: PathBuf,
    generation: Option<Generation>,
    traffic: Arc<Mutex<ObserverTraffic>>,
}

impl Observer {
    /// Observes the log of `voters`, which are given with their controller listeners. Later voters are recorded in
    /// `dir`.
    #[must_use]
    pub fn new(
        runtime: Runtime,
        node: NodeId,
        directory: DirectoryId,
        voters: BTreeMap<NodeId, String>,
        dir: PathBuf,
    ) -> Self {
        let hello = HelloRequest {
            cluster: Uuid::nil(),
            node,
            directory,
            incarnation: runtime.rng.uuid(),
            broker_epoch: BrokerEpoch::NONE,
            purpose: ConnectionPurpose::Observe,
        };
        Self { runtime, hello, configured: voters, dir, generation: None, traffic: Arc::default() }
    }

    /// Observes the log of a generation that has a record, beginning with its initial voters.
    #[must_use]
    pub fn of_generation(self, generation: &Generation) -> Self {
        // A voter of another cluster lacks this generation, so its responses have no log id that would reveal it.
        let hello = HelloRequest { cluster: generation.cluster, ..self.hello };
        Self { hello, generation: Some(generation.clone()), ..self }
    }

    /// Adds controllers whose ids are not known. As in Kafka, they have ids below -1, which no node has.
    #[must_use]
    pub fn with_bootstrap_servers(mut self, endpoints: impl IntoIterator<Item = String>) -> Self {
        self.configured.extend((i32::MIN..-1).rev().map(NodeId).zip(endpoints));
        self
    }

    /// Returns the source of this observer's metrics.
    #[must_use]
    pub fn monitor(&self) -> ObserverMonitor {
        ObserverMonitor(Arc::downgrade(&self.traffic))
    }

    /// Whether this node has observed before, so that its image may be ahead of its backend's log.
    ///
    /// # Errors
    /// The observer file cannot be read.
    pub(crate) fn has_observed(&self) -> Result<bool, StartError> {
        Ok(self.load()?.is_some())
    }

    fn path(&self) -> PathBuf {
        path(&self.dir, self.generation.as_ref())
    }

    fn load(&self) -> Result<Option<Observed>, StartError> {
        let loaded = load(self.runtime.disk.as_ref(), &self.path());
        loaded.map_err(|error| {
            StartError::Storage(format!("the observer file in {}: {error}", self.dir.display()))
        })
    }

    /// Returns the voters in the observer file or in the record of the generation, unless the configuration has been changed to
    /// other controllers alone. This node may then be a copy of the disks, and would replace its original at those voters.
    /// In that case, they are the second result.
    fn known_voters(&self, recorded: Option<&Observed>) -> (Voters, Voters) {
        let (voters, is_unchanged) = match recorded.filter(|recorded| !recorded.voters.is_empty()) {
            Some(recorded) => (recorded.voters.clone(), recorded.configured == self.configured),
            // A node that is only a broker has just received the record.
            None => (
                self.generation.as_ref().map(|record| record.voters.clone()).unwrap_or_default(),
                !self.configured.contains_key(&self.hello.node),
            ),
        };
        let has_configured = voters.values().any(|voter| self.configured.values().any(|one| one == voter));
        if is_unchanged || has_configured { (voters, Voters::new()) } else { (Voters::new(), voters) }
    }

    /// Starts the observer. It connects to the voters once [`ConsensusHandle::committed`] is read.
    pub(crate) fn start_observing(self, log_id: Option<LogId>) -> Result<Arc<ObserverHandle>, StartError> {
        let (recorded, path) = (self.load()?, self.path());
        let generation = self.generation.as_ref().map(|record| record.id);
        let (voters, former) = self.known_voters(recorded.as_ref());
        let status = Status { backend: "observer", log_id, is_observer: true, ..Status::default() };
        let not_contacted = |node: &NodeId| (*node, "not contacted yet".to_owned());
        let state = State {
            status,
            contact: None,
            voters,
            problems: self.configured.keys().map(not_contacted).collect(),
            next_voter: 0,
            observed: LogIndex(0),
            has_taken_part: false,
        };
        let Self { runtime, hello, configured, traffic, .. } = self;
        let shared = Arc::new(Shared {
            runtime: runtime.clone(),
            hello,
            configured,
            former,
            generation,
            traffic,
            state: Mutex::new(state),
            file: ObserverFile::new(recorded),
            stopped: watch::Sender::new(false),
        });
        let writer = shared.clone();
        runtime.tasks.spawn_thread("observer", async move { writer.file.run(&writer.runtime, &path).await });
        let (announcer, _) = leader_channel();
        let observer = ObserverHandle { shared, announcer };
        observer.spawn_leader_timeout();
        Ok(Arc::new(observer))
    }
}

#[async_trait]
impl Consensus for Observer {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        if self.configured.is_empty() {
            return Err(StartError::Config(
                "a node without the controller role requires the controllers' endpoints: set controller.quorum.voters or \
                 controller.quorum.bootstrap.servers"
                    .to_owned(),
            ));
        }
        let observer = self.start_observing(resume.log_id)?;
        if resume.log_id.is_some() {
            observer.shared.record_observed(resume.applied).await;
        }
        Ok(observer)
    }
}

/// A voter and its controller listener.
type Voter = (NodeId, String);

struct Shared {
    runtime: Runtime,
    hello: HelloRequest,
    configured: Voters,
    /// The recorded voters that the configuration has replaced. The log has their endpoints until it has recorded the move.
    former: Voters,
    generation: Option<Uuid>,
    traffic: Arc<Mutex<ObserverTraffic>>,
    state: Mutex<State>,
    file: ObserverFile,
    stopped: watch::Sender<bool>,
}

struct State {
    status: Status,
    /// Time of the last response from a voter that reaches a quorum, and the age of its quorum contact then.
    contact: Option<(Moment, Duration)>,
    /// The voters in that response, or those known at the start.
    voters: Voters,
    /// The errors because of which other voters were tried.
    problems: BTreeMap<NodeId, String>,
    /// Position of the voter to try next.
    next_voter: usize,
    /// The last entry read from a voter.
    observed: LogIndex,
    /// The backend of this node has taken part in its quorum.
    has_taken_part: bool,
}

impl State {
    fn contact_age(&self, now: Moment) -> Option<Duration> {
        self.contact.map(|(responded, age)| now.since(responded).saturating_add(age))
    }
}

/// A running observer.
pub(crate) struct ObserverHandle {
    shared: Arc<Shared>,
    announcer: LeaderAnnouncer,
}

#[async_trait]
impl ConsensusHandle for ObserverHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        CommittedTail::stream(self.shared.clone(), self.announcer.clone(), after)
    }

    async fn propose(&self, _epoch: Epoch, _entry: Bytes) -> Result<LogIndex, ProposeError> {
        Err(ProposeError::NotLeader { hint: None })
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        Err(Unavailable("an observer has no quorum".to_owned()))
    }

    async fn compact(&self, _snapshot: Snapshot) -> Result<(), CompactError> {
        // An observer keeps no log.
        Ok(())
    }

    async fn change_membership(&self, _change: MembershipChange) -> Result<(), MembershipError> {
        Err(MembershipError::NotLeader)
    }

    async fn resign(&self, _epoch: Epoch) {}

    fn status(&self) -> Status {
        let state = self.shared.state.lock();
        let quorum_contact_age = state.contact_age(self.shared.runtime.clock.now());
        // While one voter serves this observer, the others are not contacted, and their last errors are out of date.
        let is_served = quorum_contact_age.is_some_and(|age| age < QUORUM_CONTACT_AGE_MAX)
            && state.voters.keys().any(|voter| !state.problems.contains_key(voter));
        let is_node_id = |node: &NodeId| *node > NodeId::NONE;
        let peer = |(node, endpoint): (NodeId, String)| Peer {
            node: Some(node).filter(is_node_id),
            endpoint,
            problem: state.problems.get(&node).filter(|_| !is_served).cloned(),
            ..Peer::default()
        };
        let voters = if state.voters.is_empty() { &self.shared.configured } else { &state.voters };
        Status {
            quorum_contact_age,
            has_volatile_entries: self.has_volatile_entries(),
            voters: voters.clone().into_iter().filter(|(node, _)| is_node_id(node)).collect(),
            peers: voters.clone().into_iter().map(peer).collect(),
            ..state.status.clone()
        }
    }

    async fn shutdown(&self) {
        self.shared.stopped.send_replace(true);
        self.announcer.stop();
    }
}

impl ObserverHandle {
    /// The last entry read from a voter.
    pub(crate) fn observed(&self) -> LogIndex {
        self.shared.state.lock().observed
    }

    /// See [`Status::has_volatile_entries`].
    pub(crate) fn has_volatile_entries(&self) -> bool {
        self.shared.file.is_missing()
    }

    /// Records that this node has observed the entries up to `index`.
    pub(crate) async fn record_observed(&self, index: LogIndex) {
        self.shared.record_observed(index).await;
    }

    /// Removes the observer file if this node's own log, committed up to `committed`, contains all entries read from voters.
    pub(crate) fn caught_up(&self, committed: LogIndex) {
        let mut state = self.shared.state.lock();
        state.has_taken_part = true;
        if committed >= state.observed {
            self.shared.file.current.send_if_modified(|current| current.take().is_some());
        }
    }

    /// Spawns the task that announces an unknown leader after [`LEADER_TIMEOUT`].
    fn spawn_leader_timeout(&self) {
        let (shared, announcer) = (self.shared.clone(), self.announcer.clone());
        let tasks = shared.runtime.tasks.clone();
        tasks.spawn(async move {
            let mut stopped = shared.stopped.subscribe();
            loop {
                tokio::select! { biased;
                    () = shared.runtime.tasks.stopping() => return,
                    _ = stopped.wait_for(|stopped| *stopped) => return,
                    () = shared.runtime.clock.sleep(LEADER_TIMEOUT / 4) => {}
                }
                let (responded, epoch) = {
                    let state = shared.state.lock();
                    (state.contact.map(|(responded, _)| responded), state.status.epoch)
                };
                let now = shared.runtime.clock.now();
                if responded.is_none_or(|responded| now.since(responded) > LEADER_TIMEOUT) && epoch > Epoch(0)
                {
                    announcer.announce(epoch, Leader::Unknown);
                }
            }
        });
    }
}

impl Shared {
    async fn observe(
        &self,
        client: &Client,
        request: &ObserveRequest,
        timeout: Duration,
    ) -> Result<ObserveResponse, ClientError> {
        let schema = schemas::find(ApiKey::OBSERVE).ok_or(Malformed::Version)?;
        let write = |buffer: &mut BytesMut| {
            let header_bytes = buffer.len();
            request.encode(buffer);
            let mut traffic = self.traffic.lock();
            traffic.requests += 1;
            traffic.sent_bytes += (buffer.len() - header_bytes) as u64;
            Ok(())
        };
        let (_, body) = client.send(schema, schema.max, InternalFields::default(), write, timeout).await?;
        let mut traffic = self.traffic.lock();
        traffic.responses += 1;
        traffic.received_bytes += body.len() as u64;
        Ok(ObserveResponse::decode(&body)?)
    }

    /// The next voter to try and the other ones, round robin over the current voters and the configured ones. The same node
    /// may have different endpoints in the two lists, and a bootstrap server has no real id.
    fn next_voters(&self) -> Option<(Voter, Vec<Voter>)> {
        let mut state = self.state.lock();
        let configured = self
            .configured
            .iter()
            .filter(|(_, endpoint)| state.voters.values().all(|known| known != *endpoint));
        let others = state.voters.iter().chain(configured).filter(|(node, _)| **node != self.hello.node);
        let mut others: Vec<_> = others.map(|(node, endpoint)| (*node, endpoint.clone())).collect();
        let next = state.next_voter.checked_rem(others.len())?;
        state.next_voter = state.next_voter.wrapping_add(1);
        Some((others.remove(next), others))
    }

    /// Records the error because of which another voter is tried.
    fn failed(&self, node: NodeId, problem: &str) -> String {
        self.state.lock().problems.insert(node, problem.to_owned());
        format!("node {node}: {problem}")
    }

    fn update_voters(&self, voters: &Voters) {
        let mut state = self.state.lock();
        if voters.is_empty() {
            return;
        }
        let current = |(node, endpoint): (&NodeId, &String)| {
            let configured = self.configured.get(node).filter(|_| self.former.get(node) == Some(endpoint));
            (*node, configured.unwrap_or(endpoint).clone())
        };
        let voters = &Voters::from_iter(voters.iter().map(current));
        if state.voters != *voters {
            state.voters.clone_from(voters);
            state.problems.retain(|node, _| voters.contains_key(node));
        }
        let is_outdated =
            |file: &&mut Observed| (&file.voters, &file.configured) != (voters, &self.configured);
        self.file.current.send_if_modified(|current| {
            current.as_mut().filter(is_outdated).map(|file| *file = self.observed(voters)).is_some()
        });
    }

    fn observed(&self, voters: &Voters) -> Observed {
        Observed { voters: voters.clone(), configured: self.configured.clone() }
    }

    /// Creates the observer file before an entry up to `index` is applied. Waits for at most [`FILE_WRITE_TIMEOUT`].
    async fn record_observed(&self, index: LogIndex) {
        let is_new = {
            let mut state = self.state.lock();
            state.observed = state.observed.max(index);
            let voters = &state.voters;
            self.file.current.send_if_modified(|current| {
                let is_new = current.is_none();
                current.get_or_insert_with(|| self.observed(voters));
                is_new
            })
        };
        let mut written = self.file.written.subscribe();
        if is_new
            && self
                .runtime
                .clock
                .timeout(FILE_WRITE_TIMEOUT, written.wait_for(Option::is_some))
                .await
                .is_err()
        {
            tracing::warn!(
                "a write in metadata.log.dir has not completed in {FILE_WRITE_TIMEOUT:?}: check the disk"
            );
        }
    }
}
