//! DescribeCluster (KIP-700, KIP-919, KIP-1073): the brokers, or on a controller listener the controllers.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{DescribeClusterRequest, DescribeClusterResponse, describe_cluster_response::*, text},
    errors::ErrorCode,
    tags::{TAG_CORDONED, TAG_HIDDEN_TOPICS, TAG_REPORTS_CORDONS},
};

use super::{
    authorized_operations, describe_quorum,
    handlers::{Handler, Handlers},
    metadata::{self, Reachable},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    ids::{NodeId, base64_id},
    metadata::{Image, cordon::is_cordoned},
    security::authorizer::{Caller, Cluster, Operation, denial_message},
};

pub use quorate_protocol::tags::TAG_SHUTTING_DOWN;

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_CLUSTER,
    versions: 0..=2,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Resources("none; on a controller, Alter on the cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

/// Kafka's endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeClusterRequest = request.decode()?;
    let own_type =
        if context.purposes.intersects(ListenerPurposes::CONTROLLER) { CONTROLLERS } else { BROKERS };
    if own_type == CONTROLLERS
        && let Err(error) = request.caller.check(Operation::Alter, Cluster)
    {
        return Ok(PendingResponse::Ready(request.respond(&failed(error, denial_message(error)))));
    }
    if requested.endpoint_type != own_type {
        return Ok(PendingResponse::Ready(
            request.respond(&wrong_type(requested.endpoint_type, request.version)),
        ));
    }
    let image = handlers.broker.image_arc();
    let operations =
        authorized_operations::cluster(&request.caller, requested.include_cluster_authorized_operations);
    let response = DescribeClusterResponse::default()
        .with_endpoint_type(own_type)
        .with_cluster_id(text(
            image.bootstrap.map(|bootstrap| base64_id(bootstrap.cluster)).unwrap_or_default(),
        ))
        .with_cluster_authorized_operations(operations);
    if own_type == BROKERS {
        let brokers =
            metadata::reachable(handlers, &image, &context.listener, requested.include_fenced_brokers);
        let target = metadata::admin_target(handlers, &brokers);
        let mut response = with_nodes(response, target, brokers);
        if requested.include_fenced_brokers {
            tag_shutting_down(&mut response, &image);
            tag_cordons(&mut response, &image);
            tag_hidden_topics(&mut response, &image, &request.caller);
        }
        return Ok(PendingResponse::Ready(request.respond(&response)));
    }
    let broker = Arc::clone(&handlers.broker);
    Ok(PendingResponse::later(async move {
        let controllers = describe_quorum::controllers(&broker).await;
        request.respond(&with_nodes(response, controllers.active, controllers.members))
    }))
}

fn tag_shutting_down(response: &mut DescribeClusterResponse, image: &Image) {
    for described in &mut response.brokers {
        let broker = image.brokers.get(&NodeId(described.broker_id.0));
        if broker.is_some_and(|broker| broker.shutting_down && !broker.fenced) {
            described.unknown_tagged_fields.insert(TAG_SHUTTING_DOWN, Bytes::new());
        }
    }
}

fn tag_cordons(response: &mut DescribeClusterResponse, image: &Image) {
    response.unknown_tagged_fields.insert(TAG_REPORTS_CORDONS, Bytes::new());
    for described in response.brokers.iter_mut().filter(|one| is_cordoned(image, NodeId(one.broker_id.0))) {
        described.unknown_tagged_fields.insert(TAG_CORDONED, Bytes::new());
    }
}

fn tag_hidden_topics(response: &mut DescribeClusterResponse, image: &Image, caller: &Caller) {
    if !caller.is_unrestricted()
        && caller.may(Operation::Describe, Cluster)
        && image.topics.values().any(|topic| !caller.may(Operation::Describe, topic.as_ref()))
    {
        response.unknown_tagged_fields.insert(TAG_HIDDEN_TOPICS, Bytes::new());
    }
}

fn wrong_type(requested: i8, version: i16) -> DescribeClusterResponse {
    let (error, message) = match requested {
        BROKERS => {
            (ErrorCode::MISMATCHED_ENDPOINT_TYPE, "this is a controller listener: use --bootstrap-controller")
        }
        CONTROLLERS => {
            (ErrorCode::MISMATCHED_ENDPOINT_TYPE, "this is a broker listener: use --bootstrap-server")
        }
        _ => (ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, "an endpoint is a broker's (1) or a controller's (2)"),
    };
    // Version 0 has neither error.
    failed(if version == 0 { ErrorCode::INVALID_REQUEST } else { error }, message)
}

fn failed(error: ErrorCode, message: &str) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_controller_id(NodeId::NONE.0.into())
        .with_error_code(error.0)
        .with_error_message(Some(text(message)))
}

fn with_nodes(
    response: DescribeClusterResponse,
    controller: NodeId,
    nodes: Vec<Reachable>,
) -> DescribeClusterResponse {
    let nodes = nodes.into_iter().map(|node| {
        DescribeClusterBroker::default()
            .with_broker_id(node.node.0.into())
            .with_host(text(node.host))
            .with_port(i32::from(node.port))
            .with_rack(node.rack.map(text))
            .with_is_fenced(node.fenced)
    });
    response.with_controller_id(controller.0.into()).with_brokers(nodes.collect())
}
