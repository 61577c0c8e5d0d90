//! The manifest of a partition, which lists its records in the bucket.
//!
//! ```text
//!        log start                                                    tiered end
//!            ▼                                                            ▼
//!   │ page of 1,000 segments │ page of 1,000 segments │ up to 999 segments │
//!            immutable objects `.page`                  in the head
//! ```
//! Segments are contiguous, and the first one contains the log start offset. Without segments both offsets are equal.

mod format;
mod names;
mod rebuild;
mod remote_log;
mod transitions;

#[cfg(test)]
mod manifest_test;

use std::{ops::Range, sync::Arc};

use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId};
use uuid::Uuid;

pub use self::{
    names::{ObjectKind, ObjectName},
    rebuild::Rebuild,
    remote_log::RemoteLog,
    transitions::TransitionError,
};

/// The segments of a page. Each commit writes the head, which therefore stays below 50 kB for most partitions.
pub const PAGE_SEGMENTS: usize = 1_000;
/// The remote segments of a partition. They take 48 MB in memory.
pub const SEGMENTS_MAX: usize = 1_000_000;
/// The leader epochs of the remote records of a partition.
pub const EPOCHS_MAX: usize = 100_000;
/// The size of a head or a page. The limits above keep them below it.
pub const OBJECT_BYTES_MAX: u64 = 4 << 20;

/// The partition that a manifest belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Owner {
    pub cluster: Uuid,
    pub partition: PartitionId,
    pub tiered_epoch: u32,
}

impl Owner {
    #[must_use]
    pub fn new(cluster: Uuid, partition: PartitionId, tiered_epoch: u32) -> Self {
        Self { cluster, partition, tiered_epoch }
    }
}

/// The place of a manifest in the chain of its partition. Manifests with equal revisions are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Revision {
    pub leader_epoch: LeaderEpoch,
    /// Rises by one with each fence, from 1.
    pub writer: u32,
    /// Chosen at random for each fence, so that two processes with one leader epoch never write equal bytes.
    pub writer_id: u64,
    /// Rises by one with each commit, from 1.
    pub sequence: u64,
}

/// A segment in the bucket. Its batches may leave gaps in `base..end`, and the first may begin below the log start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteSegment {
    pub base: Offset,
    pub end: Offset,
    /// The size of the `.log`.
    pub bytes: u64,
    /// The largest timestamp of a record, or -1.
    pub max_timestamp: i64,
    /// The time that `retention.ms` counts from.
    pub newest_ms: i64,
    pub writer: u32,
    /// Rises with each upload of its writer.
    pub attempt: u32,
}

impl RemoteSegment {
    #[must_use]
    pub fn new(
        offsets: Range<Offset>,
        bytes: u64,
        max_timestamp: i64,
        newest_ms: i64,
        writer: u32,
        attempt: u32,
    ) -> Self {
        Self { base: offsets.start, end: offsets.end, bytes, max_timestamp, newest_ms, writer, attempt }
    }

    #[must_use]
    pub fn name(&self, kind: ObjectKind) -> ObjectName {
        ObjectName::new(self.base, self.writer, self.attempt, kind)
    }
}

/// The head of a manifest: the object `manifest`, without the pages that it refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    head: Head,
    /// The segments after the last page.
    tail: Vec<RemoteSegment>,
    size_bytes: u64,
    newest_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Head {
    owner: Owner,
    topic_name: Arc<str>,
    revision: Revision,
    settled_attempts: u32,
    /// See [`RemoteLog::supersedes`].
    kept_writers: u32,
    /// See [`RemoteLog::takeover`].
    takeover: u64,
    /// See [`Rebuild::untrimmed`].
    untrimmed: Option<Range<Offset>>,
    log_start: Offset,
    end: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
    pages: Vec<Page>,
}

/// A reference to a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Page {
    name: ObjectName,
    end: Offset,
}

impl Manifest {
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.head.owner
    }

    #[must_use]
    pub fn topic_name(&self) -> &str {
        &self.head.topic_name
    }

    #[must_use]
    pub fn revision(&self) -> Revision {
        self.head.revision
    }

    /// As [`RemoteLog::takeover`].
    #[must_use]
    pub fn takeover(&self) -> u64 {
        self.head.takeover
    }

    /// The leader epoch of its writer.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.head.revision.leader_epoch
    }

    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.head.log_start
    }

    /// The tiered end offset.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.head.end
    }

    /// As [`RemoteLog::epochs`].
    #[must_use]
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.head.epochs
    }

    /// The size of all segments, including those in pages.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The largest [`RemoteSegment::newest_ms`]; `None` without segments.
    #[must_use]
    pub fn newest_ms(&self) -> Option<i64> {
        self.newest_ms
    }

    /// The keys of the objects that [`RemoteLog::assemble`] needs, in order.
    #[must_use]
    pub fn page_keys(&self) -> Vec<String> {
        self.head.pages.iter().map(|page| page.name.key(self.head.owner)).collect()
    }
}
