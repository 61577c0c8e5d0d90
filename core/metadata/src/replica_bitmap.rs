//! Encodes a subset of a broker's replicas with one bit each, so that it fits into an entry of the metadata log.

use std::collections::BTreeSet;

use quorate_consensus::ids::{NodeId, PartitionId};
use sha2::{Digest as _, Sha256};

use super::{command::ReplicaBitmap, image::Image};

impl ReplicaBitmap {
    /// Encodes those of `replicas` that the image assigns to `node`.
    #[must_use]
    pub fn of(image: &Image, node: NodeId, replicas: &[PartitionId]) -> Self {
        let (assigned, replicas) = (assigned(image, node), BTreeSet::from_iter(replicas));
        let byte = |ids: &[PartitionId]| {
            ids.iter().rfold(0, |byte, id| (byte << 1) | u8::from(replicas.contains(id)))
        };
        Self { bits: assigned.chunks(8).map(byte).collect(), assignment_sha256: sha256(&assigned) }
    }

    /// Returns the subset; `None` if the image assigns other replicas to `node` than the one that it was encoded for.
    #[must_use]
    pub fn replicas(&self, image: &Image, node: NodeId) -> Option<BTreeSet<PartitionId>> {
        let assigned = assigned(image, node);
        let bits = self.bits.iter().flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1 == 1));
        (sha256(&assigned) == self.assignment_sha256)
            .then(|| assigned.into_iter().zip(bits).filter_map(|(id, is_set)| is_set.then_some(id)).collect())
    }
}

fn assigned(image: &Image, node: NodeId) -> Vec<PartitionId> {
    let replicas = image.topics.values().flat_map(|topic| {
        let own = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.has_replica(node));
        own.map(|(index, _)| PartitionId { topic: topic.id, index })
    });
    replicas.collect()
}

fn sha256(replicas: &[PartitionId]) -> Vec<u8> {
    let mut hash = Sha256::new();
    for id in replicas {
        hash.update(id.topic.0.as_bytes());
        hash.update(id.index.to_be_bytes());
    }
    hash.finalize().to_vec()
}
