//! The simulated cluster: machines, the network between them, the metadata logs, and the time.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_consensus::{
    NodeId,
    ids::PartitionId,
    memory::MemoryCluster,
    runtime::{
        Clock, Moment, Rng, TaskScope,
        simulated::{Crash, SimulatedNetwork},
    },
};

use super::{
    Aim, Counts, Options,
    client::{self, SharedHistory},
    expected::ExpectedMetadata,
    invariants::{self, CheckerState},
    logs::MetadataLogs,
    node::{CONTROLLER_PORT, Machine, Shared, WALL_MS, name},
    share_groups::ShareGroup,
    tiering::Tiering,
    topics,
    witness::Witness,
};

pub(super) struct SimulatedCluster {
    pub(super) shared: Shared,
    pub(super) machines: BTreeMap<NodeId, Machine>,
    pub(super) checker: CheckerState,
    pub(super) expected: ExpectedMetadata,
    /// Requests of the clients and their results.
    pub(super) history: SharedHistory,
    pub(super) rng: Rng,
    pub(super) counts: Counts,
    /// Injected faults with their simulated time in milliseconds.
    pub(super) faults: Vec<(u64, String)>,
    pub(super) hits: Vec<Aim>,
}

impl Shared {
    /// Returns the surroundings of a cluster of three nodes, of which `first` has the lowest id.
    pub(super) fn new(options: Options, first: NodeId) -> Self {
        let Options { seed, has_transactions, .. } = options;
        let clock = Clock::simulated(WALL_MS).0;
        let tasks = TaskScope::single_threaded();
        let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(seed ^ 0x0E70), tasks.clone());
        network.set_delay(Duration::ZERO..Duration::from_millis(3));
        let nodes = (first.0..first.0 + 3).map(NodeId);
        let voters: BTreeMap<_, _> =
            nodes.map(|node| (node, format!("{}:{CONTROLLER_PORT}", name(node)))).collect();
        let logs = Arc::new(MetadataLogs::new(clock.clone(), tasks.clone(), options, voters.clone()));
        let (share_groups, witness) = (ShareGroup::of_run(options), Witness::default());
        let tiering = options.is_tiered.then(|| Tiering::new(&clock, &tasks, seed));
        Self {
            clock,
            network,
            logs,
            seed,
            has_transactions,
            share_groups,
            witness,
            voters,
            tasks,
            site: None,
            tiering,
        }
    }
}

impl SimulatedCluster {
    pub(super) fn new(options: Options) -> Self {
        let shared = Shared::new(options, NodeId(1));
        let history = client::start(&shared, options.scenario, &topics::of_run(options));
        Self::of(shared, history)
    }

    /// Returns a cluster whose clients record their requests in `history`.
    pub(super) fn of(shared: Shared, history: SharedHistory) -> Self {
        let machines = shared.voters.keys().map(|&node| (node, Machine::new(&shared, node))).collect();
        let seed = shared.seed;
        Self {
            shared,
            machines,
            checker: CheckerState::default(),
            expected: ExpectedMetadata::default(),
            history,
            rng: Rng::seeded(seed),
            counts: Counts::default(),
            faults: Vec::new(),
            hits: Vec::new(),
        }
    }

    /// Returns the log in which the cluster runs, or continues after a barrier.
    pub(super) fn consensus(&self) -> MemoryCluster {
        self.shared.logs.of(self.expected.generation())
    }

    /// Records a fault and its time.
    pub(super) fn note(&mut self, fault: impl Into<String>) {
        let now = u64::try_from(self.shared.clock.now().since(Moment::default()).as_millis());
        self.faults.push((now.unwrap_or(0), fault.into()));
    }

    pub(super) async fn sleep(&self, time: Duration) {
        self.shared.clock.sleep(time).await;
    }

