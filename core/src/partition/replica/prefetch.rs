//! Reads from the disk without the replica's lock.

use super::Replica;
use crate::log::{PrefetchTarget, ReadPace};

impl Replica {
    /// Loads what a read needs into the page cache, see [`Prefetch`](crate::log::Prefetch). Blocks, so network threads must
    /// not call it. Returns the size of the loaded batches.
    pub fn prefetch(&self, target: PrefetchTarget, pace: ReadPace) -> u32 {
        let Some(mut prefetch) = self.state.lock().log.begin_prefetch(target) else { return 0 };
        let bytes = prefetch.run(pace);
        self.state.lock().log.finish_prefetch(prefetch);
        bytes
    }
}
