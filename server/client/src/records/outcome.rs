//! The outcome of the transaction that a batch belongs to.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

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

/// Returns the outcome of the transaction that a batch ends, if it is a marker.
pub(crate) fn marked_outcome(batch: &Batch<'_>) -> Option<Outcome> {
    let marker = MarkerRecord::read(batch)?;
    Some(if marker.result.is_commit() { Outcome::Committed } else { Outcome::Aborted })
}

/// The outcomes of the batches of one partition in a `read_committed` response, which lists the aborted transactions.
pub(super) fn by_aborted<'a>(
    batches: impl Iterator<Item = Batch<'a>>,
    mut ahead: Vec<AbortedTransaction>,
) -> Vec<Outcome> {
    ahead.sort_by_key(|transaction| Reverse(transaction.first));
    // The producers between the first offset of an aborted transaction and its marker.
    let mut aborted = BTreeSet::new();
    let outcomes = batches.map(|batch| {
        let header = batch.header();
        while let Some(begun) = ahead.pop_if(|transaction| transaction.first < header.next_offset()) {
            aborted.insert(begun.producer);
        }
        if marked_outcome(&batch) == Some(Outcome::Aborted) {
            aborted.remove(&header.producer_id);
        }
        let is_aborted = header.attributes.is_transactional() && aborted.contains(&header.producer_id);
        if is_aborted { Outcome::Aborted } else { Outcome::Committed }
    });
    outcomes.collect()
}

/// The outcomes that the markers among consecutive `batches` prove. Those of other transactions are unknown.
pub(super) fn by_markers(batches: &[Batch<'_>]) -> Vec<Outcome> {
    let (mut next_markers, mut outcomes) = (BTreeMap::new(), Vec::new());
    for batch in batches.iter().rev() {
        let header = batch.header();
        next_markers.extend(marked_outcome(batch).map(|outcome| (header.producer_id, outcome)));
        let marked = next_markers.get(&header.producer_id).copied().unwrap_or(Outcome::Unknown);
        outcomes.push(if header.attributes.is_transactional() { marked } else { Outcome::Committed });
    }
    outcomes.reverse();
    outcomes
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::ProducerId;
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
