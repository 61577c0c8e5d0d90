//! The conformance suite: defines the consensus port as cases that each backend must pass.
//!
//! A [`Backend`] creates a [`TestCluster`]: a small cluster whose nodes the suite constructs, starts, kills and cuts
//! off. Each group of cases is a file; [`CASES`] lists them, and [`conformance!`](macro@crate::conformance) makes a
//! `#[test]` of each. A case that needs a [`Capability`] which a backend or its test cluster does not have is skipped
//! and prints the reason; there is no list of expected failures.
//!
//! The nodes of a test cluster are in one process, possibly on simulated time, or are real processes ([`process`]), as
//! in the command `quorate conformance`.
//!
//! The compiler enforces two rules of the port, and their cases are the `compile_fail` examples of
//! [`quorate_consensus`]: a backend starts once, and has no leader events before.
#![forbid(unsafe_code)]

mod cases;
mod cluster;
mod compaction;
mod durability;
mod external;
mod former_names;
mod leadership;
mod lifecycle;
mod log;
mod membership;
mod partitions;
mod plugin;
pub mod process;
pub mod proxy;
pub mod report;
pub mod runner;
mod switch;
mod time;

use std::{fmt, io, time::Duration};

use async_trait::async_trait;
pub use cases::{CASES, Case, check, run, run_case};
pub use plugin::{Scenario, SwitchScenario};
use quorate_consensus::{Consensus, NodeId, StartError, runtime::Clock};
use serde::{Deserialize, Serialize};

/// Constructs a backend. Is called on a thread without a tokio runtime.
pub type Constructor = Box<dyn FnOnce() -> Result<Box<dyn Consensus>, StartError> + Send>;

/// A feature of a backend or a fault that a test cluster can inject. Cases name the capabilities that they need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Capability {
    /// All voters of a new cluster bootstrap it together.
    Bootstrap,
    /// The nodes vote: a leader needs a majority of them.
    Votes,
    /// A node can be cut off from the others.
    Cut,
    /// A node can be replaced by a listener that accepts connections and never responds.
    Silence,
    /// A leader that shuts down or resigns transfers its leadership.
    LeadershipTransfer,
    /// A node that was cut off does not disrupt a healthy leader when it returns.
    PreVote,
    /// The backend can be configured to keep no entries behind a snapshot.
    ShortTail,
    /// A configuration can be invalid.
    BadConfig,
    /// A node has a directory, which can be made unwritable.
    Folder,
    /// A node's disk can fail, and loses unsynced data in a crash.
    Disk,
    /// There is an external quorum, and it can be stopped.
    External,
    /// Responses of the external quorum can be lost.
    LostReplies,
    /// The link between two nodes can be cut in one direction.
    Links,
    /// Messages between nodes can be delayed.
    Delay,
    /// A node's process can be paused and continued.
    Pause,
    /// A node can start while another one is paused.
    StartDuringPause,
    /// A node's disk can lose synced data.
    LyingDisk,
    /// A node's wall clock can jump.
    WallClock,
    /// A node's monotonic clock can run at another rate.
    ClockRate,
    /// The peak memory usage of a node can be read.
    Memory,
    /// Voters can be added and removed.
    Membership,
}

impl Capability {
    pub const ALL: &[Self] = &[
        Self::Bootstrap,
        Self::Votes,
        Self::Cut,
        Self::Silence,
        Self::LeadershipTransfer,
        Self::PreVote,
        Self::ShortTail,
        Self::BadConfig,
        Self::Folder,
        Self::Disk,
        Self::External,
        Self::LostReplies,
        Self::Links,
        Self::Delay,
        Self::Pause,
        Self::StartDuringPause,
        Self::LyingDisk,
        Self::WallClock,
        Self::ClockRate,
        Self::Memory,
        Self::Membership,
    ];
}

/// The name in a configuration file, such as `leadership-transfer`.
impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bootstrap => "bootstrap",
            Self::Votes => "votes",
            Self::Cut => "cut",
            Self::Silence => "silence",
            Self::LeadershipTransfer => "leadership-transfer",
            Self::PreVote => "pre-vote",
            Self::ShortTail => "short-tail",
            Self::BadConfig => "bad-config",
            Self::Folder => "folder",
            Self::Disk => "disk",
            Self::External => "external",
            Self::LostReplies => "lost-replies",
            Self::Links => "links",
            Self::Delay => "delay",
            Self::Pause => "pause",
            Self::StartDuringPause => "start-during-pause",
            Self::LyingDisk => "lying-disk",
            Self::WallClock => "wall-clock",
            Self::ClockRate => "clock-rate",
            Self::Memory => "memory",
            Self::Membership => "membership",
        })
    }
}

/// A fault of a node's disk, see [`TestCluster::inject_disk_fault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// The next fsync fails.
    FailSync,
    /// Each fsync takes a second.
    Slow,
    /// No space is left.
    Full,
    /// Synced data is lost in the next crash ([`Capability::LyingDisk`]).
    LoseSyncs,
    /// The last record is torn. For a node that is down.
    TornTail,
    /// A bit in the middle of the log is flipped. For a node that is down.
    FlippedBit,
    /// All faults are removed.
    Healed,
}

