//! Input and result of log recovery.

use std::path::PathBuf;

use quorate_protocol::fetch_response::EpochEndOffset;
use thiserror::Error;

use super::error::{Damage, DiskFailure};
use crate::ids::{LeaderEpoch, Offset};

/// The state of unsynced writes when a log is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCache {
    /// The machine has not rebooted since: every completed write can be read.
    Kept,
    /// The machine has rebooted, or this is unknown: only synced writes are certain.
    Lost,
}

/// State of a log from the checkpoints of its log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryOptions {
    /// The recovery point; `None` if the checkpoint has none.
    pub recovery_point: Option<Offset>,
    /// The [local start](super::Log::local_start); `None` starts the log at its first segment. It must not be older than the recovery
    /// point: write the recovery point checkpoint last.
    pub log_start: Option<Offset>,
    /// The high watermark; `None` if the checkpoint has none. The log had all records below it, though perhaps only in
    /// the page cache.
    pub high_watermark: Option<Offset>,
    /// The metadata counts on this log to have all committed records. It has then lost none of them with the page cache.
    pub is_complete: bool,
    /// The first dirty offset; `None` if the checkpoint has none. The next cleaning then reads the whole log.
    pub first_dirty: Option<Offset>,
    /// The end of the replayed WAL entries: the log was synced up to it.
    pub replayed_end: Option<Offset>,
    /// The partition's leader epoch in the metadata. A batch with a higher one is damaged.
    pub leader_epoch: Option<LeaderEpoch>,
    pub page_cache: PageCache,
    /// A sync has failed since the machine booted. The kernel then marks dirty pages as clean, and later syncs succeed
    /// without writing them; recovery rewrites everything that may be unsynced.
    pub rewrite: bool,
}

impl RecoveryOptions {
    /// Options for a log without checkpoints: recovery checks every batch.
    #[must_use]
    pub fn unknown() -> Self {
        Self {
            recovery_point: None,
            log_start: None,
            high_watermark: None,
            is_complete: false,
            first_dirty: None,
            replayed_end: None,
            leader_epoch: None,
            page_cache: PageCache::Lost,
            rewrite: false,
        }
    }

    /// Returns whether the files must still have every record that was committed at the last checkpoint.
    pub(super) fn has_committed(&self) -> bool {
        self.page_cache == PageCache::Kept || self.is_complete
    }
}

/// A torn tail that recovery truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment's `.log` file.
    pub file: PathBuf,
    /// The new end of the file.
    pub position: u32,
    /// The log end offset after the truncation.
    pub end: Offset,
    /// Truncated bytes, including those of later segments.
    pub bytes: u64,
    pub reason: String,
    /// True if a valid batch followed the invalid one. After a power cut this is possible, as writes reach the disk in
    /// any order.
    pub batches_after: bool,
}

/// The result of log recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Bytes of batches above the recovery point that were read and checked.
    pub checked_bytes: u64,
    pub torn_tail: Option<TornTail>,
    /// An invalid batch that is not a torn tail. The log is [`super::Unusable::Damaged`].
    pub damage: Option<Damage>,
    /// With `damage`: the end of the last batch that the log had. `None` if that is unknown.
    pub written_end: Option<EpochEndOffset>,
    /// The torn tail of a complete log may also have been damage of acknowledged batches. Only other replicas can show that.
    pub may_lack_records: bool,
    /// The records below are known to be committed.
    pub high_watermark: Offset,
    /// True if an index was rebuilt from the batches.
    pub indexes_rebuilt: bool,
    /// True if the leader epochs were rebuilt from the batches.
    pub epochs_rebuilt: bool,
}

#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Disk(#[from] DiskFailure),
    /// The file exceeds the largest position of an index entry.
    #[error("{} has {bytes} bytes, more than the maximum segment size of 2147483647: move the partition's directory away, and the replica is fetched from the leader again", file.display())]
    TooLarge { file: PathBuf, bytes: u64 },
}
