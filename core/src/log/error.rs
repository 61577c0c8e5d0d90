//! The failures that all operations of a log share.

use std::{io, path::PathBuf};

use thiserror::Error;

use crate::ids::Offset;

#[derive(Debug, Error)]
#[error("{}: {source}", path.display())]
pub struct DiskFailure {
    /// The partition's directory, or a file in it.
    pub path: PathBuf,
    pub source: io::Error,
}

impl DiskFailure {
    /// Returns whether a file is denied or missing: the disk works, and no sync has failed.
    #[must_use]
    pub fn is_inaccessible(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::NotFound)
    }
}

/// An invalid batch that is not a torn tail. Reads, appends and truncation fail until [`super::Log::truncate_at_damage`]
/// removes it together with everything after it, and the replica is fetched from the leader again.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{}: byte {position}, offset {offset}: {reason}", file.display())]
pub struct Damage {
    pub file: PathBuf,
    pub position: u32,
    /// The first offset that cannot be read.
    pub offset: Offset,
    pub reason: String,
}

/// The reason why a log is out of service.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Unusable {
    #[error("the log is damaged: {0}")]
    Damaged(Damage),
    /// A file or the directory cannot be opened.
    #[error("the log could not be opened: {0}")]
    Unopened(String),
    /// Files were denied or removed while the log was open, or its offsets are out of order. The files are left as they are until the
    /// next start.
    #[error("the log is out of service until a restart: {0}")]
    Inaccessible(String),
    /// The log has committed records in whose place the leader has committed others.
    #[error("the committed records from offset {0} on differ from those of the leader")]
    Diverged(Offset),
    /// The disk failed during a change of several files, so that files and memory may differ until the log is opened
    /// again.
    #[error("the disk failed before: {0}")]
    Failed(String),
}

impl Unusable {
    /// True if the records must be fetched from another replica. After a disk failure the process ends, or the log becomes inaccessible.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(_) | Self::Unopened(_) | Self::Inaccessible(_) | Self::Diverged(_))
    }
}

/// A failed scan, with its segment's file.
#[derive(Debug, Error)]
pub(super) enum SegmentError {
    #[error(transparent)]
    Disk(DiskFailure),
    #[error(transparent)]
    Damaged(Damage),
}
