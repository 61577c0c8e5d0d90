//! Follows the switch in the image with the backend that runs beside the current one: starts the target, and removes the
//! source or the target at the end. No failure of that backend fails the node.

use std::{
    future::pending,
    ops::Range,
    sync::{Arc, OnceLock},
};

use quorate_consensus::Resume;
use uuid::Uuid;

use super::{
    MetadataLog,
    applier::LogEnd,
    new_log::{CopyProgress, NewLog},
    record,
    running_backends::Backend,
};
use crate::{
    broker::storage::identity::{generation_file, observer_file},
    metadata::{generation::Generation, switch::SwitchStep},
    runtime::watch,
};

/// The state of this node's preparation of a switch.
pub(super) struct Target {
    pub(super) record: Arc<Generation>,
    pub(super) progress: watch::Sender<CopyProgress>,
    pub(super) failure: OnceLock<String>,
}

/// The work that follows from an image alone, so that a node may miss any step of any switch.
#[derive(PartialEq, Eq)]
struct Plan {
    /// The id of the target that this node prepares.
    target: Option<Uuid>,
    /// The generations whose files are not needed any more: finalized sources, and the targets of cancelled switches.
    obsolete: [Range<u64>; 2],
}

/// Runs until it is dropped.
pub(super) async fn run(log: &MetadataLog) {
    loop {
        let plan = Plan::of(log);
        let mut started = None;
        if let Some(plan) = &plan {
            remove_obsolete(log, plan).await;
            started = start_target(log, plan).await;
        }
        let rehearsal = async {
            if let Some((target, backend)) = &started {
                rehearse(log, target, backend).await;
            }
            pending().await
        };
        let (mut applied, mut stored) = (log.node.applied(), log.node.generation());
        tokio::select! { biased;
            _ = applied.wait_for(|_| Plan::of(log) != plan) => {}
            _ = stored.changed() => {}
            () = rehearsal => {}
        }
        *log.target.lock() = None;
    }
}

impl Plan {
    /// `None` without a switch, and from its barrier until it is finalized.
    fn of(log: &MetadataLog) -> Option<Self> {
        let image = log.node.image();
        let switch =
            image.switch.as_ref().filter(|switch| switch.step.is_preparing() || switch.step.is_over())?;
        if !log.has_adopted() || log.current.backend().is_none() {
            return None;
        }
        let (number, target) = (image.bootstrap?.generation, &switch.target);
        // Until the record is on the disk, the next start may need the source. The files of a lost log are kept.
        let is_stored = record::contains(log.node.generation.borrow().as_deref(), &image);
        let follows_switch = image.generation.as_ref().is_some_and(|own| !own.follows_loss());
        let sources = 1..if is_stored && follows_switch { number } else { 1 };
        let is_given_up = matches!(switch.step, SwitchStep::Cancelled | SwitchStep::Rehearsed);
        let targets = number + 1..target.number + u64::from(is_given_up);
        let is_voter = log.node.config.roles.controller && target.voters.contains_key(&log.node.id());
        Some(Self {
            target: (is_voter && switch.step.is_preparing()).then_some(target.id),
            obsolete: [sources, targets],
        })
    }

    fn is_current(&self, log: &MetadataLog) -> bool {
        Self::of(log).as_ref() == Some(self)
    }
}

async fn remove_obsolete(log: &MetadataLog, plan: &Plan) {
    let backends = &log.current.backends;
    let current = log.current.record().map(|record| record.id);
    // The node may enter another generation during the wait for the lock, and then needs both backends.
    let is_current =
        |generation| generation == current || generation == log.current.record().map(|record| record.id);
    backends
        .retain(|generation| is_current(generation) || (generation.is_some() && generation == plan.target))
        .await;
    for numbers in plan.obsolete.clone().into_iter().filter(|numbers| !numbers.is_empty()) {
        let Some(source) = backends.source().cloned() else { return };
        let removed = log.in_directory(move |disk, dir| {
            source.remove(numbers.clone())?;
            observer_file::remove(disk, dir, &numbers)
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "the files of an unused consensus backend were not removed: the next start tries again");
        }
    }
}

async fn start_target(log: &MetadataLog, plan: &Plan) -> Option<(Arc<Target>, Arc<Backend>)> {
    let switch = log
        .node
        .image()
        .switch
        .clone()
        .filter(|switch| Some(switch.target.id) == plan.target && plan.is_current(log))?;
    let record = Arc::new(switch.target.clone());
    tracing::info!(generation = record.number, backend = record.backend, "starting the target of a switch");
    let target = Arc::new(Target { record, progress: watch::Sender::default(), failure: OnceLock::new() });
    *log.target.lock() = Some(target.clone());
    let started = log.current.backends.start(Some(target.record.clone()), Resume::default()).await;
    let backend = started.inspect_err(|error| target.fail(error.to_string())).ok()?;
    Some((target, backend))
}

async fn rehearse(log: &MetadataLog, target: &Target, backend: &Backend) {
    let record = target.record.clone();
    if let Err(error) = log.in_directory(move |disk, dir| generation_file::probe(disk, dir, &record)).await {
        return target.fail(format!("{} is not writable: {error}", log.node.config.metadata_dir.display()));
    }
    let new_log = NewLog { log, record: &target.record, backend, progress: &target.progress };
    // An adoption means that this node has yet to read the barrier.
    if let Err(LogEnd::Failed(reason)) = new_log.adopt().await {
        target.fail(reason);
    }
}

impl Target {
    fn fail(&self, reason: String) {
        tracing::warn!(generation = self.record.number, %reason, "the target of the switch has failed");
        self.failure.get_or_init(|| reason);
    }
}
