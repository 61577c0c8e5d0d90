//! Truncation: removes the end of a log that the leader does not have, or the whole log.

use std::io;

use thiserror::Error;

use super::{
    file_names::{FileKind, parse_file_name},
    log::{DiskFailure, Log, SegmentError, Unusable},
    segment::Segment,
};
use crate::{
    ids::Offset,
    runtime::{read_file, replace_file},
};

/// A marker file that lowers the recovery point and the high watermark of this log below those in the checkpoints of
/// the log directory. Without it, recovery after a truncation would treat new batches as synced, their torn tail as
/// damage, and truncated records as lost.
pub(super) const MARKER: &str = "recovery-point-lowered";

/// The maximum size of a file with a version and an offset.
pub(super) const OFFSET_FILE_BYTES_MAX: u64 = 64;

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
        self.check_usable()?;
        if end >= self.end {
            // A leader epoch without records is removed as well.
            if self.epochs.truncate_to(end) {
                self.write_count += 1;
            }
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
        self.cut(at, position, end)?;
        Ok(self.end)
    }

    /// Deletes all records and starts the log at `start`. The change is synced.
    ///
    /// # Errors
    /// [`TruncateError`].
    pub fn truncate_fully_and_start_at(&mut self, start: Offset) -> Result<(), TruncateError> {
        self.check_usable()?;
        self.create_dir().map_err(|source| self.failure(source))?;
        self.void_wal_entries()?;
        self.lower_checkpointed(self.start.min(start)).map_err(|source| self.failure(source))?;
        let snapshots = self.list_snapshots().map_err(|source| self.failure(source))?;
        self.recreate_files(start, &snapshots).map_err(|source| self.fail_log(source))?;
        Ok(())
    }

    /// Truncates a damaged log at the invalid batch, so that it can be fetched from another replica again. Returns the
    /// new log end offset. This is the only function that removes damaged records; without another replica all records
    /// after them are lost.
    ///
    /// # Errors
    /// [`TruncateError::Disk`], or [`TruncateError::Unusable`] if the log [is unreadable](Log::is_unreadable).
    pub fn truncate_at_damage(&mut self) -> Result<Offset, TruncateError> {
        let Some(Unusable::Damaged(damage)) = self.unusable.clone() else { return Ok(self.end) };
        if self.is_unreadable() {
            return Err(Unusable::Damaged(damage).into());
        }
        let at = self
            .segments
            .iter()
            .position(|segment| self.files.path(segment.base(), FileKind::Log) == damage.file);
        let at = at.ok_or_else(|| self.failure(io::ErrorKind::NotFound.into()))?;
        self.remove_segments_behind_damage().map_err(|source| self.failure(source))?;
        self.cut(at, damage.position, damage.offset.min(self.end))?;
        self.unusable = None;
        self.files.unmark_damaged();
        Ok(self.end)
    }

    /// Truncates segment `at` to `position`, which is offset `end`, and removes all later segments.
    pub(super) fn cut(&mut self, at: usize, position: u32, end: Offset) -> Result<(), DiskFailure> {
        self.void_wal_entries()?;
        self.lower_checkpointed(end).map_err(|source| self.failure(source))?;
        // Before the first change of the segments: a lack of file descriptors is then no reason to fail the log.
        self.remove_snapshots(|at| at > end).map_err(|source| self.failure(source))?;
        self.truncate_files(at, position, end).map_err(|source| self.fail_log(source))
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
            segment.unsynced_index_write = self.write_count;
        }
        Ok(())
    }

    fn recreate_files(&mut self, start: Offset, snapshots: &[Offset]) -> io::Result<()> {
        self.remove_segments_from(0)?;
        // After the segments, so that a log that survives a crash in between still knows its producers.
        snapshots.iter().try_for_each(|at| self.files.remove(*at, FileKind::Snapshot))?;
        self.reset_removed_tombstones_end()?;
        let mut first = Segment::empty(start, self.clock.wall_ms());
        // The file name defines the log start offset.
        first.create(&self.files)?;
        self.segments.push(first);
        self.files.disk.sync_dir(&self.files.dir)?;
        self.epochs.truncate_to(Offset(0));
        self.after_truncation(start);
        self.full_truncations += 1;
        self.start = start;
        self.end = start;
        self.synced = start;
        self.recovery_point = start;
        Ok(())
    }

    /// Removes segments after the damaged one, which recovery has left in the directory.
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
            self.delete_segment_files(segment.base(), segment.size())?;
        }
        Ok(())
    }

    /// Updates offsets and leader epochs after the files were truncated.
    fn after_truncation(&mut self, end: Offset) {
        self.truncations += 1;
        self.write_count += 1;
        self.end = end;
        self.start = self.start.min(end);
        self.synced = self.synced.min(end);
        self.synced_bytes = self.appended_bytes;
        self.flushed = self.flushed.min(end);
        self.recovery_point = self.recovery_point.min(end);
        self.first_dirty = self.first_dirty.min(end);
        self.epochs.truncate_to(end);
        self.recent.clear();
    }

    /// Creates the marker if the checkpoints may contain more records than those below `end`.
    pub(super) fn lower_checkpointed(&mut self, end: Offset) -> io::Result<()> {
        if self.checkpointed_max <= end {
            return Ok(());
        }
        let lowest = match self.has_marker {
            true => read_marker(self).unwrap_or(end).min(end),
            false => end,
        };
        replace_file(&*self.files.disk, &self.files.dir.join(MARKER), format!("0\n{lowest}\n").as_bytes())?;
        self.has_marker = true;
        Ok(())
    }

    /// Returns the recovery point for the checkpoint that is about to be written with `high_watermark`. The files may
    /// contain both from now on; [`Log::set_checkpointed`] confirms it.
    pub fn recovery_point_to_checkpoint(&mut self, high_watermark: Offset) -> Offset {
        self.checkpointed_max = self.checkpointed_max.max(self.recovery_point).max(high_watermark);
        self.recovery_point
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
        self.checkpointed_max = recovery_point.max(high_watermark);
        if self.has_marker && recovery_point <= self.recovery_point && high_watermark <= self.end {
            let removed = self.files.disk.remove_file(&self.files.dir.join(MARKER));
            removed.map_err(|source| self.failure(source))?;
            self.has_marker = false;
        }
        Ok(())
    }
}

/// Reads the offset in the marker; `None` if the marker is missing or malformed.
fn read_marker(log: &Log) -> Option<Offset> {
    parse_offset_file(&read_file(&*log.files.disk, &log.files.dir.join(MARKER), OFFSET_FILE_BYTES_MAX).ok()?)
}

/// Reads the content of a file with a version and an offset.
pub(super) fn parse_offset_file(content: &[u8]) -> Option<Offset> {
    let text = std::str::from_utf8(content).ok()?;
    let offset: i64 = text.strip_prefix("0\n")?.strip_suffix('\n')?.parse().ok()?;
    (offset >= 0).then_some(Offset(offset))
}
