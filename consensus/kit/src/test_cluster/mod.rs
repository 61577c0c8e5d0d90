//! A cluster of simulated machines with a simulated clock, network and disk, and the scenarios that every Raft backend must pass on
//! it. [`cluster_tests!`](crate::cluster_tests) creates a test for each scenario.

pub mod bootstrap;
pub mod faults;
pub mod membership;
pub mod one_node;
pub mod power_losses;
pub mod random_changes;
pub mod tcp;
pub mod three_nodes;
pub mod votes;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::Path,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use quorate_consensus::{
    Chain, Committed, Consensus, ConsensusHandle, Leader, LeaderEvents, LogIndex, NodeId, ProposeError,
    Resume, Snapshot, SnapshotMeta, StartError,
    ids::{DirectoryId, Epoch},
    runtime::{
        Clock, Connection, Rng, Runtime, TaskScope,
        simulated::{Crash, SimulatedDisk, SimulatedNetwork},
    },
};
use tokio::sync::mpsc;

use crate::config::{Timings, VoterConfig};

/// Entries before a snapshot that the nodes keep.
const CATCH_UP_ENTRIES: u64 = 10;

/// The backend under test.
#[derive(Clone, Copy)]
pub struct Backend {
    pub name: &'static str,
    pub new: fn(VoterConfig) -> Result<Box<dyn Consensus>, StartError>,
    /// Encodes the request of a node for the vote of node 0 in a term. The log of the node is the longest.
    pub encode_vote_request: fn(NodeId, u64) -> Bytes,
    /// Returns whether a message of the first node to the second grants its vote of the term; `None` if it is no such response.
    pub decode_vote_response: fn(Bytes, NodeId, NodeId, u64) -> Option<bool>,
}

pub const SECOND: Duration = Duration::from_secs(1);

type Leaders = Arc<Mutex<BTreeMap<Epoch, i32>>>;

pub struct TestCluster {
    backend: Backend,
    pub network: SimulatedNetwork,
    pub clock: Clock,
    rng: Rng,
    listed: Vec<i32>,
    machines: BTreeMap<i32, Machine>,
    /// The leader of each epoch, as the nodes have announced it.
    leaders: Leaders,
    /// Proposals that were acknowledged as committed.
    acknowledged: Mutex<BTreeMap<LogIndex, String>>,
    _network_tasks: TaskScope,
}

struct Machine {
    disk: SimulatedDisk,
    directory_id: DirectoryId,
    port: u16,
    /// The voters in its configuration, if they differ from those of the other nodes.
    configured: Option<BTreeMap<NodeId, String>>,
    process: Option<Process>,
}

struct Process {
    tasks: TaskScope,
    running: Arc<dyn ConsensusHandle>,
}

pub fn name(node: i32) -> String {
    format!("n{node}")
}

