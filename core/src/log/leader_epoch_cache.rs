//! The start offset of each leader epoch in a log (KIP-101, KIP-279), and Kafka's `leader-epoch-checkpoint` file.
//!
//! ```text
//! epoch   3       5            6
//!         |-------|------------|--------->
//! offset  0       120          185      log end
//! ```

use quorate_protocol::fetch_response::EpochEndOffset;
use thiserror::Error;

use crate::ids::{LeaderEpoch, Offset};

pub(super) const EPOCH_FILE: &str = "leader-epoch-checkpoint";

/// A leader epoch and the offset of its first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    pub start: Offset,
}

/// Leader epochs and their start offsets, both strictly increasing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochCache(Vec<EpochEntry>);

/// The `leader-epoch-checkpoint` file is malformed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("line {line} of leader-epoch-checkpoint: {reason}")]
pub struct EpochCheckpointError {
    /// Counted from 1.
    pub line: usize,
    pub reason: &'static str,
}

impl LeaderEpochCache {
    /// All entries, oldest first.
    #[must_use]
    pub fn entries(&self) -> &[EpochEntry] {
        &self.0
    }

    /// The newest epoch.
    #[must_use]
    pub fn latest(&self) -> Option<EpochEntry> {
        self.0.last().copied()
    }

    /// Records that `epoch` starts at `start`; returns true if the cache changed. A known epoch keeps its start offset.
    /// Entries with the same or a larger epoch or start offset are removed, as in Kafka: an epoch without records
    /// disappears when the next one starts at the same offset.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        match self.latest() {
            _ if epoch.0 < 0 || start.0 < 0 => return false,
            Some(last) if last.epoch == epoch && start >= last.start => return false,
            _ => {}
        }
        while self.latest().is_some_and(|last| last.epoch >= epoch || last.start >= start) {
            self.0.pop();
        }
        self.0.push(EpochEntry { epoch, start });
        true
    }

    /// Returns the end offset of `epoch` in a log that ends at `log_end`. `None` for [`LeaderEpoch::NONE`] and for an
    /// epoch newer than every known one; the follower then falls back as in KIP-279.
    #[must_use]
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<EpochEndOffset> {
        let latest = self.latest()?;
        if epoch == LeaderEpoch::NONE || epoch > latest.epoch {
            return None;
        }
        if epoch == latest.epoch {
            return Some(EpochEndOffset { epoch, end: log_end });
        }
        let above = self.0.partition_point(|entry| entry.epoch <= epoch);
        let end = self.0.get(above)?.start;
        let floor = above.checked_sub(1).and_then(|below| self.0.get(below));
        Some(EpochEndOffset { epoch: floor.map_or(epoch, |entry| entry.epoch), end })
    }

    /// The leader epoch of the batch at `offset`; `None` before the first known epoch.
    #[must_use]
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.0.partition_point(|entry| entry.start <= offset);
        Some(self.0.get(above.checked_sub(1)?)?.epoch)
    }

    /// Returns whether a batch at `offset` can have this leader epoch, which its checksum does not cover.
    pub(super) fn is_valid_at(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        self.epoch_for_offset(offset).map_or(epoch >= LeaderEpoch::NONE, |known| known == epoch)
    }

    /// The first offset of the epoch after the one at `offset`; `None` in the latest epoch.
    #[must_use]
    pub fn next_start_after(&self, offset: Offset) -> Option<Offset> {
        self.0.get(self.0.partition_point(|entry| entry.start <= offset)).map(|entry| entry.start)
    }

    /// Removes the epochs that start at or after `end`, after the log was truncated there. Returns true if any was
    /// removed.
    pub fn truncate_to(&mut self, end: Offset) -> bool {
        let keep = self.0.partition_point(|entry| entry.start < end);
        let is_changed = keep < self.0.len();
        self.0.truncate(keep);
        is_changed
    }

    /// Removes the epochs that end at or before `start`, the new log start offset. The epoch of `start` now starts
    /// there.
    pub fn delete_before(&mut self, start: Offset) {
        let above = self.0.partition_point(|entry| entry.start <= start);
        let Some(last) = above.checked_sub(1) else { return };
        self.0.drain(..last);
        if let Some(first) = self.0.first_mut() {
            first.start = start;
        }
    }

    /// Encodes Kafka's file: version 0, the number of entries, one line per entry.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = format!("0\n{}\n", self.0.len());
        for entry in &self.0 {
            text.push_str(&format!("{} {}\n", entry.epoch, entry.start));
        }
        text
    }

    /// Decodes Kafka's file.
    pub fn decode(text: &str) -> Result<Self, EpochCheckpointError> {
        let fail = |line, reason| EpochCheckpointError { line, reason };
        let mut lines = text.lines();
        if lines.next() != Some("0") {
            return Err(fail(1, "unsupported version, expected 0"));
        }
        let count: Option<usize> = lines.next().and_then(|line| line.parse().ok());
        let count = count.ok_or(fail(2, "the number of entries is not a number"))?;
        let mut cache = Self::default();
        for (at, line) in lines.enumerate() {
            let entry = line.split_once(' ').and_then(|(epoch, start)| {
                let entry = (LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?));
                (entry.0.0 >= 0 && entry.1.0 >= 0).then_some(entry)
            });
            let (epoch, start) = entry.ok_or(fail(at + 3, "expected an epoch and an offset"))?;
            if cache.latest().is_some_and(|last| last.epoch >= epoch || last.start >= start) {
                return Err(fail(at + 3, "epoch or offset is not larger than in the previous line"));
            }
            cache.0.push(EpochEntry { epoch, start });
        }
        if cache.0.len() != count {
            return Err(fail(2, "the number of entries does not match the lines"));
        }
        Ok(cache)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cache(entries: &[(i32, i64)]) -> LeaderEpochCache {
        let mut cache = LeaderEpochCache::default();
        for (epoch, start) in entries {
            assert!(cache.assign(LeaderEpoch(*epoch), Offset(*start)));
        }
        cache
    }

    fn end(cache: &LeaderEpochCache, epoch: i32) -> Option<(i32, i64)> {
        cache.end_offset_for(LeaderEpoch(epoch), Offset(200)).map(|end| (end.epoch.0, end.end.0))
    }

    #[test]
    fn an_epoch_ends_at_the_start_of_the_next_known_epoch() {
        let cache = cache(&[(3, 0), (5, 120), (6, 185)]);
        assert_eq!(end(&cache, 3), Some((3, 120)));
        assert_eq!(end(&cache, 4), Some((3, 120)));
        assert_eq!(end(&cache, 5), Some((5, 185)));
        assert_eq!(end(&cache, 6), Some((6, 200)));
    }

    #[test]
    fn an_epoch_older_than_the_log_ends_at_the_log_start_and_a_newer_one_is_unknown() {
        let cache = cache(&[(3, 10), (5, 120)]);
        assert_eq!(end(&cache, 1), Some((1, 10)));
        assert_eq!(end(&cache, 7), None);
        assert_eq!(end(&cache, -1), None);
        assert_eq!(end(&LeaderEpochCache::default(), 0), None);
    }

    #[test]
    fn an_epoch_without_records_is_removed_when_the_next_starts_at_the_same_offset() {
        let mut cache = cache(&[(1, 0), (2, 50)]);
        assert!(cache.assign(LeaderEpoch(4), Offset(50)));
        assert_eq!(cache, self::cache(&[(1, 0), (4, 50)]));
        assert!(!cache.assign(LeaderEpoch(4), Offset(60)), "a known epoch keeps its start offset");
    }

    #[test]
    fn truncation_and_deletion_keep_the_epochs_in_between() {
        let mut cache = cache(&[(1, 0), (2, 50), (4, 80)]);
        cache.truncate_to(Offset(80));
        cache.delete_before(Offset(60));
        assert_eq!(cache.entries(), [EpochEntry { epoch: LeaderEpoch(2), start: Offset(60) }]);
        assert_eq!(cache.epoch_for_offset(Offset(59)), None);
        assert_eq!(cache.epoch_for_offset(Offset(61)), Some(LeaderEpoch(2)));
    }

    proptest! {
        #[test]
        fn the_file_is_read_back(entries in prop::collection::vec((1i32..50, 1i64..5000), 0..20)) {
            let mut cache = LeaderEpochCache::default();
            let (mut epoch, mut start) = (0, 0);
            for (more_epochs, more_records) in entries {
                (epoch, start) = (epoch + more_epochs, start + more_records);
                cache.assign(LeaderEpoch(epoch), Offset(start));
            }
            prop_assert_eq!(LeaderEpochCache::decode(&cache.encode()), Ok(cache));
        }

        #[test]
        fn a_malformed_file_is_rejected_without_a_panic(text in "[0-9 \n-]{0,80}") {
            if let Ok(cache) = LeaderEpochCache::decode(&text) {
                prop_assert!(cache.entries().is_sorted_by(|a, b| a.epoch < b.epoch && a.start < b.start));
            }
        }
    }
}
