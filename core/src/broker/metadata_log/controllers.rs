//! Requests the reports and images of the other controllers.

use std::{collections::BTreeSet, future::ready, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt as _, stream::FuturesUnordered};

use super::{MetadataLog, record, remote_node::RemoteNode};
use crate::{
    ids::NodeId,
    metadata::{
        Image,
        generation::Generation,
        report::{Description, NodeReport},
    },
    runtime::NodeListener,
};

/// Time for a controller to accept a connection and respond: enough for a handshake and a login over a slow network.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const IMAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Finds the image with which a generation begins: on this node, on any controller that has it, or in the registry.
pub(super) async fn fetch_origin(log: &MetadataLog, record: &Generation) -> Option<Arc<Image>> {
    let prepared = log.succession.lock().origin().cloned();
    if let Some(origin) = prepared.filter(|origin| record::continues(record, origin)) {
        return Some(origin);
    }
    let mut nodes = describe(log, endpoints(log, |_| true), REQUEST_TIMEOUT);
    while let Some((remote, Description { report, .. })) = nodes.next().await {
        if has_origin(&report, record)
            && let Some(origin) = fetch_from(&remote, record).await
        {
            return Some(origin);
        }
    }
    let registry = log.registry().await.ok().flatten().filter(|_| record.follows_loss())?;
    registry.origin(record.id).await.ok().filter(|origin| record::continues(record, origin))
}

pub(super) fn has_origin(report: &NodeReport, record: &Generation) -> bool {
    record.origin.is_some_and(|origin| origin.index.0 == report.index)
}

pub(super) async fn fetch_from(remote: &RemoteNode, record: &Generation) -> Option<Arc<Image>> {
    let fetched = remote.image(IMAGE_TIMEOUT).await;
    let image = fetched
        .inspect_err(|error| tracing::warn!(%error, "the metadata image of a controller was not fetched"));
    image.ok().filter(|image| record::continues(record, image))
}

/// The descriptions of the controllers that respond in time, the fastest first.
pub(super) fn describe(
    log: &MetadataLog,
    endpoints: BTreeSet<String>,
    timeout: Duration,
) -> impl Stream<Item = (RemoteNode, Description)> + Unpin {
    let requests = endpoints.into_iter().map(|endpoint| async move {
        let response = describe_one(log, &endpoint, timeout).await;
        response
            .inspect_err(|error| tracing::debug!(%endpoint, %error, "the controller's generation is unknown"))
            .ok()
    });
    requests.collect::<FuturesUnordered<_>>().filter_map(ready)
}

/// Connects to a controller listener and requests the node's description. `timeout` includes the lookup of the host name.
pub(super) async fn describe_one(
    log: &MetadataLog,
    endpoint: &str,
    timeout: Duration,
) -> Result<(RemoteNode, Description), String> {
    let runtime = &log.node.runtime;
    let request = async {
        let remote = RemoteNode::connect(runtime, NodeListener::Controller, endpoint, timeout).await?;
        remote.description(timeout).await.map(|description| (remote, description))
    };
    let response = runtime.clock.timeout(timeout, request).await;
    response.map_err(|_| format!("request to {endpoint} timed out"))?.map_err(|error| error.to_string())
}

/// The listeners of the other controllers in the configuration, the backend, the record and the image. Bootstrap servers
/// have no id. A copy of the disks has recorded those of its original, so a list counts only if it has a known one.
pub(super) fn endpoints(log: &MetadataLog, is_wanted: impl Fn(Option<NodeId>) -> bool) -> BTreeSet<String> {
    let Some(source) = log.current.backends.source() else { return BTreeSet::new() };
    let (node, is_current) = (&log.node, log.node.has_current_image());
    let mut known =
        Vec::from_iter(node.config.voters.iter().map(|(id, endpoint)| (Some(*id), endpoint.clone())));
    known.extend(source.bootstrap_servers().into_iter().map(|endpoint| (None, endpoint)));
    let current = log.controller_listeners(log.consensus.status().voters);
    let first = log.current.record().map(|record| record.voters.clone()).unwrap_or_default();
    // An observer has made this check itself.
    for (voters, is_trusted) in [(current, is_current || !node.config.roles.controller), (first, false)] {
        if is_trusted || known.iter().any(|(_, endpoint)| voters.values().any(|voter| voter == endpoint)) {
            known.extend(voters.into_iter().map(|(id, endpoint)| (Some(id), endpoint)));
        }
    }
    if let Some(active) = node.image().controller.as_ref().filter(|_| is_current) {
        known.push((Some(active.node), format!("{}:{}", active.host, active.port)));
    }
    known.retain(|(id, _)| *id != Some(node.id()) && is_wanted(*id));
    known.into_iter().map(|(_, endpoint)| endpoint).collect()
}
