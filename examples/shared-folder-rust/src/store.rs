//! The shared folder, and the transactions on it.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{Chain, CompactError, LogId, LogIndex, NodeId, Resume, StartError};
use rustix::fs::{FlockOperation, flock};

use crate::{
    lease::{LeaderRecord, Lease, Token},
    log::{Log, LogPosition},
    snapshot::{self, SnapshotWriter},
};

/// The time that a start waits for the lock.
const START_LOCK_TIMEOUT_MS: u32 = 5_000;

/// The shared folder, as opened by this process.
pub(crate) struct Store {
    folder: PathBuf,
    lock: File,
    lease: Lease,
    /// The log, shared by the engine and the readers.
    pub(crate) log: Arc<Mutex<Log>>,
}

/// A transaction: holds the lock on the folder until it is dropped. The kernel releases it if the process ends.
pub(crate) struct Transaction<'a>(&'a Store);

/// The state of this node while it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderState {
    pub(crate) record: LeaderRecord,
    pub(crate) opened_at: LogIndex,
}

impl Store {
    /// Opens the folder, creates missing files, and checks that the metadata of this node was built from its log.
    pub(crate) fn open(folder: &Path, new_id: LogId, resume: Resume) -> Result<Self, StartError> {
        let storage = |error: io::Error| StartError::Storage(format!("{}: {error}", folder.display()));
        fs::create_dir_all(folder).map_err(storage)?;
        let lock = File::create(folder.join("lock")).map_err(storage)?;
        wait_for_lock(&lock).map_err(storage)?;
        let log = match Log::open(folder).map_err(storage)? {
            Some(log) => log,
            None if resume.log_id.is_some() => {
                let reason =
                    format!("{}: the folder has no log, but this node has applied one", folder.display());
                return Err(StartError::Foreign(reason));
            }
            None => {
                let before = LogPosition { chain: Chain::start(new_id), ..LogPosition::default() };
                Log::create(folder, new_id, before, &[]).map_err(storage)?;
                Log::open(folder).map_err(storage)?.ok_or_else(|| storage(io::ErrorKind::NotFound.into()))?
            }
        };
        snapshot::current(folder).map_err(storage)?;
        check_history(&log, resume)
            .map_err(|why| StartError::Foreign(format!("{}: {why}", folder.display())))?;
        let lease = Lease::open(folder).map_err(storage)?;
        flock(&lock, FlockOperation::Unlock).map_err(|error| storage(error.into()))?;
        Ok(Self { folder: folder.to_owned(), lock, lease, log: Arc::new(Mutex::new(log)) })
    }

    /// Begins a transaction, unless another process holds the lock, and reads the new entries.
    pub(crate) fn lock(&self) -> io::Result<Option<Transaction<'_>>> {
        match flock(&self.lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let transaction = Transaction(self);
        let mut log = self.log.lock();
        if log.is_replaced(&self.folder)? {
            let missing = || io::Error::other("the file 'log' is missing");
            *log = Log::open(&self.folder)?.ok_or_else(missing)?;
        } else {
            log.refresh()?;
        }
        drop(log);
        Ok(Some(transaction))
    }

    /// True if no other node was elected since, and none has compacted the log.
    pub(crate) fn is_unchanged(&self, leader: &LeaderState) -> io::Result<bool> {
        Ok(LeaderRecord::read(&self.folder)? == leader.record
            && !self.log.lock().is_replaced(&self.folder)?)
    }

    /// Extends the lease until a time. Zero ends it. At worst, a write without the lock causes one more election.
    pub(crate) fn extend_lease(&self, leader: &LeaderState, until: Duration) -> io::Result<()> {
        self.lease.write(leader.record.token, until)
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }
}

/// Waits for the lock. Transactions are short, unless a process was paused during one.
fn wait_for_lock(lock: &File) -> io::Result<()> {
    for _ in 0..START_LOCK_TIMEOUT_MS {
        match flock(lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(()),
            Err(rustix::io::Errno::WOULDBLOCK) => std::thread::sleep(Duration::from_millis(1)),
            Err(error) => return Err(error.into()),
        }
    }
    Err(io::Error::new(
        io::ErrorKind::TimedOut,
        "timed out waiting for the lock, which another process holds",
    ))
}

fn check_history(log: &Log, resume: Resume) -> Result<(), String> {
    if let Some(id) = resume.log_id.filter(|id| *id != log.id) {
        return Err(format!("the log has the id {}, but this node has applied the log {id}", log.id));
    }
    let last = log.last().index;
    if resume.applied > last {
        return Err(format!("the log ends at index {last}, but this node has applied {}", resume.applied));
    }
    match log.entry(resume.applied) {
        Some(entry) if resume.applied > LogIndex(0) && entry.chain != resume.chain => Err(format!(
            "the log differs from the one that this node has applied, at index {}",
            resume.applied
        )),
        _ => Ok(()),
    }
}

impl Transaction<'_> {
    /// The current leader, and whether its lease is valid.
    pub(crate) fn leader(&self, now: Duration) -> io::Result<(LeaderRecord, bool)> {
        let record = LeaderRecord::read(&self.0.folder)?;
        // The first read may overlap the leader's write.
        let is_valid = || self.0.lease.is_valid(record.token, now);
        Ok((record, is_valid()? || is_valid()?))
    }

    /// Replaces the leader `before`: begins a new epoch with an empty entry.
    pub(crate) fn campaign(
        &self,
        before: LeaderRecord,
        node: NodeId,
        token: Token,
    ) -> io::Result<LeaderState> {
        let mut log = self.0.log.lock();
        let epoch = before.epoch.max(log.last().epoch).0 + 1;
        let record = LeaderRecord { epoch: epoch.into(), node, token };
        record.write(&self.0.folder)?;
        log.append(record.epoch, &[Bytes::new()])?;
        Ok(LeaderState { record, opened_at: log.last().index })
    }

    /// True if no other node was elected since.
    pub(crate) fn is_current(&self, leader: &LeaderState) -> io::Result<bool> {
        Ok(LeaderRecord::read(&self.0.folder)? == leader.record)
    }

    /// Commits entries of the current leader. Returns the index before the first.
    pub(crate) fn append(&self, leader: &LeaderState, entries: &[Bytes]) -> io::Result<LogIndex> {
        let mut log = self.0.log.lock();
        let before = log.last().index;
        log.append(leader.record.epoch, entries)?;
        Ok(before)
    }

    /// Publishes a snapshot, and removes its entries from the log except for the last `tail`.
    pub(crate) fn compact(&self, writer: &SnapshotWriter, tail: u64) -> Result<(), CompactError> {
        let storage = |error: io::Error| CompactError::Storage(error.to_string());
        let mut log = self.0.log.lock();
        let meta = writer.meta;
        let current = snapshot::current(&self.0.folder).map_err(storage)?;
        if current.is_some_and(|(current, _)| current.index >= meta.index) {
            return Ok(());
        }
        if log.entry(meta.index).is_none_or(|entry| (entry.epoch, entry.chain) != (meta.epoch, meta.chain)) {
            return Err(CompactError::Foreign);
        }
        writer.publish(&self.0.folder).map_err(storage)?;
        let removed = LogIndex(meta.index.0.saturating_sub(tail));
        if removed >= log.first() {
            log.remove_prefix(&self.0.folder, removed).map_err(storage)?;
            *log = Log::open(&self.0.folder).map_err(storage)?.ok_or(CompactError::Foreign)?;
        }
        Ok(())
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        // If the unlock fails, the next transaction fails too.
        let _ = flock(&self.0.lock, FlockOperation::Unlock);
    }
}
