//! SwitchBackend (key 32005): begins, cancels or finalizes a switch of the consensus backend. The response does not wait for
//! the steps of [`switch_driver`](super::switch_driver): clients follow them with DescribeQuorum.

use std::collections::BTreeSet;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    generations::{SwitchAction, SwitchBackendRequest, SwitchBackendResponse},
};

use super::{
    client_request::{ClientRequest, Plan},
    controllers,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, RequestContext},
};
use crate::{
    controller::{
        RequestError,
        switch::{SwitchPlanner, plan_cancellation, plan_finalization},
    },
    ids::{LogIndex, NodeId},
    metadata::{
        Image, generation,
        switch::{Switch, SwitchMode, SwitchStep, describe_request},
        version::MetadataVersion,
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::SWITCH_BACKEND,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<SwitchBackendRequest>(),
};

impl Forwarded for SwitchBackendRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Generations);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        request.respond(match request.action {
            SwitchAction::Switch => switch(client, request, SwitchMode::Normal).await,
            SwitchAction::DryRun => switch(client, request, SwitchMode::DryRun).await,
            SwitchAction::PrepareOnly => switch(client, request, SwitchMode::PrepareOnly).await,
            SwitchAction::Cancel => apply(client, plan_cancellation).await,
            SwitchAction::Finalize => {
                let entered = nodes_in_generation(client.context).await;
                apply(client, |image| plan_finalization(image, &entered, &request.nodes)).await
            }
        })
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        SwitchBackendResponse::failed(error.code, &error.message)
    }
}

type Served = Result<(LogIndex, SwitchBackendResponse), RequestError>;

async fn switch(client: &ClientRequest<'_>, request: &SwitchBackendRequest, mode: SwitchMode) -> Served {
    let RequestContext { server, controller, image } = client.context;
    SwitchPlanner::check(image, &request.backend)?;
    let planner = SwitchPlanner {
        backend: &request.backend,
        kind: server.log.backend_kind(&request.backend).await,
        mode,
        without: &request.nodes,
        timeout_ms: request.timeout_ms,
        id: server.node.runtime.rng.uuid(),
        source_backend: server.log.backend_name(),
        voters: controllers::source_voters(server, controller),
    };
    apply(client, |image| planner.plan(image)).await
}

async fn apply(client: &ClientRequest<'_>, plan: impl Fn(&Image) -> Plan<u64>) -> Served {
    let node = &client.context.server.node;
    let described =
        |image: &Image| plan(image).map(|(number, command)| ((number, describe_request(&command)), command));
    let (index, planned) = client.apply(0, described(&node.image_arc()), described).await?;
    // Without a plan, an earlier attempt has applied the request to the latest switch.
    let (generation, change) = planned.unwrap_or_else(|| (generation::next_number(&node.image()) - 1, None));
    if let Some(change) = change {
        client.audit_change(&change);
    }
    Ok((index, SwitchBackendResponse { generation, ..SwitchBackendResponse::default() }))
}

/// Returns the nodes that have an image of the generation that awaits its finalization.
async fn nodes_in_generation(context: &RequestContext<'_>) -> BTreeSet<NodeId> {
    let adopted = context.image.switch.as_deref().filter(|switch| switch.step == SwitchStep::Adopted);
    let Some(Switch { target, .. }) = adopted else { return BTreeSet::new() };
    let reports = controllers::reports(context.server, &target.voters).await;
    let own_cluster =
        reports.into_values().flatten().filter(|report| report.cluster == target.cluster.as_bytes());
    let voters = own_cluster.map(|report| (NodeId(report.node), report.index));
    let liveness = context.controller.liveness.lock();
    let brokers = liveness.sessions.iter().map(|(node, session)| (*node, session.applied.0));
    voters.chain(brokers).filter(|(_, applied)| *applied > target.base.index).map(|(node, _)| node).collect()
}