impl TestCluster {
    /// A cluster of the nodes in `listed`, which are its voters. None of them is started.
    pub fn new(backend: Backend, seed: u64, listed: &[i32]) -> Self {
        let (clock, _wall) = Clock::simulated(0);
        let tasks = TaskScope::single_threaded();
        let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(seed), tasks.clone());
        network.set_delay(Duration::from_micros(200)..Duration::from_millis(2));
        let listed = listed.to_vec();
        let rng = Rng::seeded(seed + 1);
        let mut cluster = Self {
            backend,
            network,
            clock,
            rng,
            listed,
            machines: BTreeMap::new(),
            leaders: Arc::default(),
            acknowledged: Mutex::default(),
            _network_tasks: tasks,
        };
        for node in cluster.listed.clone() {
            cluster.add_machine(node);
        }
        cluster
    }

    /// Adds a machine with an empty disk, or replaces the one with this id.
    pub fn add_machine(&mut self, node: i32) {
        let disk = SimulatedDisk::new(self.clock.clone(), self.rng.clone());
        disk.set_sync_delay(Duration::from_millis(1), Duration::from_millis(5));
        disk.mount(Path::new("/data")).unwrap();
        let directory_id = DirectoryId(self.rng.uuid());
        let port = self.machines.get(&node).map_or(9000, |machine| machine.port);
        self.machines.insert(node, Machine { disk, directory_id, port, configured: None, process: None });
    }

    /// Cuts the power of a machine forever.
    pub fn remove_machine(&mut self, node: i32) {
        self.crash(node, Crash::PowerLoss);
        self.machines.remove(&node);
    }

    /// Changes the port of a machine. It applies from the next start on.
    pub fn move_machine(&mut self, node: i32) {
        self.machines.get_mut(&node).unwrap().port += 1;
    }

    pub fn endpoint(&self, node: i32) -> String {
        format!("n{node}:{}", self.machines.get(&node).map_or(9000, |machine| machine.port))
    }

    /// Writes the current endpoints of `voters` to the configuration of one node.
    pub fn configure(&mut self, node: i32, voters: &BTreeSet<i32>) {
        let voters = voters.iter().map(|voter| (NodeId(*voter), self.endpoint(*voter))).collect();
        self.machines.get_mut(&node).unwrap().configured = Some(voters);
    }

    /// Changes the voters in the configurations. It applies from the next start on.
    pub fn list(&mut self, listed: &[i32]) {
        self.listed = listed.to_vec();
    }

    pub fn disk(&self, node: i32) -> &SimulatedDisk {
        &self.machines[&node].disk
    }

    pub fn nodes(&self) -> Vec<i32> {
        self.machines.keys().copied().collect()
    }

    pub async fn start(&mut self, node: i32) -> Arc<dyn ConsensusHandle> {
        self.try_start(node, Resume::default()).await.unwrap()
    }

    pub async fn start_all(&mut self) {
        for node in self.nodes() {
            self.start(node).await;
        }
    }

    /// Starts all nodes, of which some may have no power.
    pub async fn try_start_all(&mut self) {
        for node in self.nodes() {
            let _without_power = self.try_start(node, Resume::default()).await;
        }
    }

    pub fn is_healthy(&self, node: i32) -> bool {
        self.machines[&node].process.is_some() && self.running(node).status().fatal.is_none()
    }

    /// Compacts the log of a node up to `index`, if the node has committed that entry.
    pub async fn compact(&self, node: i32, index: LogIndex) {
        let running = self.running(node);
        let log = running.status().log_id;
        let committed = self.clock.timeout(SECOND, try_read(&**running, 0, index)).await;
        let (Some(log), Ok(Some(entries))) = (log, committed) else { return };
        let (_, epoch, _) = entries.last().unwrap();
        let meta = SnapshotMeta { index, epoch: *epoch, chain: chain(log, &entries), bytes: 8 };
        let chunks =
            Box::pin(stream::iter([Ok(Bytes::from_static(b"snap")), Ok(Bytes::from_static(b"shot"))]));
        // The disk may have no power.
        let _without_power = running.compact(Snapshot { meta, chunks }).await;
    }

    pub async fn try_start(
        &mut self,
        node: i32,
        resume: Resume,
    ) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let tasks = TaskScope::single_threaded();
        let machine = &self.machines[&node];
        let runtime = Runtime {
            clock: self.clock.clone(),
            rng: self.rng.clone(),
            disk: Arc::new(machine.disk.clone()),
            network: self.network.machine(&name(node)),
            tasks: tasks.clone(),
        };
        let incoming = forward_connections(&runtime, SocketAddr::from(([0, 0, 0, 0], machine.port)));
        let config = VoterConfig {
            node: NodeId(node),
            directory_id: machine.directory_id,
            dir: "/data/raft".into(),
            voters: machine.configured.clone().unwrap_or_else(|| {
                self.listed.iter().map(|node| (NodeId(*node), self.endpoint(*node))).collect()
            }),
            incoming,
            timings: Timings::default(),
            catch_up_entries: CATCH_UP_ENTRIES,
            runtime,
        };
        let before = self.clock.now();
        let started = (self.backend.new)(config)?.start(resume).await;
        assert!(self.clock.now().since(before) < SECOND, "start() waits for other nodes");
        match started {
            Ok(running) => {
                tasks.spawn(record_leaders(node, running.leader_events(), self.leaders.clone()));
                let process = Process { tasks, running: running.clone() };
                self.machines.get_mut(&node).unwrap().process = Some(process);
                Ok(running)
            }
            Err(error) => {
                tasks.kill();
                self.network.kill(&name(node));
                Err(error)
            }
        }
    }

    /// Kills the process of a node. Unless `crash` is [`Crash::Process`], the power of its machine is cut too.
    pub fn crash(&mut self, node: i32, crash: Crash) {
        if let Some(process) = self.machines.get_mut(&node).unwrap().process.take() {
            process.tasks.kill();
            self.network.kill(&name(node));
        }
        self.disk(node).crash(crash);
    }

    pub async fn shutdown(&mut self, node: i32) {
        let process = self.machines.get_mut(&node).unwrap().process.take().unwrap();
        process.running.shutdown().await;
        process.tasks.kill();
        self.network.kill(&name(node));
    }

    pub fn running(&self, node: i32) -> &Arc<dyn ConsensusHandle> {
        &self.machines[&node].process.as_ref().unwrap().running
    }

    pub fn live(&self) -> Vec<i32> {
        let live = self.machines.iter().filter(|(_, machine)| machine.process.is_some());
        live.map(|(node, _)| *node).collect()
    }

    /// Cuts a node off from all others.
    pub fn isolate(&self, node: i32) {
        for other in self.nodes().into_iter().filter(|other| *other != node) {
            self.network.cut(&name(node), &name(other));
            self.network.cut(&name(other), &name(node));
        }
    }

    /// Waits until `condition` is met, which `description` describes.
    pub async fn until(&self, timeout: Duration, description: &str, condition: impl Fn(&Self) -> bool) {
        let deadline = self.clock.now().plus(timeout);
        while !condition(self) {
            let is_late = self.clock.now() >= deadline;
            assert!(!is_late, "after {timeout:?} it is not true that {description}: {}", self.describe());
            self.clock.sleep(Duration::from_millis(5)).await;
        }
    }

    pub fn describe(&self) -> String {
        let live = self.live().into_iter();
        live.map(|node| format!("\n  {node}: {:?}", self.running(node).status())).collect()
    }

    fn epoch_led_by(&self, node: i32) -> Option<Epoch> {
        if !self.is_healthy(node) {
            return None;
        }
        let event = self.running(node).leader_events().last()?;
        matches!(event.leader, Leader::Me { .. }).then_some(event.epoch)
    }

    /// Returns the leader of the newest epoch, and the epoch.
    pub fn leader(&self) -> Option<(i32, Epoch)> {
        let leads = |node: i32| Some((node, self.epoch_led_by(node)?));
        self.live().into_iter().filter_map(leads).max_by_key(|(_, epoch)| *epoch)
    }

    pub async fn elected(&self, timeout: Duration) -> (i32, Epoch) {
        self.until(timeout, "a node leads", |cluster| cluster.leader().is_some()).await;
        self.leader().unwrap()
    }

    /// Proposes an entry to the leader until it is committed.
    pub async fn commit(&self, data: &str) -> LogIndex {
        for _ in 0..100 {
            let (leader, epoch) = self.elected(10 * SECOND).await;
            match self.running(leader).propose(epoch, Bytes::from(data.to_owned())).await {
                Ok(index) => {
                    self.acknowledged.lock().insert(index, data.to_owned());
                    return index;
                }
                Err(error) => assert_ne!(error, ProposeError::TooLarge),
            }
            self.clock.sleep(Duration::from_millis(20)).await;
        }
        panic!("no leader commits: {}", self.describe())
    }

    /// Waits until all running nodes have committed `index`.
    pub async fn replicated(&self, index: LogIndex) {
        let everywhere = |cluster: &Self| {
            cluster.live().into_iter().all(|node| cluster.running(node).status().committed >= index)
        };
        self.until(10 * SECOND, "all nodes have committed the entry", everywhere).await;
    }

    pub fn record_acknowledged(&self, index: LogIndex, data: String) {
        self.acknowledged.lock().insert(index, data);
    }

    /// Returns a text that is equal for equal runs.
    pub async fn trace(&self) -> String {
        let last = self.running(0).status().committed;
        let first = self.running(0).status().first.0;
        let log = self.log(0, first - 1, last).await;
        format!("{:?} {:?} {:?} {log:?}", self.clock.now(), self.leaders.lock(), self.acknowledged.lock())
    }

    /// Waits until all nodes have the same log, and checks that it contains every acknowledged entry.
    pub async fn converge(&self) {
        let last = self.commit("the last").await;
        self.replicated(last).await;
        let mut logs = Vec::new();
        for node in self.live() {
            let after = self.running(node).status().first.0.saturating_sub(1);
            logs.push((node, self.log(node, after, last).await));
        }
        for (node, log) in &logs {
            for entry in log {
                for (other, other_log) in &logs {
                    let same_index = other_log.iter().find(|(index, ..)| *index == entry.0);
                    assert!(
                        same_index.is_none_or(|other| other == entry),
                        "the logs of {node} and {other} differ at {entry:?}"
                    );
                }
                let acknowledged = self.acknowledged.lock().get(&LogIndex(entry.0)).cloned();
                assert!(
                    acknowledged.is_none_or(|data| entry.2 == data.as_bytes()),
                    "{entry:?} has replaced an acknowledged entry"
                );
            }
        }
    }

    /// Reads the committed entries of a node after the index `after`, up to `to`.
    pub async fn log(&self, node: i32, after: u64, to: LogIndex) -> Vec<(u64, Epoch, Bytes)> {
        read(&**self.running(node), after, to).await
    }
}

