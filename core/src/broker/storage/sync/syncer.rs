//! The threads of a log directory that fsync the files of replicas, one partition at a time each: large appends, which
//! bypass the WAL, and full syncs. There is no timer: records that are appended during an fsync are
//! covered by the next one.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;

use crate::{
    broker::storage::{
        Storage,
        layout::{log_directory::LogDirectory, partition_dirs::with_path},
    },
    log::{DiskFailure, SyncScope},
    partition::replica::Replica,
    runtime::{is_out_of_descriptors, is_out_of_space, watch},
};

/// Threads per log directory. Disks process several fsyncs at once, and a file system combines them in its journal;
/// more threads gain little.
const THREADS_MAX: usize = 16;
/// Idle time after which a thread ends. One thread stays.
const THREAD_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a replica is synced again after file descriptors were exhausted.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Fsyncs the replicas of one log directory. A failed fsync ends the process: the state of the disk is unknown then,
/// and a repeated fsync would not reveal it.
pub(crate) struct Syncer {
    storage: Arc<Storage>,
    directory: Arc<LogDirectory>,
    thread_name: String,
    /// Closed once no more fsyncs are requested.
    requests: watch::Receiver<()>,
    threads: Mutex<Threads>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Threads {
    running: usize,
    /// The running threads that wait for work.
    idle: usize,
}

/// An fsync has failed, and the node with it.
struct NodeFailed;

impl Syncer {
    /// Fsyncs the queued replicas until the sender of `requests` is dropped, including those that were queued before.
    pub(crate) fn start(
        storage: &Arc<Storage>,
        thread_name: &str,
        directory: Arc<LogDirectory>,
        requests: watch::Receiver<()>,
    ) {
        let (storage, thread_name, threads) = (storage.clone(), thread_name.to_owned(), Mutex::default());
        let syncer = Arc::new(Self { storage, directory, thread_name, requests, threads });
        if let Err(error) = syncer.add_thread() {
            syncer
                .storage
                .node
                .fail(&format!("the thread '{}' cannot be started: {error}", syncer.thread_name));
        }
    }

    fn add_thread(self: &Arc<Self>) -> io::Result<()> {
        self.threads.lock().running += 1;
        let started =
            self.storage.node.runtime.tasks.spawn_disk_thread(&self.thread_name, self.clone().run());
        if started.is_err() {
            self.threads.lock().running -= 1;
        }
        started
    }

    async fn run(self: Arc<Self>) {
        while let Some(replica) = self.next().await {
            let threads = *self.threads.lock();
            if threads.idle == 0 && threads.running < THREADS_MAX {
                // Without another thread, what is requested during this sync waits for its end.
                let _ = self.add_thread();
            }
            if self.sync(&replica).await.is_err() {
                return;
            }
        }
    }

    /// Waits for the next replica to sync; `None` if this thread is not needed any more.
    async fn next(&self) -> Option<Arc<Replica>> {
        let mut requests = self.requests.clone();
        while self.storage.node.fatal().borrow().is_none() {
            self.threads.lock().idle += 1;
            let next = tokio::select! { biased;
                replica = self.directory.sync_queue.next() => Some(Some(replica)),
                _ = requests.changed() => Some(None),
                () = self.storage.node.runtime.clock.sleep(THREAD_IDLE_TIMEOUT) => None,
            };
            let mut threads = self.threads.lock();
            threads.idle -= 1;
            if let Some(next) = next {
                return next;
            }
            if threads.running > 1 {
                threads.running -= 1;
                return None;
            }
        }
        None
    }

    /// Fsyncs the batches of one replica, and its indexes and snapshots if a full sync is requested.
    async fn sync(&self, replica: &Arc<Replica>) -> Result<(), NodeFailed> {
        let full_sync = replica.take_full_sync();
        let scope = if full_sync.is_some() { SyncScope::Full } else { SyncScope::Batches };
        let (synced, mut result) = match self.try_sync(replica, scope).await {
            // The indexes and snapshots only shorten the next start. The batches have their space and their file already.
            Err(failure) if full_sync.is_some() && is_out_of_space(&failure.source) => (
                self.try_sync(replica, SyncScope::Batches).await,
                Err(with_path(&failure.path, failure.source)),
            ),
            synced => (synced, Ok(())),
        };
        let mut is_out_of_fds = false;
        // The directory of a partition may be deleted during the fsync.
        if let Err(failure) = synced
            && !replica.can_ignore(&failure)
        {
            is_out_of_fds = is_out_of_descriptors(&failure.source);
            if failure.is_inaccessible() {
                replica.mark_inaccessible(&failure.source);
            } else if !is_out_of_fds {
                self.storage
                    .fail_disk(&format!("fsync of {}-{}", replica.topic, replica.partition.index), &failure);
                return Err(NodeFailed);
            }
            result = Err(with_path(&failure.path, failure.source));
        }
        if let Some(full_sync) = full_sync {
            // The receiver is gone if the node has failed.
            let _ = full_sync.send(result);
        }
        if is_out_of_fds {
            self.storage.node.runtime.clock.sleep(RETRY_INTERVAL).await;
        }
        replica.end_sync();
        Ok(())
    }

    async fn try_sync(&self, replica: &Arc<Replica>, scope: SyncScope) -> Result<(), DiskFailure> {
        let Some(job) = replica.begin_sync(scope)? else { return Ok(()) };
        let begun = self.storage.node.runtime.clock.now();
        let synced = job.run().await;
        self.directory.sync_latency.record(self.storage.node.runtime.clock.now().since(begun));
        synced?;
        replica.finish_sync(job);
        Ok(())
    }
}
