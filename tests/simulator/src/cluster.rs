//! The simulated cluster: machines, the network between them, the metadata logs, and the time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::{
    NodeId,
    ids::PartitionId,
    runtime::{
        Clock, Moment, Rng, TaskScope,
        simulated::{Crash, SimulatedNetwork},
    },
};

use super::{
    Aim, Choice, Counts, Options, Report, Violation,
    client::{self, SharedHistory},
    expected::ExpectedMetadata,
    invariants::{self, CheckerState},
    logs::{MetadataLogs, Quorum},
    node::{CONTROLLER_PORT, Machine, Shared, WALL_MS, name},
    share_groups::ShareGroup,
    tiering::Tiering,
    topics,
    topology::Topology,
    witness::Witness,
    world::FAULTS,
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
    events: Vec<u64>,
    /// The faults and the scenario that have occurred.
    pub(super) met: BTreeSet<Choice>,
}

impl Shared {
    /// Returns the surroundings of a cluster in which `first` has the lowest id.
    pub(super) fn new(options: &Options, first: NodeId) -> Self {
        let Options { seed, world, events, .. } = options.clone();
        let clock = Clock::simulated(WALL_MS).0;
        let tasks = TaskScope::single_threaded();
        let network = SimulatedNetwork::new(clock.clone(), Rng::seeded(seed ^ 0x0E70), tasks.clone());
        network.set_delay(Duration::ZERO..Duration::from_millis(3));
        let topology = Topology::of(&world, first);
        let voters = BTreeMap::from_iter(
            topology.voters.iter().map(|&node| (node, format!("{}:{CONTROLLER_PORT}", name(node)))),
        );
        let logs = Arc::new(MetadataLogs::new(
            clock.clone(),
            tasks.clone(),
            network.clone(),
            options,
            voters.clone(),
        ));
        let (share_groups, witness) = (ShareGroup::of_run(seed, &world), Witness::default());
        let tiering = world.has(Choice::Tiers).then(|| Tiering::new(&clock, &tasks, seed));
        Self {
            clock,
            network,
            logs,
            seed,
            world,
            topology,
            events,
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
    pub(super) fn new(options: &Options) -> Self {
        let shared = Shared::new(options, NodeId(1));
        let history = client::start(&shared, &topics::of_run(options.seed, &options.world));
        Self::of(shared, history)
    }

    /// Returns a cluster whose clients record their requests in `history`.
    pub(super) fn of(shared: Shared, history: SharedHistory) -> Self {
        let machines =
            shared.topology.nodes().into_iter().map(|node| (node, Machine::new(&shared, node))).collect();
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
            events: Vec::new(),
            met: BTreeSet::new(),
        }
    }

    /// Returns the log in which the cluster runs, or continues after a barrier.
    pub(super) fn consensus(&self) -> Quorum {
        self.shared.logs.of(self.expected.generation())
    }

    /// Begins the next fault or action, with random choices that no earlier one affects. Returns false if the run omits it.
    pub(super) fn begin_event(&mut self) -> bool {
        self.counts.faults += 1;
        let event =
            self.counts.faults + self.shared.site.as_ref().map_or(0, |site| site.side.choose([0, 1000]));
        self.rng = Rng::seeded(self.shared.seed ^ (event << 44));
        let occurs = self.shared.events.as_ref().is_none_or(|events| events.contains(&event));
        self.events.extend(occurs.then_some(event));
        occurs
    }

    /// Records a fault and its time.
    pub(super) fn note(&mut self, fault: impl Into<String>) {
        let now = u64::try_from(self.shared.clock.now().since(Moment::default()).as_millis());
        let fault = fault.into();
        tracing::debug!("== {fault}");
        self.faults.push((now.unwrap_or(0), fault));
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

    pub(super) fn any_broker(&self) -> NodeId {
        self.any_of(&self.shared.topology.brokers).unwrap_or(NodeId(1))
    }

    pub(super) fn any_voter(&self) -> NodeId {
        self.any_of(&self.shared.topology.voters).unwrap_or(NodeId(1))
    }

    pub(super) fn any_of<T: Copy>(&self, choices: &[T]) -> Option<T> {
        choices.get(usize::try_from(self.rng.below(choices.len() as u64)).ok()?).copied()
    }

    pub(super) async fn start(&mut self, node: NodeId) -> Result<(), String> {
        match self.machines.get_mut(&node) {
            Some(machine) if machine.process.is_none() => {
                // The start may wait for a sync that hangs.
                let (disk, mut start) = (machine.disk.clone(), Box::pin(machine.start(&self.shared)));
                loop {
                    match self.shared.clock.timeout(Duration::from_secs(10), &mut start).await {
                        Ok(started) => return started,
                        Err(_) => disk.heal(),
                    }
                }
            }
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
        invariants::restarts::record_final_logs(self, node, crash);
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let ran = machine.process.is_some();
        self.counts.crashes += u64::from(ran);
        machine.kill(&self.shared);
        machine.lose_power(crash);
        self.note(format!("node {node} crashes: {crash:?}, running: {ran}"));
    }

    /// Ends a node's process after a shutdown, also if that has not finished.
    pub(super) fn end(&mut self, node: NodeId, is_clean: bool) {
        invariants::restarts::record_final_logs(self, node, Crash::Process);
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

    pub(super) fn report(mut self, options: Options, violation: Option<Violation>) -> Report {
        invariants::records::log_state(&self);
        let (trace, counts) = (self.trace(), self.counts());
        let is_lasting = |choice: &Choice| !FAULTS.contains(choice) && !matches!(choice, Choice::Plays(_));
        self.met.extend(options.world.choices().filter(is_lasting));
        let paths = counts
            .named()
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(name, _)| name.to_owned())
            .collect();
        let Self { events, met, faults, hits, .. } = self;
        Report { options, events, met, trace, violation, counts, faults, hits, paths }
    }

    fn trace(&self) -> u64 {
        let disks = self.machines.values().map(|machine| machine.disk.digest());
        let bucket = self.shared.tiering.iter().map(|tiering| tiering.store.digest());
        disks.chain(bucket).fold(self.shared.network.digest(), |trace, digest| trace.rotate_left(17) ^ digest)
    }

    fn counts(&self) -> Counts {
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
