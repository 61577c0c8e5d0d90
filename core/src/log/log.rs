//! [`Log`]: its state, and the accessors that read no file.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::AtomicBool},
};

use quorate_protocol::fetch_response::EpochEndOffset;

use super::{
    config::LogConfig,
    deleted_files::DeletedFiles,
    error::{Damage, DiskFailure, SegmentError, Unusable},
    file_cache::FileCache,
    files::Files,
    health::DiskHealth,
    intact::ResumePoints,
    kept::KeptSegments,
    leader_epoch_cache::LeaderEpochCache,
    mirror::MirrorConfig,
    partition_dir::DirState,
    recent_batches::RecentBatches,
    scan::{BatchScanner, SCAN_BYTES, ScanError},
    segment::Segment,
    segments::Segments,
    state::{
        Availability, CacheEstimate, Checkpointed, Compaction, Durability, FailedRead, Gaps, NewestSnapshot,
        WalState,
    },
    tiers::StartOffsets,
    transactions::AbortedTransactions,
    wal::WalReleases,
    writer::LogWriter,
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::{Clock, Disk, ErrorClass},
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

/// The log of one partition. The module documentation shows its offsets.
pub struct Log {
    pub(super) files: Files,
    pub(super) config: LogConfig,
    pub(super) mirror: MirrorConfig,
    pub(super) clock: Clock,
    pub(super) shared: Arc<LogDirState>,
    /// The log is a copy that is deleted after any failure.
    pub(super) is_future: bool,

    /// Never empty. The last segment is active.
    pub(super) segments: Segments,
    pub(super) starts: StartOffsets,
    pub(super) end: Offset,
    pub(super) epochs: LeaderEpochCache,
    pub(super) writer: LogWriter,
    pub(super) recent: RecentBatches,
    pub(super) aborted: AbortedTransactions,
    /// The high watermark in the checkpoint when the log was opened.
    pub(super) opened_high_watermark: Offset,

    pub(super) availability: Availability,
    pub(super) dir_state: DirState,
    pub(super) durability: Durability,
    pub(super) checkpointed: Checkpointed,
    pub(super) wal: WalState,
    pub(super) compaction: Compaction,
    pub(super) snapshot: NewestSnapshot,
    pub(super) cache: CacheEstimate,
    pub(super) gaps: Gaps,
    pub(super) kept: KeptSegments,
    pub(super) resume_points: ResumePoints,
}

impl Log {
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.files.dir
    }

    /// The log start offset of the partition: the first offset that clients can read, from the disk or the bucket.
    pub(crate) fn log_start(&self) -> Offset {
        self.starts.log_start()
    }

    /// The local log start offset: the first readable offset on the disk. Unless the topic is tiered, it is the log start offset.
    #[must_use]
    pub fn local_start(&self) -> Offset {
        self.starts.local_start()
    }

    #[deprecated(since = "0.4.0", note = "use `local_start`")]
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.local_start()
    }

    /// The offset of the next record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// The base offset of the active segment.
    #[must_use]
    pub fn active_start(&self) -> Offset {
        self.segments.last().map_or(self.local_start(), Segment::base)
    }

    /// Records below survive a power cut. Only a truncation lowers it.
    #[must_use]
    pub fn synced_end(&self) -> Offset {
        self.durability.synced_end()
    }

    /// Batches, indexes and leader epochs below are synced. Recovery trusts them.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.durability.recovery_point()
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
    }

    /// The number of truncations since the log was opened.
    #[must_use]
    pub fn truncations(&self) -> u64 {
        self.durability.truncations()
    }

    /// The number of times that all records were removed since the log was opened.
    #[must_use]
    pub fn full_truncations(&self) -> u64 {
        self.durability.full_truncations()
    }

    /// Starts a leader epoch at the log end offset. A new leader calls it before its first append.
    pub fn assign_epoch_start_offset(&mut self, epoch: LeaderEpoch) {
        self.compaction.leader_epoch_started(self.end);
        self.epochs.assign(epoch, self.end);
    }

    /// Replaces the configs. They apply from the next append and retention run on.
    pub fn reconfigure(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// The size of all segments.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.size_bytes()
    }

    /// The number of segments, including the active one.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The reason why the log is out of service; `None` while it is in service.
    #[must_use]
    pub fn unusable(&self) -> Option<&Unusable> {
        self.availability.unusable()
    }

    pub(super) fn is_usable(&self) -> bool {
        self.unusable().is_none()
    }

    pub(super) fn check_usable(&self) -> Result<(), Unusable> {
        self.unusable().cloned().map_or(Ok(()), Err)
    }

    /// See [`Segments::index_of`].
    pub(super) fn segment_of(&self, offset: Offset) -> usize {
        self.segments.index_of(offset)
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
        self.durability.bytes_past_recovery_point()
    }

    /// Takes the log out of service because its files are denied or missing. Other logs of the disk are not affected.
    pub fn mark_inaccessible(&mut self, error: &io::Error) {
        self.take_out_of_service(&error.to_string(), "check the directory and its permissions");
    }

    /// Takes the log out of service, and leaves its files as they are until the next start.
    pub(crate) fn take_out_of_service(&mut self, reason: &str, remedy: &str) {
        if self.is_usable() {
            tracing::error!(
                "{} is out of service on this node: {reason}; {remedy}, and start this node again",
                self.files.dir.display()
            );
            self.availability.mark_unusable(Unusable::Inaccessible(reason.to_owned()));
        }
    }

    /// Takes the log out of service because its log directory is offline. That replaces any other reason, whose remedy needs the disk.
    pub(crate) fn mark_offline(&mut self) {
        if !matches!(self.unusable(), Some(Unusable::Inaccessible(_) | Unusable::Unopened(_))) {
            self.availability = Availability::default();
            self.take_out_of_service("its log directory has failed", "repair or replace the disk");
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
        self.availability.mark_unusable(Unusable::Failed(source.to_string()));
        if self.is_future {
            return self.failure(source);
        }
        self.shared.health.record_partial_change(&self.files.dir, &source);
        DiskFailure { path: self.files.dir.clone(), source }
    }

    /// Closes the files of a log that is about to be deleted, without a sync. An open file would keep its disk space for as
    /// long as the log is referenced, for example by an abandoned fetch session.
    pub fn close_files(&mut self) {
        self.recent.free_copy();
        self.starts.close();
        // A sync in flight must not write them later, when the files may belong to another `Log`. The disk records an error.
        let _ = self.writer.move_to_page_cache();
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
        let failed_read = error.is_unreadable().then_some(FailedRead::Change);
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
        let base = self.segments.get(at).map_or(self.local_start(), Segment::base);
        let file = self.files.path(base, super::file_names::FileKind::Log);
        let (position, offset) = self.valid_end(at, position);
        let damage = Damage { file, position, offset, reason };
        tracing::error!("the log is damaged, and this replica is out of service: {damage}");
        self.files.mark_damaged();
        self.availability.mark_damaged(damage.clone(), failed_read);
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

    /// The end of the valid batches before `position`, as a position and an offset. A lookup starts at an index entry, and so may
    /// have passed over earlier damage. A damaged length or base offset may only show in the next batch.
    pub(super) fn valid_end(&self, at: usize, position: u32) -> (u32, Offset) {
        let Some(segment) = self.segments.get(at) else { return (0, self.local_start()) };
        let mut end = (0, segment.base());
        let Ok(file) = segment.file(&self.files) else { return end };
        let mut scan = BatchScanner::new(&*file, 0, segment.size().max(position), SCAN_BYTES);
        // A truncation and the next append read the page at which the file ends.
        while let Ok(Some((found, header))) = scan.next()
            && found + header.size_bytes as u32 <= position
            && header.base_offset >= end.1
            // Deleted records need not be intact.
            && (header.next_offset() <= self.local_start() || scan.check(found, &header).is_ok())
            && scan.is_end_readable()
            && !matches!(scan.check_offset(found, &header, end.1), Err(ScanError::Corrupt { .. }))
        {
            end = (found + header.size_bytes as u32, header.next_offset());
        }
        end
    }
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
            .field("start", &self.local_start())
            .field("synced", &self.synced_end())
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}
