//! The tasks of a log directory's write-ahead log, see [`crate::log::wal`].

use std::{io, sync::Arc, time::Duration};

use crate::{
    broker::{
        node::NodeContext,
        storage::{Storage, layout::log_directory::LogDirectory},
    },
    log::wal::{CommitError, WriteBack},
    metadata::version::{self, MetadataVersion},
    partition::{replica::Replica, wakeups},
    runtime::{is_out_of_descriptors, watch},
};

/// Bounds the age of the entries that a start has to replay.
const WRITE_BACK_INTERVAL: Duration = Duration::from_secs(60);

/// Pause before a write-back is repeated after file descriptors were exhausted.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Group commit, until the sender of `requests` is dropped. There is no timer: the appends during one sync form the next
/// block.
pub(crate) async fn commit_appends(
    storage: Arc<Storage>,
    directory: Arc<LogDirectory>,
    mut requests: watch::Receiver<()>,
) {
    while !storage.has_failed(&directory) {
        let mut replicas = tokio::select! { biased;
            replicas = directory.wal_queue.take() => replicas.into_iter(),
            _ = requests.changed() => return,
        };
        let round = replicas.len();
        while replicas.len() > 0 {
            if let Err(error) = commit_block(&storage.node, &directory, &mut replicas, round).await {
                let failed = format!("fsync of the write-ahead log in {}", directory.path.display());
                return storage.fail_disk(&directory, &failed, &error);
            }
        }
    }
}

/// Commits as many replicas as fit into a block. Those that the WAL cannot take are synced in their segments.
async fn commit_block(
    node: &NodeContext,
    directory: &LogDirectory,
    replicas: &mut impl Iterator<Item = Arc<Replica>>,
    round: usize,
) -> io::Result<()> {
    let mut writer = directory.wal_writer.lock().await;
    let number = writer.number().filter(|_| version::of(&node.image()) >= MetadataVersion::WriteAheadLog);
    let mut added = Vec::new();
    while !writer.is_block_full()
        && let Some(replica) = replicas.next()
    {
        let append = number.and_then(|number| replica.begin_wal_append_among(number, round));
        match append.and_then(|append| writer.add(replica.partition, &replica.topic, &append)) {
            Some(point) => added.push((replica, point)),
            None => replica.sync_in_segments(),
        }
    }
    if added.is_empty() {
        return Ok(());
    }
    let (begun, bytes) = (node.runtime.clock.now(), writer.block_bytes());
    let early_write_backs = writer.early_write_backs.clone();
    let committed = writer.commit().await;
    drop(writer);
    let duration = node.runtime.clock.now().since(begun);
    directory.record_ack_sync(bytes, duration);
    let wakeups = wakeups::defer();
    match committed {
        Ok(()) => added.iter().for_each(|(replica, point)| replica.finish_wal_append(*point)),
        Err(CommitError::NoSpace) => added.into_iter().for_each(|(replica, _)| replica.sync_in_segments()),
        Err(CommitError::Failed(error)) => return Err(error),
    }
    drop(wakeups);
    directory.syncs.times.record_wal_commit(bytes, duration);
    early_write_backs.request();
    Ok(())
}

/// Writes the WAL back at the start, on request, periodically, and when the sender of `requests` is dropped.
pub(crate) async fn write_back(
    storage: Arc<Storage>,
    directory: Arc<LogDirectory>,
    mut write_back: WriteBack,
    mut requests: watch::Receiver<()>,
) {
    let (clock, mut is_due, mut is_closing) = (&storage.node.runtime.clock, true, false);
    let early_write_backs = directory.wal_writer.lock().await.early_write_backs.clone();
    // After a failed fsync the segments may lack what only the WAL has.
    while !storage.has_failed(&directory) {
        let written = match (is_closing, is_due) {
            (true, _) => write_back.close().await,
            (false, true) => write_back.run().await,
            (false, false) => Ok(()),
        };
        let pause = match written {
            Ok(()) => WRITE_BACK_INTERVAL,
            Err(error) if is_out_of_descriptors(&error) => RETRY_INTERVAL,
            Err(error) => {
                let failed = format!("the write-back of the write-ahead log in {}", directory.path.display());
                return storage.fail_disk(&directory, &failed, &error);
            }
        };
        if is_closing {
            return;
        }
        // Early write-backs come last: a busy disk always has one more.
        let due_at = clock.now().plus(pause);
        loop {
            tokio::select! { biased;
                _ = requests.changed() => is_closing = true,
                () = directory.shared.wal.write_back_requested() => is_due = true,
                () = clock.sleep_until(due_at) => is_due = write_back.has_entries().await,
                () = early_write_backs.requested() => {
                    early_write_backs.start();
                    continue;
                }
            }
            break;
        }
    }
}
