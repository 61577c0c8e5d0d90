//! The fetches that watch a replica. A session may watch thousands of replicas, so a watch is no future: the replica adds
//! the place of its partition to a queue of the session. A follower reports its syncs to its fetcher in the same way.

use std::sync::Arc;

use parking_lot::Mutex;
use slab::Slab;

use super::{Progress, Replica};
use crate::{
    ids::PartitionId,
    partition::{
        fetcher_link::{FetchUpdate, FetcherLink},
        work_queue::WorkQueue,
    },
    runtime::Moment,
};

#[derive(Default)]
pub(super) struct FetchWatchers {
    consumers: Mutex<Watchers>,
    followers: Mutex<Watchers>,
    fetcher: Mutex<Option<SyncWatcher>>,
}

/// The fetcher of a follower.
struct SyncWatcher {
    link: Arc<FetcherLink>,
    partition: PartitionId,
    is_queued: bool,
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

    /// Sets the fetcher that receives [`FetchUpdate::Synced`].
    pub(crate) fn set_fetcher(&self, link: Option<Arc<FetcherLink>>) {
        *self.fetch_watchers.fetcher.lock() =
            link.map(|link| SyncWatcher { link, partition: self.partition, is_queued: false });
    }

    /// Marks [`FetchUpdate::Synced`] as taken: the next sync enqueues it again.
    pub(crate) fn take_sync_update(&self) {
        if let Some(watcher) = self.fetch_watchers.fetcher.lock().as_mut() {
            watcher.is_queued = false;
        }
    }

    /// See [`FetcherLink::last_contact`]. `None` until a follower has a fetcher.
    pub(crate) fn last_leader_contact(&self) -> Option<Moment> {
        self.fetch_watchers.fetcher.lock().as_ref().map(|watcher| watcher.link.last_contact())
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
        if now.synced_end > before.synced_end
            && let Some(watcher) = self.fetcher.lock().as_mut()
            && !std::mem::replace(&mut watcher.is_queued, true)
        {
            watcher.link.updates.push(FetchUpdate::Synced(watcher.partition));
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
