//! Finds a later generation of the metadata log on the other controllers, for a node that its own log does not lead there:
//! it was down or cut off during a switch, it is empty, or the log is lost.

use std::{collections::BTreeSet, future::ready, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt as _, stream::FuturesUnordered};

use super::{MetadataLog, record, remote_node::RemoteNode};
use crate::{
    broker::node::ControllerLocation,
    ids::NodeId,
    metadata::{
        Image,
        generation::Generation,
        report::{NodeReport, Stage},
    },
    runtime::NodeListener,
};

/// Time for a controller to accept a connection and respond, in a round that delays the start or the exit of the node.
const SHORT_ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for all other rounds: enough for a handshake and a login over a slow network.
const ROUND_TIMEOUT: Duration = Duration::from_secs(3);
/// Time without an active controller before each round. Most failovers are over sooner, and cause no request.
const NO_CONTROLLER_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of the requests to absent voters. A majority that returns after a recovery has an active controller of its own.
const ABSENT_VOTERS_INTERVAL: Duration = Duration::from_secs(5);
const IMAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A generation that replaces the current one.
pub(super) struct Successor {
    pub(super) record: Arc<Generation>,
    /// The image at the barrier, if this node lacks it and the new log may still need it.
    pub(super) origin: Option<Arc<Image>>,
}

/// Runs one round over all known controllers.
pub(super) async fn once(log: &MetadataLog) -> Option<Successor> {
    let found = round(log, controllers(log, |_| true), SHORT_ROUND_TIMEOUT).await;
    log.has_discovered.send_replace(true);
    found
}

/// Returns once a later generation is found. Cancel safe.
pub(super) async fn watch(log: &MetadataLog) -> Successor {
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

async fn watch_without_controller(log: &MetadataLog) -> Successor {
    let mut location = log.node.controller_location();
    loop {
        let _ = location.wait_for(|location| *location == ControllerLocation::Unknown).await;
        log.node.runtime.clock.sleep(NO_CONTROLLER_INTERVAL).await;
        let is_unknown = *location.borrow() == ControllerLocation::Unknown;
        if is_unknown && let Some(found) = round(log, controllers(log, |_| true), ROUND_TIMEOUT).await {
            return found;
        }
    }
}

async fn watch_absent_voters(log: &MetadataLog) -> Successor {
    loop {
        log.node.runtime.clock.sleep(ABSENT_VOTERS_INTERVAL).await;
        let status = log.consensus.status();
        let has_problem =
            |node| status.peers.iter().any(|peer| peer.node == Some(node) && peer.problem.is_some());
        let absent = controllers(log, |node| {
            node.is_some_and(|node| !status.voters.contains_key(&node) || has_problem(node))
        });
        if let Some(found) = round(log, absent, ROUND_TIMEOUT).await {
            return found;
        }
    }
}

/// Takes the first later generation that a controller reports. If the cluster has left that one too, it has no active
/// controller, and another round follows.
async fn round(log: &MetadataLog, endpoints: BTreeSet<String>, timeout: Duration) -> Option<Successor> {
    let mut reports = reports(log, endpoints, timeout);
    while let Some((remote, report)) = reports.next().await {
        let own = log.position();
        let Some(record) = report.generation.clone().filter(|record| own.precedes(record)) else {
            // That node has completed its own first round, so that a restart need not wait for a controller that hangs.
            let is_starting = own.cluster.is_some() && !*log.has_discovered.borrow();
            if is_starting && report.controller.is_some() && report.number == own.number {
                return None;
            }
            continue;
        };
        // The other survivors report the lost generation, whose backend must not start.
        let is_alive =
            report.controller.is_some() || (report.stage == Stage::Adopting && record.follows_loss());
        if log.stage() == Stage::Recovery && !is_alive {
            continue;
        }
        // A controller stops reading the source only with the origin, so that the loss of one node cannot block the adoption.
        let needs_origin =
            log.node.config.roles.controller && !record.follows_loss() && has_origin(&report, &record);
        let origin = if needs_origin { fetch_from(&remote, &record).await } else { None };
        if origin.is_some() || !needs_origin {
            return Some(Successor { record: Arc::new(record), origin });
        }
    }
    None
}

/// Fetches the image with which a generation begins from any controller that has it.
pub(super) async fn fetch_origin(log: &MetadataLog, record: &Generation) -> Option<Arc<Image>> {
    let mut reports = reports(log, controllers(log, |_| true), ROUND_TIMEOUT);
    while let Some((remote, report)) = reports.next().await {
        if has_origin(&report, record)
            && let Some(origin) = fetch_from(&remote, record).await
        {
            return Some(origin);
        }
    }
    None
}

fn has_origin(report: &NodeReport, record: &Generation) -> bool {
    record.origin.is_some_and(|origin| origin.index.0 == report.index)
}

async fn fetch_from(remote: &RemoteNode, record: &Generation) -> Option<Arc<Image>> {
    let fetched = remote.image(IMAGE_TIMEOUT).await;
    let image = fetched
        .inspect_err(|error| tracing::warn!(%error, "the metadata image of a controller was not fetched"));
    image.ok().filter(|image| record::continues(record, image))
}

/// The reports of the controllers that respond in time, the fastest first.
fn reports(
    log: &MetadataLog,
    endpoints: BTreeSet<String>,
    timeout: Duration,
) -> impl Stream<Item = (RemoteNode, NodeReport)> + Unpin {
    let requests = endpoints.into_iter().map(|endpoint| async move {
        let response = request_report(log, &endpoint, timeout).await;
        response
            .inspect_err(|error| tracing::debug!(%endpoint, %error, "the controller's generation is unknown"))
            .ok()
    });
    requests.collect::<FuturesUnordered<_>>().filter_map(ready)
}

/// Connects to a controller listener and requests the node's report. `timeout` includes the lookup of the host name.
pub(super) async fn request_report(
    log: &MetadataLog,
    endpoint: &str,
    timeout: Duration,
) -> Result<(RemoteNode, NodeReport), String> {
    let runtime = &log.node.runtime;
    let request = async {
        let remote = RemoteNode::connect(runtime, NodeListener::Controller, endpoint, timeout).await?;
        remote.report(timeout).await.map(|report| (remote, report))
    };
    let response = runtime.clock.timeout(timeout, request).await;
    response.map_err(|_| format!("request to {endpoint} timed out"))?.map_err(|error| error.to_string())
}

/// The listeners of the other controllers in the configuration, the record, the backend and the image. Bootstrap servers
/// have no id.
fn controllers(log: &MetadataLog, is_wanted: impl Fn(Option<NodeId>) -> bool) -> BTreeSet<String> {
    let Some(source) = log.current.backends.source() else { return BTreeSet::new() };
    let recorded = log.current.record().map(|record| record.voters.clone()).unwrap_or_default();
    let voters =
        [log.node.config.voters.clone(), recorded, log.controller_listeners(log.consensus.status().voters)];
    let active = log
        .node
        .image()
        .controller
        .as_ref()
        .map(|active| (active.node, format!("{}:{}", active.host, active.port)));
    let known = voters.into_iter().flatten().chain(active).map(|(node, endpoint)| (Some(node), endpoint));
    let all = known.chain(source.bootstrap_servers().into_iter().map(|endpoint| (None, endpoint)));
    all.filter(|(node, _)| *node != Some(log.node.id()) && is_wanted(*node))
        .map(|(_, endpoint)| endpoint)
        .collect()
}
