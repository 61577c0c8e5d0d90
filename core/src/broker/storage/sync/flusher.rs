//! The thread of a log directory that writes backlogs to the disk: the batches of `replicated` topics, and large appends ahead of
//! their sync. The replicas take turns.

use std::sync::Arc;

use super::{background::sync_replica, syncer::RETRY_INTERVAL};
use crate::{
    broker::storage::{Storage, layout::log_directory::LogDirectory},
    log::SyncScope,
    partition::replica::{Flush, Replica},
    runtime::watch,
};

/// Runs until the sender of `requests` is dropped.
pub(crate) async fn flush_backlogs(
    storage: Arc<Storage>,
    directory: Arc<LogDirectory>,
    mut requests: watch::Receiver<()>,
) {
    while !storage.has_failed(&directory) {
        let replica = tokio::select! { biased;
            _ = requests.changed() => return,
            replica = directory.syncs.flush_queue.next() => replica,
        };
        flush(&storage, &directory, &replica).await;
        replica.end_flush();
    }
}

async fn flush(storage: &Storage, directory: &LogDirectory, replica: &Arc<Replica>) {
    let (clock, budget) = (&storage.node.runtime.clock, &directory.syncs.budget);
    match replica.begin_flush(budget) {
        None => {}
        Some(Flush::EarlyWriteBack(step)) => step.start(),
        Some(Flush::Step(step)) => {
            step.start();
            let pause = directory.syncs.pause_after_step();
            if !pause.is_zero() {
                clock.sleep(pause).await;
            }
        }
        Some(Flush::Sync(bytes)) => {
            let begun = clock.now();
            match (sync_replica(storage, replica, SyncScope::Batches).await, bytes) {
                (Ok(()), Some(bytes @ 1..)) => budget.record_sync(bytes, clock.now().since(begun)),
                (Ok(()), _) => {}
                (Err(_), _) => clock.sleep(RETRY_INTERVAL).await,
            }
        }
    }
}
