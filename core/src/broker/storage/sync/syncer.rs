//! The threads of a log directory that fsync segments for acknowledgements, one partition at a time each: the appends that bypass
//! the WAL. There is no timer: records that are appended during an fsync are covered by the next one.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::background::{handle_failure, sync_replica};
use crate::{
    broker::storage::{Storage, layout::log_directory::LogDirectory},
    log::{DiskFailure, SyncScope},
    partition::{directory_syncs::SEGMENT_SYNCS_MAX, replica::Replica},
    runtime::{is_out_of_descriptors, watch},
};

/// Idle time after which a thread ends. One thread stays.
const THREAD_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a replica is synced again after file descriptors were exhausted.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Fsyncs the replicas of one log directory. A failed fsync fails the directory: the state of the disk is unknown then,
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

/// An fsync has failed, and the directory with it.
struct DirectoryFailed;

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
            if threads.idle == 0 && threads.running < SEGMENT_SYNCS_MAX {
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
        while !self.storage.has_failed(&self.directory) {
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
    async fn sync(&self, replica: &Arc<Replica>) -> Result<(), DirectoryFailed> {
        let synced = self.sync_batches(replica).await;
        let synced = synced.or_else(|failure| handle_failure(&self.storage, replica, failure));
        if let Some(full_sync) = replica.take_full_sync() {
            drop(full_sync.send(sync_replica(&self.storage, replica, SyncScope::Full).await));
        }
        if self.storage.has_failed(&self.directory) {
            return Err(DirectoryFailed);
        }
        if synced.is_err_and(|error| is_out_of_descriptors(&error)) {
            self.storage.node.runtime.clock.sleep(RETRY_INTERVAL).await;
        }
        replica.end_sync();
        Ok(())
    }

    async fn sync_batches(&self, replica: &Arc<Replica>) -> Result<(), DiskFailure> {
        let Some((job, bytes)) = replica.begin_sync_for_acks()? else { return Ok(()) };
        let (runtime, syncs) = (&self.storage.node.runtime, &self.directory.syncs);
        let (begun, waiting) = (runtime.clock.now(), syncs.segment_syncs());
        let synced = job.run_for_acks(&runtime.tasks).await;
        let duration = runtime.clock.now().since(begun);
        self.directory.record_ack_sync(bytes, duration);
        synced?;
        syncs.times.record_segment_sync(bytes, duration, waiting);
        replica.finish_sync(job);
        Ok(())
    }
}
