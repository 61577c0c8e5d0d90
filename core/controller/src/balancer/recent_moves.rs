//! The automatic moves whose effects the reports of the brokers may not show yet.

use std::collections::BTreeMap;

use quorate_consensus::{
    ids::{NodeId, PartitionId},
    runtime::Moment,
};
use quorate_metadata::{
    Image,
    balancer::{AutomaticMove, Settings},
};

/// A report shows a completed copy after as many intervals.
const REPORT_INTERVALS: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct RecentMoves {
    /// The last time at which a move was taking a replica from each broker. Deleted files keep their space for a while.
    gave_at: BTreeMap<NodeId, Moment>,
    /// The size of each copy, and the last time at which it was in progress.
    copies: BTreeMap<(NodeId, PartitionId), (u64, Moment)>,
}

impl RecentMoves {
    pub(super) fn observe(&mut self, image: &Image, now: Moment) {
        for (id, mark) in AutomaticMove::all(image) {
            let Some(moving) = image.reassignments.get(&id) else { continue };
            self.record(id, [&moving.original, &moving.target], mark.bytes, now);
        }
        let settings = Settings::of(image);
        self.gave_at.retain(|_, at| now.since(*at) < settings.settling_time());
        self.copies.retain(|_, (_, at)| now.since(*at) < settings.interval * REPORT_INTERVALS);
    }

    pub(super) fn record(&mut self, id: PartitionId, [from, to]: [&[NodeId]; 2], bytes: u64, now: Moment) {
        self.gave_at.extend(from.iter().filter(|node| !to.contains(node)).map(|node| (*node, now)));
        self.copies
            .extend(to.iter().filter(|node| !from.contains(node)).map(|node| ((*node, id), (bytes, now))));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.gave_at.is_empty()
    }

    pub(super) fn has_given(&self, node: NodeId) -> bool {
        self.gave_at.contains_key(&node)
    }

    /// Iterates over the destination and the size of each copy.
    pub(super) fn copies(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.copies.iter().map(|((node, _), (bytes, _))| (*node, *bytes))
    }
}
