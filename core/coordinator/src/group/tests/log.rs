//! A model of the shard's log and of its compaction.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{Offset, ProducerId};
use quorate_protocol::transaction::TransactionResult;

use crate::{Record, Shard};

pub(super) enum Entry {
    /// With a producer, the record is part of its transaction.
    Record(Option<ProducerId>, Record),
    Marker(ProducerId, TransactionResult),
}

impl Entry {
    pub(super) fn apply(&self, offset: usize, shard: &mut impl Shard) {
        let offset = Offset(i64::try_from(offset).unwrap());
        match self {
            Self::Record(None, record) => shard.apply(offset, record).unwrap(),
            Self::Record(Some(producer), record) => shard.apply_transactional(*producer, record).unwrap(),
            Self::Marker(producer, result) => shard.apply_marker(offset, *producer, *result),
        }
    }
}

/// The markers, the records of open transactions, and the last record of each key that has taken effect.
pub(super) fn compacted(log: &[Entry]) -> BTreeMap<usize, &Entry> {
    let (mut results, mut keys) = (BTreeMap::new(), BTreeSet::new());
    let kept = log.iter().enumerate().rev().filter(|&(_, entry)| match entry {
        Entry::Record(None, record) => keys.insert(&record.key),
        Entry::Marker(producer, result) => {
            results.insert(producer, result.is_commit());
            true
        }
        Entry::Record(Some(producer), record) => {
            results.get(producer).is_none_or(|is_commit| *is_commit && keys.insert(&record.key))
        }
    });
    kept.collect()
}
