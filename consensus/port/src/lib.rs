//! The port to a consensus backend: one ordered, durable log of metadata commands, to which only the leader appends.
//!
//! A backend is constructed ([`Consensus`]), then started ([`Consensus::start`]). Only the running backend
//! ([`ConsensusHandle`]) has leader events, so no code can wait for a leader before the engine runs that elects one.
//! [`activation`] decides what a node may do after a leader event.
//!
//!
//! Calls in the wrong order do not compile. A backend starts once:
//! ```compile_fail,E0382
//! # use quorate_consensus::{Consensus, Resume, StartError};
//! async fn start_twice(backend: Box<dyn Consensus>) -> Result<(), StartError> {
//!     backend.start(Resume::default()).await?;
//!     backend.start(Resume::default()).await?;
//!     Ok(())
//! }
//! ```
//! A backend that was not started has no leader events:
//! ```compile_fail,E0599
//! # use quorate_consensus::{Consensus, LeaderEvents};
//! fn subscribe_before_start(backend: &dyn Consensus) -> LeaderEvents {
//!     backend.leader_events()
//! }
//! ```
//! A node cannot act as the leader without a leader event:
//! ```compile_fail,E0451
//! # use quorate_consensus::{activation::Leading, ids::Epoch};
//! fn lead_without_event() -> Leading {
//!     Leading { epoch: Epoch(1) }
//! }
//! ```
//! The correct order:
//! ```
//! # use quorate_consensus::{Consensus, LeaderEvents, Resume, StartError};
//! async fn subscribe(backend: Box<dyn Consensus>) -> Result<LeaderEvents, StartError> {
//!     let running = backend.start(Resume::default()).await?;
//!     Ok(running.leader_events())
//! }
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod activation;
mod catch_panic;
mod former_names;
pub mod ids;
mod leader;
mod log_chain;
pub mod memory;
pub mod runtime;
mod space;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use thiserror::Error;

pub use catch_panic::catch_panic;
pub use leader::{LeaderAnnouncer, LeaderEvents, leader_channel};
pub use log_chain::{Chain, LogId};
pub use space::StoreSpace;

pub use crate::ids::{Epoch, LogIndex, NodeId};

/// The largest chunk of a snapshot, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// A configured backend that does not run yet. Its constructor parses the configuration, without disk, network or
/// tasks.
#[async_trait]
pub trait Consensus: Send + 'static {
    /// Recovers the local state, spawns the engine and returns. **Does not wait for peers, a quorum or a leader**: it
    /// returns even if every peer is down, and [`ConsensusHandle::status`] names the missing ones.
    ///
    /// Must be called on a tokio runtime; nothing of the backend is awaited before it.
    ///
    /// # Errors
    /// Only for local problems that a retry does not solve: a wrong configuration, a failed disk, a log of another
    /// cluster.
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError>;
}

/// The caller's position in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resume {
    /// The log that the caller's state is from; `None` on a new node, which reads it from [`Status::log_id`].
    pub log_id: Option<LogId>,
    /// The last entry that is durably applied. The backend need not return entries up to it again.
    pub applied: LogIndex,
    /// The chain at `applied`. If the log differs there, the backend returns [`StartError::Foreign`], or reports
    /// [`Status::fatal`] when it reads the log only later.
    pub chain: Chain,
}

/// A running backend.
#[async_trait]
pub trait ConsensusHandle: Send + Sync + 'static {
    /// Subscribes to leader events: the newest event that this subscriber has not received, then each newer one. Events
    /// may be skipped, but are neither repeated nor reordered. `seq` and `epoch` never decrease, and an epoch has one
    /// leader in the whole cluster. A leader that is cut off announces [`Leader::Unknown`] and may resume the same
    /// epoch with the same `opened_at`; every other leadership has a new epoch. A slow subscriber uses no memory. The
    /// stream ends when the backend has stopped.
    fn leader_events(&self) -> LeaderEvents;

    /// Returns every committed entry after `after` once, in order and without gaps, or first a snapshot if the log
    /// begins later. Entries are durable on a quorum when they are returned. The log is read by index, without a queue,
    /// so a slow reader delays no other. The stream ends when the backend has stopped.
    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed>;

    /// Appends `entry` if and only if this node leads `epoch` when the entry is committed, and returns its index then.
    /// If the future is dropped, the result is unknown. Concurrent calls are ordered by their first poll. A backend
    /// retries a proposal only if it can prove that the entry is not appended twice. `entry` must not be empty: empty
    /// entries are reserved for the engine.
    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError>;

    /// Returns an index at or above every entry whose `propose` has returned on any node before this call. Needs a
    /// round trip to a quorum; does not depend on leases or clocks.
    async fn read_barrier(&self) -> Result<LogIndex, Unavailable>;

    /// Stores `snapshot` durably. Afterwards the backend may delete entries up to its index, except a tail for slow
    /// readers. Idempotent; a snapshot older than the stored one has no effect.
    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError>;

    /// Adds or removes one voter (KIP-853). Only on the leader. Idempotent.
    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError>;

    /// Returns the voters at whose endpoint a process with their node id responds that lacks their votes and entries: its disk is
    /// empty, or another one. `None`, the default, if the backend does not identify the disks of its voters. Then
    /// `controller.quorum.auto.join.enable` has no effect.
    fn emptied_voters(&self) -> Option<BTreeSet<NodeId>> {
        None
    }

    /// Steps down as the leader of `epoch` and does not campaign for a while. Transfers the leadership if the engine
    /// supports it. Has no effect on a node that does not lead `epoch`. Idempotent.
    async fn resign(&self, epoch: Epoch);

    /// Returns the current state without waiting.
    fn status(&self) -> Status;

    /// Steps down, stops all tasks, and flushes and closes the files; all streams end. Idempotent. Dropping the handle
    /// instead is a crash, which is safe too.
    async fn shutdown(&self);
}

