//! Finds a node's next step on the other controllers and in the [registry](super::registry), if its own log does not lead there:
//! it was down or cut off during a switch, it is empty, or the log is lost.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::StreamExt as _;

use super::{
    MetadataLog,
    controllers::{self, REQUEST_TIMEOUT},
    launch,
    prepared::{self, Verdict},
    record,
    registry::{Registered, Registry},
    remote_node::RemoteNode,
};
use crate::{
    broker::node::ControllerLocation,
    ids::NodeId,
    metadata::{
        Image,
        generation::Generation,
        report::{Description, NodeReport},
    },
};

/// Replaces [`REQUEST_TIMEOUT`] in a round that delays the start or the exit of the node.
const SHORT_ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Time without an active controller before each round. Most failovers are over sooner, and cause no request.
const NO_CONTROLLER_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the requests to absent voters. A majority that returns after a recovery has an active controller of its own.
const ABSENT_VOTERS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) enum Step {
    Enter(Successor),
    /// Follow a generation that is prepared elsewhere.
    Prepare(Arc<Generation>),
    /// Start the backend of the current generation, which is prepared or was thought lost.
    StartBackend,
    /// Give up the prepared generation, for this reason.
    Abandon(String),
    /// Stop the backend, for this reason: the store has lost entries of its log.
    Halt(String),
}

/// A generation that has served, and replaces the current one.
pub(super) struct Successor {
    pub(super) record: Arc<Generation>,
    /// The image at the barrier, if this node lacks it and the new log may still need it.
    pub(super) origin: Option<Arc<Image>>,
}

/// A registry with its content; `None` if the backend has none.
pub(super) type RegistryRead = Result<Option<(Arc<dyn Registry>, Registered)>, String>;

/// Runs one round over all known controllers.
pub(super) async fn once(log: &MetadataLog) -> Option<Step> {
    let is_prepared = log.succession.lock().prepared.is_some();
    let timeout = if is_prepared { REQUEST_TIMEOUT } else { SHORT_ROUND_TIMEOUT };
    let found = round(log, controllers::endpoints(log, |_| true), timeout).await;
    log.has_discovered.send_replace(true);
    found
}

/// Returns once the node has a step to take. Cancel safe.
pub(super) async fn watch(log: &MetadataLog) -> Step {
    if log.current.backends.source().is_none() {
        return std::future::pending().await;
    }
    let has_discovered = *log.has_discovered.borrow();
    if !has_discovered && let Some(found) = once(log).await {
        return found;
    }
    tokio::select! { biased;
        found = watch_without_controller(log) => found,
        found = watch_absent_voters(log), if log.node.config.roles.controller => found,
    }
}

async fn watch_without_controller(log: &MetadataLog) -> Step {
    let mut location = log.node.controller_location();
    loop {
        let _ = location.wait_for(|location| *location == ControllerLocation::Unknown).await;
        log.node.runtime.clock.sleep(NO_CONTROLLER_INTERVAL).await;
        let is_unknown = *location.borrow() == ControllerLocation::Unknown;
        if is_unknown
            && let Some(found) = round(log, controllers::endpoints(log, |_| true), REQUEST_TIMEOUT).await
        {
            return found;
        }
    }
}

async fn watch_absent_voters(log: &MetadataLog) -> Step {
    loop {
        log.node.runtime.clock.sleep(ABSENT_VOTERS_INTERVAL).await;
        let (status, is_known) = (log.consensus.status(), has_controller(log));
        let has_problem =
            |node| status.peers.iter().any(|peer| peer.node == Some(node) && peer.problem.is_some());
        let absent = controllers::endpoints(log, |node| {
            !is_known || node.is_some_and(|node| !status.voters.contains_key(&node) || has_problem(node))
        });
        if let Some(found) = round(log, absent, REQUEST_TIMEOUT).await {
            return found;
        }
    }
}

/// Takes the first later generation that a controller reports. If the cluster has left that one too, it has no active
/// controller, and another round follows.
async fn round(log: &MetadataLog, endpoints: BTreeSet<String>, timeout: Duration) -> Option<Step> {
    let (mut described, mut nodes) = (controllers::describe(log, endpoints, timeout), Vec::new());
    let mut reading = std::pin::pin!(read_registry(log, timeout));
    let mut registry = None;
    loop {
        let next = tokio::select! { biased;
            read = &mut reading, if registry.is_none() => {
                registry = Some(read);
                continue;
            }
            next = described.next() => next,
        };
        let Some((remote, node)) = next else { break };
        if is_confirmed(log, &node.report) {
            log.has_read_registry.send_replace(true);
            return None;
        }
        if let Some(step) = follow(log, &remote, &node.report).await {
            return Some(step);
        }
        nodes.push(node);
    }
    let registry = match registry {
        Some(read) => read,
        None => reading.await,
    };
    let own = log.position();
    let registered = registry.as_ref().ok().and_then(Option::as_ref).map(|(_, registered)| registered);
    let started = registered.and_then(|registered| registered.started.as_ref());
    if let Some(started) = started.filter(|started| own.precedes(started)) {
        return Some(Step::Enter(Successor { record: Arc::new(started.clone()), origin: None }));
    }
    note_rival(log, &nodes, started);
    let step = match &own.prepared {
        Some(prepared) => launch::decide(log, prepared, &nodes, &registry).await,
        None => match (find_prepared(log, &nodes, registered), &registry) {
            (Some(record), _) => Some(Step::Prepare(record)),
            (None, Ok(Some((store, registered)))) => compare_store(log, &**store, registered, timeout).await,
            (None, _) => None,
        },
    };
    if registry.is_ok() {
        log.has_read_registry.send_replace(true);
    }
    step
}

