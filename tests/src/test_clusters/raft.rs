//! Test clusters of the Raft backends, on simulated disks and networks and paused time.
//!
//! With raft-rs a run can be repeated from its seed. With openraft it can differ, because openraft chooses at
//! random between two branches that are both ready.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use quorate_conformance::{Backend, Capability, Constructor, DiskFault, TestCluster};
use quorate_consensus::{
    Consensus, NodeId, StartError,
    ids::DirectoryId,
    runtime::{
        Clock, Connection, Disk as _, Open, Rng, Runtime, TaskScope,
        simulated::{Crash, Fault, SimulatedDisk, SimulatedNetwork},
    },
};
use quorate_consensus_kit::config::{Timings, VoterConfig};
use quorate_consensus_openraft::Openraft;
use quorate_consensus_raftrs::Raftrs;
use tokio::sync::mpsc;

const DIR: &str = "/data/raft";
const PORT: u16 = 9093;
/// The shortest and longest fsync of a disk without faults.
const SYNC_TIME: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(4));

/// The constructor of a backend that keeps no entries behind a snapshot.
type Constructed = Result<Box<dyn Consensus>, StartError>;

/// A Raft backend on simulated machines.
#[derive(Clone, Copy, Debug)]
pub struct RaftBackend {
    name: &'static str,
    construct: fn(VoterConfig) -> Constructed,
    /// The seed of delays, ids and timeouts.
    seed: u64,
}

impl RaftBackend {
    #[must_use]
    pub fn raftrs(seed: u64) -> Self {
        Self { name: "raftrs", construct: |config| Ok(Box::new(Raftrs::new(config)?)), seed }
    }

    #[must_use]
    pub fn openraft(seed: u64) -> Self {
        Self { name: "openraft", construct: |config| Ok(Box::new(Openraft::new(config)?)), seed }
    }
}

#[async_trait]
impl Backend for RaftBackend {
    fn name(&self) -> String {
        format!("{} (simulated, seed {})", self.name, self.seed)
    }

    fn is_simulated(&self) -> bool {
        true
    }

    fn runtime(&self) -> io::Result<tokio::runtime::Runtime> {
        super::runtime(true)
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        match capability {
            Capability::Links
            | Capability::Delay
            | Capability::Pause
            | Capability::StartDuringPause
            | Capability::LyingDisk
            | Capability::WallClock
            | Capability::ClockRate
            | Capability::Memory => {
                Err("its nodes share a process; the clusters of real processes have it".to_owned())
            }
            Capability::External | Capability::LostReplies => Err("it has no external quorum".to_owned()),
            _ => Ok(()),
        }
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        Box::new(RaftTestCluster::new(*self, i32::try_from(nodes).unwrap_or(i32::MAX)))
    }
}

struct RaftTestCluster {
    construct: fn(VoterConfig) -> Constructed,
    clock: Clock,
    rng: Rng,
    network: SimulatedNetwork,
    /// The voters in the configuration of each node.
    voters: BTreeMap<NodeId, String>,
    machines: BTreeMap<NodeId, Machine>,
}

struct Machine {
    disk: SimulatedDisk,
    directory: DirectoryId,
    process: Option<TaskScope>,
    /// The file and offset of a flipped_bit bit.
    flipped_bit: Option<(PathBuf, u64)>,
}

fn name(node: NodeId) -> String {
    format!("n{node}")
}

impl RaftTestCluster {
    fn new(backend: RaftBackend, nodes: i32) -> Self {
        let (clock, _wall) = Clock::simulated(0);
        let rng = Rng::seeded(backend.seed);
        let network = SimulatedNetwork::new(clock.clone(), rng.clone(), TaskScope::single_threaded());
        network.set_delay(Duration::from_micros(100)..Duration::from_millis(2));
        let ids = (1..=nodes).map(NodeId);
        let voters = ids.clone().map(|node| (node, format!("{}:{PORT}", name(node)))).collect();
        let machines = ids.map(|node| (node, Machine::new(&clock, &rng))).collect();
        Self { construct: backend.construct, clock, rng, network, voters, machines }
    }

    fn machine(&mut self, node: NodeId) -> &mut Machine {
        self.machines.get_mut(&node).expect("a node of the test cluster")
    }

    /// Ends the process of a machine, and its connections.
    fn end(&mut self, node: NodeId) {
        if let Some(process) = self.machine(node).process.take() {
            process.kill();
        }
        self.network.kill(&name(node));
    }

    /// Starts the next process of a machine. Returns its runtime and the connections that its listener
    /// accepts.
    fn process(&mut self, node: NodeId) -> (Runtime, mpsc::Receiver<(Connection, SocketAddr)>) {
        self.end(node);
        let tasks = TaskScope::single_threaded();
        let runtime = Runtime {
            clock: self.clock.clone(),
            rng: self.rng.clone(),
            disk: Arc::new(self.machine(node).disk.clone()),
            network: self.network.machine(&name(node)),
            tasks: tasks.clone(),
        };
        let mut listener = runtime.network.listen(([0, 0, 0, 0], PORT).into()).expect("a free port");
        let (sender, incoming) = mpsc::channel(64);
        tasks.spawn(async move {
            while let Ok(accepted) = listener.accept().await {
                if sender.send(accepted).await.is_err() {
                    return;
                }
            }
        });
        self.machine(node).process = Some(tasks);
        (runtime, incoming)
    }

