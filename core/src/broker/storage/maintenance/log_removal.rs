//! Removes the logs of partitions in the background. Any number of them share the syncs, and their files are deleted
//! after their names are free for new partitions.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use crate::{
    broker::storage::{
        Storage,
        identity::superseded,
        layout::{
            checkpoints::PartitionName,
            partition_dirs::{Disposal, PartitionDirs},
        },
    },
    log::wal::{WalEntries, WalNumber},
    metadata::settings::is_cleanup_paused,
    partition::work_queue::WorkQueue,
    runtime::ErrorClass,
};

pub(super) const LOGGER: &str = "quorate_core::broker::storage::log_removal";

/// Pause before a removal is repeated after the disk was full or file descriptors were exhausted.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The request to remove the directories, checkpoints and WAL entries of a name.
pub(crate) struct Removal {
    pub(crate) name: PartitionName,
    pub(crate) disposal: Disposal,
    /// The entries that this process has written.
    pub(crate) wal_entries: Option<WalEntries>,
}

#[derive(Default)]
pub(crate) struct RemovalQueues {
    pub(crate) requested: WorkQueue<Removal>,
    /// With the reason if a directory stays.
    pub(crate) completed: WorkQueue<(PartitionName, Result<(), String>)>,
}

/// Performs the requested removals until the node stops. The next start finds the others as left over.
pub(crate) async fn remove_logs(storage: Arc<Storage>, queues: Arc<RemovalQueues>) {
    let node = &storage.node;
    let mut pending = BTreeMap::new();
    loop {
        let requested = tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            requested = queues.requested.take() => requested,
            () = node.runtime.clock.sleep(RETRY_INTERVAL), if !pending.is_empty() => Vec::new(),
        };
        let released = async {
            if !requested.is_empty() {
                let index = node.image().index;
                node.durable_metadata.wait_for(index).await;
            }
            release_wal_entries(&storage.dirs, &requested).await;
        };
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = released => {}
        }
        pending.extend(requested.into_iter().map(|removal| (removal.name, removal.disposal)));
        match remove(&storage, &pending) {
            Ok(results) => {
                for (name, result) in results {
                    pending.remove(&name);
                    queues.completed.push((name, result));
                }
            }
            Err(error) if ErrorClass::of(&error) == ErrorClass::Failed => {
                match storage.is_failure_contained() {
                    true => log_retry(&error),
                    false => return storage.fail_node("the deletion of partitions", &error),
                }
            }
            Err(error) if ErrorClass::of(&error).is_retriable() => log_retry(&error),
            Err(error) => {
                let reason = format!("a file in the log directory cannot be replaced: {error}");
                let names = std::mem::take(&mut pending).into_keys();
                names.for_each(|name| queues.completed.push((name, Err(reason.clone()))));
            }
        }
    }
}

/// A replay must not write the entries of a removed log into the next directory of its name.
async fn release_wal_entries(dirs: &PartitionDirs, removals: &[Removal]) {
    for directory in dirs.online() {
        directory.shared.wal.entries_up_to(WalNumber::REPLAYED).release().await;
    }
    for entries in removals.iter().filter_map(|removal| removal.wal_entries.as_ref()) {
        entries.release().await;
    }
}

fn log_retry(error: &io::Error) {
    tracing::warn!(target: LOGGER, "the deletion of partitions is incomplete and will be repeated: {error}");
}

/// Returns the result for each name, except for those that have to wait for their disk. Can be repeated after an error.
fn remove(
    storage: &Storage,
    names: &BTreeMap<PartitionName, Disposal>,
) -> io::Result<Vec<(PartitionName, Result<(), String>)>> {
    let (dirs, disk, image) = (&storage.dirs, &*storage.node.runtime.disk, storage.node.image_arc());
    for (name, disposal) in names.iter().filter(|_| is_cleanup_paused(&image)) {
        if let Err(error) = dirs.keep_log_start(name, *disposal, &image)
            && ErrorClass::of(&error) == ErrorClass::Failed
        {
            return Err(error);
        }
    }
    // Checkpoints first, because an entry without a directory counts as a lost log. On a full disk this fails, and the
    // directories are deleted all the same, to free space.
    let mut result = Ok(());
    for directory in dirs.online() {
        match directory.checkpoints.remove_durably(names.keys()) {
            Err(error) if ErrorClass::of(&error).is_retriable() => log_retry(&error),
            removed => result = result.and(removed),
        }
    }
    let (mut results, mut deleted) = (Vec::new(), Vec::new());
    for (name, disposal) in names {
        match dirs.rename(name, *disposal, &image, &mut deleted) {
            Err(error) if ErrorClass::of(&error).is_retriable() => log_retry(&error),
            _ if dirs.online().any(|one| one.checkpoints.is_written(name)) => {}
            renamed => results.push((name.clone(), renamed.map_err(|error| error.to_string()))),
        }
    }
    let synced = dirs.online().try_for_each(|directory| {
        directory.remove_deferred(disk, |name| names.contains_key(name))?;
        disk.sync_dir(&directory.path)
    });
    if !deleted.is_empty() {
        tracing::info!(target: LOGGER, partitions = deleted.len(), "deleting logs that are no longer placed on this node");
    }
    deleted.into_iter().for_each(|(directory, path)| directory.shared.deleted_files.push(path));
    // The directories on an offline disk stay. This comes last, because a disk may fail during the removal.
    let recorded = superseded::record(&storage.node, &storage.run, names.keys());
    synced.and(result).and(recorded).map(|()| results)
}
