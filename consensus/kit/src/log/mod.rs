//! A durable log of votes and entries.
//!
//! Votes and entries share one sequence of batches in append-only segments. A batch is written and synced before it is
//! acknowledged and visible to readers. One thread writes; readers read by index and do not block it.
//!
//! The log handles these failures of a disk:
//! - A torn write at the end was never acknowledged, and is ignored.
//! - Damage before it makes [`Log::open`] fail with the file and the offset: to truncate the log there would lose acknowledged
//!   entries and votes.
//! - While the disk is full, the batch waits and is retried, and [`Log::write_problem`] returns the reason.
//! - After a failed write or sync every call fails with the same error, and nothing is retried. The next process writes
//!   the batches that it finds after the recovery point again, before it uses them.

mod format;
mod recover;
mod recovery_point;
#[cfg(test)]
mod tests;
mod view;
mod writer;

use std::{path::PathBuf, sync::Arc};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LogIndex, NodeId},
    runtime::Runtime,
};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

use view::View;
use writer::{Job, Work, Writer};

/// The durable state of Raft besides the log, as in etcd's Raft: the term, the vote, and the commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: u64,
    /// The candidate that this node has voted for in that term.
    pub voted_for: Option<NodeId>,
    /// The last entry known to be committed. It may lag behind.
    pub commit: LogIndex,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub index: LogIndex,
    pub epoch: Epoch,
    /// 0 for a proposal. Other numbers mark the backend's own entries, which are empty for readers.
    pub kind: u8,
    pub data: Bytes,
}

impl Entry {
    /// Returns the data that readers see and that the chain covers. It is empty for the backend's own entries.
    #[must_use]
    pub fn published(&self) -> &[u8] {
        if self.kind == 0 { &self.data } else { &[] }
    }
}

/// The position of an entry in the history of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    pub index: LogIndex,
    pub epoch: Epoch,
    /// The hash of the history up to and including this entry.
    pub chain: Chain,
}

impl LogPosition {
    /// Returns the position before the first entry of `log`.
    #[must_use]
    pub fn start(log: LogId) -> Self {
        Self { index: LogIndex(0), epoch: Epoch(0), chain: Chain::start(log) }
    }
}

/// Changes of the log that become durable together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogWrite {
    /// Truncates the log after this entry, before the other changes.
    pub truncate_after: Option<LogIndex>,
    /// Consecutive entries. If the first one exists already, it replaces that one and all after it.
    pub entries: Vec<Entry>,
    pub hard_state: Option<HardState>,
}

#[derive(Clone, Debug)]
pub struct LogConfig {
    /// The directory of the log alone. It is created if it is missing.
    pub dir: PathBuf,
    /// The id of the log. A log with another id in the directory is an error.
    pub log: LogId,
    /// The size from which on a new segment is started.
    pub segment_bytes: u64,
    /// The newest durable snapshot. A log that ends before it, or whose replacement by it was interrupted, is reset to it.
    pub snapshot: Option<LogPosition>,
    /// Set if the log was created before. If it is missing, it was lost.
    pub must_exist: bool,
}

/// The log cannot be used. Each error is final for this process.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum LogError {
    #[error("{0}")]
    Storage(String),
    /// Acknowledged data on the disk was damaged.
    #[error("{0}")]
    Damaged(String),
    #[error("{0}")]
    Foreign(String),
    #[error("the log is closed")]
    Closed,
}

/// An open log. Clones are the same log.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    jobs: mpsc::Sender<Job>,
}

struct Shared {
    view: RwLock<View>,
    write_problem: Mutex<Option<String>>,
}

/// Jobs that wait for the writing thread. The backend awaits each job, so that there are few.
const JOBS_MAX: usize = 16;

impl Log {
    /// Recovers the log in a directory and starts its writing thread in the scope of `runtime`.
    ///
    /// # Errors
    /// See [`LogError`]. The message contains the file, the offset, and how to repair the voter.
    pub async fn open(config: LogConfig, runtime: &Runtime) -> Result<Self, LogError> {
        let (writer, view) = Writer::open(config, runtime).await?;
        let shared = Arc::new(Shared { view: RwLock::new(view), write_problem: Mutex::new(None) });
        let (jobs, queue) = mpsc::channel(JOBS_MAX);
        runtime.tasks.spawn_thread("consensus-log", writer.run(shared.clone(), queue));
        Ok(Self { shared, jobs })
    }

    /// Returns the durable hard state.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.shared.view.read().hard_state
    }

    /// Returns the position before the first entry of the log.
    #[must_use]
    pub fn base(&self) -> LogPosition {
        self.shared.view.read().base
    }

    /// Returns the position of the last entry, or [`Log::base`] if there is none.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.shared.view.read().last()
    }

    /// Returns the position of an entry; `None` outside of [`Log::base`] to [`Log::last`].
    #[must_use]
    pub fn position(&self, index: LogIndex) -> Option<LogPosition> {
        self.shared.view.read().position(index)
    }

    /// Returns entries from `from` to `to`, both included: as many as fit into `max_bytes`, but at least one. The result is empty
    /// if `from` is not in the log.
    ///
    /// # Errors
    /// The disk failed, or the entry was damaged after it was written.
    pub fn entries(&self, from: LogIndex, to: LogIndex, max_bytes: u64) -> Result<Vec<Entry>, LogError> {
        let locations = self.shared.view.read().entries(from, to, max_bytes);
        locations.iter().map(|(index, location)| location.read(*index)).collect()
    }

    /// Writes and syncs all changes of `write`, and then makes them visible to readers. It waits while the disk is full, see
    /// [`Log::write_problem`].
    ///
    /// # Errors
    /// [`LogError::Storage`] after a failed write or sync. The changes may be durable or not, and the log must be opened again.
    pub async fn write(&self, write: LogWrite) -> Result<(), LogError> {
        self.submit(Work::Write(write)).await
    }

    /// Deletes all entries. The log continues after a durable snapshot at `snapshot`.
    ///
    /// # Errors
    /// See [`Log::write`].
    pub async fn reset(&self, snapshot: LogPosition, hard_state: HardState) -> Result<(), LogError> {
        self.submit(Work::Reset(snapshot, hard_state)).await
    }

    /// Deletes entries up to and including `index`, which a durable snapshot must contain. Files are deleted by whole segments, so
    /// that some of the entries may exist again after a restart.
    ///
    /// # Errors
    /// See [`Log::write`].
    pub async fn compact(&self, index: LogIndex) -> Result<(), LogError> {
        self.submit(Work::Compact(index)).await
    }

    /// Ends the writing thread after all earlier jobs.
    ///
    /// # Errors
    /// See [`Log::write`].
    pub async fn close(&self) -> Result<(), LogError> {
        self.submit(Work::Close).await
    }

    /// Returns why writes are blocked, for the operator.
    #[must_use]
    pub fn write_problem(&self) -> Option<String> {
        self.shared.write_problem.lock().clone()
    }

    async fn submit(&self, work: Work) -> Result<(), LogError> {
        let (done, result) = oneshot::channel();
        self.jobs.send(Job { work, done }).await.map_err(|_| LogError::Closed)?;
        result.await.map_err(|_| LogError::Closed)?
    }
}

type Done = oneshot::Sender<Result<(), LogError>>;
