//! Syncs logs with their indexes and leader epochs, which raises their recovery points.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use super::background::sync_replica;
use crate::{
    broker::storage::{
        Storage,
        layout::{log_directory::LogDirectory, partition_dirs::with_path},
    },
    log::{DiskFailure, PendingSync, SyncScope, sync_in_parallel},
    partition::replica::Replica,
    runtime::ErrorClass,
};

/// Syncs replicas of one log directory: many of them together, few by `concurrency` threads. Returns the errors
/// of those that are not synced. A failed fsync fails the directory.
pub(crate) async fn sync_replicas(
    storage: &Arc<Storage>,
    directory: &LogDirectory,
    replicas: &[Arc<Replica>],
    concurrency: usize,
) -> Vec<io::Error> {
    let has_unpinned_writes =
        !replicas.is_empty() && directory.shared.has_unpinned_writes.swap(false, Ordering::Relaxed);
    if directory.file_system.is_preferred_for(replicas.len(), has_unpinned_writes) {
        return sync_together(directory, replicas).await.unwrap_or_else(|error| {
            storage.fail_disk(directory, &format!("the sync of {}", directory.path.display()), &error);
            vec![error]
        });
    }
    let sync = |replica: &Arc<Replica>| -> PendingSync {
        let (storage, replica) = (storage.clone(), replica.clone());
        Box::pin(async move { sync_replica(&storage, &replica, SyncScope::Full).await })
    };
    sync_in_parallel(Some(&storage.node.runtime.tasks), concurrency, replicas.iter().map(sync).collect())
        .await
}

/// Needs at most two syncs of the file system. The replicas' own syncs continue meanwhile.
async fn sync_together(directory: &LogDirectory, replicas: &[Arc<Replica>]) -> io::Result<Vec<io::Error>> {
    let (mut jobs, mut errors) = (Vec::new(), Vec::new());
    // The directory of a partition may be deleted at any time.
    let mut failed = |replica: &Arc<Replica>, failure: DiskFailure| {
        if !replica.can_ignore(&failure) {
            if failure.is_inaccessible() {
                replica.mark_inaccessible(&failure.source);
            }
            errors.push(failure);
        }
    };
    for replica in replicas {
        let Some(job) = replica.begin_sync(SyncScope::Full).transpose() else { continue };
        match job.and_then(|mut job| job.write_files().map(|()| job)) {
            Ok(job) => jobs.push((replica, job)),
            Err(failure) => failed(replica, failure),
        }
    }
    directory.file_system.sync().await?;
    let mut has_renamed = false;
    jobs.retain(|(replica, job)| {
        let renamed = job.rename_files().map_err(|failure| failed(replica, failure));
        has_renamed |= renamed == Ok(true);
        renamed.is_ok()
    });
    if has_renamed {
        directory.file_system.sync().await?;
    }
    jobs.into_iter().for_each(|(replica, job)| replica.finish_sync(job));
    let survivable = |failure: DiskFailure| match ErrorClass::of(&failure.source) {
        ErrorClass::Failed => Err(io::Error::other(failure)),
        _ => Ok(with_path(&failure.path, failure.source)),
    };
    errors.into_iter().map(survivable).collect()
}
