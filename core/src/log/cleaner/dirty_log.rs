//! Determines which part of a log is dirty, and whether it should be cleaned.

use crate::{
    ids::{LeaderEpoch, Offset},
    log::{CompactionConfig, DiskFailure, Log, ReadError},
};

/// A smaller active segment is not worth a roll on a full disk.
const FULL_DISK_ROLL_BYTES: u32 = 1 << 20;

/// The cleanable part of a log. Kafka's `LogToClean`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct DirtyLog {
    /// The size of the segments that the last pass has cleaned.
    pub clean_bytes: u64,
    /// The size of the segments that the next pass reads into its map.
    pub dirty_bytes: u64,
    /// The time by which the oldest dirty record exceeds `max.compaction.lag.ms`; 0 if it does not.
    pub delay_ms: i64,
}

impl DirtyLog {
    #[must_use]
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.clean_bytes + self.dirty_bytes;
        if all == 0 { 0.0 } else { self.dirty_bytes as f64 / all as f64 }
    }

    /// True if the log has enough dirty bytes, or a dirty record that is too old.
    #[must_use]
    pub fn is_due(&self, config: &CompactionConfig) -> bool {
        self.dirty_bytes > 0 && (self.delay_ms > 0 || self.dirty_ratio() > config.dirty_ratio_min)
    }
}

