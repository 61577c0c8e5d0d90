//! The outcome of the transaction that a batch belongs to.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::{batch::Batch, fetch_response::AbortedTransaction, transaction::MarkerRecord};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Also a batch outside of a transaction.
    Committed,
    Aborted,
    Open,
    /// The transaction has ended. A broker reports its result only when all earlier ones have ended too.
    Unknown,
}

/// Follows the batches of one partition in one `read_committed` response, in the order of their offsets.
pub(crate) struct AbortedTransactions {
    /// The aborted transactions that begin after the previous batch, the first one last.
    ahead: Vec<AbortedTransaction>,
    /// The producers between the first offset of an aborted transaction and its marker.
    aborted: BTreeSet<ProducerId>,
}

impl AbortedTransactions {
    pub(crate) fn new(mut ahead: Vec<AbortedTransaction>) -> Self {
        ahead.sort_by_key(|transaction| Reverse(transaction.first));
        Self { ahead, aborted: BTreeSet::new() }
    }

    /// Returns the outcome of the next batch.
    pub(crate) fn outcome(&mut self, batch: &Batch<'_>) -> Outcome {
        let header = batch.header();
        while let Some(begun) = self.ahead.pop_if(|transaction| transaction.first < header.next_offset()) {
            self.aborted.insert(begun.producer);
        }
        if MarkerRecord::read(batch).is_some_and(|marker| !marker.result.is_commit()) {
            self.aborted.remove(&header.producer_id);
        }
        let is_aborted = header.attributes.is_transactional() && self.aborted.contains(&header.producer_id);
        if is_aborted { Outcome::Aborted } else { Outcome::Committed }
    }
}

/// The outcomes that the markers among consecutive `batches` prove. Those of other transactions are unknown.
pub(super) fn by_markers(batches: &[Batch<'_>]) -> Vec<Outcome> {
    let (mut next_markers, mut outcomes) = (BTreeMap::new(), Vec::new());
    for batch in batches.iter().rev() {
        let header = batch.header();
        if let Some(marker) = MarkerRecord::read(batch) {
            next_markers.insert(header.producer_id, marker.result.is_commit());
        }
        outcomes.push(match (header.attributes.is_transactional(), next_markers.get(&header.producer_id)) {
            (false, _) | (true, Some(true)) => Outcome::Committed,
            (true, Some(false)) => Outcome::Aborted,
            (true, None) => Outcome::Unknown,
        });
    }
    outcomes.reverse();
    outcomes
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{
        batch::Batches,
        builder::BatchBuilder,
        compression::Codec,
        transaction::{Marker, TransactionResult, TransactionVersion},
    };

    use super::{Outcome::*, *};

    #[test]
    fn the_next_marker_of_its_producer_decides_a_batch() {
        let plain = || BatchBuilder::new(Codec::None.into()).simple(0, None, None);
        let data = |id| plain().producer(ProducerId(id), 0, 0).transactional().build_uncompressed();
        let marker = |result| {
            let version = TransactionVersion::V0;
            Marker { producer: ProducerId(1), producer_epoch: 0, coordinator_epoch: 0, result, version }
                .batch(0)
        };
        let (log, expected): (Vec<_>, Vec<_>) = [
            (data(2), Unknown),
            (data(1), Aborted),
            (plain().build_uncompressed(), Committed),
            (marker(TransactionResult::Abort), Aborted),
            (data(1), Committed),
            (marker(TransactionResult::Commit), Committed),
            (data(1), Unknown),
        ]
        .into_iter()
        .unzip();
        assert_eq!(by_markers(&Batches::of(&log.concat()).flatten().collect::<Vec<_>>()), expected);
    }
}
