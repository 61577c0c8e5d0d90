//! Retention by age and size: deletes whole segments at the start of the log.

use std::io;

use super::{
    error::DiskFailure, file_names::FileKind, files::Files, log::Log, read::ReadError, segment::Segment,
};
use crate::{ids::Offset, runtime::is_out_of_space};

/// The result of a deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletedSegments {
    pub segments: usize,
    pub bytes: u64,
    /// A record timestamp in the future that keeps a segment although it was last written more than `retention.ms` ago.
    pub held_by_timestamp: Option<i64>,
}

/// The sync of a partition's directory, for which a deletion or a roll would otherwise wait.
pub struct DirSync {
    files: Files,
    /// The last write that it covers.
    write: u64,
}

impl DirSync {
    /// Blocks until the names of the segments are durable.
    ///
    /// # Errors
    /// The disk failed.
    pub fn run(&self) -> io::Result<()> {
        self.files.disk.sync_dir(&self.files.dir)
    }
}

impl Log {
    /// Rolls the log if all its segments have expired, and returns the sync that [`Log::delete_old_segments`] would otherwise
    /// run under the replica's lock.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn prepare_deletion(
        &mut self,
        now_ms: i64,
        high_watermark: Offset,
    ) -> Result<Option<DirSync>, ReadError> {
        self.check_usable()?;
        if !self.config.deletes {
            return Ok(None);
        }
        let (by_age, _) = self.count_past_retention_ms(now_ms, high_watermark)?;
        let count = self.roll_to_delete(by_age.max(self.count_past_retention_bytes(high_watermark)))?;
        Ok(self.begin_dir_sync().filter(|_| count > 0))
    }

    /// Returns `None` if the names of the segments are durable.
    pub(crate) fn begin_dir_sync(&self) -> Option<DirSync> {
        self.durability.unsynced_dir_write().map(|write| DirSync { files: self.files.clone(), write })
    }

    /// The offset where the oldest `count` segments end; `None` if the log has no further one.
    #[must_use]
    pub fn end_of_oldest(&self, count: usize) -> Option<Offset> {
        self.segments.get(count).map(Segment::base)
    }

    /// Records the `result` of [`DirSync::run`].
    ///
    /// # Errors
    /// The sync has failed.
    pub fn finish_dir_sync(&mut self, sync: &DirSync, result: io::Result<()>) -> Result<(), DiskFailure> {
        result.map_err(|source| self.failure(source))?;
        self.durability.dir_synced(sync.write);
        Ok(())
    }

    /// Deletes the oldest segments that lie below the local start, or exceed `retention.ms` or `retention.bytes`. Only whole segments below the high
    /// watermark are deleted. The active segment is rolled before it is deleted. The local start moves to the
    /// first segment that is left.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn delete_old_segments(
        &mut self,
        now_ms: i64,
        high_watermark: Offset,
    ) -> Result<DeletedSegments, ReadError> {
        self.check_usable()?;
        let below_start = self.delete_before(self.local_start().min(high_watermark))?;
        if !self.config.deletes {
            return Ok(below_start);
        }
        let (by_age, held_by_timestamp) = self.count_past_retention_ms(now_ms, high_watermark)?;
        let by_size = self.count_past_retention_bytes(high_watermark);
        let expired = self.delete_oldest_segments(by_age.max(by_size))?;
        Ok(DeletedSegments {
            segments: below_start.segments + expired.segments,
            bytes: below_start.bytes + expired.bytes,
            held_by_timestamp: held_by_timestamp.filter(|_| by_age >= by_size),
        })
    }

    /// Raises the local start to `offset`, at most to the log end offset, and deletes the segments below `offset`.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn delete_before(&mut self, offset: Offset) -> Result<DeletedSegments, ReadError> {
        self.check_usable()?;
        self.raise_local_start(offset);
        let whole = (0..self.segments.len().saturating_sub(1)).take_while(|at| self.end_of(*at) <= offset);
        self.delete_oldest_segments(whole.count())
    }

    /// Counts the oldest segments that exceed `retention.ms`. Also returns the timestamp in the future that keeps the
    /// next one.
    fn count_past_retention_ms(
        &mut self,
        now_ms: i64,
        high_watermark: Offset,
    ) -> Result<(usize, Option<i64>), ReadError> {
        // The records of a copy expire in its source, whose log start offset it follows.
        if self.mirror.is_copy {
            let is_below = |at: &usize| self.is_deletable(*at, self.local_start().min(high_watermark));
            return Ok(((0..self.segments.len()).take_while(is_below).count(), None));
        }
        let Some(retention_ms) = self.config.retention_ms else { return Ok((0, None)) };
        let mut count = 0;
        for at in 0..self.segments.len() {
            if !self.is_deletable(at, high_watermark) {
                break;
            }
            let (newest, largest, touched) = self.with_segment(at, |segment, files, config| {
                let newest = segment.newest_record_ms(files, config)?;
                Ok((newest, segment.max_timestamp(files, config)?, segment.last_modified_ms))
            })?;
            if now_ms.saturating_sub(newest) <= retention_ms {
                // A segment that the log cleaner has emptied is as old as that pass: it expires with the next one.
                if largest.is_none() && self.is_compacted() {
                    continue;
                }
                let is_held = newest > now_ms && now_ms.saturating_sub(touched) > retention_ms;
                return Ok((count, is_held.then_some(newest)));
            }
            count = at + 1;
        }
        Ok((count, None))
    }

    /// Counts the oldest segments that exceed `retention.bytes`.
    fn count_past_retention_bytes(&self, high_watermark: Offset) -> usize {
        let Some(retention_bytes) = self.config.retention_bytes.filter(|_| !self.mirror.is_copy) else {
            return 0;
        };
        let mut excess = self.size_bytes().saturating_sub(retention_bytes);
        let mut count = 0;
        while let Some(segment) = self.segments.get(count) {
            let size = u64::from(segment.size());
            if size > excess || !self.is_deletable(count, high_watermark) {
                break;
            }
            excess -= size;
            count += 1;
        }
        count
    }

    /// True if the segment has records and all of them are below the high watermark.
    fn is_deletable(&self, at: usize, high_watermark: Offset) -> bool {
        let empty = self.segments.get(at).is_none_or(|segment| segment.size() == 0);
        !empty && self.end_of(at) <= high_watermark
    }

    /// The offset where a segment ends.
    pub(super) fn end_of(&self, at: usize) -> Offset {
        self.segments.get(at + 1).map_or(self.end, Segment::base)
    }

    /// Rolls the log if the oldest `count` segments include the active one. Returns the number that can be deleted: without
    /// space for a roll, the sealed ones.
    fn roll_to_delete(&mut self, count: usize) -> Result<usize, DiskFailure> {
        if count < self.segments.len() {
            return Ok(count);
        }
        match self.roll(self.end) {
            Err(failure) if is_out_of_space(&failure.source) && count > 1 => Ok(count - 1),
            rolled => rolled.map(|_| count),
        }
    }

    fn delete_oldest_segments(&mut self, count: usize) -> Result<DeletedSegments, ReadError> {
        let count = self.roll_to_delete(count)?;
        if count == 0 {
            return Ok(DeletedSegments::default());
        }
        let start = self.segments.get(count).map_or(self.end, Segment::base);
        // After the last record is deleted, only the file names define the log end offset.
        self.sync_segment_name(start)?;
        // The local start is raised first, so that no read reaches a partly deleted segment.
        self.raise_local_start(start);
        let (mut expired, mut snapshots) = (DeletedSegments::default(), self.snapshot.offsets().to_vec());
        for _ in 0..count {
            let segment = self.segments.remove(0);
            self.aborted.segment_deleted(segment.base());
            expired.segments += 1;
            expired.bytes += u64::from(segment.size());
            self.delete_segment_files(segment.base(), segment.size())
                .map_err(|source| self.failure(source))?;
            snapshots.push(segment.base());
        }
        // By name, because a tiered log deletes one segment at a time, and a listing has all the others.
        for at in snapshots.into_iter().filter(|at| *at < start) {
            self.files.remove(at, FileKind::Snapshot).map_err(|source| self.failure(source))?;
        }
        self.durability.dir_changed();
        Ok(expired)
    }

    /// Removes the files of a segment of `size` bytes from the log. The indexes go first: they must not outlive it.
    pub(super) fn delete_segment_files(&self, base: Offset, size: u32) -> io::Result<()> {
        self.files.remove_all(base, FileKind::DERIVED)?;
        // On a full disk the rename may fail.
        if size > 0
            && let Ok(renamed) = self.files.rename_to_deleted(base)
        {
            self.shared.deleted_files.push(renamed);
            return Ok(());
        }
        self.files.remove(base, FileKind::Log)
    }

    /// Deletes the records below `offset` from the partition, in both tiers. Retention deletes their files and objects.
    pub(crate) fn raise_log_start(&mut self, offset: Offset) {
        if self.starts.raise_log_start(offset.min(self.end)) {
            self.epochs.delete_before(self.log_start());
        }
    }

    /// Raises the local start, at most to the log end offset, without access to the disk. Unless the topic is tiered, this raises
    /// the log start offset too.
    pub fn raise_local_start(&mut self, offset: Offset) {
        // The synced end and the recovery point stay: they also cover the position of the log end.
        if self.starts.raise_local_start(offset.min(self.end)) {
            self.epochs.delete_before(self.log_start());
        }
    }

    #[deprecated(since = "0.4.0", note = "use `raise_local_start`")]
    pub fn raise_start(&mut self, offset: Offset) {
        self.raise_local_start(offset);
    }
}
