//! Skips markers, and the records of the aborted transactions that a Fetch response lists.

use std::{cmp::Reverse, collections::BTreeSet};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::{batch::Batch, fetch_response::AbortedTransaction, transaction::MarkerRecord};

/// Filters the batches of one partition in one response, in the order of their offsets.
pub(super) struct BatchFilter {
    /// The aborted transactions that begin after the previous batch, the first one last.
    ahead: Vec<AbortedTransaction>,
    /// The producers between the first offset of an aborted transaction and its marker.
    aborted: BTreeSet<ProducerId>,
}

impl BatchFilter {
    pub(super) fn new(mut ahead: Vec<AbortedTransaction>) -> Self {
        ahead.sort_by_key(|transaction| Reverse(transaction.first));
        Self { ahead, aborted: BTreeSet::new() }
    }

    /// Returns whether the records of the next batch are printed.
    pub(super) fn admit(&mut self, batch: &Batch<'_>) -> bool {
        let header = batch.header();
        while let Some(begun) = self.ahead.pop_if(|transaction| transaction.first < header.next_offset()) {
            self.aborted.insert(begun.producer);
        }
        if MarkerRecord::read(batch).is_some_and(|marker| !marker.result.is_commit()) {
            self.aborted.remove(&header.producer_id);
        }
        let is_aborted = header.attributes.is_transactional() && self.aborted.contains(&header.producer_id);
        !is_aborted && !header.attributes.is_control()
    }
}
