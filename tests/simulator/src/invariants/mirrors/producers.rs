//! Invariant 57: every record that is acknowledged after a promotion is stored once, and no copied transaction stays open.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};
use quorate_core::protocol::batch::BatchHeader;

use super::{Pair, content::committed, history::Place};
use crate::{
    Violation,
    invariants::ensure,
    mirrors::{Side, State},
    topics::BRIEF,
};

/// Leaves ids for later leaders.
const REUSES_PER_EPOCH_MAX: usize = 3;

/// State of the check.
#[derive(Default)]
pub(crate) struct Observed {
    reused: BTreeSet<(Place, ProducerId)>,
    reuses: BTreeMap<(Place, LeaderEpoch), usize>,
}

/// Returns the first batch of a producer of the other cluster, whose id no producer has reused in this promoted partition.
pub(crate) fn next_copied_batch(
    state: &mut State,
    side: Side,
    topic: &str,
    index: i32,
) -> Option<BatchHeader> {
    let cluster = state.clusters.of(side);
    let id = cluster.partition_id(topic, index)?;
    let end = cluster.image.mirrors.partition(id)?.promotion?.end;
    let place: Place = (topic.into(), index);
    let epoch = cluster.image.partition(id)?.leader_epoch;
    let reuses = state.observed.producers.reuses.entry((place.clone(), epoch)).or_default();
    *reuses += 1;
    if *reuses > REUSES_PER_EPOCH_MAX {
        return None;
    }
    let copied = state.observed.history.chains.get(&place)?.batches.iter().rev();
    let mut first =
        copied.filter(|one| one.side != side && one.header.base_sequence == 0).map(|one| one.header);
    let reused = &mut state.observed.producers.reused;
    first.find(|batch| batch.base_offset.0 < end && reused.insert((place.clone(), batch.producer_id)))
}

pub(super) fn check(state: &State, Pair { name, side, id, scan, lost, .. }: &Pair) -> Result<(), Violation> {
    let cluster = state.clusters.of(*side);
    let promotion = cluster.image.mirrors.partition(*id).and_then(|partition| partition.promotion);
    let Some(promotion) = promotion else { return Ok(()) };
    let values = committed(scan, Offset(0));
    let history = cluster.history.lock();
    let outcomes = history.outcomes.get(&id.topic).into_iter().flatten();
    let is_lost = |offset| lost.as_ref().is_some_and(|lost| lost.contains(offset));
    for acked in
        outcomes.filter(|one| one.error.is_none() && one.partition == id.index && !is_lost(one.offset))
    {
        let (offset, value, now) = (acked.offset, &acked.value, scan.progress);
        let is_stored = match values.get(&offset) {
            Some(stored) => stored == value,
            // A new leader's high watermark may lag.
            None => {
                offset < scan.start.0
                    || scan.keyed.is_some()
                    || (now.high_watermark.0..now.log_end.0).contains(&offset)
            }
        };
        ensure!(
            57,
            is_stored && offset >= promotion.end,
            "{name}: '{value}' was acknowledged at offset {offset}, which has {:?}; {promotion:?}",
            values.get(&offset)
        );
    }
    // An unclean leader may lack markers and the states of producers, or have copied batches that were not committed.
    if lost.is_some() {
        return Ok(());
    }
    let mut copied = scan.batches.iter().filter(|batch| batch.leader_epoch.0 < promotion.leader_epoch);
    let late = copied.clone().find(|batch| batch.next_offset().0 > promotion.end);
    ensure!(57, late.is_none(), "{name} has copied {late:?} beyond {promotion:?}");
    let is_open = |batch: &&BatchHeader| {
        let is_data = batch.count > 0 && !batch.attributes.is_control();
        is_data && scan.transactions.commit_offset(batch).is_some_and(|commit| commit.0 >= promotion.end)
    };
    let open = copied.find(is_open);
    ensure!(57, open.is_none(), "{name}: the transaction of {open:?} was open at {promotion:?}");

    // Retention deletes the state of producers too.
    if cluster.partition_id(BRIEF.name, id.index) != Some(*id) {
        let mut seen = BTreeSet::new();
        let twice =
            values.range(promotion.end..).find(|(_, value)| !value.is_empty() && !seen.insert(**value));
        ensure!(57, twice.is_none(), "{name} has a record twice: {twice:?}");
    }
    Ok(())
}