    /// Returns a random duration between two limits in milliseconds.
    pub(super) fn random_duration(&self, least_ms: u64, most_ms: u64) -> Duration {
        Duration::from_millis(least_ms + self.rng.below(most_ms - least_ms))
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    /// Returns whether a node runs and has a dormant replica of the partition.
    pub(super) fn is_dormant(&self, node: NodeId, id: PartitionId) -> bool {
        let process = self.machines.get(&node).and_then(|machine| machine.process.as_ref());
        process.is_some_and(|process| process.broker.partitions.is_dormant(id))
    }

    pub(super) fn any_node(&self) -> NodeId {
        self.any_of(&self.nodes()).unwrap_or(NodeId(1))
    }

    pub(super) fn any_of<T: Copy>(&self, choices: &[T]) -> Option<T> {
        choices.get(usize::try_from(self.rng.below(choices.len() as u64)).ok()?).copied()
    }

    pub(super) async fn start(&mut self, node: NodeId) -> Result<(), String> {
        match self.machines.get_mut(&node) {
            Some(machine) if machine.process.is_none() => machine.start(&self.shared).await,
            _ => Ok(()),
        }
    }

    /// Kills a node's process. Unless `crash` is [`Crash::Process`], its machine loses power too.
    pub(super) async fn crash(&mut self, node: NodeId, crash: Crash) {
        self.kill(node, crash);
        self.drop_killed_tasks().await;
    }

    /// As [`SimulatedCluster::crash`], for all nodes at the same time.
    pub(super) async fn crash_all(&mut self, crash: Crash) {
        self.crash_together(&self.nodes(), crash).await;
    }

    pub(super) async fn crash_together(&mut self, nodes: &[NodeId], crash: Crash) {
        for &node in nodes {
            self.kill(node, crash);
        }
        self.drop_killed_tasks().await;
    }

    fn kill(&mut self, node: NodeId, crash: Crash) {
        invariants::records::record_final_logs(self, node, crash);
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let ran = machine.process.is_some();
        self.counts.crashes += u64::from(ran);
        machine.kill(&self.shared);
        machine.lose_power(crash);
        self.note(format!("node {node} crashes: {crash:?}, running: {ran}"));
    }

    /// Ends a node's process after a shutdown, also if that has not finished.
    pub(super) fn end(&mut self, node: NodeId, is_clean: bool) {
        invariants::records::record_final_logs(self, node, Crash::Process);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.process_stopped(is_clean);
            machine.kill(&self.shared);
        }
        self.note(format!("node {node} is shut down, cleanly: {is_clean}"));
    }

    /// Replaces a node's disk with an empty one. The node must not run.
    pub(super) fn replace_disk(&mut self, node: NodeId) {
        self.checker.records.swap_disks(node);
        self.checker.records.forget(node);
        self.checker.restarts.forget(node);
        self.checker.repairs.forget();
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.replace_disk(&self.shared);
        }
        self.note(format!("node {node} has an empty disk"));
    }

    /// Mounts the disk that a node had before its last replacement. The node must not run.
    pub(super) fn return_old_disk(&mut self, node: NodeId) {
        self.checker.records.swap_disks(node);
        self.checker.restarts.forget(node);
        self.checker.repairs.forget();
        let image = self.expected.newest();
        let registered =
            image.brokers.get(&node).map(|broker| broker.directories.as_slice()).unwrap_or_default();
        self.machines.entry(node).and_modify(|machine| machine.return_old_disk(registered));
        self.note(format!("node {node} has its old disk"));
    }

    /// Killed tasks are dropped when they are scheduled next.
    pub(super) async fn drop_killed_tasks(&self) {
        self.sleep(Duration::from_millis(1)).await;
    }

    /// Cuts a node off from the others, for requests and for consensus.
    pub(super) fn cut_off(&mut self, node: NodeId) {
        self.cut_links(node);
        self.shared.logs.cut(node);
    }

    /// Cuts a node off from the others, but not from an external store.
    pub(super) fn cut_links(&mut self, node: NodeId) {
        for other in self.nodes().into_iter().filter(|&other| other != node) {
            self.shared.network.cut(&name(node), &name(other));
            self.shared.network.cut(&name(other), &name(node));
        }
        self.note(format!("node {node} is cut off"));
    }

    /// Heals the network, and the delivery of entries.
    pub(super) fn heal_links(&mut self) {
        self.shared.network.heal_all();
        for node in self.nodes() {
            self.shared.logs.heal(node);
        }
    }

    pub(super) fn trace(&self) -> u64 {
        let disks = self.machines.values().map(|machine| machine.disk.digest());
        let bucket = self.shared.tiering.iter().map(|tiering| tiering.store.digest());
        disks.chain(bucket).fold(self.shared.network.digest(), |trace, digest| trace.rotate_left(17) ^ digest)
    }

    pub(super) fn counts(&self) -> Counts {
        let history = self.history.lock();
        let acked = history.acked() as u64;
        let logs = self.shared.logs.all();
        Counts {
            controllers: logs.iter().map(|log| log.consensus.newest_epoch().0).sum(),
            entries: logs.iter().map(|log| log.consensus.committed().0).sum(),
            acked,
            unknown: history.all().count() as u64 - acked,
            commits: history.commits,
            transactions: history.transactions.committed() as u64,
            ..self.counts
        }
    }
}
