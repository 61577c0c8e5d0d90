//! DescribeQuorum (KIP-595, KIP-836, KIP-853), forwarded to the active controller, which has the state of all
//! replicas.

use std::sync::Arc;

use quorate_protocol::{
    apis::Declaration,
    bodies::{
        DescribeQuorumRequest, DescribeQuorumResponse,
        describe_quorum_request::{PartitionData, TopicData},
        text, topic_name,
    },
    errors::ErrorCode,
};
use uuid::Uuid;

use super::{
    forwarding,
    handlers::{Handler, Handlers},
    metadata::Reachable,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    broker::{
        Broker, ControllerLocation,
        controller::{self, requester::Requester},
        describe_quorum,
    },
    controller::METADATA_TOPIC,
    ids::NodeId,
    security::authorizer::denial_message,
};

pub(super) const API: Declaration<Handler> =
    controller::describe_quorum::API.with_handler(Handler::Guarded(&Handler::Deferred(begin), denied));

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeQuorumRequest = request.decode()?;
    let (broker, client) = (handlers.broker.clone(), forwarding::requester(handlers, context));
    Ok(PendingResponse::later(async move {
        request.respond(&to_version(describe(&broker, &client, &requested).await, request.version))
    }))
}

/// The quorum as other APIs need it.
pub(super) struct Controllers {
    /// [`NodeId::NONE`] without a leader.
    pub(super) active: NodeId,
    /// Voters and learners, with their controller listeners.
    pub(super) members: Vec<Reachable>,
}

pub(super) async fn controllers(broker: &Arc<Broker>) -> Controllers {
    let topic = TopicData::default()
        .with_topic_name(topic_name(METADATA_TOPIC))
        .with_partitions(vec![PartitionData::default()]);
    let quorum =
        describe(broker, &Requester::node(), &DescribeQuorumRequest::default().with_topics(vec![topic]))
            .await;
    let partition = quorum.topics.first().and_then(|topic| topic.partitions.first());
    let members = quorum.nodes.iter().filter_map(|node| {
        let listener = node.listeners.first()?;
        let (host, port) = (listener.host.to_string(), listener.port);
        Some(Reachable { node: NodeId(node.node_id.0), host, port, rack: None, fenced: false })
    });
    Controllers {
        active: partition.map_or(NodeId::NONE, |partition| NodeId(partition.leader_id.0)),
        members: members.collect(),
    }
}

/// Returns the response of the active controller, or the state of this node if there is none.
async fn describe(
    broker: &Arc<Broker>,
    client: &Requester,
    requested: &DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let is_elsewhere = matches!(*broker.controller_location().borrow(), ControllerLocation::Remote { .. });
    if !is_elsewhere {
        return describe_quorum(broker, requested);
    }
    let deadline = broker.runtime.clock.now().plus(broker.config.timings.request);
    broker.forward_for(requested, client, deadline).await.unwrap_or_else(|error| {
        tracing::debug!("DescribeQuorum was not forwarded to the active controller: {error}");
        describe_quorum(broker, requested)
    })
}

/// Converts the response to an older version: timestamps came with version 1, node endpoints and directories with 2.
fn to_version(mut response: DescribeQuorumResponse, version: i16) -> DescribeQuorumResponse {
    if version >= 2 {
        return response;
    }
    response.nodes = Vec::new();
    response.error_message = None;
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
        for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
            replica.replica_directory_id = Uuid::nil();
            if version < 1 {
                (replica.last_fetch_timestamp, replica.last_caught_up_timestamp) = (-1, -1);
            }
        }
    }
    response
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let response = DescribeQuorumResponse::default()
        .with_error_code(error.0)
        .with_error_message(Some(text(denial_message(error))));
    Ok(request.respond(&to_version(response, request.version)))
}
