//! Finds the segments of a tiered log that have expired, and prepares their deletion from the disk.

use std::{io, path::PathBuf, sync::Arc};

use super::{TieredLog, TieredLogMut};
use crate::{
    ids::Offset,
    log::{DiskFailure, ReadError, file_names::FileKind, producer_states::ProducerStates},
    runtime::{Disk, Open},
};

/// The limits of a retention, for the segments from some offset on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    pub(crate) now_ms: i64,
    pub(crate) age_ms_max: Option<i64>,
    /// Segments of this size together are to be deleted.
    pub(crate) excess_bytes: u64,
    /// The bucket keeps the records. So a timestamp in the future keeps no segment, whose age then counts from its last write.
    pub(crate) is_local: bool,
}

/// The sync of the producer snapshot at the next local start: the batches from which it could be rebuilt are about to be deleted.
pub(crate) struct SnapshotSync {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl SnapshotSync {
    /// Blocks until the snapshot and the names in its directory are durable.
    pub(crate) fn run(&self) -> io::Result<()> {
        match self.disk.open(&self.path, Open::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => file?.sync_now()?,
        }
        self.path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}

impl TieredLog<'_> {
    /// The records below are deleted, or a restart finds them in the bucket.
    pub(crate) fn stored_end(&self) -> Offset {
        self.log
            .starts
            .tiers
            .as_ref()
            .map_or(self.log.local_start(), |tiers| tiers.stored_end.max(self.log.local_start()))
    }

    /// Returns the end of the last segment that ends at or below `offset`; `None` if there is none.
    pub(crate) fn whole_segments_end(&self, offset: Offset) -> Option<Offset> {
        let end = if offset >= self.log.end {
            self.log.end
        } else {
            self.log.segments.get(self.log.segment_of(offset))?.base()
        };
        (end > self.log.segments.first()?.base()).then_some(end)
    }

    /// The size of the active segment, and the time of its first write.
    pub(crate) fn active_extent(&self) -> (u32, i64) {
        self.log.segments.last().map_or((0, 0), |active| (active.size(), active.first_modified_ms))
    }

    /// Returns the sync of the producer snapshot of the segment with offset `start`.
    pub(crate) fn begin_snapshot_sync(&self, start: Offset) -> SnapshotSync {
        let base = self.log.segments.get(self.log.segment_of(start)).map_or(start, |segment| segment.base());
        SnapshotSync {
            disk: self.log.files.disk.clone(),
            path: self.log.files.path(base, FileKind::Snapshot),
        }
    }

    /// The time of the last write to the segment `at`.
    pub(crate) fn last_write_ms(&self, at: usize) -> i64 {
        self.log.segments.get(at).map_or(i64::MAX, |segment| segment.last_modified_ms)
    }
}

impl TieredLogMut<'_> {
    /// Returns the end of the oldest segments from `from` on that exceed `retention` and end at or below `limit`; `from` if there
    /// are none.
    pub(crate) fn expired_end(
        &mut self,
        from: Offset,
        limit: Offset,
        retention: Retention,
    ) -> Result<Offset, ReadError> {
        self.log.check_usable()?;
        let (mut end, mut excess, mut age_ms_max) =
            (from, Some(retention.excess_bytes), retention.age_ms_max);
        for at in self.log.segment_of(from)..self.log.segments.len() {
            let size = self.log.segments.get(at).map_or(0, |segment| u64::from(segment.size()));
            if self.log.end_of(at) > limit {
                break;
            }
            if size > 0 && age_ms_max.is_some() {
                let newest = match self.newest_record_ms(at)? {
                    future if retention.is_local && future > retention.now_ms => {
                        self.log.tiered().last_write_ms(at)
                    }
                    newest => newest,
                };
                age_ms_max = age_ms_max.filter(|max| retention.now_ms.saturating_sub(newest) > *max);
            }
            excess = excess.and_then(|excess| excess.checked_sub(size));
            if excess.is_none() && age_ms_max.is_none() {
                break;
            }
            end = end.max(self.log.end_of(at));
        }
        Ok(end)
    }

    /// Returns the size of the batches from the one with `offset` on.
    pub(crate) fn bytes_from(&mut self, offset: Offset) -> Result<u64, ReadError> {
        self.log.check_usable()?;
        let at = self.log.segment_of(offset);
        let skipped = self.log.with_segment(at, |segment, files, config| match offset > segment.base() {
            true => Ok(segment.locate(files, config, offset)?.map_or(segment.size(), |found| found.position)),
            false => Ok(0),
        })?;
        let bytes: u64 = self.log.segments.iter().skip(at).map(|segment| u64::from(segment.size())).sum();
        Ok(bytes - u64::from(skipped))
    }

    /// Returns the time of the newest record in the oldest segment, and the offset at which that ends.
    pub(crate) fn oldest_segment(&mut self) -> Result<(i64, Offset), ReadError> {
        self.log.check_usable()?;
        Ok((self.newest_record_ms(0)?, self.log.end_of(0)))
    }

    /// Seals the active segment. Returns false if it is empty.
    pub(crate) fn roll_unless_empty(&mut self) -> Result<bool, DiskFailure> {
        if self.log.tiered().active_extent().0 == 0 || !self.log.is_usable() {
            return Ok(false);
        }
        self.log.roll(self.log.end).map(|_| true)
    }

    /// Writes the lost producer snapshot of the segment at `base`.
    pub(crate) fn restore_snapshot(
        &mut self,
        producers: &ProducerStates,
        base: Offset,
    ) -> Result<(), DiskFailure> {
        self.log.write_snapshot_file(producers, base).map_err(|source| self.log.failure(source))
    }

    /// Converts the error of a [`SnapshotSync`].
    pub(crate) fn finish_snapshot_sync(&mut self, result: io::Result<()>) -> Result<(), DiskFailure> {
        result.map_err(|source| self.log.failure(source))
    }

    fn newest_record_ms(&mut self, at: usize) -> Result<i64, ReadError> {
        Ok(self.log.with_segment(at, |segment, files, config| segment.newest_record_ms(files, config))?)
    }
}
