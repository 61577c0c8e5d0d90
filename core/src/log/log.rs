//! [`Log`]: its state, and the accessors that read no file.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
};

use thiserror::Error;

use super::{
    config::LogConfig,
    deleted_files::DeletedFiles,
    file_cache::FileCache,
    files::Files,
    health::DiskHealth,
    leader_epoch_cache::LeaderEpochCache,
    partition_dir::DirState,
    prefetch::CachedTail,
    recent_batches::RecentBatches,
    scan::{BatchScanner, SCAN_BYTES, ScanError},
    segment::Segment,
    unreadable::FailedRead,
    wal::{WalNumber, WalReleases},
};
use crate::{
    ids::{LeaderEpoch, Offset},
    protocol::fetch_response::EpochEndOffset,
    runtime::{Clock, Disk, ErrorClass, Moment},
};

/// Dependencies that the logs of a node share.
#[derive(Clone)]
pub struct LogContext {
    pub disk: Arc<dyn Disk>,
    pub file_cache: Arc<FileCache>,
    /// Dates segments whose records have no timestamps.
    pub clock: Clock,
    pub shared: Arc<LogDirState>,
}

/// State that the logs of one log directory share with its tasks.
#[derive(Default)]
pub struct LogDirState {
    pub health: Arc<DiskHealth>,
    pub wal: Arc<WalReleases>,
    pub deleted_files: DeletedFiles,
    /// A segment was written and could not stay open: only a sync of the file system reports all errors of its write-back.
    pub has_unpinned_writes: AtomicBool,
}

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

/// An invalid batch that is not a torn tail. Reads, appends and truncation fail until [`Log::truncate_at_damage`]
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
    /// Files were denied or removed while the log was open. They are left as they are until the next start.
    #[error("the files of the log are not accessible: {0}")]
    Inaccessible(String),
    /// The log has committed records in whose place the leader has committed others.
    #[error("the committed records from offset {0} on differ from those of the leader")]
    Diverged(Offset),
    /// The disk failed during a change of several files, so that files and memory may differ until the log is opened
    /// again.
    #[error("the disk failed before: {0}")]
    Failed(String),
}

/// The log of one partition. The module documentation shows its offsets.
pub struct Log {
    pub(super) files: Files,
    pub(super) config: LogConfig,
    pub(super) clock: Clock,
    /// Oldest first; never empty. The last segment is active.
    pub(super) segments: Vec<Segment>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) synced: Offset,
    /// Batches, indexes and leader epochs below are synced.
    pub(super) recovery_point: Offset,
    /// The largest recovery point or high watermark that the checkpoint files may contain.
    pub(super) checkpointed_max: Offset,
    /// True if the directory contains a marker that lowers the recovery point.
    pub(super) has_marker: bool,
    pub(super) epochs: LeaderEpochCache,
    /// Counts truncations. A sync job from before the last one is ignored.
    pub(super) truncations: u64,
    /// Counts how often all records were removed, to copy the log from another replica.
    pub(super) full_truncations: u64,
    /// Counts writes.
    pub(super) write_count: u64,
    /// The last write that created, renamed or deleted a file and is not synced; 0 if there is none.
    pub(super) unsynced_dir_write: u64,
    pub(super) unusable: Option<Unusable>,
    /// Set if a failed read has made the log unusable.
    pub(super) failed_read: Option<FailedRead>,
    pub(super) shared: Arc<LogDirState>,
    pub(super) dir_state: DirState,
    /// Bytes that were appended, or recovered above the recovery point, since the log was opened.
    pub(super) appended_bytes: u64,
    /// The part of `appended_bytes` that survives a power cut.
    pub(super) synced_bytes: u64,
    /// Batches below are synced in their segments, not only in the WAL.
    pub(super) flushed: Offset,
    /// WAL entries with an older epoch are void.
    pub(super) wal_epoch: i64,
    /// The last WAL file that may have an entry of this log.
    pub(super) wal_number: WalNumber,
    pub(super) bypasses_wal: bool,
    /// The log is a copy that is deleted after any failure.
    pub(super) is_future: bool,
    /// The content of the leader epoch checkpoint, if this process has synced it.
    pub(super) synced_epochs: Option<String>,
    /// Counts replacements of segments by the log cleaner.
    pub(super) replacements: u64,
    pub(super) cached: CachedTail,
    /// The verified ranges of all segments are from after this time.
    pub(super) verified_since: Moment,
    /// Bytes appended since the recovery point was raised.
    pub(super) bytes_past_recovery_point: u64,
    pub(super) recent: RecentBatches,
    /// The offset of the newest producer snapshot.
    pub(super) newest_snapshot: Offset,
    /// Bytes appended since the newest producer snapshot was written.
    pub(super) bytes_past_snapshot: u64,
    /// Below, the log cleaner has removed records whose key has a newer one below.
    pub(super) first_dirty: Offset,
    /// See [`Log::removed_tombstones_end`].
    pub(super) removed_tombstones_end: Offset,
}

