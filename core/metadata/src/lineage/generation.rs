//! The record of a generation of the metadata log.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LogIndex, NodeId},
};
use thiserror::Error;
use uuid::Uuid;

/// Length of the longest name of a backend.
pub const BACKEND_NAME_BYTES_MAX: usize = 64;

/// The record of a generation: the location of its log, and the image that it continues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    pub cluster: Uuid,
    /// Grows with every attempt, also with a cancelled one, so that each has its own files and keys.
    pub number: u64,
    /// Distinguishes attempts that have the same number, because the metadata that recorded one of them was lost.
    pub id: Uuid,
    /// Name of the backend, which each node resolves in its own configuration.
    pub backend: String,
    /// The implementation that the name must resolve to.
    pub kind: String,
    /// The initial voters, with their controller listeners as `host:port`.
    pub voters: BTreeMap<NodeId, String>,
    /// `None` until the backend has chosen it.
    pub log_id: Option<LogId>,
    /// `None` while a switch is prepared.
    pub origin: Option<Origin>,
    /// Set together with `origin`.
    pub base: Base,
    /// Number of generations up to this one that began after a loss.
    pub losses: u64,
    /// The latest of them that has a record.
    pub loss: Option<Loss>,
}

/// The position of the image that a generation continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    pub log_id: LogId,
    pub index: LogIndex,
    pub epoch: Epoch,
    pub chain: Chain,
}

/// The difference between positions in images and positions in the backend's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Base {
    pub index: u64,
    pub epoch: u64,
}

/// A generation that began after a loss. Nodes may have acted on entries that it lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Number of that generation.
    pub number: u64,
    /// Index of the image that it continued.
    pub origin: LogIndex,
    /// Nodes whose images were considered when that one was chosen.
    pub survivors: BTreeSet<NodeId>,
    /// Nodes for whose logs the elections after the loss do not wait.
    pub absent: BTreeSet<NodeId>,
    /// The image was that of a backup, and not of a node.
    pub is_from_backup: bool,
}

/// The bytes are not the record of a generation or of a switch.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the record of a generation of the metadata log is damaged")]
pub struct InvalidGeneration;

impl Generation {
    /// Returns whether the cluster continues in this generation.
    #[must_use]
    pub fn is_decided(&self) -> bool {
        self.origin.is_some()
    }

    /// Orders the generations of a cluster. A recovery supersedes every switch of the history that it has replaced.
    #[must_use]
    pub fn rank(&self) -> (u64, u64) {
        (self.losses, self.number)
    }

    /// Returns whether this generation began after a loss, and not with a switch.
    #[must_use]
    pub fn follows_loss(&self) -> bool {
        self.loss.as_ref().is_some_and(|loss| loss.number == self.number)
    }
}

impl Base {
    /// Converts an index of the backend to that of images.
    #[must_use]
    pub fn index(self, backend: LogIndex) -> LogIndex {
        LogIndex(self.index.saturating_add(backend.0))
    }

    /// Converts an epoch of the backend to that of images.
    #[must_use]
    pub fn epoch(self, backend: Epoch) -> Epoch {
        Epoch(self.epoch.saturating_add(backend.0))
    }

    /// Reverses [`Base::index`]; `None` for an index of an earlier generation.
    #[must_use]
    pub fn backend_index(self, index: LogIndex) -> Option<LogIndex> {
        index.0.checked_sub(self.index).map(LogIndex)
    }

    /// Reverses [`Base::epoch`]; `None` for an epoch of an earlier generation.
    #[must_use]
    pub fn backend_epoch(self, epoch: Epoch) -> Option<Epoch> {
        epoch.0.checked_sub(self.epoch).map(Epoch)
    }

    /// Positions are signed in Kafka's protocol. Half of that range remains for the log.
    pub(crate) fn is_in_range(self) -> bool {
        self.index.max(self.epoch) < 1 << 62
    }
}

/// Returns whether `name` can be the name of a backend. A path cannot: only a node's own configuration names a library.
#[must_use]
pub fn is_backend_name(name: &str) -> bool {
    (1..=BACKEND_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}
