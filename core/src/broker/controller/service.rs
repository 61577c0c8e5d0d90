//! Serves the requests that brokers send to the active controller.

use std::sync::Arc;

use bytes::BytesMut;
use uuid::Uuid;

pub use super::request::{ControllerRequest, Peer, ServeError};
use super::{
    allocate_producer_ids, alter_partition, broker_heartbeat, broker_registration, driver, envelope,
    request::RequestContext,
};
use crate::{
    broker::Broker,
    ids::base64_id,
    protocol::{
        apis::ApiKey,
        bodies::{self, Body, EnvelopeResponse},
        errors::ErrorCode,
        header::InternalFields,
        internal::{HelloRequest, HelloResponse},
    },
};

/// Serves a request, and returns the encoded response with the tagged fields of its header.
///
/// # Errors
/// [`ServeError`]. [`error_response`] encodes [`ServeError::NotController`].
pub async fn serve(
    broker: &Arc<Broker>,
    peer: &Peer,
    request: ControllerRequest,
    internal_fields: &InternalFields,
) -> Result<(BytesMut, InternalFields), ServeError> {
    let controller = broker.active_controller.load_full().ok_or(ServeError::NotController)?;
    if internal_fields.controller_epoch != Some(controller.epoch) {
        return Err(ServeError::NotController);
    }
    let context = RequestContext { broker, controller, image: broker.image_arc() };
    match request.key {
        ApiKey::BROKER_REGISTRATION => broker_registration::serve(&context, peer, &request).await,
        ApiKey::BROKER_HEARTBEAT => broker_heartbeat::serve(&context, peer, &request),
        ApiKey::ALTER_PARTITION => alter_partition::serve(&context, peer, &request).await,
        ApiKey::ALLOCATE_PRODUCER_IDS => allocate_producer_ids::serve(&context, peer, &request).await,
        ApiKey::ENVELOPE => envelope::serve(broker, context.controller, request).await,
        other => Err(ServeError::NotServed(other)),
    }
}

/// Encodes the response that carries `error`; `None` if the API is not one of the controller.
#[must_use]
pub fn error_response(key: ApiKey, version: i16, error: ErrorCode) -> Option<BytesMut> {
    match key {
        ApiKey::BROKER_REGISTRATION => encode(key, version, &broker_registration::error_response(error)),
        ApiKey::BROKER_HEARTBEAT => encode(key, version, &broker_heartbeat::error_response(error)),
        ApiKey::ALTER_PARTITION => encode(key, version, &alter_partition::error_response(error)),
        ApiKey::ALLOCATE_PRODUCER_IDS => encode(key, version, &allocate_producer_ids::error_response(error)),
        ApiKey::ENVELOPE => encode(key, version, &EnvelopeResponse::default().with_error_code(error.0)),
        _ => None,
    }
}

fn encode<B: Body>(key: ApiKey, version: i16, body: &B) -> Option<BytesMut> {
    let mut buffer = BytesMut::new();
    bodies::encode(&mut buffer, body, key, version).ok().map(|()| buffer)
}

/// Responds to the Hello request that opens an internal connection. A node of another cluster is rejected.
#[must_use]
pub fn hello(broker: &Broker, request: &HelloRequest) -> HelloResponse {
    let cluster = broker.image().bootstrap.map_or(Uuid::nil(), |bootstrap| bootstrap.cluster);
    let is_foreign = !cluster.is_nil() && !request.cluster.is_nil() && cluster != request.cluster;
    let message = is_foreign.then(|| {
        format!(
            "node {} belongs to cluster {}, this node to cluster {}",
            request.node,
            base64_id(request.cluster),
            base64_id(cluster)
        )
    });
    HelloResponse {
        error: if is_foreign { ErrorCode::INCONSISTENT_CLUSTER_ID } else { ErrorCode::NONE },
        message,
        cluster,
        node: broker.node(),
        incarnation: broker.incarnation,
    }
}

/// Handles the end of a connection over which a broker sent requests to the controller: the active controller probes
/// whether the broker's process has exited.
pub fn connection_lost(broker: &Arc<Broker>, peer: &Peer) {
    let registered = broker.image().brokers.get(&peer.node).map(|known| known.incarnation);
    if registered == Some(peer.incarnation) {
        driver::probe_disconnected(broker, peer.node);
    }
}
