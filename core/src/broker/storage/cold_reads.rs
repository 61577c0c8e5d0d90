//! Loads old batches for the network threads, which must not wait for a disk.

use std::sync::Arc;

use crate::{broker::Broker, log::PrefetchTarget, partition::replica::Replica};

/// Requests whose batches are loaded at the same time, each by a thread.
pub(crate) const COLD_READS_MAX: usize = 16;

/// A read whose batches may not be in the page cache.
pub(crate) type ColdRead = (Arc<Replica>, PrefetchTarget);

impl Broker {
    /// Waits until the batches of `reads` are in the page cache, or the first `bytes_max` of them. Cancel safe.
    pub(crate) async fn prefetch(&self, reads: Vec<ColdRead>, bytes_max: usize) {
        // The semaphore is never closed.
        let permit = self.cold_reads.clone().acquire_owned().await;
        let load = move || {
            let mut left = bytes_max;
            for (replica, mut target) in reads {
                if let PrefetchTarget::Batches { max_bytes, .. } = &mut target {
                    *max_bytes = u32::try_from(left).unwrap_or(u32::MAX).min(*max_bytes);
                }
                left = left.saturating_sub(replica.prefetch(target) as usize);
                if left == 0 {
                    break;
                }
            }
            drop(permit);
        };
        self.runtime.tasks.run_blocking(load).await;
    }
}
