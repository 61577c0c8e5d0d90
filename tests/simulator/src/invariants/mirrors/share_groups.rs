//! Invariant 58 for a share group: after its moves, it has skipped no record since the first one that it got.

use std::collections::BTreeSet;

use quorate_consensus::ids::Offset;

use crate::{
    Violation,
    invariants::scan::LogScan,
    mirrors::{Side, State},
    topics::{OFFSETS, ORDERS, SHARE_STATE},
};

/// Describes a record of [`ORDERS`] in `side`, below the `ends` of the partitions, that neither cluster has delivered.
pub(crate) fn undelivered(state: &State, side: Side, ends: &[i64]) -> Result<Option<String>, Violation> {
    let mut delivered = BTreeSet::new();
    for cluster in Side::BOTH.map(|side| state.clusters.of(side)) {
        // A group whose state is lost starts again at the end.
        let topics = [OFFSETS, SHARE_STATE].map(|topic| cluster.image.topic(topic.name).map(|one| one.id));
        if state.observed.misses_share_group || cluster.lost.keys().any(|id| topics.contains(&Some(id.topic)))
        {
            return Ok(None);
        }
        let history = &cluster.history.lock().shares;
        delivered.extend(
            history.delivered.iter().map(|(_, id, offset, value)| (id.index, *offset, value.clone())),
        );
    }
    for (index, end) in (0..).zip(ends) {
        let Some(scan) = scan(state, side, index)? else {
            return Ok(Some(format!("orders-{index} has no leader")));
        };
        let first = delivered.iter().find(|(of, ..)| *of == index).map(|(_, offset, _)| *offset);
        let Some(first) = first else { return Ok(Some(format!("no record of orders-{index} is delivered"))) };
        let mut records = super::content::committed(&scan, Offset(first)).into_iter();
        let clusters = Side::BOTH.map(|side| state.clusters.of(side));
        let lost = Vec::from_iter(
            clusters.iter().filter_map(|one| one.lost.get(&one.partition_id(ORDERS.name, index)?)),
        );
        let missing = records.find(|(offset, value)| {
            offset < end
                && !lost.iter().any(|lost| lost.is_unstable(*offset))
                && !delivered.contains(&(index, *offset, (*value).to_owned()))
        });
        if let Some(missing) = missing {
            return Ok(Some(format!("{missing:?} of orders-{index} in the {side} is not delivered")));
        }
    }
    Ok(None)
}

/// Returns whether a share coordinator in `side` is known to have a state.
pub(crate) fn has_state(state: &State, side: Side) -> bool {
    let cluster = state.clusters.of(side);
    let ids = (0..).map_while(|index| {
        cluster.partition_id(SHARE_STATE.name, index).filter(|id| cluster.image.partition(*id).is_some())
    });
    ids.filter_map(|id| cluster.leader(id)).any(|leader| leader.progress().log_end.0 > 0)
}

/// Returns the highest offset of each partition that a producer knows to be visible.
pub(crate) fn ends(state: &State, side: Side) -> Vec<i64> {
    let cluster = state.clusters.of(side);
    let history = cluster.history.lock();
    let end = |index| history.visible.get(&cluster.partition_id(ORDERS.name, index)?).copied();
    (0..ORDERS.partitions).map(|index| end(index).unwrap_or(0)).collect()
}

fn scan(state: &State, side: Side, index: i32) -> Result<Option<LogScan>, Violation> {
    let cluster = state.clusters.of(side);
    let leader = cluster.partition_id(ORDERS.name, index).and_then(|id| cluster.leader(id));
    leader.map_or(Ok(None), |leader| LogScan::of(&leader))
}
