//! Evens out the preferred leaders by reordering replicas, which copies no records; pure.
//!
//! Each broker's total has to be within a tolerance of the mean. Within it, the leaders of each topic are evened out, and then
//! the totals. Every change improves these three in this order, so that a second plan is empty.

use std::{cmp::Ordering, collections::BTreeMap};

/// The replicas of each partition by topic and index, the preferred leader first.
pub type Assignments = BTreeMap<(String, i32), Vec<i32>>;

/// The tolerance of a broker's total in percent of the mean.
const TOLERANCE_PERCENT: usize = 10;

/// Balances the leaders among `running`. A partition whose preferred leader is another broker keeps it.
pub(super) fn balance(assignments: &mut Assignments, running: impl Iterator<Item = i32>) {
    let mut totals = Totals::new(assignments, running);
    let mut partitions: Vec<_> =
        assignments.iter_mut().map(|((topic, _), replicas)| (topic, replicas)).collect();
    // If racks keep a broker from some topics, it has to lead more of the others. Small steps spread this over all of them.
    for skew_percent in (0..=100).step_by(5) {
        let mut has_changed = true;
        while has_changed {
            has_changed = false;
            for topic in partitions.chunk_by_mut(|first, second| first.0 == second.0) {
                has_changed |= balance_topic(topic, &mut totals, topic.len() * skew_percent / 100);
            }
        }
        if totals.are_tolerable() {
            return;
        }
    }
}

/// The preferred leaders of all topics on each running broker.
struct Totals {
    leaders: BTreeMap<i32, usize>,
    min: usize,
    max: usize,
}

impl Totals {
    fn new(assignments: &Assignments, running: impl Iterator<Item = i32>) -> Self {
        let mut leaders: BTreeMap<i32, usize> = running.map(|node| (node, 0)).collect();
        for leader in assignments.values().filter_map(|replicas| replicas.first()) {
            leaders.entry(*leader).and_modify(|count| *count += 1);
        }
        let mean = leaders.values().sum::<usize>() / leaders.len().max(1);
        let tolerance = (mean * TOLERANCE_PERCENT / 100).max(1);
        // The mean is rounded down.
        Self { leaders, min: mean.saturating_sub(tolerance), max: mean + 1 + tolerance }
    }

    /// Returns how far a total is outside of the tolerance.
    fn excess(&self, total: usize) -> usize {
        total.abs_diff(total.clamp(self.min, self.max))
    }

    fn are_tolerable(&self) -> bool {
        self.leaders.values().all(|total| self.excess(*total) == 0)
    }

    /// Returns whether moving a leader is an improvement. For the sake of the totals, `to` may lead up to `skew` partitions of
    /// the topic more than `from`.
    fn is_improvement(&self, from: Counts, to: Counts, skew: usize) -> bool {
        let excess_after = self.excess(from.total - 1) + self.excess(to.total + 1);
        match excess_after.cmp(&(self.excess(from.total) + self.excess(to.total))) {
            Ordering::Less => to.of_topic < from.of_topic + skew,
            Ordering::Equal => from > Counts { of_topic: to.of_topic + 1, total: to.total + 1 },
            Ordering::Greater => false,
        }
    }
}

/// The preferred leaders of one broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Counts {
    of_topic: usize,
    total: usize,
}

/// Returns whether a leader has changed.
fn balance_topic(partitions: &mut [(&String, &mut Vec<i32>)], totals: &mut Totals, skew: usize) -> bool {
    let mut of_topic: BTreeMap<i32, usize> = BTreeMap::new();
    for leader in partitions.iter().filter_map(|(_, replicas)| replicas.first()) {
        *of_topic.entry(*leader).or_default() += 1;
    }
    let mut has_changed = false;
    for (_, replicas) in partitions {
        let counts = |node: &i32| {
            Some(Counts {
                of_topic: of_topic.get(node).copied().unwrap_or(0),
                total: *totals.leaders.get(node)?,
            })
        };
        let mut running =
            replicas.iter().enumerate().filter_map(|(at, node)| Some((counts(node)?, at, *node)));
        if let Some((from, 0, leader)) = running.next()
            && let Some((to, at, successor)) =
                running.filter(|(to, ..)| totals.is_improvement(from, *to, skew)).min()
        {
            replicas.swap(0, at);
            of_topic.extend([(leader, from.of_topic - 1), (successor, to.of_topic + 1)]);
            totals.leaders.extend([(leader, from.total - 1), (successor, to.total + 1)]);
            has_changed = true;
        }
    }
    has_changed
}