impl Unusable {
    /// True if the records must be fetched from another replica. After a disk failure the process ends instead.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(_) | Self::Unopened(_) | Self::Inaccessible(_) | Self::Diverged(_))
    }
}

impl Log {
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.files.dir
    }

    /// The first readable offset.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// The offset of the next record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// The base offset of the active segment.
    #[must_use]
    pub fn active_start(&self) -> Offset {
        self.segments.last().map_or(self.start, Segment::base)
    }

    /// Records below survive a power cut. Only a truncation lowers it.
    #[must_use]
    pub fn synced_end(&self) -> Offset {
        self.synced
    }

    /// Batches, indexes and leader epochs below are synced. Recovery trusts them.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    #[must_use]
    pub fn epochs(&self) -> &LeaderEpochCache {
        &self.epochs
    }

    /// The newest leader epoch, even if it has no batch yet.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|entry| entry.epoch)
    }

    /// See [`LeaderEpochCache::end_offset_for`].
    #[must_use]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        self.epochs.end_offset_for(epoch, self.end)
    }

    /// Takes over the leader epochs of a log with the same records. They include epochs without records.
    pub fn restore_epochs(&mut self, epochs: LeaderEpochCache) {
        self.epochs = epochs;
        self.write_count += 1;
    }

    /// The number of truncations since the log was opened.
    #[must_use]
    pub fn truncations(&self) -> u64 {
        self.truncations
    }

    /// The number of times that all records were removed since the log was opened.
    #[must_use]
    pub fn full_truncations(&self) -> u64 {
        self.full_truncations
    }

    /// Starts a leader epoch at the log end offset. A new leader calls it before its first append.
    pub fn assign_epoch_start_offset(&mut self, epoch: LeaderEpoch) {
        // The leader's new records cannot lack tombstones yet.
        self.removed_tombstones_end = self.removed_tombstones_end.min(self.end);
        if self.epochs.assign(epoch, self.end) {
            self.write_count += 1;
        }
    }

    /// Replaces the configs. They apply from the next append and retention run on.
    pub fn reconfigure(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// The size of all segments.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size())).sum()
    }

    /// The number of segments, including the active one.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The reason why the log is out of service; `None` while it is in service.
    #[must_use]
    pub fn unusable(&self) -> Option<&Unusable> {
        self.unusable.as_ref()
    }

    /// The index of the segment that contains `offset`, or of the one before the gap around it; 0 for earlier offsets.
    pub(super) fn segment_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base() <= offset).saturating_sub(1)
    }

    /// The active segment, with the files and configs that its methods need. A log has at least one segment.
    pub(super) fn active(&mut self) -> (&mut Segment, &Files, &LogConfig) {
        if self.segments.is_empty() {
            self.segments.push(Segment::empty(self.end, self.clock.wall_ms()));
        }
        let last = self.segments.len() - 1;
        match self.segments.get_mut(last) {
            Some(segment) => (segment, &self.files, &self.config),
            None => unreachable!("a segment was pushed above"),
        }
    }

    #[must_use]
    pub fn health(&self) -> &DiskHealth {
        &self.shared.health
    }

    /// Bytes appended since the recovery point was raised: the maximum that recovery has to check after a crash.
    #[must_use]
    pub fn bytes_past_recovery_point(&self) -> u64 {
        self.bytes_past_recovery_point
    }

    /// Takes the log out of service because its files are denied or missing. Other logs of the disk are not affected.
    pub fn mark_inaccessible(&mut self, error: &io::Error) {
        if self.unusable.is_none() {
            tracing::error!(
                "{} is out of service on this node: {error}; check the directory and its permissions, and start this node again",
                self.files.dir.display()
            );
            self.unusable = Some(Unusable::Inaccessible(error.to_string()));
        }
    }

    /// Takes the log out of service if its files are the cause. The disk has recorded any other one.
    pub(super) fn failure(&mut self, source: io::Error) -> DiskFailure {
        let is_inaccessible = match source.kind() {
            io::ErrorKind::NotFound => {
                self.has_dir() && matches!(self.files.disk.exists(&self.files.dir), Ok(false))
            }
            io::ErrorKind::PermissionDenied => true,
            _ => ErrorClass::of(&source) == ErrorClass::Path && source.raw_os_error().is_some(),
        };
        if is_inaccessible {
            self.mark_inaccessible(&source);
        }
        DiskFailure { path: self.files.dir.clone(), source }
    }

    /// Takes the log out of service after a failure during a change of several files. Only opening it again, in a new
    /// process, recovers it.
    pub(super) fn fail_log(&mut self, source: io::Error) -> DiskFailure {
        if source.kind() == io::ErrorKind::PermissionDenied {
            return self.failure(source);
        }
        self.unusable.get_or_insert(Unusable::Failed(source.to_string()));
        if self.is_future {
            return self.failure(source);
        }
        self.shared.health.record_partial_change(&self.files.dir, &source);
        DiskFailure { path: self.files.dir.clone(), source }
    }

    /// Closes the files of a log that is about to be deleted, without a sync. An open file would keep its disk space for as
    /// long as the log is referenced, for example by an abandoned fetch session.
    pub fn close_files(&mut self) {
        for segment in &mut self.segments {
            segment.close(&self.files);
            if let Some(unsynced) = &mut segment.unsynced {
                unsynced.file = None;
            }
        }
    }

    /// Marks the log as that of a future replica, whose half-changed files do not fail its log directory.
    #[must_use]
    pub fn into_future(mut self) -> Self {
        self.is_future = true;
        self
    }

    /// Converts a failed scan of segment `at`. An invalid or unreadable batch takes the log out of service. An unreadable index
    /// is rebuilt for the next attempt.
    pub(super) fn handle_scan_error(&mut self, at: usize, error: ScanError) -> SegmentError {
        let error = self.rebuild_unreadable_indexes(at, error);
        self.record_scan_error(at, error)
    }

    /// Rebuilds the indexes of segment `at` if `error` is a failed read of them. Returns the error of the rebuild, else `error`.
    pub(super) fn rebuild_unreadable_indexes(&mut self, at: usize, error: ScanError) -> ScanError {
        match (error, self.segments.get_mut(at)) {
            (ScanError::Io(source), Some(segment)) if ErrorClass::of(&source) == ErrorClass::Unreadable => {
                tracing::warn!(
                    "{}: rebuilding the indexes of segment {}: {source}",
                    self.files.dir.display(),
                    segment.base()
                );
                segment.rebuild_indexes(&self.files, &self.config).err().unwrap_or(ScanError::Io(source))
            }
            (error, _) => error,
        }
    }

    /// As [`Log::handle_scan_error`], without the rebuild.
    pub(super) fn record_scan_error(&mut self, at: usize, error: ScanError) -> SegmentError {
        if error.is_unreadable() {
            self.failed_read = Some(FailedRead::Change);
        }
        let (position, reason) = match error {
            ScanError::Io(source)
                if source.kind() == io::ErrorKind::UnexpectedEof
                    && let Some(position) = self.first_cut_batch(at) =>
            {
                (position, source.to_string())
            }
            ScanError::Io(source) => {
                if source.kind() == io::ErrorKind::NotFound {
                    self.mark_inaccessible(&source);
                }
                return SegmentError::Disk(self.failure(source));
            }
            ScanError::Corrupt { position, reason } => (position, reason.to_string()),
        };
        let base = self.segments.get(at).map_or(self.start, Segment::base);
        let file = self.files.path(base, super::file_names::FileKind::Log);
        let (position, offset) = self.valid_end(at, position);
        let damage = Damage { file, position, offset, reason };
        tracing::error!("the log is damaged, and this replica is out of service: {damage}");
        self.files.mark_damaged();
        self.unusable = Some(Unusable::Damaged(damage.clone()));
        SegmentError::Damaged(damage)
    }

    /// The position of the first incomplete batch, if the file of a segment has become shorter.
    fn first_cut_batch(&self, at: usize) -> Option<u32> {
        let segment = self.segments.get(at)?;
        let file = segment.file(&self.files).ok()?;
        let length = u32::try_from(file.len().ok()?).ok().filter(|length| *length < segment.size())?;
        let mut scan = BatchScanner::new(&*file, 0, length, SCAN_BYTES);
        loop {
            match scan.next() {
                Ok(Some(_)) => {}
                Ok(None) => return Some(length),
                Err(ScanError::Corrupt { position, .. }) => return Some(position),
                Err(ScanError::Io(_)) => return None,
            }
        }
    }

    /// The end of the batches with valid headers before `position`, as a position and an offset. A lookup starts at an index
    /// entry, and so may have passed over earlier damage.
    pub(super) fn valid_end(&self, at: usize, position: u32) -> (u32, Offset) {
        let Some(segment) = self.segments.get(at) else { return (0, self.start) };
        let mut end = (0, segment.base());
        let Ok(file) = segment.file(&self.files) else { return end };
        let mut scan = BatchScanner::new(&*file, 0, position, SCAN_BYTES);
        // A truncation and the next append read the page at which the file ends.
        while let Ok(Some((found, header))) = scan.next()
            && scan.is_end_readable()
        {
            end = (found + header.size_bytes as u32, header.next_offset());
        }
        end
    }
}

/// A [`ScanError`] with its segment's file.
#[derive(Debug, Error)]
pub(super) enum SegmentError {
    #[error(transparent)]
    Disk(DiskFailure),
    #[error(transparent)]
    Damaged(Damage),
}

impl Drop for Log {
    fn drop(&mut self) {
        self.close_files();
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("dir", &self.files.dir)
            .field("start", &self.start)
            .field("synced", &self.synced)
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}
