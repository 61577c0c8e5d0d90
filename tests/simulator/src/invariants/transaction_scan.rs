//! The transactions in a log, derived from its batches alone. The replica's last stable offset and its index of aborted
//! transactions must agree with them.

use std::collections::BTreeMap;

use quorate_consensus::ids::{Offset, ProducerId};
use quorate_core::{
    log::AbortedTransaction,
    partition::replica::Progress,
    protocol::{
        batch::{Batch, BatchHeader},
        transaction::{MarkerRecord, TransactionResult},
    },
};

use super::{Violation, ensure};

#[derive(Clone, Debug, Default)]
pub(super) struct TransactionScan {
    /// The transactional batches with data.
    batches: Vec<BatchHeader>,
    markers: BTreeMap<(ProducerId, Offset), TransactionResult>,
    /// The epoch in the last batch or marker of each producer.
    pub(super) epochs: BTreeMap<ProducerId, i16>,
}

impl TransactionScan {
    pub(super) fn of<'a>(batches: impl Iterator<Item = Batch<'a>>) -> Self {
        let mut scan = Self::default();
        for batch in batches.filter(|batch| batch.header().attributes.is_transactional()) {
            let header = batch.header();
            scan.epochs.insert(header.producer_id, header.producer_epoch);
            if let Some(marker) = MarkerRecord::read(&batch) {
                scan.markers.insert((header.producer_id, header.base_offset), marker.result);
            } else if header.count > 0 {
                scan.batches.push(*header);
            }
        }
        scan
    }

    /// Returns the offset whose replication makes a batch visible with `read_committed`; `None` if it is aborted.
    pub(super) fn commit_offset(&self, batch: &BatchHeader) -> Option<Offset> {
        match self.marker(batch) {
            _ if !batch.attributes.is_transactional() => Some(batch.last_offset()),
            Some((offset, result)) => result.is_commit().then_some(offset),
            None => Some(Offset(i64::MAX)),
        }
    }

    /// A marker separates the batches of two epochs of a producer.
    pub(super) fn check_epochs(&self, name: &str) -> Result<(), Violation> {
        let mut epochs = BTreeMap::new();
        for batch in &self.batches {
            let first =
                *epochs.entry((batch.producer_id, self.marker(batch))).or_insert(batch.producer_epoch);
            ensure!(
                29,
                first == batch.producer_epoch,
                "{name}: {batch:?} continues a transaction of epoch {first}"
            );
        }
        Ok(())
    }

    /// `is_complete`: the log has lost no batch to retention or compaction, so no transaction begins earlier than it seems.
    pub(super) fn check_last_stable(
        &self,
        name: &str,
        now: &Progress,
        is_complete: bool,
    ) -> Result<(), Violation> {
        let is_unstable =
            |batch: &&BatchHeader| self.marker(batch).is_none_or(|(at, _)| at >= now.high_watermark);
        let first = self.batches.iter().find(is_unstable);
        let expected = first.map_or(now.high_watermark, |batch| batch.base_offset.min(now.high_watermark));
        let lowest = if is_complete { expected } else { now.log_start };
        ensure!(
            30,
            (lowest..=expected).contains(&now.last_stable),
            "{name}: the last stable offset must be {expected}, because of the marker {:?}: {now:?}",
            first.map(|batch| self.marker(batch))
        );
        Ok(())
    }

    /// The index covers exactly the aborted batches, and each entry ends at an abort marker.
    pub(super) fn check_index(&self, name: &str, index: &[AbortedTransaction]) -> Result<(), Violation> {
        for entry in index {
            let marker = self.markers.get(&(entry.producer, entry.marker));
            ensure!(30, marker == Some(&TransactionResult::Abort), "{name}: {entry:?} ends at {marker:?}");
        }
        for batch in &self.batches {
            let entry = index.iter().find(|entry| {
                entry.producer == batch.producer_id
                    && (entry.first..entry.marker).contains(&batch.base_offset)
            });
            ensure!(
                30,
                entry.is_some() == self.commit_offset(batch).is_none(),
                "{name}: the batch at {} has the marker {:?}, and the index entry {entry:?}",
                batch.base_offset,
                self.marker(batch)
            );
        }
        Ok(())
    }

    fn marker(&self, batch: &BatchHeader) -> Option<(Offset, TransactionResult)> {
        let (&(producer, offset), &result) =
            self.markers.range((batch.producer_id, batch.base_offset)..).next()?;
        (producer == batch.producer_id).then_some((offset, result))
    }
}