/// A change of the leader, as one node observes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderEvent {
    /// The number of the event, from 1.
    pub seq: u64,
    /// The newest epoch that this node has observed.
    pub epoch: Epoch,
    /// The leader of `epoch`.
    pub leader: Leader,
}

/// The leader that a node observes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    /// There is no leader, or this node has no contact to it.
    Unknown,
    /// Another node.
    Other(NodeId),
    /// This node.
    Me {
        /// The entry that opens the epoch: every entry of an earlier epoch has a smaller index.
        opened_at: LogIndex,
    },
}

/// An item of the committed log.
#[derive(Debug)]
pub enum Committed {
    /// The next entry. `data` is empty for the engine's own entries: the opening of an epoch, or a change of the
    /// voters.
    Entry {
        /// The position in the log.
        index: LogIndex,
        /// The epoch of the leader that appended the entry; never decreases along the log.
        epoch: Epoch,
        /// The proposed bytes.
        data: Bytes,
    },
    /// A snapshot that replaces all state; the next entry is the one after [`SnapshotMeta::index`].
    Snapshot(Snapshot),
}

/// The position and length of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot contains.
    pub index: LogIndex,
    /// The epoch of that entry.
    pub epoch: Epoch,
    /// The chain at that entry.
    pub chain: Chain,
    /// The total length of the chunks.
    pub bytes: u64,
}

/// The state at an index, as a stream of chunks of at most [`SNAPSHOT_CHUNK_BYTES`].
pub struct Snapshot {
    /// The position and length.
    pub meta: SnapshotMeta,
    /// The state. After an error the reader discards the chunks that it has received.
    pub chunks: BoxStream<'static, Result<Bytes, SnapshotError>>,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.meta.fmt(f)
    }
}

/// The chunks of a snapshot could not be read completely.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("snapshot unreadable: {0}")]
pub struct SnapshotError(pub String);

/// The reason why a backend did not start.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum StartError {
    /// The configuration is invalid, or contradicts the log directories.
    #[error("{0}")]
    Config(String),
    /// The disk has failed, or its contents are damaged.
    #[error("{0}")]
    Storage(String),
    /// The log directory or the log belongs to another cluster, or their histories differ.
    #[error("{0}")]
    Foreign(String),
}

/// The result of a proposal that is not known to be committed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ProposeError {
    /// Not committed and never will be: this node does not lead the epoch.
    #[error("this node does not lead the epoch")]
    NotLeader {
        /// The leader, if it is known.
        hint: Option<NodeId>,
    },
    /// Not committed: the entry is empty, or larger than [`Status::max_entry_bytes`].
    #[error("the entry is empty or too large")]
    TooLarge,
    /// Not committed: the proposal queue is full. The caller may retry.
    #[error("the proposal queue is full")]
    Busy,
    /// Unknown. If the entry is committed, [`ConsensusHandle::committed`] returns it.
    #[error("the result is unknown")]
    Unknown,
    /// Not committed: the backend has stopped.
    #[error("the backend has stopped")]
    Stopped,
}

/// There was no response from a quorum.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("no quorum: {0}")]
pub struct Unavailable(pub String);

/// The reason why a snapshot was not stored.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CompactError {
    /// The backend cannot write at the moment. The caller may retry.
    #[error("no quorum: {0}")]
    Unavailable(String),
    /// The snapshot is newer than the committed entries, or its chain differs from the log's.
    #[error("the snapshot does not belong to this log")]
    Foreign,
    /// The chunks could not be read.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The disk has failed.
    #[error("{0}")]
    Storage(String),
}

