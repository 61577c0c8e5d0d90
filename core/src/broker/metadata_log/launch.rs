//! Decides when a node starts the backend of its [prepared](super::prepared) generation.
//!
//! The reports of the other controllers show whether the old log is in use. Those that do not report may have used it since the
//! command ran, so the node gives them time to start, and gives up a generation that has waited long enough for that.

use std::time::Duration;

use futures_util::future::join_all;

use super::{
    MetadataLog,
    controllers::REQUEST_TIMEOUT,
    discovery::{RegistryRead, Step},
    prepared::{self, Verdict},
    publication,
};
use crate::{
    ids::NodeId,
    metadata::{generation::Generation, report::Description},
};

/// Time for an absent majority to report, because the nodes of a site that has had a power cut do not start at once.
const ABSENT_MAJORITY_WAIT: Duration = Duration::from_secs(5);
/// Time for a controller that accepts connections to report. It may replay its WAL, or hang for good.
const SILENT_CONTROLLER_WAIT: Duration = Duration::from_secs(30);
/// The age at which a generation without the majority of the controllers is abandoned.
const AGE_MAX: Duration = Duration::from_mins(15);

pub(super) async fn decide(
    log: &MetadataLog,
    own: &Generation,
    nodes: &[Description],
    registry: &RegistryRead,
) -> Option<Step> {
    let found = registry.as_ref().ok().and_then(Option::as_ref);
    let (registered, is_running) = (found.map(|(_, registered)| registered), log.current.backend().is_some());
    let mut verdict = prepared::judge(own, nodes, registered);
    if verdict == Verdict::Start && !is_running && !prepared::has_begun(own, nodes, registered) {
        verdict = judge_missing(log, own, nodes, registry).await;
    }
    let started = match (verdict, registry) {
        (Verdict::Abandon(reason), _) => return Some(Step::Abandon(reason)),
        _ if is_running => return None,
        (Verdict::Wait(reason), _) => Err(reason),
        (Verdict::Start, Err(problem)) => Err(problem.clone()),
        (Verdict::Start, Ok(Some((store, registered)))) => {
            publication::claim(&**store, registered, own).await
        }
        (Verdict::Start, Ok(None)) => Ok(()),
    };
    let problem = started.err();
    log.adoption.send_modify(|progress| progress.problem.clone_from(&problem));
    problem.is_none().then_some(Step::StartBackend)
}

/// Decides about the configured controllers that have sent no report.
async fn judge_missing(
    log: &MetadataLog,
    own: &Generation,
    nodes: &[Description],
    registry: &RegistryRead,
) -> Verdict {
    let (runtime, voters) = (&log.node.runtime, &log.node.config.voters);
    let is_missing =
        |node: &NodeId| *node != log.node.id() && nodes.iter().all(|one| one.report.node != node.0);
    let is_absent = |node: &&NodeId| own.loss.as_ref().is_some_and(|loss| loss.absent.contains(node));
    let lacks_majority = voters.keys().filter(is_absent).count() * 2 > voters.len();
    let Some((created_ms, waited)) = log.succession.lock().age(runtime.clock.now()) else {
        return Verdict::Start;
    };
    // A registry drops the generation as soon as the old log in its store is used.
    let is_outdated = Duration::from_millis(runtime.clock.wall_ms().abs_diff(created_ms)) > AGE_MAX + waited;
    if lacks_majority && is_outdated && matches!(registry, Ok(None)) {
        let minutes = AGE_MAX.as_secs() / 60;
        return Verdict::Abandon(format!(
            "it was prepared more than {minutes} minutes before this start, and the absent controllers may have run since. \
             Repeat the command if they are lost"
        ));
    }
    if lacks_majority && waited < ABSENT_MAJORITY_WAIT {
        return Verdict::Wait("the absent controllers may be starting".to_owned());
    }
    let missing = voters.iter().filter(|(node, _)| waited < SILENT_CONTROLLER_WAIT && is_missing(node));
    let probes = missing.map(async |(node, endpoint)| {
        let probe = runtime.network.connect_within(endpoint, &runtime.clock, REQUEST_TIMEOUT).await;
        matches!(probe, Ok(Ok(_))).then_some(node)
    });
    match join_all(probes).await.into_iter().flatten().next() {
        Some(node) => Verdict::Wait(format!("node {node} accepts connections, and sends no report")),
        None => Verdict::Start,
    }
}
