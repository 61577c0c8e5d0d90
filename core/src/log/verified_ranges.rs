//! The bytes of a segment whose checksums were verified.

use std::ops::Range;

use smallvec::SmallVec;

/// One range for each reader at another position. With more, the shortest is verified again.
const RANGES_MAX: usize = 32;

/// Disjoint ranges of whole batches.
#[derive(Clone, Debug, Default)]
pub(super) struct VerifiedRanges(SmallVec<[Range<u32>; 2]>);

impl VerifiedRanges {
    /// The first position from `position` on that is not verified.
    pub(super) fn first_unverified(&self, position: u32) -> u32 {
        self.0.iter().find(|range| range.contains(&position)).map_or(position, |range| range.end)
    }

    pub(super) fn insert(&mut self, mut new: Range<u32>) {
        self.0.retain(|known| {
            let touches = new.start <= known.end && known.start <= new.end;
            if touches {
                new = known.start.min(new.start)..known.end.max(new.end);
            }
            !touches
        });
        if self.0.len() >= RANGES_MAX {
            self.0.sort_by_key(ExactSizeIterator::len);
            self.0.remove(0);
        }
        self.0.push(new);
    }

    pub(super) fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|range| self.insert(range));
    }

    pub(super) fn truncate(&mut self, end: u32) {
        self.0.retain(|range| {
            range.end = range.end.min(end);
            range.start < range.end
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_at_several_positions_keep_their_ranges_until_they_meet() {
        let mut verified = VerifiedRanges::default();
        verified.insert(100..200);
        verified.insert(0..10);
        assert_eq!([0, 10, 150].map(|at| verified.first_unverified(at)), [10, 10, 200]);
        verified.insert(10..100);
        assert_eq!(verified.first_unverified(0), 200);
        verified.truncate(50);
        assert_eq!([0, 150].map(|at| verified.first_unverified(at)), [50, 150]);
    }
}