/// A change of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a node as a learner, which becomes a voter when it has caught up.
    Add {
        /// The node's id.
        node: NodeId,
        /// The node's controller listener, `host:port`.
        endpoint: String,
    },
    /// Removes a voter.
    Remove(NodeId),
}

/// The reason why the voters were not changed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum MembershipError {
    /// The backend's members are not configured through Quorate.
    #[error("this backend's members are managed outside of Quorate")]
    Unsupported,
    /// This node does not lead.
    #[error("this node does not lead")]
    NotLeader,
    /// Another change is in progress.
    #[error("another change of the voters is in progress")]
    InProgress,
    /// There was no response from a quorum; the change may still take effect.
    #[error("no quorum: {0}")]
    Unavailable(String),
    /// The change needs an action of the operator, which the message describes.
    #[error("{0}")]
    Rejected(String),
}

/// The state of a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The backend's name in the configuration key `consensus`.
    pub backend: &'static str,
    /// The id of the log; `None` before the bootstrap of the cluster.
    pub log_id: Option<LogId>,
    /// The newest observed epoch.
    pub epoch: Epoch,
    /// The last entry that is known to be committed.
    pub committed: LogIndex,
    /// The first entry in the log.
    pub first: LogIndex,
    /// The last entry of the newest stored snapshot; 0 if there is none, or the backend does not report it.
    pub snapshot: LogIndex,
    /// Time since the last response of a quorum; `None` before the first one.
    pub quorum_contact_age: Option<Duration>,
    /// The voters and their endpoints.
    pub voters: BTreeMap<NodeId, String>,
    /// Nodes that replicate the log and are to become voters, with their endpoints.
    pub learners: BTreeMap<NodeId, String>,
    /// A change of the voters in progress, described for the operator.
    pub change: Option<String>,
    /// The other voters, or the members of the external store, with their health.
    pub peers: Vec<Peer>,
    /// Set until the initial cluster is complete.
    pub bootstrap: Option<BootstrapStatus>,
    /// The largest entry that `propose` accepts.
    pub max_entry_bytes: usize,
    /// The quota usage of the external store, if there is one that reports it.
    pub store: Option<StoreSpace>,
    /// The error that has stopped the backend. The process must exit with a code other than 0.
    pub fatal: Option<String>,
    /// True if this node is an observer, which reads the log from the voters and has no vote.
    pub is_observer: bool,
    /// True while an observer has returned entries that a start cannot resume from, because its disk takes no writes. The image
    /// must not be stored meanwhile. Always false for a backend.
    pub has_volatile_entries: bool,
}

impl Status {
    /// Describes for the operator what a cluster without a leader waits for, with the missing nodes.
    #[must_use]
    pub fn waiting_for(&self) -> String {
        if let Some(fatal) = &self.fatal {
            return fatal.clone();
        }
        if let Some(bootstrap) = &self.bootstrap {
            return bootstrap.to_string();
        }
        let silent: Vec<String> =
            self.peers.iter().filter(|peer| peer.problem.is_some()).map(Peer::to_string).collect();
        if silent.is_empty() {
            return "an election".to_owned();
        }
        format!("an election; missing: {}", silent.join(", "))
    }
}

/// Another voter, or a member of the external store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The node id; `None` for a member of the external store.
    pub node: Option<NodeId>,
    /// The endpoint, `host:port`.
    pub endpoint: String,
    /// Time since the last response; `None` before the first one.
    pub contact_age: Option<Duration>,
    /// The last entry that is known to be durable on this peer (Raft's `matchIndex`), if the engine reports it.
    pub matched: Option<LogIndex>,
    /// A short reason why the peer is not available; `None` while it is.
    pub problem: Option<String>,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "node {node} at {}", self.endpoint)?,
            None => f.write_str(&self.endpoint)?,
        }
        match &self.problem {
            Some(problem) => write!(f, " ({problem})"),
            None => Ok(()),
        }
    }
}

/// The progress of the bootstrap, which needs every voter of the initial cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootstrapStatus {
    /// Voters that have responded and agree on the initial cluster, including this node.
    pub joined: Vec<NodeId>,
    /// Voters that have not, with endpoint and reason.
    pub missing: Vec<Peer>,
}

impl fmt::Display for BootstrapStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let missing: Vec<String> = self.missing.iter().map(Peer::to_string).collect();
        if missing.is_empty() {
            return f.write_str("the bootstrap of the cluster");
        }
        write!(f, "the bootstrap of the cluster, which needs all voters; missing: {}", missing.join(", "))
    }
}
