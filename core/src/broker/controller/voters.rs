//! AddRaftVoter and RemoveRaftVoter (KIP-853): change the voters of the metadata log one at a time, if the backend
//! permits it.

use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::{MembershipChange, MembershipError, Status};
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        self, AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
        WithNulls as _, text,
    },
    errors::ErrorCode,
    newer_bodies,
    primitives::Malformed,
};
use uuid::Uuid;

use super::{
    auto_join::{self, TAG_AUTO_JOIN},
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, RequestContext, not_controller},
};
use crate::{
    controller::{RequestError, switch::check_change_of_voters},
    ids::{NodeId, base64_id},
    metadata::Image,
};

pub(super) const ADD_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ADD_RAFT_VOTER,
    versions: 0..=1,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AddRaftVoterRequest>(),
};

pub(super) const REMOVE_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::REMOVE_RAFT_VOTER,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<RemoveRaftVoterRequest>(),
};

impl Forwarded for AddRaftVoterRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let mut body = AddRaftVoterResponse::with_nulls();
        if let Err(error) = try_add(client, request).await {
            body = body.with_error_code(error.code.0).with_error_message(Some(text(error.message)));
        }
        ControllerResponse { index: None, body }
    }

    fn read(body: Bytes, version: i16) -> Result<Self, Malformed> {
        match version {
            0 => bodies::decode_request(body, version),
            _ => newer_bodies::decode_add_raft_voter_v1(&body),
        }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        AddRaftVoterResponse::with_nulls()
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)))
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}

impl Forwarded for RemoveRaftVoterRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let mut body = RemoveRaftVoterResponse::with_nulls();
        if let Err(error) = try_remove(client, request).await {
            body = body.with_error_code(error.code.0).with_error_message(Some(text(error.message)));
        }
        ControllerResponse { index: None, body }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        RemoveRaftVoterResponse::with_nulls()
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)))
    }
}

async fn try_add(client: &ClientRequest<'_>, request: &AddRaftVoterRequest) -> Result<(), RequestError> {
    let context = client.context;
    check_cluster(&context.image, request.cluster_id.as_deref())?;
    let node = voter_id(request.voter_id)?;
    let Some(listener) = request.listeners.first().filter(|listener| !listener.host.is_empty()) else {
        return Err(RequestError::new(
            ErrorCode::INVALID_REQUEST,
            "The voter's controller listener is missing.",
        ));
    };
    let endpoint = format!("{}:{}", listener.host, listener.port);
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    if request.unknown_tagged_fields.contains_key(&TAG_AUTO_JOIN) {
        return auto_join::join(client, node, endpoint, timeout).await;
    }
    if client.is_retry() && voter_endpoint(context, node).as_ref() == Some(&endpoint) {
        return Ok(());
    }
    if voter_endpoint(context, node).is_some() {
        let message = format!(
            "Node {node} is already a voter. With a Raft backend, run 'quorate consensus remove-voter {node}' first if its \
             directory was emptied."
        );
        return Err(RequestError::new(ErrorCode::DUPLICATE_VOTER, message));
    }
    change(context, MembershipChange::Add { node, endpoint }, timeout).await
}

async fn try_remove(
    client: &ClientRequest<'_>,
    request: &RemoveRaftVoterRequest,
) -> Result<(), RequestError> {
    let context = client.context;
    check_cluster(&context.image, request.cluster_id.as_deref())?;
    let node = voter_id(request.voter_id)?;
    let known =
        context.image.brokers.get(&node).map(|broker| &broker.directories).filter(|known| !known.is_empty());
    let is_same_directory = request.voter_directory_id.is_nil()
        || known.is_none_or(|known| known.iter().any(|directory| directory.0 == request.voter_directory_id));
    let is_member = voter_endpoint(context, node).is_some() || is_learner(context, node);
    if client.is_retry() && !is_member {
        return Ok(());
    }
    if !is_member {
        return Err(RequestError::new(ErrorCode::VOTER_NOT_FOUND, format!("Node {node} is not a voter.")));
    }
    if !is_same_directory {
        let directory = base64_id(request.voter_directory_id);
        let message = format!("Voter {node} has another directory id than {directory}.");
        return Err(RequestError::new(ErrorCode::VOTER_NOT_FOUND, message));
    }
    check_remaining_voters(&context.server.log.consensus.status(), node)?;
    // The request has no timeout.
    change(context, MembershipChange::Remove(node), context.server.node.config.timings.request).await
}

