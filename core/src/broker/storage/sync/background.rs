//! The syncs that no acknowledgement waits for. They run on the caller's thread, beside those of the WAL and the
//! [`Syncer`](super::syncer::Syncer).

use std::{io, sync::Arc};

use crate::{
    broker::storage::{Storage, layout::partition_dirs::with_path},
    log::{DiskFailure, SyncScope},
    partition::replica::Replica,
    runtime::{is_out_of_descriptors, is_out_of_space},
};

/// Returns an error if the replica is not synced. A failed fsync fails its directory. Not cancel safe.
pub(super) async fn sync_replica(
    storage: &Storage,
    replica: &Arc<Replica>,
    scope: SyncScope,
) -> io::Result<()> {
    if storage.node.fatal().borrow().is_some() {
        return Err(io::Error::other("this node has failed"));
    }
    let (synced, result) = match try_sync(storage, replica, scope).await {
        // The indexes and snapshots only shorten the next start. The batches have their space and their file already.
        Err(failure) if scope == SyncScope::Full && is_out_of_space(&failure.source) => (
            try_sync(storage, replica, SyncScope::Batches).await,
            Err(with_path(&failure.path, failure.source)),
        ),
        synced => (synced, Ok(())),
    };
    synced.or_else(|failure| handle_failure(storage, replica, failure)).and(result)
}

async fn try_sync(storage: &Storage, replica: &Arc<Replica>, scope: SyncScope) -> Result<(), DiskFailure> {
    let Some(mut job) = replica.begin_sync(scope)? else { return Ok(()) };
    let begun = storage.node.runtime.clock.now();
    let synced = job.run_in_background().await;
    if let Some(directory) = storage.log_directory_of(replica) {
        directory.sync_latency.record(storage.node.runtime.clock.now().since(begun));
    }
    synced.map(|()| replica.finish_sync(job))
}

/// Takes the replica out of service or fails its directory, unless the sync can be repeated or is not needed any more.
pub(super) fn handle_failure(
    storage: &Storage,
    replica: &Arc<Replica>,
    failure: DiskFailure,
) -> io::Result<()> {
    // The directory of a partition may be deleted during the fsync.
    if replica.can_ignore(&failure) {
        return Ok(());
    }
    if failure.is_inaccessible() {
        replica.mark_inaccessible(&failure.source);
    } else if !is_out_of_descriptors(&failure.source) {
        let operation = format!("fsync of {}-{}", replica.topic, replica.partition.index);
        match storage.log_directory_of(replica) {
            Some(directory) => storage.fail_disk(directory, &operation, &failure),
            None => storage.fail_node(&operation, &failure),
        }
    }
    Err(with_path(&failure.path, failure.source))
}
