//! Decides which records and batches a pass of the log cleaner keeps.

use std::collections::BTreeMap;

use quorate_protocol::{
    batch::{Batch, BatchHeader},
    record_filter::{DecompressedBatch, FilterError, without_records},
    records::Record,
    transaction::MarkerRecord,
};

use super::{last_batches::LastBatches, offset_map::OffsetMap};
use crate::ids::{Offset, ProducerId};

/// The rules of one pass.
pub(super) struct BatchFilter {
    pub(super) map: OffsetMap,
    /// The map covers the records below. Later ones stay.
    pub(super) map_end: Offset,
    pub(super) last_batches: LastBatches,
    /// The transactions with filtered batches whose marker has not been reached.
    pub(super) transactions: BTreeMap<ProducerId, TransactionBatches>,
    pub(super) now_ms: i64,
    /// `delete.retention.ms`
    pub(super) delete_retention_ms: i64,
    /// Tombstones and markers from this offset on stay: a follower that copies the log has not fetched them yet.
    pub(super) unfetched_tombstones: Offset,
    /// An earlier segment stays as it is. It may have records that tombstones and markers must outlast, so these stay too.
    pub(super) has_skipped_segment: bool,
}

/// The effect of a pass on the batches of a transaction.
#[derive(Clone, Copy, Debug)]
pub(super) enum TransactionBatches {
    Removed,
    /// At least one stays, with or without records.
    Kept,
}

/// A batch after the filter.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FilteredBatch {
    Unchanged,
    Rewritten(Vec<u8>),
    Removed,
}

impl FilteredBatch {
    /// The result for a batch that keeps no record.
    fn emptied(header: &BatchHeader, must_stay: bool) -> Self {
        match header.count {
            _ if !must_stay => Self::Removed,
            0 => Self::Unchanged,
            _ => Self::Rewritten(without_records(header)),
        }
    }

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

    /// Filters the next batch. `is_boundary` marks the last batch of a segment and the first one of a leader epoch, which stay.
    /// Also returns the offset after the last removed marker, or tombstone that was the newest record of its key; 0 if there
    /// is none.
    pub(super) fn filter(
        &mut self,
        batch: &Batch<'_>,
        is_boundary: bool,
        is_aborted: bool,
    ) -> Result<(FilteredBatch, Offset), FilterError> {
        let header = batch.header();
        if header.base_offset >= self.map_end {
            return Ok((FilteredBatch::Unchanged, Offset(0)));
        }
        let must_stay = is_boundary || self.last_batches.contains(header);
        if header.attributes.is_control() {
            let filtered = self.filter_marker(batch, must_stay)?;
            let end = if filtered == FilteredBatch::Removed { header.next_offset() } else { Offset(0) };
            return Ok((filtered, end));
        }
        let (filtered, end) = if is_aborted || header.count == 0 {
            (FilteredBatch::emptied(header, must_stay), Offset(0))
        } else {
            self.filter_records(batch, must_stay)?
        };
        if header.attributes.is_transactional() {
            let batches = self.transactions.entry(header.producer_id).or_insert(TransactionBatches::Removed);
            if filtered != FilteredBatch::Removed {
                *batches = TransactionBatches::Kept;
            }
        }
        Ok((filtered, end))
    }

    /// A marker outlasts the batches of its transaction by `delete.retention.ms`, so that their readers reach it. It is never
    /// emptied: its record has the epoch of the coordinator.
    fn filter_marker(&mut self, batch: &Batch<'_>, must_stay: bool) -> Result<FilteredBatch, FilterError> {
        let header = batch.header();
        // Apache Kafka empties a marker after its delete horizon.
        let is_emptied = header.count == 0;
        if self.has_skipped_segment || (!is_emptied && MarkerRecord::read(batch).is_none()) {
            return Ok(FilteredBatch::Unchanged);
        }
        match self.transactions.remove(&header.producer_id) {
            Some(TransactionBatches::Kept) => Ok(FilteredBatch::Unchanged),
            _ if is_emptied => Ok(FilteredBatch::emptied(header, must_stay)),
            None if !must_stay && self.is_expired(header, header.base_offset) => Ok(FilteredBatch::Removed),
            None if header.delete_horizon_ms().is_some() => Ok(FilteredBatch::Unchanged),
            None | Some(TransactionBatches::Removed) => {
                let marker = DecompressedBatch::new(batch)?.retain(|_| true, Some(self.new_horizon_ms()))?;
                Ok(FilteredBatch::Rewritten(marker))
            }
        }
    }

    fn filter_records(
        &self,
        batch: &Batch<'_>,
        must_stay: bool,
    ) -> Result<(FilteredBatch, Offset), FilterError> {
        let header = batch.header();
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
        let horizon_ms =
            (has_tombstone && header.delete_horizon_ms().is_none()).then(|| self.new_horizon_ms());
        let filtered = if decisions.iter().all(is_kept) && horizon_ms.is_none() {
            FilteredBatch::Unchanged
        } else if decisions.iter().any(is_kept) {
            let mut decisions = decisions.iter();
            let retains = |_: &Record<'_>| decisions.next().is_some_and(is_kept);
            FilteredBatch::Rewritten(decompressed.retain(retains, horizon_ms)?)
        } else {
            FilteredBatch::emptied(header, must_stay)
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
        if self.is_expired(header, offset) { Retention::ExpiredTombstone } else { Retention::KeptTombstone }
    }

    /// True if no reader needs the tombstone or marker at `offset` any more.
    fn is_expired(&self, header: &BatchHeader, offset: Offset) -> bool {
        header.delete_horizon_ms().is_some_and(|horizon_ms| self.now_ms >= horizon_ms)
            && offset < self.unfetched_tombstones
    }

    fn new_horizon_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.delete_retention_ms)
    }
}