    fn config(&mut self, node: NodeId) -> VoterConfig {
        let (runtime, incoming) = self.process(node);
        VoterConfig {
            node,
            directory_id: self.machine(node).directory,
            dir: DIR.into(),
            voters: self.voters.clone(),
            incoming,
            timings: Timings::default(),
            catch_up_entries: 0,
            runtime,
        }
    }
}

impl Machine {
    fn new(clock: &Clock, rng: &Rng) -> Self {
        let disk = SimulatedDisk::new(clock.clone(), rng.clone());
        disk.mount(Path::new("/data")).expect("a volume");
        disk.set_sync_delay(SYNC_TIME.0, SYNC_TIME.1);
        Self { disk, directory: DirectoryId(rng.uuid()), process: None, flipped_bit: None }
    }

    /// The longest segment of the log, which holds batches, and its length.
    fn written_segment(&self) -> (PathBuf, u64) {
        let dir = Path::new(DIR).join("log");
        let names = self.disk.list(&dir).expect("a log");
        let lengths = names.iter().filter(|name| name.ends_with(".log")).rev().map(|name| {
            let path = dir.join(name);
            let length = self.disk.open(&path, Open::Read).and_then(|file| file.len()).expect("a segment");
            (path, length)
        });
        lengths.max_by_key(|(_, length)| *length).expect("a segment")
    }

    fn tear_tail(&self) {
        let dir = Path::new(DIR).join("log");
        let names = self.disk.list(&dir).expect("a log");
        let newest = names.iter().rfind(|name| name.ends_with(".log")).expect("a segment");
        let file = self.disk.open(&dir.join(newest), Open::Write).expect("a segment");
        let end = file.len().expect("a length");
        // The start of a batch's header, followed by zeros of a page that was never written.
        let torn = [b"QRBT".as_slice(), &[0; 60]].concat();
        file.write_at(&mut [IoSlice::new(&torn)], end).expect("a write");
    }

    fn flip(&mut self) {
        let (path, length) = self.written_segment();
        self.disk.flip_bit(&path, length / 2, 2).expect("a bit");
        self.flipped_bit = Some((path, length / 2));
    }

    fn heal(&mut self) {
        self.disk.heal();
        self.disk.set_sync_delay(SYNC_TIME.0, SYNC_TIME.1);
        if let Some((path, offset)) = self.flipped_bit.take() {
            self.disk.flip_bit(&path, offset, 2).expect("a bit");
        }
    }
}

#[async_trait]
impl TestCluster for RaftTestCluster {
    fn clock(&self) -> Clock {
        self.clock.clone()
    }

    fn settle_timeout(&self) -> Duration {
        Duration::from_secs(15)
    }

    fn quiet_period(&self) -> Duration {
        Duration::from_secs(4)
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        let config = self.config(node);
        let construct = self.construct;
        Box::new(move || construct(config))
    }

    fn bad_constructor(&mut self) -> Option<Constructor> {
        let config = VoterConfig { voters: BTreeMap::new(), ..self.config(NodeId(1)) };
        let construct = self.construct;
        Some(Box::new(move || construct(config)))
    }

    fn leaked_resources(&self, node: NodeId) -> Option<String> {
        let machine = self.machines.get(&node)?;
        machine.disk.exists(Path::new(DIR)).ok()?.then(|| format!("the directory {DIR}"))
    }

    async fn crash(&mut self, node: NodeId) {
        self.end(node);
        self.machine(node).disk.crash(Crash::PowerLoss);
    }

    async fn cut(&mut self, node: NodeId) {
        for other in self.machines.keys().filter(|other| **other != node) {
            self.network.cut(&name(node), &name(*other));
            self.network.cut(&name(*other), &name(node));
        }
    }

    async fn heal(&mut self, node: NodeId) {
        for other in self.machines.keys().filter(|other| **other != node) {
            self.network.heal(&name(node), &name(*other));
            self.network.heal(&name(*other), &name(node));
        }
    }

    async fn silence(&mut self, node: NodeId) {
        let (runtime, mut incoming) = self.process(node);
        runtime.tasks.spawn(async move {
            let mut held = Vec::new();
            while let Some(accepted) = incoming.recv().await {
                held.push(accepted);
            }
        });
    }

    async fn make_folder_unwritable(&mut self, node: NodeId) {
        // A file takes the place of the directory.
        self.machine(node).disk.open(Path::new(DIR), Open::CreateNew).expect("a file");
    }

    async fn inject_disk_fault(&mut self, node: NodeId, fault: DiskFault) {
        let machine = self.machine(node);
        match fault {
            DiskFault::FailSync => machine.disk.inject(".log", Fault::FailSync, 1),
            DiskFault::Slow => machine.disk.set_sync_delay(Duration::from_secs(1), Duration::from_secs(1)),
            DiskFault::LoseSyncs => {}
            DiskFault::Full => machine.disk.set_capacity(Some(0)),
            DiskFault::TornTail => machine.tear_tail(),
            DiskFault::FlippedBit => machine.flip(),
            DiskFault::Healed => machine.heal(),
        }
    }
    async fn add_node(&mut self) -> Option<NodeId> {
        let node = NodeId(self.machines.keys().next_back()?.0 + 1);
        self.machines.insert(node, Machine::new(&self.clock, &self.rng));
        Some(node)
    }

    fn endpoint(&self, node: NodeId) -> String {
        format!("{}:{PORT}", name(node))
    }

    async fn wipe(&mut self, node: NodeId) {
        self.end(node);
        let machine = Machine::new(&self.clock, &self.rng);
        self.machines.insert(node, machine);
    }
}
