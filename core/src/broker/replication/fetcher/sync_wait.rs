//! Delays the request after small appends until they are synced, so that one round trip reports both the log end offset and
//! the synced end. New records wait at the leader meanwhile, so a follower with a slow disk does not delay its requests.

use std::{sync::Arc, time::Duration};

use crate::{ids::Offset, partition::replica::Replica, runtime::Moment};

/// On a slower disk, fetching during a sync gains more than a round trip costs.
const FAST_SYNC_MAX: Duration = Duration::from_micros(500);
/// A disk is fast if one of so many syncs was. The others may have waited for processors, which more requests would worsen.
const SYNC_WINDOW: u32 = 64;
/// Limits the delay of other partitions if a fast disk stalls.
const DELAY_MAX: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct SyncWait {
    /// The replicas of one response, with the log end offsets that are being synced.
    unsynced: Vec<(Arc<Replica>, Offset)>,
    appended_at: Moment,
    /// The number of slow syncs after which the disk counts as slow.
    slow_syncs_left: u32,
}

impl SyncWait {
    /// Begins to wait for the replicas that have appended the records of a response. Large appends are synced while the next
    /// ones are fetched, and those of `replicated` topics are reported at once.
    pub(super) fn appended(&mut self, replicas: impl Iterator<Item = Arc<Replica>>, now: Moment) {
        if self.unsynced.is_empty() {
            let ends = replicas.map(|replica| replica.pending_wal_end().map(|end| (replica, end)));
            (self.unsynced, self.appended_at) = (ends.collect::<Option<_>>().unwrap_or_default(), now);
        }
    }

    /// Returns the latest time for the next request; `None` if it may be sent now.
    pub(super) fn deadline(&mut self, now: Moment) -> Option<Moment> {
        if self.unsynced.is_empty() {
            return None;
        }
        while self.unsynced.pop_if(|(replica, end)| replica.progress().synced_end >= *end).is_some() {}
        let elapsed = now.since(self.appended_at);
        if !self.unsynced.is_empty() && elapsed < DELAY_MAX {
            return (self.slow_syncs_left > 0).then(|| self.appended_at.plus(DELAY_MAX));
        }
        self.unsynced.clear();
        self.slow_syncs_left =
            if elapsed <= FAST_SYNC_MAX { SYNC_WINDOW } else { self.slow_syncs_left.saturating_sub(1) };
        None
    }
}

#[cfg(test)]
#[path = "sync_wait_test.rs"]
mod tests;
