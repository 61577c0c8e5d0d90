//! DescribeCluster (KIP-700, KIP-919, KIP-1073).

use super::{
    Handlers, authorized_operations, metadata,
    request::{CloseReason, ConnectionContext, Request, Response},
};
use crate::{
    ids::{NodeId, base64_id},
    protocol::{
        bodies::{DescribeClusterRequest, DescribeClusterResponse, describe_cluster_response::*, text},
        errors::ErrorCode,
    },
};

/// Kafka's endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) fn handle(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
) -> Result<Response, CloseReason> {
    let requested: DescribeClusterRequest = request.decode()?;
    let refused = match requested.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((ErrorCode::MISMATCHED_ENDPOINT_TYPE, "this is a listener of brokers")),
        _ => Some((
            ErrorCode::UNSUPPORTED_ENDPOINT_TYPE,
            "an endpoint is a broker's (1) or a controller's (2)",
        )),
    };
    let mut response = DescribeClusterResponse::default().with_controller_id(NodeId::NONE.0.into());
    if let Some((error, message)) = refused {
        response.error_code = error.0;
        response.error_message = Some(text(message));
        return Ok(request.respond(&response));
    }
    let image = handlers.broker.image_arc();
    let brokers = metadata::reachable(handlers, &image, &context.listener, requested.include_fenced_brokers);
    response.cluster_id =
        text(image.bootstrap.map(|bootstrap| base64_id(bootstrap.cluster)).unwrap_or_default());
    response.controller_id = metadata::admin_target(handlers, &brokers).0.into();
    response.cluster_authorized_operations =
        authorized_operations::cluster(requested.include_cluster_authorized_operations);
    response.brokers = brokers
        .into_iter()
        .map(|broker| {
            let mut described = DescribeClusterBroker::default()
                .with_broker_id(broker.node.0.into())
                .with_host(text(broker.host))
                .with_port(i32::from(broker.port))
                .with_rack(broker.rack.map(text));
            if request.version >= 2 {
                described.is_fenced = broker.fenced;
            }
            described
        })
        .collect();
    Ok(request.respond(&response))
}
