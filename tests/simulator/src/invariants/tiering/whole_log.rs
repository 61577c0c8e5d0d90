//! The log that a leader would have without tiering: the batches in the bucket, and then its local ones.

use quorate_consensus::ids::{Offset, PartitionId};
use quorate_core::protocol::batch::{Batch, Batches};

use super::bucket;
use crate::{
    cluster::SimulatedCluster,
    invariants::{
        records::{RunningReplica, leader_of},
        scan::read_from,
    },
};

pub(crate) struct WholeLog {
    pub(in crate::invariants) leader: RunningReplica,
    /// The log start offset. It is above the leader's if that has not yet followed the manifest, or the end of tiering.
    pub(super) start: Offset,
    pub(super) local_start: Offset,
    /// The batches below the local ones.
    pub(in crate::invariants) remote: Vec<u8>,
    pub(super) local: Vec<u8>,
}

impl WholeLog {
    pub(in crate::invariants) fn of_leader(cluster: &SimulatedCluster, id: PartitionId) -> Option<Self> {
        let leader = leader_of(cluster, id)?;
        let (local_start, local) = leader
            .replica
            .with_log(|log, _| Some((log.local_start(), read_from(log, log.local_start())?)))?;
        let manifest = bucket::manifest(cluster, id).filter(|manifest| manifest.end() >= local_start);
        let start = manifest.map_or(local_start, |manifest| manifest.log_start().min(local_start));
        let start = start.max(leader.progress.log_start);
        let stored = manifest.map(|manifest| bucket::batches(cluster, manifest)).unwrap_or_default();
        let is_remote = |batch: &Batch<'_>| {
            start < batch.header().next_offset() && batch.header().last_offset() < local_start
        };
        let remote =
            Batches::of(&stored).map_while(Result::ok).filter(is_remote).flat_map(|batch| batch.bytes());
        Some(Self { leader, start, local_start, remote: remote.copied().collect(), local })
    }

    pub(super) fn id(&self) -> PartitionId {
        self.leader.replica.partition
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.leader.replica.topic, self.id().index)
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = Batch<'_>> {
        let all = Batches::of(&self.remote).chain(Batches::of(&self.local)).map_while(Result::ok);
        all.filter(|batch| batch.header().next_offset() > self.start)
    }
}
