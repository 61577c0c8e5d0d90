//! Evens out the preferred leaders by reordering replicas, which copies no records.
//!
//! The traffic of the leaders comes first. Then each broker's total has to be within a tolerance of the mean. Within it, the
//! leaders of each topic are evened out, and then the totals. Every change improves these in this order, so that a second plan
//! is empty. At last the second replicas of each leader are spread, because they take its load when it fails.

use std::{cmp::Ordering, ops::Range};

use hashbrown::HashMap;

use crate::{
    Reason,
    layout::Layout,
    scale::{Scale, band_of_rate},
};

/// The tolerance of a broker's total in percent of the mean.
const TOLERANCE_PERCENT: usize = 10;

struct Leaders<'a, 'b> {
    layout: &'a mut Layout<'b>,
    /// The healthy members. A partition whose preferred leader is another broker keeps it.
    may_lead: Vec<bool>,
    traffic: Scale,
    /// The traffic of each partition, and whether it is pinned. They are read in many passes.
    partitions: Vec<(f64, bool)>,
    /// The preferred leaders of all topics on each broker, and their tolerated range.
    totals: Vec<usize>,
    min: usize,
    max: usize,
}

/// The preferred leaders of one broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Counts {
    of_topic: usize,
    total: usize,
}

pub(crate) fn balance(layout: &mut Layout<'_>) {
    let mut topics = Vec::<Range<usize>>::new();
    for topic in layout.cluster.partitions.chunk_by(|one, next| one.topic == next.topic) {
        let start = topics.last().map_or(0, |last| last.end);
        topics.push(start..start + topic.len());
    }
    let mut leaders = Leaders::new(layout);
    while leaders.balance_traffic() {}
    // If racks keep a broker from some topics, it has to lead more of the others. Small steps spread this over all of them.
    for skew_percent in (0..=100).step_by(5) {
        let mut has_changed = true;
        while has_changed {
            has_changed = false;
            for topic in &topics {
                has_changed |= leaders.balance_topic(topic.clone(), topic.len() * skew_percent / 100);
            }
        }
        if leaders.are_tolerable() {
            break;
        }
    }
    leaders.spread_successors();
}

impl<'a, 'b> Leaders<'a, 'b> {
    fn new(layout: &'a mut Layout<'b>) -> Self {
        let may_lead =
            Vec::from_iter(layout.brokers.iter().map(|broker| broker.is_member && !broker.state.is_slow));
        let members = Vec::from_iter(layout.members().filter(|place| may_lead[*place]));
        let partitions =
            Vec::from_iter(layout.cluster.partitions.iter().map(|one| {
                ((one.known_load().write_rate + one.known_load().read_rate) as f64, one.is_pinned)
            }));
        let (mut totals, mut traffic) = (vec![0; may_lead.len()], vec![(0.0, 1.0); may_lead.len()]);
        for (at, leader) in
            layout.planned.iter().enumerate().filter_map(|(at, places)| Some((at, *places.first()?)))
        {
            totals[leader] += 1;
            traffic[leader].0 += partitions[at].0;
        }
        let mean = members.iter().map(|place| totals[*place]).sum::<usize>() / members.len().max(1);
        let tolerance = (mean * TOLERANCE_PERCENT / 100).max(1);
        let traffic = Scale::new(traffic, &members, band_of_rate);
        // The mean is rounded down.
        Self {
            layout,
            may_lead,
            traffic,
            partitions,
            totals,
            min: mean.saturating_sub(tolerance),
            max: mean + 1 + tolerance,
        }
    }

    /// Returns the preferred leader of a partition that may get another one, and the positions and brokers of the candidates.
    fn choice(&self, at: usize) -> Option<(usize, impl Iterator<Item = (usize, usize)>)> {
        let places = &self.layout.planned[at];
        let leader = places.first().filter(|leader| self.may_lead[**leader] && !self.partitions[at].1)?;
        let may_lead = move |place: usize| {
            self.may_lead[place] && self.layout.offline(place).binary_search(&at).is_err()
        };
        Some((*leader, places.iter().copied().enumerate().skip(1).filter(move |(_, place)| may_lead(*place))))
    }

    fn promote(&mut self, at: usize, position: usize) {
        let places = &mut self.layout.planned[at];
        let (from, to) = (places[0], places[position]);
        places.swap(0, position);
        self.totals[from] -= 1;
        self.totals[to] += 1;
        self.traffic.shift((from, to), self.partitions[at].0);
        self.layout.reasons.entry(at).or_insert(Reason::Leaders);
    }

    /// Returns whether a leader has changed.
    fn balance_traffic(&mut self) -> bool {
        let mut has_changed = false;
        for at in 0..self.layout.planned.len() {
            let best = self.choice(at).and_then(|(from, candidates)| {
                let better = candidates.filter(|(_, to)| {
                    self.traffic.narrows((from, *to), self.partitions[at].0, self.totals[from] as u64)
                });
                better.min_by(|one, other| self.traffic.level(one.1).total_cmp(&self.traffic.level(other.1)))
            });
            if let Some((position, _)) = best {
                self.promote(at, position);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Returns how far a total is outside of the tolerance.
    fn excess(&self, total: usize) -> usize {
        total.abs_diff(total.clamp(self.min, self.max))
    }

    fn are_tolerable(&self) -> bool {
        self.totals.iter().zip(&self.may_lead).all(|(total, may_lead)| !may_lead || self.excess(*total) == 0)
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

    /// Returns whether a leader has changed.
    fn balance_topic(&mut self, topic: Range<usize>, skew: usize) -> bool {
        let (mut of_topic, mut has_changed) = (vec![0; self.totals.len()], false);
        self.layout.planned[topic.clone()]
            .iter()
            .filter_map(|places| places.first())
            .for_each(|at| of_topic[*at] += 1);
        for at in topic {
            let counts = |place: usize| Counts { of_topic: of_topic[place], total: self.totals[place] };
            let best = self.choice(at).and_then(|(from, candidates)| {
                let better = candidates.filter(|(_, to)| {
                    self.is_improvement(counts(from), counts(*to), skew)
                        && !self.traffic.worsens((from, *to), self.partitions[at].0)
                });
                better.min_by_key(|(_, to)| counts(*to)).map(|(position, to)| (position, from, to))
            });
            if let Some((position, from, to)) = best {
                self.promote(at, position);
                of_topic[from] -= 1;
                of_topic[to] += 1;
                has_changed = true;
            }
        }
        has_changed
    }

    /// Replaces a second replica that would get half as many more of its leader's partitions as another follower.
    fn spread_successors(&mut self) {
        let mut pairs = HashMap::<(usize, usize), usize>::new();
        for places in self.layout.planned.iter().filter(|places| places.len() > 1) {
            *pairs.entry((places[0], places[1])).or_default() += 1;
        }
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for at in 0..self.layout.planned.len() {
                let Some((leader, candidates)) = self.choice(at) else { continue };
                let count = |place: usize| pairs.get(&(leader, place)).copied().unwrap_or(0);
                let Some((position, to)) = candidates.min_by_key(|(_, place)| count(*place)) else {
                    continue;
                };
                let from = self.layout.planned[at][1];
                if count(from) > count(to) * 3 / 2 + 3 {
                    self.layout.planned[at].swap(1, position);
                    self.layout.reasons.entry(at).or_insert(Reason::Leaders);
                    pairs.entry((leader, from)).and_modify(|count| *count -= 1);
                    *pairs.entry((leader, to)).or_default() += 1;
                    has_changed = true;
                }
            }
        }
    }
}