pub async fn read(running: &dyn ConsensusHandle, after: u64, to: LogIndex) -> Vec<(u64, Epoch, Bytes)> {
    try_read(running, after, to).await.expect("the stream has not ended")
}

/// Returns `None` if the node fails meanwhile.
async fn try_read(
    running: &dyn ConsensusHandle,
    after: u64,
    to: LogIndex,
) -> Option<Vec<(u64, Epoch, Bytes)>> {
    let mut stream = running.committed(LogIndex(after));
    let mut entries: Vec<(u64, Epoch, Bytes)> = Vec::new();
    let mut last = after;
    while last < to.0 {
        match stream.next().await? {
            Committed::Entry { index, epoch, data } => {
                assert_eq!(index.0, last + 1, "a gap");
                assert!(entries.last().is_none_or(|before| before.1 <= epoch), "a lower epoch than before");
                last = index.0;
                entries.push((index.0, epoch, data));
            }
            Committed::Snapshot(snapshot) => {
                last = snapshot.meta.index.0;
                entries.push((last, snapshot.meta.epoch, Bytes::from_static(b"snapshot")));
            }
        }
    }
    Some(entries)
}

/// Passes the connections that a listener at `address` accepts to the returned channel.
fn forward_connections(runtime: &Runtime, address: SocketAddr) -> mpsc::Receiver<(Connection, SocketAddr)> {
    let mut listener = runtime.network.listen(address).unwrap();
    let (sender, incoming) = mpsc::channel(64);
    runtime.tasks.spawn(async move {
        while let Ok(accepted) = listener.accept().await {
            if sender.send(accepted).await.is_err() {
                return;
            }
        }
    });
    incoming
}

