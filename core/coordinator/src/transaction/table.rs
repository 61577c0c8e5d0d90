//! The replicated state of a shard: the last record of each transactional id.

use std::{collections::BTreeMap, ops::Bound};

use quorate_consensus::ids::Offset;

use super::{
    metadata::{TransactionMetadata, TransactionalId},
    request::{DescribedTransaction, ListTransactions, ListedTransaction},
};

/// The memory of an id without its text, in a B-tree whose nodes are half full.
const ENTRY_BYTES: usize = 320;
const _: () = assert!(2 * size_of::<(TransactionalId, Entry)>() <= ENTRY_BYTES);

/// The same for a topic of a transaction, and for a partition.
const TOPIC_BYTES: usize = 160;
const PARTITION_BYTES: usize = 12;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) metadata: TransactionMetadata,
    /// The offset after the record. Responses about the id wait until it is committed.
    pub(super) end: Offset,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TransactionTable {
    entries: BTreeMap<TransactionalId, Entry>,
    id_bytes: usize,
    partition_bytes: usize,
}

impl TransactionTable {
    /// Replaces or removes the state of an id.
    pub(super) fn set(&mut self, id: TransactionalId, entry: Option<Entry>) {
        let id_bytes = ENTRY_BYTES + id.len();
        let before = match entry {
            Some(entry) => {
                self.id_bytes += id_bytes;
                self.partition_bytes += partition_bytes(&entry.metadata);
                self.entries.insert(id, entry)
            }
            None => self.entries.remove(&id),
        };
        if let Some(before) = before {
            self.id_bytes -= id_bytes;
            self.partition_bytes -= partition_bytes(&before.metadata);
        }
    }

    pub(super) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id)
    }

    /// The ids above `after`, or all, in ascending order.
    pub(super) fn scan(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&TransactionalId, &TransactionMetadata)> + use<'_> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.entries.range::<str, _>(range).map(|(id, entry)| (id, &entry.metadata))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The estimated memory of the ids.
    pub(super) fn id_bytes(&self) -> usize {
        self.id_bytes
    }

    /// The estimated memory of the partitions of open transactions.
    pub(super) fn partition_bytes(&self) -> usize {
        self.partition_bytes
    }

    pub(super) fn describe(&self, id: &str) -> Option<DescribedTransaction> {
        let metadata = &self.get(id)?.metadata;
        Some(DescribedTransaction {
            producer: metadata.producer,
            state: metadata.state,
            timeout_ms: metadata.timeout_ms,
            start_time_ms: metadata.start_time_ms,
            partitions: metadata.partitions_by_topic(),
        })
    }

    pub(super) fn list(&self, filter: &ListTransactions, wall_ms: i64) -> Vec<ListedTransaction> {
        self.scan(None)
            .filter(|(_, metadata)| {
                filter.states.as_ref().is_none_or(|states| states.contains(&metadata.state))
                    && (filter.producer_ids.is_empty() || filter.producer_ids.contains(&metadata.producer.id))
                    && filter
                        .older_than_ms
                        .is_none_or(|age| wall_ms.saturating_sub(metadata.start_time_ms) > age)
            })
            .map(|(id, metadata)| ListedTransaction {
                transactional_id: id.clone(),
                producer_id: metadata.producer.id,
                state: metadata.state,
            })
            .collect()
    }
}

fn partition_bytes(metadata: &TransactionMetadata) -> usize {
    metadata
        .partitions
        .iter()
        .map(|(topic, indexes)| TOPIC_BYTES + topic.len() + indexes.len() * PARTITION_BYTES)
        .sum()
}
