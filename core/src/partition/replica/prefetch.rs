//! Reads from the disk without the replica's lock.

use super::Replica;
use crate::{
    ids::Offset,
    log::{PrefetchTarget, Prefetched, ReadPace, Renewal},
};

impl Replica {
    /// Loads what a read needs into the page cache, see [`Prefetch`](crate::log::Prefetch). Blocks, so network threads must
    /// not call it. Returns the size of the loaded batches.
    pub fn prefetch(&self, target: PrefetchTarget, pace: ReadPace) -> u32 {
        self.load(target, pace).bytes
    }

    /// As [`Replica::prefetch`].
    pub(crate) fn load(&self, target: PrefetchTarget, pace: ReadPace) -> Prefetched {
        let Some(mut prefetch) = self.state.lock().log.begin_prefetch(target) else {
            return Prefetched::default();
        };
        let loaded = prefetch.load(pace);
        let mut state = self.state.lock();
        // The log would open its files again.
        if !state.is_stopped() {
            state.log.record_prefetch(&prefetch);
        }
        loaded
    }

    /// As [`Log::cached_bytes`](crate::log::Log::cached_bytes). Network threads may call it.
    pub(crate) fn cached(&self, from: Offset, max_bytes: u32) -> Option<Prefetched> {
        let probe = self.lock_unless_truncating().ok()?.log.cache_probe(from)?;
        probe.run(max_bytes)
    }

    /// Returns the verified ranges that are due for [`Replica::renew`].
    pub(crate) fn begin_renewal(&self) -> Option<Renewal> {
        self.lock_unless_truncating().ok()?.log.begin_renewal()
    }

    pub(crate) fn renew(&self, mut renewal: Renewal) {
        renewal.run();
        self.state.lock().log.finish_renewal(&renewal);
    }
}
