//! Finds repetitions of an event: a client that is refused retries many times a second.

use std::{
    collections::HashSet,
    hash::{BuildHasher as _, Hash},
    time::Duration,
};

use quorate_consensus::runtime::Moment;

const WINDOW: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Sampler {
    window_end: Moment,
    /// Hashes with a random key, so that a peer cannot hide one event behind another.
    seen: HashSet<u64>,
}

impl Sampler {
    /// Returns the number of earlier distinct events in this window, up to `limit`; `None` for a repetition.
    pub(super) fn rank(&mut self, now: Moment, event: impl Hash, limit: usize) -> Option<usize> {
        if now >= self.window_end {
            *self = Self { window_end: now.plus(WINDOW), seen: HashSet::new() };
        }
        let (hash, rank) = (self.seen.hasher().hash_one(event), self.seen.len());
        let is_new = if rank < limit { self.seen.insert(hash) } else { !self.seen.contains(&hash) };
        is_new.then_some(rank)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_a_rank_once_in_a_window_and_the_memory_is_limited() {
        let mut sampler = Sampler::default();
        let ranks = ["a", "a", "b", "c", "d", "b"].map(|event| sampler.rank(Moment(0), event, 2));
        assert_eq!(ranks, [Some(0), None, Some(1), Some(2), Some(2), None]);
        assert_eq!(sampler.rank(Moment(0).plus(WINDOW), "b", 2), Some(0));
    }
}
