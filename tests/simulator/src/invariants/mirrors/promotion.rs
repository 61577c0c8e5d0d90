//! Invariant 56: after a promotion, every acknowledged record of the source is in the target. [`super::offsets`] has the commits.

use quorate_consensus::ids::PartitionId;
use quorate_core::metadata::mirror::MirrorState;

use super::Pair;
use crate::{
    Violation,
    invariants::{ensure, scan::LogScan},
    mirrors::{Side, State},
};

/// A promotion counts only records that the target has committed.
pub(super) fn check_committed(state: &State) -> Result<(), Violation> {
    for side in Side::BOTH {
        for (&topic, mirrored) in &state.clusters.of(side).image.mirrors.topics {
            for (&index, partition) in &mirrored.partitions {
                let (id, end) = (PartitionId { topic, index }, partition.promotion.map_or(0, |at| at.end));
                let committed =
                    state.observed.history.high_watermarks.get(&(side, id)).copied().unwrap_or_default();
                ensure!(
                    56,
                    end <= committed.0,
                    "{id} is promoted at {end}, beyond its high watermark {committed}"
                );
            }
        }
    }
    Ok(())
}

/// Every later leader has the records below the end of the promotion.
pub(super) fn check_kept(state: &State, pair: &Pair) -> Result<(), Violation> {
    let mirrored = state.clusters.of(pair.side).image.mirrors.partition(pair.id);
    let Some(promotion) = mirrored.and_then(|partition| partition.promotion) else { return Ok(()) };
    let own = pair.scan.batches.iter().find(|batch| batch.leader_epoch.0 >= promotion.leader_epoch);
    let end = own.map_or(pair.scan.progress.log_end, |batch| batch.base_offset);
    let is_lost = |offset| pair.lost.as_ref().is_some_and(|lost| lost.contains(offset));
    ensure!(56, (end.0..promotion.end).all(is_lost), "{}: the copy ends at {end}: {promotion:?}", pair.name);
    Ok(())
}

/// The source of a planned promotion has no visible record beyond its ends, also in partitions that the target lacks.
pub(super) fn check_ends(state: &State) -> Result<(), Violation> {
    let Some(side) = state.observed.planned else { return Ok(()) };
    let (image, source) = (&state.clusters.of(side).image, state.clusters.of(side.other()));
    for topic in source.image.topics.values() {
        let Some(own) = image.topic(&topic.name) else { continue };
        if image.mirrors.state(own.id) != Some(MirrorState::Promoted) {
            continue;
        }
        for (index, _) in (0..).zip(topic.partitions.iter()) {
            let Some(leader) = source.leader(PartitionId { topic: topic.id, index }) else { continue };
            let Some(scan) = LogScan::of(&leader)? else { continue };
            let mut visible =
                scan.batches.iter().filter(|batch| batch.next_offset() <= scan.progress.high_watermark);
            let Some(last) = visible.rfind(|batch| !batch.attributes.is_control()) else { continue };
            let promotion =
                image.mirrors.partition(PartitionId { topic: own.id, index }).and_then(|one| one.promotion);
            ensure!(
                56,
                promotion.is_some_and(|promotion| last.next_offset().0 <= promotion.end)
                    || source
                        .lost
                        .get(&leader.partition)
                        .is_some_and(|lost| lost.may_revive(last.leader_epoch)),
                "{}-{index} has a record at offset {} in the source, and the {side} has {promotion:?}",
                topic.name,
                last.last_offset()
            );
        }
    }
    Ok(())
}
