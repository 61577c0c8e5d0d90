//! Invariants of the balancer's entries in the metadata log.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{NodeId, runtime::Moment};
use quorate_core::metadata::{
    Image,
    balancer::{self, AutomaticMove, Settings},
};

use super::{Violation, ensure};
use crate::{cluster::SimulatedCluster, config::BALANCER_DELAY, expected::partitions};

/// The copies that a broker may begin at once, unless they take a second together.
const COPIES_MAX: usize = 4;

/// State of the checks.
#[derive(Default)]
pub(crate) struct Observed {
    /// The next entries were committed after this time.
    pub(super) followed_at: Moment,
    /// The earliest times since which the present controller may have seen a broker away, without a probation in between.
    away_since: BTreeMap<NodeId, Moment>,
    returned_at: BTreeMap<NodeId, Moment>,
    /// The brokers that it has had reason to replace.
    lost: BTreeSet<NodeId>,
    demoted_since: BTreeMap<NodeId, Moment>,
    /// The brokers that have been demoted for a timeout and a probation.
    slow: BTreeSet<NodeId>,
    /// The reason of each automatic move.
    pub(crate) moves: Vec<String>,
}

/// Checks one entry of the metadata log.
pub(super) fn step(cluster: &mut SimulatedCluster, before: &Image, after: &Image) -> Result<(), Violation> {
    let (observed, now) = (&mut cluster.checker.balancer, cluster.shared.clock.now());
    let epoch = |image: &Image| image.controller.as_ref().map(|controller| controller.epoch);
    if epoch(before) != epoch(after) {
        observed.away_since.clear();
        observed.lost.clear();
    }
    observed.follow_brokers(after, now);
    observed.check_moves(before, after)?;
    observed.check_demotions(before, after, now)
}

impl Observed {
    fn follow_brokers(&mut self, image: &Image, now: Moment) {
        let slow = self.demoted_since.iter().filter(|(_, since)| now.since(**since) >= BALANCER_DELAY * 2);
        self.slow.extend(slow.map(|(node, _)| *node));
        let holders =
            BTreeSet::from_iter(partitions(image).flat_map(|(_, one)| one.replicas.iter().copied()));
        for node in holders.iter().chain(image.brokers.keys()) {
            if image.is_active(*node) {
                self.returned_at.entry(*node).or_insert(now);
                continue;
            }
            if self.returned_at.remove(node).is_some_and(|at| self.followed_at.since(at) > BALANCER_DELAY * 2)
            {
                self.away_since.remove(node);
            }
            self.away_since.entry(*node).or_insert(self.followed_at);
        }
        let away = BTreeSet::from_iter(holders.into_iter().filter(|node| !image.is_active(*node)));
        let active = image.brokers.values().filter(|one| one.is_active()).count();
        if away.len() == 1 || away.len() * 2 <= active {
            let lost = self
                .away_since
                .iter()
                .filter(|(node, since)| away.contains(node) && now.since(**since) >= BALANCER_DELAY);
            self.lost.extend(lost.map(|(node, _)| *node));
        }
    }

    fn check_moves(&mut self, before: &Image, after: &Image) -> Result<(), Violation> {
        let mut copies = BTreeMap::<NodeId, Vec<u64>>::new();
        for (id, mark) in AutomaticMove::all(after) {
            let (earlier, Some(moving)) = (before.reassignments.get(&id), after.reassignments.get(&id))
            else {
                continue;
            };
            if earlier.is_some_and(|earlier| earlier.target == moving.target) {
                continue;
            }
            ensure!(81, moving.target.len() == moving.original.len(), "{id}: {moving:?} changes the factor");
            let is_own = earlier.is_none() || AutomaticMove::of(before, id).is_some();
            ensure!(81, is_own, "{id}: {moving:?} replaces the operator's {earlier:?}");
            for node in moving.adding().filter(|_| earlier.is_none()) {
                copies.entry(node).or_default().push(mark.bytes);
            }
            let replaced = earlier.map_or(&moving.original, |earlier| &earlier.target);
            let is_due =
                replaced.iter().any(|node| !moving.target.contains(node) && self.lost.contains(node));
            ensure!(
                82,
                is_due || mark.reason != "lost-broker",
                "{id}: {moving:?}, and {:?} are away",
                self.away_since
            );
            let is_slow =
                replaced.iter().any(|node| !moving.target.contains(node) && self.slow.contains(node));
            ensure!(
                82,
                is_slow || mark.reason != "slow-disk",
                "{id}: {moving:?}, and {:?} are demoted",
                self.demoted_since
            );
            self.moves.push(mark.reason);
        }
        for (node, sizes) in copies {
            let is_small = sizes.iter().sum::<u64>() <= Settings::of(after).throttled_rate;
            ensure!(
                81,
                is_small || sizes.len() <= COPIES_MAX,
                "broker {node} begins copies of {sizes:?} bytes"
            );
        }
        Ok(())
    }

    fn check_demotions(&mut self, before: &Image, image: &Image, now: Moment) -> Result<(), Violation> {
        let demoted =
            BTreeSet::from_iter(balancer::stored_demotions(image).map(|broker| NodeId(broker.node)));
        ensure!(84, demoted.len() <= 1, "{demoted:?} are demoted");
        for (node, since) in self.demoted_since.extract_if(.., |node, _| !demoted.contains(node)) {
            let time = now.since(since);
            let is_replaced = !demoted.is_empty() || before.broker_epoch(node) != image.broker_epoch(node);
            ensure!(84, time >= BALANCER_DELAY || is_replaced, "broker {node} returns after {time:?}");
        }
        demoted.into_iter().for_each(|node| _ = self.demoted_since.entry(node).or_insert(self.followed_at));
        Ok(())
    }
}
