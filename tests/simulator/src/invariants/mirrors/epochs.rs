//! Invariant 54: no epoch in a batch or a commit exceeds the leader's, and no epoch has writers in both clusters.

use quorate_consensus::ids::LeaderEpoch;
use quorate_core::{metadata::image::Partition, protocol::batch::BatchHeader};

use super::history::Chains;
use crate::{Violation, invariants::ensure, mirrors::Side};

pub(super) fn check_batch(
    name: &str,
    batch: &BatchHeader,
    partition: Option<&Partition>,
) -> Result<(), Violation> {
    let (epoch, offset) = (batch.leader_epoch, batch.base_offset);
    let Some(own) = partition.map(|partition| partition.leader_epoch) else { return Ok(()) };
    ensure!(54, epoch <= own, "{name} has epoch {epoch} at offset {offset}, and the leader epoch is {own}");
    Ok(())
}

/// Records that a cluster has written a batch in `epoch`.
pub(super) fn check_writer(
    name: &str,
    chains: &mut Chains,
    epoch: LeaderEpoch,
    side: Side,
) -> Result<(), Violation> {
    let first = *chains.writers.entry(epoch).or_insert(side);
    ensure!(54, first == side, "{name} writes in epoch {epoch}, in which the {first} has written");
    Ok(())
}

/// Kafka's consumer ignores all metadata with an epoch below that of its commit.
pub(super) fn check_commit(name: &str, epoch: i32, partition: &Partition) -> Result<(), Violation> {
    let own = partition.leader_epoch;
    ensure!(54, epoch <= own.0, "{name} has epoch {epoch}, and the leader epoch is {own}");
    Ok(())
}
