//! Truncation: removes the end of a log that the leader does not have, or the whole log.

use std::{io, path::Path};

use thiserror::Error;

use super::{
    error::{DiskFailure, SegmentError, Unusable},
    file_names::{FileKind, parse_file_name},
    intact::ResumePoints,
    log::Log,
    segment::Segment,
};
use crate::{ids::Offset, runtime::replace_file};

#[derive(Debug, Error)]
pub enum TruncateError {
    #[error(transparent)]
    Unusable(#[from] Unusable),
    #[error(transparent)]
    Disk(#[from] DiskFailure),
}

impl From<SegmentError> for TruncateError {
    fn from(failure: SegmentError) -> Self {
        match failure {
            SegmentError::Disk(failure) => Self::Disk(failure),
            SegmentError::Damaged(damage) => Self::Unusable(Unusable::Damaged(damage)),
        }
    }
}

impl Log {
    /// Truncates the log to `end`, or to the end of the previous batch if `end` lies inside of a batch or a gap. Leader
    /// epochs that start at `end` or later are removed even if the log ends there already. The truncation is synced.
    /// Returns the new log end offset.
    ///
    /// # Errors
    /// [`TruncateError`].
    pub fn truncate_to(&mut self, end: Offset) -> Result<Offset, TruncateError> {
        self.truncate(end, false)
    }

    /// As [`Log::truncate_to`]. With `keeps`, the truncated bytes stay in kept segments.
    pub(crate) fn truncate(&mut self, end: Offset, keeps: bool) -> Result<Offset, TruncateError> {
        self.check_usable()?;
        if end >= self.end {
            // A leader epoch without records is removed as well.
            self.epochs.truncate_to(end);
            return Ok(self.end);
        }
        if self.segments.first().is_none_or(|first| end < first.base()) {
            self.truncate_fully_and_start_at(end)?;
            return Ok(self.end);
        }
        let at = self.segment_of(end);
        let found = self.with_segment(at, |segment, files, config| segment.locate(files, config, end))?;
        let size = self.segments.get(at).map_or(0, Segment::size);
        let position = found.map_or(size, |found| found.position);
        // In a gap left by compaction the log ends with the previous batch, as recovery would find it.
        let end =
            self.with_segment(at, |segment, files, config| segment.end_before(files, config, position, end))?;
        if keeps {
            self.cut_and_keep(at, position, end)?
        } else {
            self.cut(at, position, end)?
        }
        Ok(self.end)
    }

    /// Deletes all records and starts the log at `start`. The change is synced. During a repair, records that will be fetched
    /// again are kept until then.
    ///
    /// # Errors
    /// [`TruncateError`].
    pub fn truncate_fully_and_start_at(&mut self, start: Offset) -> Result<(), TruncateError> {
        self.restart_at(start, None)
    }

    /// As [`Log::truncate_fully_and_start_at`]. `producers` is the snapshot at `start`.
    pub(super) fn restart_at(
        &mut self,
        start: Offset,
        producers: Option<&[u8]>,
    ) -> Result<(), TruncateError> {
        self.check_usable()?;
        self.create_dir().map_err(|source| self.failure(source))?;
        // Before the first change: a full disk is then no reason to fail the log. Recovery removes the file.
        let staged = self.files.path(start, FileKind::Snapshot).with_added_extension("tmp");
        let stage = |bytes| replace_file(&*self.files.disk, &staged, bytes).map(|()| staged.as_path());
        let producers = producers.map(stage).transpose().map_err(|source| self.failure(source))?;
        let is_kept = self.has_kept_segments() && start < self.end;
        let kept =
            is_kept.then(|| self.kept().keep_all()).transpose().map_err(|source| self.failure(source))?;
        self.void_wal_entries()?;
        self.checkpointed
            .lower(&self.files, self.local_start().min(start))
            .map_err(|source| self.failure(source))?;
        let snapshots = self.list_snapshots().map_err(|source| self.failure(source))?;
        if let Some(id) = kept {
            self.kept().keep_segments(id, Offset(0)).map_err(|source| self.fail_log(source))?;
        }
        self.recreate_files(start, &snapshots, producers).map_err(|source| self.fail_log(source))?;
        Ok(())
    }

    /// Truncates a damaged log at the invalid batch, so that it can be fetched from another replica again. Returns the
    /// new log end offset. The truncated bytes stay in kept segments until the log has their records again.
    ///
    /// # Errors
    /// [`TruncateError::Disk`], or [`TruncateError::Unusable`] if the log [is unreadable](Log::is_unreadable).
    pub fn truncate_at_damage(&mut self) -> Result<Offset, TruncateError> {
        let Some(Unusable::Damaged(damage)) = self.unusable().cloned() else { return Ok(self.end) };
        if self.is_unreadable() {
            return Err(Unusable::Damaged(damage).into());
        }
        let at = self
            .segments
            .iter()
            .position(|segment| self.files.path(segment.base(), FileKind::Log) == damage.file);
        let at = at.ok_or_else(|| self.failure(io::ErrorKind::NotFound.into()))?;
        self.cut_and_keep(at, damage.position, damage.offset.min(self.end))?;
        self.availability.repaired();
        self.files.unmark_damaged();
        Ok(self.end)
    }

    /// Truncates segment `at` to `position`, which is offset `end`, and removes all later segments.
    pub(super) fn cut(&mut self, at: usize, position: u32, end: Offset) -> Result<(), DiskFailure> {
        self.prepare_cut(end)?;
        self.truncate_files(at, position, end).map_err(|source| self.fail_log(source))
    }

    /// As [`Log::cut`], after the bytes are durable in kept segments.
    fn cut_and_keep(&mut self, at: usize, position: u32, end: Offset) -> Result<(), DiskFailure> {
        let base = self.segments.get(at).map_or(self.local_start(), Segment::base);
        let id = self.kept().keep_tail(base, position, end).map_err(|source| self.failure(source))?;
        self.prepare_cut(end)?;
        // A damaged log serves nothing, so its segments may be missing until the next attempt.
        let renamed =
            self.kept().keep_segments(id, base.plus(1)).and_then(|()| self.remove_segments_behind_damage());
        renamed
            .map_err(|source| if self.is_usable() { self.fail_log(source) } else { self.failure(source) })?;
        self.truncate_files(at, position, end).map_err(|source| self.fail_log(source))
    }

    fn prepare_cut(&mut self, end: Offset) -> Result<(), DiskFailure> {
        self.void_wal_entries()?;
        self.checkpointed.lower(&self.files, end).map_err(|source| self.failure(source))?;
        // A batch that the log cleaner has left after a gap may become the last one.
        if self.is_compacted() && end > self.recovery_point() && end < self.active_start() {
            self.gaps.mark(&self.files, end).map_err(|source| self.failure(source))?;
        }
        // Before the first change of the segments: a lack of file descriptors is then no reason to fail the log.
        self.remove_snapshots(|at| at > end).map_err(|source| self.failure(source))
    }

    fn truncate_files(&mut self, at: usize, position: u32, end: Offset) -> io::Result<()> {
        // Removes the newest segment first: after a crash in between the log is longer, but without a gap.
        self.remove_segments_from(at + 1)?;
        if let Some(segment) = self.segments.get_mut(at).filter(|segment| segment.is_created()) {
            let file = segment.file(&self.files)?;
            file.set_len(u64::from(position))?;
            file.sync_now()?;
            segment
                .truncate_to_position(&self.files, &self.config, position, end)
                .map_err(|error| io::Error::other(error.to_string()))?;
        }
        self.files.disk.sync_dir(&self.files.dir)?;
        self.after_truncation(end);
        if let Some(segment) = self.segments.get_mut(at) {
            segment.unsynced_index_write = self.durability.next_write();
        }
        Ok(())
    }

    fn recreate_files(
        &mut self,
        start: Offset,
        snapshots: &[Offset],
        producers: Option<&Path>,
    ) -> io::Result<()> {
        self.remove_segments_from(0)?;
        // After the segments, so that a log that survives a crash in between still knows its producers.
        snapshots.iter().try_for_each(|at| self.files.remove(*at, FileKind::Snapshot))?;
        self.compaction.reset_removed_tombstones(&self.files)?;
        // Before the segment, so that no crash leaves the log without it.
        if let Some(producers) = producers {
            self.files.disk.rename(producers, &self.files.path(start, FileKind::Snapshot))?;
            self.files.disk.sync_dir(&self.files.dir)?;
        }
        let mut first = Segment::empty(start, self.clock.wall_ms());
        // The file name defines the local start.
        first.create(&self.files)?;
        self.segments.push(first);
        self.files.disk.sync_dir(&self.files.dir)?;
        if !self.starts.bucket_reaches(start) {
            self.epochs.truncate_to(Offset(0));
        }
        self.after_truncation(start);
        self.starts.restarted(start);
        self.durability.restarted(start);
        Ok(())
    }

    /// Removes the remaining files of the segments after the damaged one, which recovery has not added to the log.
    fn remove_segments_behind_damage(&mut self) -> io::Result<()> {
        let last = self.segments.last().map_or(self.end, Segment::base);
        let names = self.files.disk.list(&self.files.dir)?;
        for (base, kind) in names.iter().rev().filter_map(|name| parse_file_name(name)) {
            if base > last {
                self.files.remove(base, kind)?;
            }
        }
        Ok(())
    }

    fn remove_segments_from(&mut self, at: usize) -> io::Result<()> {
        while self.segments.len() > at {
            let Some(segment) = self.segments.pop() else { break };
            self.aborted.segment_deleted(segment.base());
            self.delete_segment_files(segment.base(), segment.size())?;
        }
        Ok(())
    }

    /// Updates offsets and leader epochs after the files were truncated.
    fn after_truncation(&mut self, end: Offset) {
        self.end = end;
        self.starts.truncated(end);
        self.durability.truncated(end);
        self.compaction.truncated(end);
        self.aborted.truncated(end);
        self.epochs.truncate_to(end);
        self.recent.clear();
        self.writer.restart();
        self.resume_points = ResumePoints::default();
    }

    /// Returns the recovery point for the checkpoint that is about to be written with `high_watermark`. The files may
    /// contain both from now on; [`Log::set_checkpointed`] confirms it.
    pub fn recovery_point_to_checkpoint(&mut self, high_watermark: Offset) -> Offset {
        self.checkpointed.begin_write(self.recovery_point().max(high_watermark));
        self.recovery_point()
    }

    /// Confirms that the checkpoints have been synced with these values for this log. Must be called after every
    /// checkpoint write: it removes the marker that lowered older values.
    ///
    /// # Errors
    /// The marker cannot be removed.
    pub fn set_checkpointed(
        &mut self,
        recovery_point: Offset,
        high_watermark: Offset,
    ) -> Result<(), DiskFailure> {
        let is_reached = recovery_point <= self.recovery_point() && high_watermark <= self.end;
        let max = recovery_point.max(high_watermark);
        self.checkpointed
            .finish_write(&self.files, max, is_reached)
            .map_err(|source| self.failure(source))?;
        if is_reached {
            self.gaps.checkpointed(&self.files, recovery_point).map_err(|source| self.failure(source))?;
        }
        Ok(())
    }
}