/// Records the epochs that a node leads. Fails if an epoch has two leaders.
async fn record_leaders(node: i32, mut events: LeaderEvents, leaders: Leaders) {
    while let Some(event) = events.next().await {
        if matches!(event.leader, Leader::Me { .. }) {
            let leader = *leaders.lock().entry(event.epoch).or_insert(node);
            assert_eq!(leader, node, "the epoch {} has two leaders", event.epoch);
        }
    }
}

/// Returns the chain of a log that was read from its first entry.
pub fn chain(log: quorate_consensus::LogId, entries: &[(u64, Epoch, Bytes)]) -> Chain {
    entries.iter().fold(Chain::start(log), |chain, (_, epoch, data)| chain.link(*epoch, data))
}

/// Creates a test of each scenario for a [`Backend`](crate::test_cluster::Backend).
#[macro_export]
macro_rules! cluster_tests {
    ($backend:expr) => {
        $crate::cluster_test! { $backend;
            paused bootstrap::the_status_names_a_missing_voter;
            paused bootstrap::two_wiped_nodes_of_three_do_not_become_a_second_cluster;
            paused bootstrap::a_wiped_voter_does_not_vote_and_the_others_continue;
            paused bootstrap::different_lists_of_voters_block_the_bootstrap_and_are_reported;
            paused bootstrap::a_node_that_is_not_a_voter_waits_to_be_added;
            paused bootstrap::a_voter_with_an_empty_consensus_directory_does_not_vote;
            paused bootstrap::a_new_cluster_survives_the_loss_of_a_voter_right_after_the_bootstrap;
            paused faults::a_leader_with_a_hanging_disk_announces_that_the_leader_is_unknown;
            paused faults::the_loss_of_an_acknowledged_write_is_detected_by_the_log_or_the_leader;
            paused faults::a_power_loss_at_each_write_and_sync_of_a_received_snapshot_loses_no_entry;
            paused faults::a_node_finds_its_leader_soon_after_a_network_partition;
            paused faults::a_read_barrier_on_any_node_covers_all_acknowledged_entries;
            paused faults::a_transfer_of_leadership_is_faster_than_an_election;
            paused faults::random_faults_lose_no_acknowledged_entry;
            paused membership::a_new_node_becomes_a_learner_and_then_a_voter;
            paused membership::a_removed_follower_does_not_disturb_the_leader;
            paused membership::a_leader_transfers_leadership_before_it_is_removed;
            paused membership::a_leader_that_inherits_its_own_removal_steps_down;
            paused membership::a_wiped_voter_returns_after_it_was_removed_and_added;
            paused membership::a_new_node_installs_a_snapshot_from_before_it_was_added;
            paused membership::impossible_changes_are_rejected_with_the_reason;
            paused one_node::one_node_bootstraps_elects_itself_and_commits;
            paused one_node::a_crash_loses_no_acknowledged_entry;
            paused one_node::the_limit_of_an_entry_is_exact;
            paused one_node::proposals_beyond_the_limit_are_rejected_as_busy;
            paused one_node::a_caller_with_another_history_is_rejected;
            paused one_node::shutdown_ends_streams_and_is_idempotent;
            paused power_losses::a_power_loss_at_each_write_and_sync_loses_no_acknowledged_entry_and_repeats_no_vote;
            paused random_changes::random_changes_of_the_voters_complete_despite_faults;
            real tcp::three_nodes_over_tcp_survive_the_crash_of_their_leader;
            paused three_nodes::three_nodes_bootstrap_elect_a_leader_and_agree;
            paused three_nodes::a_crashed_leader_is_replaced;
            paused votes::no_vote_is_granted_twice_after_a_power_loss_at_any_write_or_sync;
        }
    };
}

#[macro_export]
#[doc(hidden)]
macro_rules! cluster_test {
    ($backend:expr; $($time:ident $group:ident::$name:ident;)+) => {
        $($crate::cluster_test! { @$time $backend, $group $name })+
    };
    (@paused $backend:expr, $group:ident $name:ident) => {
        #[tokio::test(start_paused = true)]
        async fn $name() {
            $crate::test_cluster::$group::$name($backend).await;
        }
    };
    (@real $backend:expr, $group:ident $name:ident) => {
        #[tokio::test]
        async fn $name() {
            $crate::test_cluster::$group::$name($backend).await;
        }
    };
}
