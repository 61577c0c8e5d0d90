//! Admits a few moves at a time. A copy competes with its partition's producers until it is in the ISR, so many copies at once may
//! never catch up.

use std::collections::BTreeMap;

use quorate_consensus::ids::NodeId;

use crate::{Load, Move};

/// The copies that a broker receives at a time, and those that it sends.
const COPIES_MAX: usize = 4;
/// The same for copies that take a second together.
const SMALL_COPIES_MAX: usize = 1000;
/// The assumed bytes per second of a broker without a throttle.
const UNTHROTTLED_RATE: u64 = 64 << 20;

/// The copies in progress.
pub struct Pacing {
    rate: u64,
    /// By broker, and whether it receives them.
    copies: BTreeMap<(NodeId, bool), Copies>,
}

#[derive(Clone, Copy, Default)]
struct Copies {
    count: usize,
    bytes: u64,
    write_rate: u64,
}

impl Pacing {
    /// `throttle` is in bytes per second.
    #[must_use]
    pub fn new(throttle: Option<u64>) -> Self {
        Self { rate: throttle.unwrap_or(UNTHROTTLED_RATE), copies: BTreeMap::new() }
    }

    /// Counts a copy in progress.
    pub fn add(&mut self, (source, destination): (NodeId, NodeId), load: Option<Load>) {
        let Load { bytes, write_rate, .. } = self.assumed(load);
        for side in [(source, false), (destination, true)] {
            let copies = self.copies.entry(side).or_default();
            copies.count += 1;
            copies.bytes = copies.bytes.saturating_add(bytes);
            copies.write_rate = copies.write_rate.saturating_add(write_rate);
        }
    }

    /// Counts a move if it may start now. One without a leader copies nothing.
    pub fn admit(&mut self, one: &Move) -> bool {
        let Load { bytes, write_rate, .. } = self.assumed(one.load);
        let has_room = |side: (NodeId, bool)| {
            self.copies.get(&side).is_none_or(|copies| {
                let is_small =
                    copies.count < SMALL_COPIES_MAX && copies.bytes.saturating_add(bytes) <= self.rate;
                (copies.count < COPIES_MAX || is_small)
                    && copies.write_rate.saturating_add(write_rate) <= self.rate / 2
            })
        };
        let is_admitted = one.source.is_none_or(|source| {
            one.adding().all(|node| has_room((source, false)) && has_room((node, true)))
        });
        if let Some(source) = one.source.filter(|_| is_admitted) {
            one.adding().for_each(|destination| self.add((source, destination), one.load));
        }
        is_admitted
    }

    /// An unknown size is not small.
    fn assumed(&self, load: Option<Load>) -> Load {
        load.unwrap_or(Load { bytes: self.rate, ..Load::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Reason, testing::nodes};

    /// Returns how many of 2,000 equal moves from broker 1 start at once, with a throttle of 1,000.
    fn admitted(load: Option<(u64, u64)>, to: impl Fn(i32) -> [i32; 2]) -> usize {
        let mut pacing = Pacing::new(Some(1000));
        let moves = (0..2000).map(|index| Move {
            topic: "t".into(),
            index,
            from: nodes(&[1, 2]),
            to: nodes(&to(index)),
            replaces: None,
            reason: Reason::Drain,
            source: Some(NodeId(1)),
            load: load.map(|(bytes, write_rate)| Load { bytes, write_rate, ..Load::default() }),
        });
        moves.filter(|one| pacing.admit(one)).count()
    }

    #[test]
    fn few_large_or_busy_copies_start_and_many_small_ones() {
        let loads =
            [Some((5000, 0)), None, Some((100, 0)), Some((0, 0)), Some((5000, 200)), Some((5000, 9000))];
        assert_eq!(loads.map(|load| admitted(load, |_| [1, 3])), [4, 4, 10, 1000, 2, 1]);
    }

    #[test]
    fn the_source_is_limited_too_and_a_reordering_is_not() {
        assert_eq!(admitted(None, |index| [1, 3 + index]), 4);
        assert_eq!(admitted(None, |_| [2, 1]), 2000);
    }
}
