//! The thread of a log directory that writes backlogs to the disk: the batches of `replicated` topics, and large appends ahead of
//! their sync. The replicas take turns.

use std::{sync::Arc, time::Duration};

use super::{background::sync_replica, syncer::RETRY_INTERVAL};
use crate::{
    broker::storage::{Storage, layout::log_directory::LogDirectory},
    log::SyncScope,
    partition::replica::{Flush, Replica},
    runtime::watch,
};

/// Limits the pause after a step, so that backlogs drain even if fsyncs are slow for another reason.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Runs until the sender of `requests` is dropped.
pub(crate) async fn flush_backlogs(
    storage: Arc<Storage>,
    directory: Arc<LogDirectory>,
    mut requests: watch::Receiver<()>,
) {
    let fatal = storage.node.fatal();
    while fatal.borrow().is_none() {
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
        Some(Flush::WriteAhead(step)) => step.start(),
        Some(Flush::Step(step)) => {
            step.start();
            // Acknowledgements are delayed by the disk's queue. A pause of that length keeps about one step in it.
            let times = directory.recent_sync_time().zip(directory.usual_sync_time());
            let delay = times.map_or(Duration::ZERO, |(recent, usual)| recent.saturating_sub(usual));
            if !delay.is_zero() {
                clock.sleep(delay.min(PAUSE_MAX)).await;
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
