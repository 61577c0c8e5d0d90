//! Leads a node from one generation of the metadata log to the next. This task is the only writer of the node's image.
//!
//! ```text
//!   enter ──► read the first image ──► apply entries ──► barrier ──► enter ──► …
//!     ▲              └───────────────────────┴── discovery ──┐
//!     └──────────────────────────────────────────────────────┘
//! ```
//! A switch is decided by the barrier in the source, so a node enters the target without a write. After a crash it starts
//! the source again, unless its disk has the origin, or a record or image from after the adoption. A lost log has no barrier:
//! there the node writes the record first, so that it never votes in the old log again.

use std::{future::pending, sync::atomic::Ordering};

use quorate_consensus::{LogId, Resume, StartError};
use tokio::sync::mpsc;

use super::{
    MetadataLog,
    applier::{self, LogEnd, ToStore},
    discovery::{self, Successor},
    durable_record,
    new_log::{Adopted, NewLog},
    record,
};
use crate::metadata::adoption;

/// Starts the backend of the node's generation. An empty node first looks for a later generation, because its configuration
/// may name a backend that the cluster has left; so does a node whose backend does not start.
pub(crate) async fn start(log: &MetadataLog) -> Result<(), StartError> {
    if log.position().cluster.is_none() {
        return match discovery::once(log).await {
            Some(successor) => enter(log, successor).await,
            None => start_backend(log).await,
        };
    }
    let Err(error) = start_backend(log).await else { return Ok(()) };
    enter(log, discovery::once(log).await.ok_or(error)?).await
}

/// Runs until the backend is shut down or the node fails.
pub(super) async fn run(log: &MetadataLog, store: mpsc::Sender<ToStore>) {
    loop {
        let found = tokio::select! { biased;
            never = announce_leaders(log) => never,
            end = read(log, &store) => Err(end),
            successor = discovery::watch(log) => Ok(successor),
        };
        log.current.announce_no_leader();
        let successor = match found {
            Ok(successor) => successor,
            Err(LogEnd::Barrier(record)) => Successor { record, origin: None },
            Err(LogEnd::Stopped) => return,
            // The failure of a backend that the cluster has left is harmless.
            Err(LogEnd::Failed(reason)) => match discovery::once(log).await {
                Some(successor) => successor,
                None => {
                    applier::write_last(log, &store).await;
                    return log.node.fail(&reason);
                }
            },
        };
        if let Err(error) = enter(log, successor).await {
            return log.node.fail(&error.to_string());
        }
    }
}

/// Never returns. No controller becomes active before the first round of discovery, or in a log without its first image.
async fn announce_leaders<T>(log: &MetadataLog) -> T {
    // `log` has both senders.
    let _ = log.has_discovered.subscribe().wait_for(|has_discovered| *has_discovered).await;
    let _ = log.node.applied().wait_for(|_| log.has_adopted()).await;
    log.current.announce_leaders().await;
    pending().await
}

/// Reads the log of the current generation to its end. Cancel safe.
async fn read(log: &MetadataLog, store: &mpsc::Sender<ToStore>) -> LogEnd {
    let record = log.current.record();
    let Some(backend) = log.current.backends.find(record.as_ref().map(|record| record.id)) else {
        return pending().await;
    };
    let Some(record) = record.filter(|_| !log.has_adopted()) else {
        return applier::run(log, store).await;
    };
    let new_log = NewLog { log, record: &record, backend: &backend, progress: &log.adoption };
    let Adopted { image, is_first } = match new_log.adopt().await {
        Ok(adopted) => adopted,
        Err(end) => return end,
    };
    tracing::info!(generation = record.number, index = %image.index, "metadata read from the new log");
    let own = log.node.image_arc();
    if !is_first || record.follows_loss() || !record::continues(&record, &own) {
        log.request_ids.skip_to(image.index);
    }
    log.node.publish(adoption::share(image, &own));
    drop(own);
    applier::run_after_adoption(log, store).await
}

async fn enter(log: &MetadataLog, Successor { record, origin }: Successor) -> Result<(), StartError> {
    let own = log.position();
    own.check_admission(&record).map_err(StartError::Foreign)?;
    tracing::info!(
        generation = record.number,
        backend = record.backend,
        "entering a new generation of the metadata log"
    );
    if own.precedes_loss(&record) {
        log.current.backends.retain(|_| false).await;
        durable_record::write(log, &record).await.map_err(StartError::Storage)?;
    }
    log.current.enter(record.clone());
    if let Some(origin) = origin {
        log.request_ids.skip_to(origin.index);
        log.node.publish(adoption::share(origin, &log.node.image()));
    }
    // The source keeps running for the nodes that have not read its barrier.
    let image = log.node.image_arc();
    let source =
        record::continues(&record, &image).then(|| image.generation.as_ref().map(|source| source.id));
    log.current
        .backends
        .retain(|generation| generation == Some(record.id) || Some(generation) == source)
        .await;
    start_backend(log).await
}

async fn start_backend(log: &MetadataLog) -> Result<(), StartError> {
    log.is_in_recovery.store(false, Ordering::Relaxed);
    let resume = if log.has_adopted() { resume(log) } else { Resume::default() };
    log.current.backends.start(log.current.record(), resume).await.map(drop)
}

fn resume(log: &MetadataLog) -> Resume {
    let image = log.node.image();
    let log_id = (image.log_id != LogId::default()).then_some(image.log_id).or(log.run.previous.log_id());
    Resume {
        log_id,
        applied: image.base().backend_index(image.index).unwrap_or_default(),
        chain: image.chain,
    }
}
