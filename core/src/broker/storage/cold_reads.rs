//! Loads old batches for the network threads, which must not wait for a disk.
//!
//! Clients read in small steps while the WAL is in use: an fsync is several operations of the disk, and each waits
//! behind the reads in its queue. Readers never wait for the WAL's lock, because a busy network thread would pass its
//! delay on to the WAL.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;

use super::layout::log_directory::LogDirectory;
use crate::{
    broker::{node::NodeContext, storage::Storage},
    log::{PrefetchTarget, ReadPace},
    partition::replica::Replica,
    runtime::Moment,
};

/// After this time without a commit of its WAL, a disk is read at full speed.
const WAL_IDLE_TIME: Duration = Duration::from_millis(500);

/// A read whose batches may not be in the page cache.
pub(crate) type ColdRead = (Arc<Replica>, PrefetchTarget);

impl Storage {
    /// Waits until the batches of a client's `reads` are in the page cache, or the first `bytes_max` of them and at least one.
    /// Returns the number of reads at the end that the limit has excluded. Cancel safe.
    pub(crate) async fn prefetch(&self, reads: Vec<ColdRead>, bytes_max: usize) -> usize {
        if let Some(excluded) = excluded_if_cached(&reads, bytes_max) {
            return excluded;
        }
        let mut bytes_left = bytes_max.max(1);
        let mut reads = reads.into_iter().peekable();
        // One disk at a time, so that a slow one does not hold the permits of another.
        while let Some(directory) = reads.peek().and_then(|(replica, _)| self.log_directory_of(replica)) {
            let next = || reads.next_if(|(replica, _)| replica.is_synced_by(&directory.sync_queue));
            let on_this_disk = std::iter::from_fn(next).collect();
            // The semaphore is never closed.
            let permit = directory.cold_reads.clone().acquire_owned().await;
            let pace = read_pace(directory, self.node.runtime.clock.now());
            let load = move || {
                let _permit = permit;
                load(on_this_disk, bytes_left, pace)
            };
            let excluded;
            (bytes_left, excluded) = self.node.runtime.tasks.run_blocking(load).await.unwrap_or_default();
            if bytes_left == 0 {
                return excluded + reads.len();
            }
        }
        0
    }
}

/// As [`Storage::prefetch`], without waiting for clients. A follower has one at a time, at full speed: it must be able
/// to catch up, and replication quotas limit it.
pub(crate) fn prefetch_for_follower(
    node: &NodeContext,
    reads: Vec<ColdRead>,
    bytes_max: usize,
) -> BoxFuture<'static, usize> {
    if let Some(excluded) = excluded_if_cached(&reads, bytes_max) {
        return Box::pin(std::future::ready(excluded));
    }
    let tasks = node.runtime.tasks.clone();
    Box::pin(async move {
        tasks.run_blocking(move || load(reads, bytes_max, ReadPace::Full).1).await.unwrap_or(0)
    })
}

/// Returns the result of a prefetch that has nothing to load or verify, and so needs no other thread.
fn excluded_if_cached(reads: &[ColdRead], bytes_max: usize) -> Option<usize> {
    let (mut reads, mut bytes) = (reads.iter(), 0);
    for (replica, target) in reads.by_ref() {
        let PrefetchTarget::Batches { from, max_bytes } = *target else { return None };
        // The sizes are estimates, so any read may get the whole response.
        let max_bytes = max_bytes.min(u32::try_from(bytes_max).unwrap_or(u32::MAX));
        bytes += replica.inspect_log(|log, _| log.cached_bytes(from, max_bytes)).ok()?? as usize;
        if bytes >= bytes_max {
            break;
        }
    }
    Some(reads.len())
}

/// Clients read in small steps while producers of small appends wait for the fsyncs of the same disk.
fn read_pace(directory: &LogDirectory, now: Moment) -> ReadPace {
    let last_commit = *directory.last_wal_commit.lock();
    let is_in_use = last_commit.is_some_and(|commit| now.since(commit) < WAL_IDLE_TIME);
    if is_in_use { ReadPace::Stepwise } else { ReadPace::Full }
}

/// Returns the unused part of `bytes_left`, and the number of reads for which none was left.
fn load(reads: Vec<ColdRead>, mut bytes_left: usize, pace: ReadPace) -> (usize, usize) {
    let mut reads = reads.into_iter();
    for (replica, mut target) in reads.by_ref() {
        if let PrefetchTarget::Batches { max_bytes, .. } = &mut target {
            *max_bytes = u32::try_from(bytes_left).unwrap_or(u32::MAX).min(*max_bytes);
        }
        bytes_left = bytes_left.saturating_sub(replica.prefetch(target, pace) as usize);
        if bytes_left == 0 {
            break;
        }
    }
    (bytes_left, reads.len())
}

#[cfg(test)]
#[path = "cold_reads_test.rs"]
mod tests;
