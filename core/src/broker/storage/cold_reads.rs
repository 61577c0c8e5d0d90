//! Loads old batches for the network threads, which must not wait for a disk.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::{broker::Broker, log::PrefetchTarget, partition::replica::Replica};

/// Requests of clients whose batches are loaded at the same time, each by a thread.
pub(crate) const COLD_READS_MAX: usize = 16;

/// A read whose batches may not be in the page cache.
pub(crate) type ColdRead = (Arc<Replica>, PrefetchTarget);

impl Broker {
    /// Waits until the batches of a client's `reads` are in the page cache, or the first `bytes_max` of them. Cancel safe.
    pub(crate) async fn prefetch(&self, reads: Vec<ColdRead>, bytes_max: usize) {
        // The semaphore is never closed.
        let permit = self.cold_reads.clone().acquire_owned().await;
        let load = move || {
            load(reads, bytes_max);
            drop(permit);
        };
        self.runtime.tasks.run_blocking(load).await;
    }

    /// As [`Broker::prefetch`], without waiting for clients. A follower has one at a time.
    pub(crate) fn prefetch_for_follower(
        &self,
        reads: Vec<ColdRead>,
        bytes_max: usize,
    ) -> BoxFuture<'static, ()> {
        let tasks = self.runtime.tasks.clone();
        Box::pin(async move { tasks.run_blocking(move || load(reads, bytes_max)).await })
    }
}

fn load(reads: Vec<ColdRead>, mut bytes_left: usize) {
    for (replica, mut target) in reads {
        if let PrefetchTarget::Batches { max_bytes, .. } = &mut target {
            *max_bytes = u32::try_from(bytes_left).unwrap_or(u32::MAX).min(*max_bytes);
        }
        bytes_left = bytes_left.saturating_sub(replica.prefetch(target) as usize);
        if bytes_left == 0 {
            break;
        }
    }
}