/// A backend under test.
#[async_trait]
pub trait Backend: Send + Sync {
    fn name(&self) -> String;
    /// True if the cases run on one thread with paused time.
    fn is_simulated(&self) -> bool;
    /// The runtime of a case. That of a simulated backend has one thread and paused time.
    fn runtime(&self) -> io::Result<tokio::runtime::Runtime> {
        tokio::runtime::Builder::new_multi_thread().enable_all().build()
    }
    /// True if long cases run in full length, such as the thousand leader changes.
    fn thorough(&self) -> bool {
        true
    }
    /// The seed of random choices.
    fn seed(&self) -> u64 {
        1
    }
    /// Returns the reason if the backend or its test clusters lack a capability.
    fn supports(&self, capability: Capability) -> Result<(), String>;
    /// Creates a new cluster with the voters 1 to `nodes`, none of them started.
    async fn test_cluster(&self, nodes: usize) -> Box<dyn TestCluster>;
    /// Runs a scenario with all nodes in one child process, which has loaded the backend as a shared library.
    async fn run_in_shared_process(&self, _scenario: Scenario, _nodes: usize) -> CaseResult {
        Err(NotPassed::Skipped("plugin: the test cluster does not load it as a shared library".to_owned()))
    }
    /// Like [`Backend::run_in_shared_process`], for the scenarios of a switch.
    async fn run_switch_scenario(&self, _scenario: SwitchScenario, _nodes: usize) -> CaseResult {
        Err(NotPassed::Skipped("plugin: the test cluster does not load it as a shared library".to_owned()))
    }
    /// Violations that no call of the port reports: broken rules of the plugin interface, processes that exited. Any of
    /// them fails the case.
    fn violations(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A small cluster of one backend.
#[async_trait]
pub trait TestCluster: Send {
    fn clock(&self) -> Clock;
    /// The time within which a cluster with a quorum elects a leader and responds to calls.
    fn settle_timeout(&self) -> Duration;
    /// The time without an event after which a case concludes that none will follow: several election timeouts.
    fn quiet_period(&self) -> Duration;
    /// Returns the constructor for the next start of a node.
    fn constructor(&mut self, node: NodeId) -> Constructor;
    /// Returns a constructor with an invalid configuration.
    fn bad_constructor(&mut self) -> Option<Constructor> {
        None
    }
    /// Describes the threads, descriptors or files that a constructor has left behind.
    fn leaked_resources(&self, _node: NodeId) -> Option<String> {
        None
    }
    /// Describes the exit of a node's process, if it exited unexpectedly.
    fn exit_reason(&self, _node: NodeId) -> Option<String> {
        None
    }
    /// Completes the crash of a node whose handle the suite has dropped: waits for its end and discards unsynced data.
    async fn crash(&mut self, node: NodeId);
    /// Cuts a node off from all others ([`Capability::Cut`]).
    async fn cut(&mut self, _node: NodeId) {}
    /// Reconnects a node that was cut off.
    async fn heal(&mut self, _node: NodeId) {}
    /// Replaces a stopped node by a listener that accepts connections and never responds ([`Capability::Silence`]).
    async fn silence(&mut self, _node: NodeId) {}
    /// Makes a node's directory unwritable ([`Capability::Folder`]).
    async fn make_folder_unwritable(&mut self, _node: NodeId) {}
    /// Injects a disk fault, or removes all ([`Capability::Disk`]).
    async fn inject_disk_fault(&mut self, _node: NodeId, _fault: DiskFault) {}
    /// Stops the external quorum or starts it again ([`Capability::External`]).
    async fn stop_external(&mut self, _stopped: bool) {}
    /// Discards the responses of the external quorum to a node, or stops doing so ([`Capability::LostReplies`]).
    async fn lose_responses(&mut self, _node: NodeId, _lost: bool) {}
    /// Cuts or reconnects the link between two nodes in one direction ([`Capability::Links`]).
    async fn cut_link(&mut self, _from: NodeId, _to: NodeId, _cut: bool) {}
    /// Delays messages between a node and the others in both directions; zero removes the delay
    /// ([`Capability::Delay`]).
    async fn delay(&mut self, _node: NodeId, _delay: Duration) {}
    /// Pauses or continues a node's process ([`Capability::Pause`]).
    async fn pause(&mut self, _node: NodeId, _paused: bool) {}
    /// Sets a node's wall clock ahead of the machine's by `ahead_s` seconds ([`Capability::WallClock`]).
    async fn set_wall_clock(&mut self, _node: NodeId, _ahead_s: i64) {}
    /// Doubles the rate of a node's monotonic clock until its process ends ([`Capability::ClockRate`]).
    async fn double_clock_rate(&mut self, _node: NodeId) {}
    /// The peak memory usage of the node's process in bytes ([`Capability::Memory`]).
    fn memory_peak(&self, _node: NodeId) -> Option<u64> {
        None
    }
    /// Adds a node that is not a voter yet ([`Capability::Membership`]).
    async fn add_node(&mut self) -> Option<NodeId> {
        None
    }
    /// The address of a node for its peers, `host:port` ([`Capability::Membership`]).
    fn endpoint(&self, _node: NodeId) -> String {
        String::new()
    }
    /// Deletes all files of a stopped node ([`Capability::Membership`]).
    async fn wipe(&mut self, _node: NodeId) {}
}

/// The reason why a case ended early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotPassed {
    /// The backend violates the contract of the port.
    Failed(String),
    /// The backend or its test cluster lacks a capability.
    Skipped(String),
}

pub type CaseResult = Result<(), NotPassed>;

impl fmt::Display for NotPassed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(reason) => f.write_str(reason),
            Self::Skipped(reason) => write!(f, "skipped: {reason}"),
        }
    }
}

/// Fails the case with a formatted reason unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($reason:tt)+) => {
        if !$condition {
            return Err($crate::NotPassed::Failed(format!($($reason)+)));
        }
    };
}
pub(crate) use ensure;
