//! Serves the requests that brokers send to the active controller.

use std::sync::Arc;

use bytes::BytesMut;
use uuid::Uuid;

pub use super::request::{ControllerRequest, Peer, ServeError};
use quorate_protocol::{
    apis::{ApiKey, Declaration},
    errors::ErrorCode,
    header::InternalFields,
    internal::{ConnectionPurpose, HelloRequest, HelloResponse},
};

use super::{
    ControllerServer,
    broker_request::BrokerRequestHandler,
    driver,
    request::{ControllerResponse, RequestContext},
};
use crate::{
    broker::node::{HasPart, NodeContext},
    ids::base64_id,
};

/// The APIs that brokers use in their own name.
pub(crate) const BROKER_APIS: &[Declaration<BrokerRequestHandler>] = &[
    super::allocate_producer_ids::API,
    super::alter_partition::API,
    super::broker_heartbeat::API,
    super::broker_registration::API,
    super::envelope::API,
    super::report_mirror::API,
];

/// Serves a request, and returns the encoded response with the tagged fields of its header.
///
/// # Errors
/// [`ServeError`]. [`error_response`] encodes [`ServeError::NotController`].
pub async fn serve(
    node: &impl HasPart<ControllerServer>,
    peer: &Peer,
    request: ControllerRequest,
    internal_fields: &InternalFields,
) -> Result<(BytesMut, InternalFields), ServeError> {
    node.part().ok_or(ServeError::NotController)?.serve(peer, request, internal_fields).await
}

impl ControllerServer {
    pub(crate) async fn serve(
        self: &Arc<Self>,
        peer: &Peer,
        request: ControllerRequest,
        internal_fields: &InternalFields,
    ) -> Result<(BytesMut, InternalFields), ServeError> {
        let response = self.respond(peer, &request, internal_fields).await?;
        let mut buffer = BytesMut::new();
        response.body.append_to(&mut buffer, request.key, request.version)?;
        Ok((buffer, response.internal_fields()))
    }

    /// Like [`Self::serve`], without encoding the response.
    pub(crate) async fn respond(
        self: &Arc<Self>,
        peer: &Peer,
        request: &ControllerRequest,
        internal_fields: &InternalFields,
    ) -> Result<ControllerResponse, ServeError> {
        let controller = self.active.load_full().ok_or(ServeError::NotController)?;
        if internal_fields.controller_epoch != Some(controller.epoch) {
            return Err(ServeError::NotController);
        }
        let context = RequestContext { server: self, controller, image: self.node.image_arc() };
        let handler = handler(request.key).ok_or(ServeError::NotServed(request.key))?;
        (handler.serve)(&context, peer, request).await
    }
}

/// Encodes the response that carries `error`; `None` if the API is not one of the controller.
#[must_use]
pub fn error_response(key: ApiKey, version: i16, error: ErrorCode) -> Option<BytesMut> {
    let mut buffer = BytesMut::new();
    (handler(key)?.failed)(error).body.append_to(&mut buffer, key, version).ok()?;
    Some(buffer)
}

fn handler(key: ApiKey) -> Option<BrokerRequestHandler> {
    BROKER_APIS.iter().find(|api| api.key == key).map(|api| api.handler)
}

/// Responds to the Hello request that opens an internal connection. A node of another cluster is rejected.
#[must_use]
pub fn hello(node: &NodeContext, request: &HelloRequest) -> HelloResponse {
    let cluster = node.image().bootstrap.map_or(Uuid::nil(), |bootstrap| bootstrap.cluster);
    let is_foreign = !cluster.is_nil() && !request.cluster.is_nil() && cluster != request.cluster;
    if is_foreign && request.purpose == ConnectionPurpose::Observe {
        node.record_foreign_node(request.node);
    }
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
        node: node.id(),
        incarnation: node.incarnation,
    }
}

/// Handles the end of a connection over which a broker sent requests to the controller: the active controller probes
/// whether the broker's process has exited.
pub fn connection_lost(node: &impl HasPart<ControllerServer>, peer: &Peer) {
    let Some(server) = node.part() else { return };
    let registered = server.node.image().brokers.get(&peer.node).map(|known| known.incarnation);
    if registered == Some(peer.incarnation) {
        driver::probe_disconnected(server, peer.node);
    }
}
