//! The fetches that watch a replica. A session may watch thousands of replicas, so a watch is no future: the replica adds
//! the place of its partition to a queue of the session.

use std::sync::Arc;

use parking_lot::Mutex;
use slab::Slab;

use super::{Progress, Replica};
use crate::partition::work_queue::WorkQueue;

#[derive(Default)]
pub(super) struct FetchWatchers {
    consumers: Mutex<Watchers>,
    followers: Mutex<Watchers>,
}

#[derive(Default)]
struct Watchers {
    places: Slab<(Arc<WorkQueue<usize>>, usize)>,
    /// Counts the notifications, after each of which the keys of `places` are reused.
    round: u64,
}

/// The result of [`Replica::watch_for_fetch`]. It fires once, and ends when it is dropped.
pub(crate) struct FetchWatch {
    replica: Arc<Replica>,
    is_follower: bool,
    round: u64,
    key: usize,
}

impl Replica {
    /// Adds `place` to `progressed` at the next change that may alter the result of a read.
    pub(crate) fn watch_for_fetch(
        self: &Arc<Self>,
        is_follower: bool,
        progressed: &Arc<WorkQueue<usize>>,
        place: usize,
    ) -> FetchWatch {
        let mut watchers = self.fetch_watchers.of(is_follower).lock();
        let key = watchers.places.insert((progressed.clone(), place));
        FetchWatch { replica: self.clone(), is_follower, round: watchers.round, key }
    }

    #[cfg(test)]
    pub(crate) fn fetch_watch_count(&self, is_follower: bool) -> usize {
        self.fetch_watchers.of(is_follower).lock().places.len()
    }
}

impl FetchWatchers {
    /// Fires the watches that a change concerns. Only followers read beyond the high watermark.
    pub(super) fn notify(&self, before: &Progress, now: &Progress) {
        let concerns_all = now.leads != before.leads
            || now.leader_epoch != before.leader_epoch
            || now.high_watermark != before.high_watermark
            || now.last_stable != before.last_stable
            || now.log_start != before.log_start;
        if concerns_all {
            self.consumers.lock().fire();
        }
        if concerns_all || now.log_end != before.log_end || now.position_checks != before.position_checks {
            self.followers.lock().fire();
        }
    }

    fn of(&self, is_follower: bool) -> &Mutex<Watchers> {
        if is_follower { &self.followers } else { &self.consumers }
    }
}

impl Watchers {
    fn fire(&mut self) {
        self.round += 1;
        self.places.drain().for_each(|(progressed, place)| progressed.push(place));
    }
}

impl Drop for FetchWatch {
    fn drop(&mut self) {
        let mut watchers = self.replica.fetch_watchers.of(self.is_follower).lock();
        if watchers.round == self.round {
            watchers.places.try_remove(self.key);
        }
    }
}
