//! The batches that replicas have had below their high watermarks. After unclean elections an offset may have several.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId};
use quorate_core::{
    partition::replica::Replica,
    protocol::batch::{Batch, BatchHeader, Batches},
};

use crate::invariants::scan::read_from;

#[derive(Default)]
pub(crate) struct VisibleBatches {
    /// By their next offset and their leader epoch.
    batches: BTreeMap<(PartitionId, Offset, LeaderEpoch), Vec<u8>>,
    /// The offset up to which each leader was observed, by its leader epoch and its number of truncations.
    ends: BTreeMap<(PartitionId, LeaderEpoch, u64), Offset>,
}

impl VisibleBatches {
    pub(crate) fn observe(&mut self, replica: &Arc<Replica>) {
        let (id, now) = (replica.partition, replica.progress());
        let leadership = now.leads.then_some((id, now.leader_epoch, now.truncations));
        let end = leadership.and_then(|key| self.ends.get(&key).copied()).unwrap_or_default();
        if end >= now.high_watermark {
            return;
        }
        let Some(bytes) = replica.with_log(|log, _| read_from(log, end.max(log.local_start()))) else {
            return;
        };
        self.ends.extend(leadership.map(|key| (key, now.high_watermark)));
        for batch in Batches::of(&bytes).map_while(Result::ok) {
            let (next, epoch) = (batch.header().next_offset(), batch.header().leader_epoch);
            if next <= now.high_watermark {
                self.batches.entry((id, next, epoch)).or_insert_with(|| batch.bytes().to_vec());
            }
        }
    }

    pub(super) fn contains(&self, id: PartitionId, batch: &Batch<'_>) -> bool {
        let key = (id, batch.header().next_offset(), batch.header().leader_epoch);
        self.batches.get(&key).is_some_and(|bytes| bytes == batch.bytes())
    }

    /// Returns the batches that end at an offset.
    pub(super) fn ending_at(&self, id: PartitionId, end: Offset) -> impl Iterator<Item = BatchHeader> {
        let batches = self.batches.range((id, end, LeaderEpoch::NONE)..=(id, end, LeaderEpoch(i32::MAX)));
        batches.filter_map(|(_, bytes)| BatchHeader::parse(bytes).ok())
    }
}
