//! Leads a node from one generation of the metadata log to the next. This task is the only writer of the node's image.
//!
//! ```text
//!   enter ──► read the first image ──► apply entries ──► barrier ──► enter ──► …
//!     ▲              └───────────────────────┴── discovery ──┐
//!     └──────────────────────────────────────────────────────┘
//! ```
//! A switch is decided by the barrier in the source, so a node enters the target without a write. After a crash it starts
//! the source again, unless its disk has the origin, or a record or image from after the adoption. A lost log has no barrier:
//! there the node writes each step first, so that it never votes in the old log again. See [`succession`].

use std::{future::pending, sync::Arc};

use quorate_consensus::{LogId, Resume, StartError};
use tokio::sync::mpsc;

use super::{
    MetadataLog,
    applier::{self, LogEnd, ToStore},
    discovery::{self, Step, Successor},
    durable_record,
    new_log::{Adopted, NewLog},
    prepared::Prepared,
    record::{self, Position},
    succession,
};
use crate::{
    broker::node::ControllerLocation,
    metadata::{adoption, generation::Generation},
};

/// Starts the backend of the node's generation, unless that is prepared.
pub(crate) async fn start(log: &MetadataLog) -> Result<(), StartError> {
    match proceed(log, None).await {
        Err(error) if log.recovery.is_requested => {
            log.recovery.wait(&error.to_string());
            Ok(())
        }
        started => started,
    }
}

/// Runs until the backend is shut down or the node fails.
pub(super) async fn run(log: &MetadataLog, store: mpsc::Sender<ToStore>) {
    loop {
        let found = tokio::select! { biased;
            never = announce_leaders(log) => never,
            never = leave_recovery(log) => never,
            end = read(log, &store) => Err(end),
            step = discovery::watch(log) => Ok(step),
        };
        log.current.announce_no_leader();
        let step = match found {
            Ok(step) => step,
            Err(LogEnd::Barrier(record)) => Step::Enter(Successor { record, origin: None }),
            Err(LogEnd::Stopped) => return,
            // The failure of a backend that the cluster has left is harmless.
            Err(LogEnd::Failed(reason)) => match discovery::once(log).await {
                Some(step) => step,
                None if log.recovery.is_requested => {
                    wait_for_recovery(log, &reason).await;
                    continue;
                }
                None => {
                    applier::write_last(log, &store).await;
                    return log.node.fail(&reason);
                }
            },
        };
        let was_superseded = log.succession.lock().superseded_by.is_some();
        let Err(error) = proceed(log, Some(step)).await else { continue };
        // A broker that is superseded while it runs may lead partitions.
        let may_serve = !was_superseded && log.succession.lock().superseded_by.is_some();
        if may_serve || !log.recovery.is_requested {
            return log.node.fail(&error.to_string());
        }
        log.recovery.wait(&error.to_string());
    }
}

/// Never returns. No controller becomes active before the first round of discovery, or in a log without its first image.
async fn announce_leaders<T>(log: &MetadataLog) -> T {
    // `log` has the senders.
    let _ = log.has_discovered.subscribe().wait_for(|has_discovered| *has_discovered).await;
    let _ = log.has_read_registry.subscribe().wait_for(|has_read| *has_read).await;
    let _ = log.node.applied().wait_for(|_| log.has_adopted()).await;
    log.current.announce_leaders().await;
    pending().await
}

/// Never returns. An active controller shows that the log is not lost.
async fn leave_recovery<T>(log: &MetadataLog) -> T {
    if log.recovery.is_waiting() && log.current.backend().is_some() {
        let _ = log.node.controller_location().wait_for(|known| *known != ControllerLocation::Unknown).await;
        log.recovery.end();
    }
    pending().await
}

/// Keeps a node with `--recovery` running after the failure of its backend.
async fn wait_for_recovery(log: &MetadataLog, reason: &str) {
    if applier::may_store(log)
        && let Err(error) = log.store_if_missing(&log.node.image_arc()).await
    {
        tracing::error!(%error, "the last metadata image was not written");
    }
    log.current.backends.retain(|_| false).await;
    log.recovery.wait(reason);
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
    if let Some(adopted) = image.generation.as_ref().filter(|_| record.follows_loss())
        && settle(log, adopted).await.is_err()
    {
        return LogEnd::Stopped;
    }
    tracing::info!(generation = record.number, index = %image.index, "metadata read from the new log");
    let own = log.node.image_arc();
    if !is_first || record.follows_loss() || !record::continues(&record, &own) {
        log.request_ids.skip_to(image.index);
    }
    log.node.publish(adoption::share(image, &own));
    drop(own);
    applier::run_after_adoption(log, store).await
}

