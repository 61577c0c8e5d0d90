//! Runs independent syncs at the same time. Each blocks a thread, so they get threads of their own for their duration.

use std::{io, sync::Arc};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::runtime::{ErrorClass, TaskScope};

pub(crate) type PendingSync = BoxFuture<'static, io::Result<()>>;

/// Runs all `syncs` on up to `threads` threads, of which the caller's is one. Returns their errors, those of a failed disk
/// first. Not cancel safe.
pub(crate) async fn sync_in_parallel(
    tasks: Option<&TaskScope>,
    threads: usize,
    syncs: Vec<PendingSync>,
) -> Vec<io::Error> {
    let further_threads = threads.min(syncs.len()).saturating_sub(1);
    let syncs = Arc::new(Mutex::new(syncs.into_iter()));
    let spawn = |_| {
        let (syncs, (respond, errors)) = (syncs.clone(), oneshot::channel());
        let task = async move { drop(respond.send(run_remaining(&syncs).await)) };
        // The other threads do the work of one that cannot be started.
        tasks?.spawn_disk_thread("parallel-sync", task).ok().map(|()| errors)
    };
    let others: Vec<_> = (0..further_threads).filter_map(spawn).collect();
    let mut errors = run_remaining(&syncs).await;
    for other in others {
        errors.extend(other.await.unwrap_or_else(|_| vec![io::Error::other("a sync was interrupted")]));
    }
    errors.sort_by_key(|error| ErrorClass::of(error) != ErrorClass::Failed);
    errors
}

async fn run_remaining(syncs: &Mutex<std::vec::IntoIter<PendingSync>>) -> Vec<io::Error> {
    let (mut errors, next) = (Vec::new(), || syncs.lock().next());
    while let Some(sync) = next() {
        errors.extend(sync.await.err());
    }
    errors
}
