//! Test clusters of the memory backend.

use std::{io, time::Duration};

use async_trait::async_trait;
use quorate_consensus::{
    Consensus, NodeId, StartError,
    memory::{Memory, MemoryCluster, MemoryConfig},
    runtime::{Clock, Rng},
};

use quorate_conformance::{Backend, Capability, Constructor, TestCluster};

/// The election timeout.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(100);

/// The memory backend with elections by timeout, on paused or on real time.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBackend {
    /// The seed of the delays.
    pub seed: u64,
    /// The longest time until an entry is committed.
    pub delay: Duration,
    /// True on paused time, false on real time.
    pub simulated: bool,
}

impl MemoryBackend {
    /// Commits entries without delay, on paused time.
    #[must_use]
    pub fn instant() -> Self {
        Self { seed: 1, delay: Duration::ZERO, simulated: true }
    }

    /// Commits entries within 5 ms, on paused time.
    #[must_use]
    pub fn delayed() -> Self {
        Self { seed: 2, delay: Duration::from_millis(5), simulated: true }
    }

    /// Creates a test cluster after `change` has modified its configuration.
    #[must_use]
    pub fn cluster_with(&self, nodes: usize, change: impl FnOnce(&mut MemoryConfig)) -> MemoryTestCluster {
        let clock = if self.simulated { Clock::simulated(0).0 } else { Clock::system() };
        let mut config = MemoryConfig::timed(i32::try_from(nodes).unwrap_or(i32::MAX), ELECTION_TIMEOUT);
        config.catch_up_entries = 0;
        config.delay = Duration::ZERO..self.delay;
        change(&mut config);
        let cluster = MemoryCluster::new(config, clock.clone(), Rng::seeded(self.seed));
        MemoryTestCluster { cluster, clock, newest: NodeId(i32::try_from(nodes).unwrap_or(i32::MAX)) }
    }
}

#[async_trait]
impl Backend for MemoryBackend {
    fn name(&self) -> String {
        "memory".to_owned()
    }

    fn is_simulated(&self) -> bool {
        self.simulated
    }

    fn runtime(&self) -> io::Result<tokio::runtime::Runtime> {
        super::runtime(self.simulated)
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        match capability {
            Capability::BadConfig => Err("every value of its configuration is valid".to_owned()),
            Capability::Folder | Capability::Disk => Err("it has no disk".to_owned()),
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
            Capability::Bootstrap
            | Capability::Votes
            | Capability::Cut
            | Capability::Silence
            | Capability::LeadershipTransfer
            | Capability::PreVote
            | Capability::ShortTail
            | Capability::Membership => Ok(()),
        }
    }

    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster> {
        Box::new(self.cluster_with(nodes, |_| {}))
    }
}

pub struct MemoryTestCluster {
    pub cluster: MemoryCluster,
    clock: Clock,
    newest: NodeId,
}

#[async_trait]
impl TestCluster for MemoryTestCluster {
    fn clock(&self) -> Clock {
        self.clock.clone()
    }

    fn settle_timeout(&self) -> Duration {
        ELECTION_TIMEOUT * 100
    }

    fn quiet_period(&self) -> Duration {
        ELECTION_TIMEOUT * 10
    }

    fn constructor(&mut self, node: NodeId) -> Constructor {
        let cluster = self.cluster.clone();
        Box::new(move || Ok::<Box<dyn Consensus>, StartError>(Box::new(Memory::new(&cluster, node))))
    }

    async fn crash(&mut self, node: NodeId) {
        self.cluster.kill(node);
    }

    async fn cut(&mut self, node: NodeId) {
        self.cluster.cut(node);
    }

    async fn heal(&mut self, node: NodeId) {
        self.cluster.heal(node);
    }

    async fn silence(&mut self, node: NodeId) {
        self.cluster.cut(node);
    }
    async fn add_node(&mut self) -> Option<NodeId> {
        self.newest.0 += 1;
        Some(self.newest)
    }

    fn endpoint(&self, node: NodeId) -> String {
        format!("memory:{node}")
    }
}