/// Rejects the removal of an available voter if the others would have no majority: no change could be committed any more.
fn check_remaining_voters(status: &Status, removed: NodeId) -> Result<(), RequestError> {
    let has_problem =
        |node: NodeId| status.peers.iter().any(|peer| peer.node == Some(node) && peer.problem.is_some());
    let (missing, available): (Vec<NodeId>, Vec<NodeId>) =
        status.voters.keys().partition(|node| has_problem(**node));
    if missing.is_empty() || !available.contains(&removed) || available.len() > missing.len() + 1 {
        return Ok(());
    }
    let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
    let message = format!(
        "Without node {removed}, no majority of the voters is available. First start or remove these voters: {}.",
        missing.join(", ")
    );
    Err(RequestError::new(ErrorCode::INVALID_REQUEST, message))
}

fn voter_id(id: i32) -> Result<NodeId, RequestError> {
    if id < 0 {
        return Err(RequestError::new(
            ErrorCode::INVALID_REQUEST,
            format!("A node id is 0 or more, not {id}."),
        ));
    }
    Ok(NodeId(id))
}

/// Rejects a request that names another cluster.
fn check_cluster(image: &Image, requested: Option<&str>) -> Result<(), RequestError> {
    let cluster = image.bootstrap.map_or(Uuid::nil(), |bootstrap| bootstrap.cluster);
    match requested {
        Some(requested) if requested != base64_id(cluster) => {
            let message = format!("The cluster id is {}, not {requested}.", base64_id(cluster));
            Err(RequestError::new(ErrorCode::INCONSISTENT_CLUSTER_ID, message))
        }
        _ => Ok(()),
    }
}

/// The controller listener of a voter; `None` if the node is not one.
fn voter_endpoint(context: &RequestContext<'_>, node: NodeId) -> Option<String> {
    context.server.log.consensus.status().voters.remove(&node)
}

/// A learner that never becomes a voter is removed like a voter.
fn is_learner(context: &RequestContext<'_>, node: NodeId) -> bool {
    context.server.log.consensus.status().learners.contains_key(&node)
}

pub(super) async fn change(
    context: &RequestContext<'_>,
    change: MembershipChange,
    timeout: Duration,
) -> Result<(), RequestError> {
    // In this order, either this check finds a concurrent switch, or that switch finds the change.
    let _changing = context.controller.begin_change_of_voters();
    check_change_of_voters(&context.server.node.image())?;
    let consensus = &context.server.log.consensus;
    tracing::info!(?change, "changing the voters");
    let changed =
        context.server.node.runtime.clock.timeout(timeout, consensus.change_membership(change)).await;
    let in_progress = || consensus.status().change.unwrap_or_else(|| "no response in time".to_owned());
    let unknown = |reason: &str| {
        let message = format!("The change may still be applied ({reason}). Repeat the request to be sure.");
        RequestError::new(ErrorCode::REQUEST_TIMED_OUT, message)
    };
    match changed {
        Ok(Ok(())) => Ok(()),
        Ok(Err(MembershipError::NotLeader)) => Err(not_controller()),
        Ok(Err(error @ (MembershipError::Unsupported | MembershipError::Rejected(_)))) => {
            Err(RequestError::new(ErrorCode::INVALID_REQUEST, error.to_string()))
        }
        Ok(Err(MembershipError::InProgress)) => {
            let message = format!("Another change of the voters is in progress ({}).", in_progress());
            Err(RequestError::new(ErrorCode::REQUEST_TIMED_OUT, message))
        }
        Ok(Err(error @ MembershipError::Unavailable(_))) => Err(unknown(&error.to_string())),
        Err(_) => Err(unknown(&in_progress())),
    }
}