impl Log {
    /// True with `cleanup.policy=compact`.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.config.compaction.is_some()
    }

    /// The offset up to which the log cleaner has cleaned the log.
    #[must_use]
    pub fn first_dirty_offset(&self) -> Offset {
        self.compaction.first_dirty().max(self.local_start()).min(self.end)
    }

    /// The [`Log::first_dirty_offset`] of a log that is compacted, or still has records from a time when it was.
    pub(crate) fn cleaner_checkpoint(&self) -> Option<Offset> {
        Some(self.first_dirty_offset()).filter(|end| self.is_compacted() || *end > self.local_start())
    }

    /// The offset after the last tombstone or marker that is missing in this log, removed here or by the leader that it was copied
    /// from; 0 if none is missing. A log that ends below may have a record that the tombstone deletes. It can be beyond the
    /// end of this log until a leader epoch begins.
    #[must_use]
    pub fn removed_tombstones_end(&self) -> Offset {
        self.compaction.removed_tombstones_end()
    }

    /// Raises [`Log::removed_tombstones_end`] durably. Must be called before the log lacks the tombstones.
    ///
    /// # Errors
    /// The disk failed.
    pub fn raise_removed_tombstones_end(&mut self, end: Offset) -> Result<(), DiskFailure> {
        if end <= self.compaction.removed_tombstones_end() {
            return Ok(());
        }
        self.create_dir().map_err(|source| self.failure(source))?;
        self.compaction.write_removed_tombstones(&self.files, end).map_err(|source| self.failure(source))
    }

    /// The partition's leader epoch in which this log was first cleaned, or got records of a cleaned one. It outlasts a change of
    /// `cleanup.policy`.
    pub(crate) fn compacted_since(&self) -> Option<LeaderEpoch> {
        self.compaction.compacted_since()
    }

    /// Changes [`Log::compacted_since`] durably.
    pub(crate) fn set_compacted_since(&mut self, epoch: Option<LeaderEpoch>) -> Result<(), DiskFailure> {
        if epoch == self.compacted_since() {
            return Ok(());
        }
        self.create_dir().map_err(|source| self.failure(source))?;
        self.compaction.write_compacted_since(&self.files, epoch).map_err(|source| self.failure(source))
    }

    /// Makes the active segment of a compacted log cleanable while the disk is full, when no append would roll it. Returns
    /// whether it was rolled.
    ///
    /// # Errors
    /// The disk failed. The active segment stays active.
    pub fn roll_if_disk_full(&mut self) -> Result<bool, DiskFailure> {
        self.roll_if_disk_full_from(FULL_DISK_ROLL_BYTES)
    }

    /// As [`Log::roll_if_disk_full`], for an active segment of at least `bytes`.
    pub(crate) fn roll_if_disk_full_from(&mut self, bytes: u32) -> Result<bool, DiskFailure> {
        let is_large = self.segments.last().is_some_and(|active| active.size() >= bytes);
        if !(is_large && self.is_compacted() && self.health().is_full() && self.is_usable()) {
            return Ok(false);
        }
        self.roll(self.end).map(|_| true)
    }

    /// Measures the dirty part of the log. Records from `limit` on are not cleaned: the last stable offset.
    /// `None` without `cleanup.policy=compact`.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn dirty_part(&mut self, limit: Offset, now_ms: i64) -> Result<Option<DirtyLog>, ReadError> {
        self.check_usable()?;
        let Some(config) = self.config.compaction else { return Ok(None) };
        let (first, end) =
            (self.segment_of(self.first_dirty_offset()), self.first_uncleanable(limit, now_ms)?);
        let size = |at: usize| self.segments.get(at).map_or(0, |segment| u64::from(segment.size()));
        let mut dirty = DirtyLog {
            clean_bytes: (0..first).map(size).sum(),
            dirty_bytes: (first..end).map(size).sum(),
            delay_ms: 0,
        };
        if config.lag_ms_max < i64::MAX {
            for at in first..end {
                let oldest = self.with_segment(at, |segment, files, _| segment.oldest_record_ms(files))?;
                let age = now_ms.saturating_sub(oldest);
                dirty.delay_ms = dirty.delay_ms.max(age.saturating_sub(config.lag_ms_max));
            }
        }
        Ok(Some(dirty))
    }

    /// Returns the index of the first segment that must not be cleaned: the active one, or one with records that are
    /// unsynced, from `limit` on, or newer than `min.compaction.lag.ms`.
    pub(super) fn first_uncleanable(&mut self, limit: Offset, now_ms: i64) -> Result<usize, ReadError> {
        let limit = limit.min(self.synced_end());
        let lag_ms = self.config.compaction.map_or(0, |config| config.lag_ms_min);
        let mut at = self.segment_of(self.first_dirty_offset());
        while at + 1 < self.segments.len() && self.end_of(at) <= limit {
            if lag_ms > 0 {
                let newest =
                    self.with_segment(at, |segment, files, config| segment.newest_record_ms(files, config))?;
                if newest > now_ms.saturating_sub(lag_ms) {
                    break;
                }
            }
            at += 1;
        }
        Ok(at)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        time::{Duration, SystemTime},
    };

    use quorate_protocol::batch::NO_TIMESTAMP;

    use super::*;
    use crate::log::{
        FileCache, LogConfig, LogContext, RecoveryOptions, SyncScope,
        file_names::FileKind,
        testing::{Bench, append, batch, real, small, sync},
    };

    const HOUR_MS: i64 = 3_600_000;

    fn lags(lag_ms_min: i64, lag_ms_max: i64) -> LogConfig {
        let compaction = CompactionConfig { lag_ms_min, lag_ms_max, ..CompactionConfig::default() };
        LogConfig { compaction: Some(compaction), ..small() }
    }

    async fn seal_one_record(log: &mut Log, timestamp: i64) {
        append(log, &[&batch(0, 1, 1, timestamp, 10)]).unwrap();
        log.roll(Offset(1)).unwrap();
        sync(log, SyncScope::Full).await;
    }

    fn dirty_at(log: &mut Log, now_ms: i64) -> DirtyLog {
        log.dirty_part(Offset(1), now_ms).unwrap().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn both_lags_count_from_the_timestamp_or_else_from_the_write() {
        for timestamp in [5000, NO_TIMESTAMP] {
            let mut bench = Bench::new(1);
            bench.config = lags(HOUR_MS, 2 * HOUR_MS);
            let (mut log, _) = bench.open(RecoveryOptions::unknown());
            let since = if timestamp == NO_TIMESTAMP { bench.context.clock.wall_ms() } else { timestamp };
            seal_one_record(&mut log, timestamp).await;
            assert_eq!(dirty_at(&mut log, since + HOUR_MS - 1).dirty_bytes, 0, "{timestamp}");
            assert_eq!(dirty_at(&mut log, since + HOUR_MS).dirty_bytes, 71, "{timestamp}");
            assert_eq!(dirty_at(&mut log, since + 2 * HOUR_MS).delay_ms, 0, "{timestamp}");
            assert_eq!(dirty_at(&mut log, since + 2 * HOUR_MS + 7).delay_ms, 7, "{timestamp}");
        }
    }

    #[tokio::test]
    async fn the_age_of_records_without_timestamps_survives_a_restart() {
        let config = lags(HOUR_MS, 2 * HOUR_MS);
        let (_dir, mut log) = real(config);
        seal_one_record(&mut log, NO_TIMESTAMP).await;
        let (files, clock) = (log.files.clone(), log.clock.clone());
        drop(log);
        let written_ms = clock.wall_ms() - 3 * HOUR_MS;
        let written = SystemTime::UNIX_EPOCH + Duration::from_millis(written_ms.unsigned_abs());
        File::open(files.path(Offset(0), FileKind::Log)).unwrap().set_modified(written).unwrap();
        let (disk, file_cache) = (files.disk.clone(), FileCache::new(8));
        let context = LogContext { disk, file_cache, clock, shared: Default::default() };
        let options = RecoveryOptions { recovery_point: Some(Offset(1)), ..RecoveryOptions::unknown() };
        let (mut log, _) = Log::open(&files.dir, config, &context, options).unwrap();
        assert_eq!(dirty_at(&mut log, written_ms + HOUR_MS - 1).dirty_bytes, 0);
        assert_eq!(dirty_at(&mut log, written_ms + 3 * HOUR_MS).delay_ms, HOUR_MS);
    }
}