/// Takes a step, or without one starts in the node's own generation.
async fn proceed(log: &MetadataLog, mut step: Option<Step>) -> Result<(), StartError> {
    loop {
        let has_abandoned = match step {
            Some(Step::Enter(successor)) => return enter(log, successor).await,
            Some(Step::Prepare(record)) => return prepare(log, record).await,
            Some(Step::StartBackend) => return start_backend(log).await,
            Some(Step::Abandon(reason)) => abandon(log, &reason).await.map(|()| true)?,
            Some(Step::Halt(reason)) => {
                log.current.backends.retain(|_| false).await;
                return Err(StartError::Foreign(reason));
            }
            None => false,
        };
        step = start_own(log, has_abandoned).await?;
        if step.is_none() {
            return Ok(());
        }
    }
}

/// Returns the step that replaces the start of the node's own backend. An empty node first looks for one, because its
/// configuration may name a backend that the cluster has left; so does a node whose backend does not start.
async fn start_own(log: &MetadataLog, has_abandoned: bool) -> Result<Option<Step>, StartError> {
    let own = log.position();
    if own.prepared.is_some() {
        return Ok(None);
    }
    // A node that waits for a recovery keeps running, and looks for its step while it responds to the command.
    let may_wait = log.recovery.is_requested;
    if (has_abandoned || (!may_wait && (own.cluster.is_none() || own.superseded_by.is_some())))
        && let Some(step) = discovery::once(log).await
    {
        return Ok(Some(step));
    }
    if let Some(superseding) = &own.superseded_by {
        return Err(StartError::Foreign(record::rejection(superseding, "without this node")));
    }
    // Its backend might bootstrap another cluster.
    if may_wait && log.node.image().bootstrap.is_none() {
        return Ok(None);
    }
    if has_abandoned {
        // A rival waits until this node reports its log again.
        log.has_discovered.send_replace(false);
    }
    match start_backend(log).await {
        Err(error) if !may_wait => discovery::once(log).await.map(Some).ok_or(error),
        started => started.map(|()| None),
    }
}

async fn enter(log: &MetadataLog, Successor { record, origin }: Successor) -> Result<(), StartError> {
    let own = log.position();
    if let Err(rejection) = own.check_admission(&record) {
        supersede(log, record).await;
        return Err(StartError::Foreign(rejection));
    }
    tracing::info!(
        generation = record.number,
        backend = record.backend,
        "entering a new generation of the metadata log"
    );
    if own.precedes_loss(&record) || own.prepared.is_some() || own.superseded_by.is_some() {
        log.current.backends.retain(|_| false).await;
        settle(log, &record).await.map_err(StartError::Storage)?;
    }
    log.current.enter(Some(record.clone()));
    // The record is from the registry, or from a node or a barrier that is ahead of it.
    log.has_read_registry.send_replace(true);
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
    log.recovery.end();
    start_backend(log).await
}

/// Makes the step into a generation after a loss permanent. It cannot be abandoned from the first poll on.
async fn settle(log: &MetadataLog, record: &Arc<Generation>) -> Result<(), String> {
    *log.succession.lock() = succession::Succession::default();
    durable_record::write(log, record).await?;
    if let Err(error) = log.in_directory(succession::remove_all).await {
        tracing::warn!(%error, "the files of the recovery were not removed: they have no effect");
    }
    Ok(())
}

/// Stops the old log for good. The node exits even if its disk cannot record that.
async fn supersede(log: &MetadataLog, record: Arc<Generation>) {
    log.succession.lock().superseded_by = Some(record.clone());
    if let Err(error) =
        log.in_directory(move |disk, dir| succession::store_superseding(disk, dir, &record)).await
    {
        tracing::error!(%error, "the end of this node's generation was not recorded: do not start the node again before 'quorate consensus rejoin'");
    }
}

/// Leaves the old log for a generation that another node has prepared.
async fn prepare(log: &MetadataLog, record: Arc<Generation>) -> Result<(), StartError> {
    tracing::info!(generation = record.number, backend = record.backend, "following a prepared generation");
    log.current.backends.retain(|_| false).await;
    let prepared =
        Prepared { record: record.clone(), origin: None, created_ms: log.node.runtime.clock.wall_ms() };
    durable_record::write_prepared(log, &prepared).await.map_err(StartError::Storage)?;
    log.succession.lock().set_prepared(Some(prepared));
    log.current.enter(Some(record));
    log.recovery.end();
    log.has_discovered.send_replace(false);
    Ok(())
}

/// Returns to the state in which the node would start without its prepared generation.
async fn abandon(log: &MetadataLog, reason: &str) -> Result<(), StartError> {
    let Position { record, prepared: Some(prepared), .. } = log.position() else { return Ok(()) };
    tracing::warn!("the prepared generation {} is not used: {reason}", prepared.number);
    log.current.backends.retain(|_| false).await;
    log.in_directory(succession::remove_prepared)
        .await
        .map_err(|error| StartError::Storage(error.to_string()))?;
    log.abandoned.lock().insert(prepared.id);
    log.has_discovered.send_replace(false);
    log.succession.lock().set_prepared(None);
    log.current.enter(record);
    if log.recovery.is_requested {
        log.recovery.wait(&format!("generation {} is abandoned: {reason}", prepared.number));
    }
    Ok(())
}

async fn start_backend(log: &MetadataLog) -> Result<(), StartError> {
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
