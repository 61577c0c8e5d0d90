//! Decides which records and batches a pass of the log cleaner keeps.

use std::collections::BTreeMap;

use super::offset_map::OffsetMap;
use crate::{
    ids::{Offset, ProducerId},
    protocol::{
        batch::{Batch, BatchHeader},
        record_filter::{DecompressedBatch, FilterError, without_records},
        records::Record,
    },
};

/// The rules of one pass.
pub(super) struct BatchFilter {
    pub(super) map: OffsetMap,
    /// The map covers the records below. Later ones stay.
    pub(super) map_end: Offset,
    /// The last offset of the last batch that each live producer has in the cleaned segments; `None` if it is unknown.
    pub(super) last_batches: BTreeMap<ProducerId, Option<Offset>>,
    pub(super) now_ms: i64,
    /// `delete.retention.ms`
    pub(super) delete_retention_ms: i64,
    /// Tombstones from this offset on stay: a follower that copies the log has not fetched them yet.
    pub(super) unfetched_tombstones: Offset,
    /// An earlier segment stays as it is. It may have values that tombstones must outlast, so these count as values.
    pub(super) has_skipped_segment: bool,
}

/// A batch after the filter.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FilteredBatch {
    Unchanged,
    Rewritten(Vec<u8>),
    Removed,
}

impl FilteredBatch {
    /// The bytes that take the place of `batch`.
    pub(super) fn bytes<'a>(&'a self, batch: &'a Batch<'_>) -> &'a [u8] {
        match self {
            Self::Unchanged => batch.bytes(),
            Self::Rewritten(bytes) => bytes,
            Self::Removed => &[],
        }
    }
}

/// The effect of the filter on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retention {
    Kept,
    KeptTombstone,
    /// A newer record has the same key, or the record has no key.
    Superseded,
    /// The last record of its key, whose delete horizon has passed.
    ExpiredTombstone,
}

impl BatchFilter {
    /// Adds the keys of a batch to the map. Returns the offset of the first record that does not fit into it.
    pub(super) fn add_keys(
        &mut self,
        batch: &Batch<'_>,
        first_dirty: Offset,
    ) -> Result<Option<Offset>, FilterError> {
        let header = batch.header();
        if header.attributes.is_control() || header.count == 0 || header.next_offset() <= first_dirty {
            return Ok(None);
        }
        for record in DecompressedBatch::new(batch)?.records() {
            let record = record?;
            let offset = header.base_offset.plus(record.offset_delta.into());
            if let Some(key) = record.key.filter(|_| offset >= first_dirty)
                && !self.map.put(key, offset)
            {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// Filters a batch. `is_boundary` marks the last batch of a segment and the first one of a leader epoch, which stay. Also returns the offset after the last
    /// removed tombstone that was the newest record of its key; 0 if there is none.
    ///
    /// Control batches stay. To remove the marker of a transaction, all its records must be gone, which requires the
    /// aborted ranges of the log.
    pub(super) fn filter(
        &self,
        batch: &Batch<'_>,
        is_boundary: bool,
    ) -> Result<(FilteredBatch, Offset), FilterError> {
        let header = batch.header();
        if header.base_offset >= self.map_end || header.attributes.is_control() {
            return Ok((FilteredBatch::Unchanged, Offset(0)));
        }
        let must_stay = is_boundary || self.is_last_of_producer(header);
        if header.count == 0 {
            let kept = if must_stay { FilteredBatch::Unchanged } else { FilteredBatch::Removed };
            return Ok((kept, Offset(0)));
        }
        let decompressed = DecompressedBatch::new(batch)?;
        let mut decisions =
            Vec::with_capacity(usize::try_from(header.count).unwrap_or(0).min(batch.bytes().len()));
        let mut removed_tombstones_end = Offset(0);
        for record in decompressed.records() {
            let record = record?;
            let offset = header.base_offset.plus(record.offset_delta.into());
            let retention = self.retention(header, &record, offset);
            if retention == Retention::ExpiredTombstone {
                removed_tombstones_end = offset.plus(1);
            }
            decisions.push(retention);
        }
        let is_kept = |retention: &Retention| matches!(retention, Retention::Kept | Retention::KeptTombstone);
        let has_tombstone = decisions.contains(&Retention::KeptTombstone);
        let horizon_ms = (has_tombstone && header.delete_horizon_ms().is_none())
            .then(|| self.now_ms.saturating_add(self.delete_retention_ms));
        let filtered = if decisions.iter().all(is_kept) && horizon_ms.is_none() {
            FilteredBatch::Unchanged
        } else if decisions.iter().any(is_kept) {
            let mut decisions = decisions.iter();
            let retains = |_: &Record<'_>| decisions.next().is_some_and(is_kept);
            FilteredBatch::Rewritten(decompressed.retain(retains, horizon_ms)?)
        } else if must_stay {
            FilteredBatch::Rewritten(without_records(header))
        } else {
            FilteredBatch::Removed
        };
        Ok((filtered, removed_tombstones_end))
    }

    fn retention(&self, header: &BatchHeader, record: &Record<'_>, offset: Offset) -> Retention {
        if offset >= self.map_end {
            return Retention::Kept;
        }
        let Some(key) = record.key else { return Retention::Superseded };
        if self.map.get(key).is_some_and(|last| last > offset) {
            return Retention::Superseded;
        }
        if record.value.is_some() || self.has_skipped_segment {
            return Retention::Kept;
        }
        let is_expired = header.delete_horizon_ms().is_some_and(|horizon_ms| self.now_ms >= horizon_ms);
        if is_expired && offset < self.unfetched_tombstones {
            Retention::ExpiredTombstone
        } else {
            Retention::KeptTombstone
        }
    }

    /// True if the batch may have the last sequence number of a live producer.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = self.last_batches.get(&header.producer_id);
        last.is_some_and(|last| last.is_none_or(|last| last == header.last_offset()))
    }
}