/// Stops a log that a recovery has found incomplete, and starts one that was only thought lost.
async fn compare_store(
    log: &MetadataLog,
    store: &dyn Registry,
    registered: &Registered,
    timeout: Duration,
) -> Option<Step> {
    let (image, is_running) = (log.node.image_arc(), log.current.backend().is_some());
    // Before the adoption, the image is that of another backend's log.
    if let Some(waiting) = registered.recovery_of(&image).filter(|_| log.has_adopted()) {
        let reason = format!(
            "{} has lost entries of the metadata log, and generation {} is prepared there without this node: run 'quorate \
             consensus accept-restore FILE' here too (FILE is this node's configuration), or start the nodes on which it is prepared",
            waiting.backend, waiting.number
        );
        return is_running.then_some(Step::Halt(reason));
    }
    let is_waiting =
        log.recovery.is_waiting() && !is_running && log.succession.lock().superseded_by.is_none();
    // A node that has rejoined has the record, and no image.
    let has_rejoined = image.bootstrap.is_none()
        && registered
            .started
            .as_ref()
            .zip(log.current.record())
            .is_some_and(|(started, own)| started.id == own.id);
    let has_log = is_waiting
        && (has_rejoined
            || log.node.runtime.clock.timeout(timeout, store.has_log(&image)).await == Ok(Ok(true)));
    has_log.then_some(Step::StartBackend)
}

async fn read_registry(log: &MetadataLog, timeout: Duration) -> RegistryRead {
    let Some(registry) = log.registry().await? else { return Ok(None) };
    let read = log.node.runtime.clock.timeout(timeout, registry.read()).await;
    let registered = read.map_err(|_| format!("{} does not respond", log.backend_name()))??;
    Ok(Some((registry, registered)))
}

/// That node has completed its own first round, so that a restart need not wait for a controller that hangs.
fn is_confirmed(log: &MetadataLog, report: &NodeReport) -> bool {
    let own = log.position();
    let is_starting = own.cluster.is_some() && !*log.has_discovered.borrow();
    is_starting && log.current.backend().is_some() && own.prepared.is_none() && own.runs_on(report)
}

/// Returns the step into the generation of another node, if that has served.
async fn follow(log: &MetadataLog, remote: &RemoteNode, report: &NodeReport) -> Option<Step> {
    let own = log.position();
    let is_waiting = log.recovery.is_waiting() && log.current.backend().is_none();
    let later = report.generation.clone().filter(|record| record::has_served(record) && own.precedes(record));
    let Some(record) = later else {
        let is_empty = log.node.image().bootstrap.is_none() && own.superseded_by.is_none();
        return (is_waiting && is_empty && own.runs_on(report)).then_some(Step::StartBackend);
    };
    // The other survivors report the lost generation, whose backend must not start.
    if is_waiting && report.controller.is_none() && own.check_admission(&record).is_ok() {
        return None;
    }
    // A controller stops reading the source only with the origin, so that the loss of one node cannot block the adoption.
    let needs_origin = log.node.config.roles.controller
        && !record.follows_loss()
        && controllers::has_origin(report, &record);
    let origin = if needs_origin { Some(controllers::fetch_from(remote, &record).await?) } else { None };
    Some(Step::Enter(Successor { record: Arc::new(record), origin }))
}

/// Returns the prepared generation that needs this controller, or that its registry holds.
fn find_prepared(
    log: &MetadataLog,
    nodes: &[Description],
    registered: Option<&Registered>,
) -> Option<Arc<Generation>> {
    if !log.node.config.roles.controller || has_controller(log) {
        return None;
    }
    let (own, backend) = (log.position(), log.backend_name());
    let reported = nodes.iter().filter_map(|node| node.report.generation.as_ref());
    let reported =
        reported.filter(|record| !record::has_served(record) && record.voters.contains_key(&own.node));
    let is_followed = |record: &&Generation| {
        let registered = registered.filter(|_| record.backend == backend);
        own.precedes(record)
            && own.check_admission(record).is_ok()
            && !log.abandoned.lock().contains(&record.id)
            && !nodes.iter().any(|node| {
                node.report.controller.is_some() && node.report.cluster == record.cluster.as_bytes()
            })
            && !matches!(prepared::judge(record, nodes, registered), Verdict::Abandon(_))
    };
    let candidates = reported.chain(registered.and_then(Registered::waiting)).filter(is_followed);
    candidates.max_by_key(|record| prepared::priority(record)).cloned().map(Arc::new)
}

/// Records whether another recovery of this cluster has served too. Only the operator can choose between the two.
fn note_rival(log: &MetadataLog, nodes: &[Description], started: Option<&Generation>) {
    let own = log.position();
    let reported = nodes.iter().filter_map(|Description { report, .. }| {
        // A survivor of this node's recovery is about to follow it.
        let record = report.generation.as_ref().filter(|record| record::has_served(record));
        let record = record.filter(|record| {
            !own.record.as_ref().is_some_and(|own| record::has_considered(own, record, NodeId(report.node)))
        })?;
        Some((format!("node {}", report.node), record))
    });
    let mut all = reported.chain(started.map(|record| (log.backend_name(), record)));
    let rival = all.find(|(_, record)| own.is_rival(record)).map(|(place, record)| {
        format!(
            "the cluster is split: {place} has generation {} of another recovery or restore, with other records. Stop the \
             nodes of one of the two: see \"Two recoveries\" in docs/recovery.md",
            record.number
        )
    });
    if let (None, Some(rival)) = (std::mem::replace(&mut *log.rival.lock(), rival.clone()), rival) {
        tracing::error!("{rival}");
    }
}

fn has_controller(log: &MetadataLog) -> bool {
    *log.node.controller_location.borrow() != ControllerLocation::Unknown
}
