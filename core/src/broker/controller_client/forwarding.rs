//! Forwards clients' requests to the active controller in an Envelope (KIP-590).

use std::net::IpAddr;

use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    bodies::{self, EnvelopeRequest, EnvelopeResponse, RequestBody},
    errors::ErrorCode,
    header::{self, InternalFields, RequestHeader},
    primitives::Malformed,
    schemas,
};

use super::{ControllerClient, channel::ForwardError, send::known_controller};
use crate::{
    broker::{
        controller::{
            envelope::FORWARDED_APIS,
            forwarded::ForwardedHandler,
            requester::{BrokerAccess, Requester},
            service::ControllerRequest,
        },
        metadata_log::request_ids::RequestTag,
    },
    controller::RequestError,
    ids::LogIndex,
    metadata::version::{self, MetadataVersion},
    runtime::Moment,
};

/// The client that sent a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientIdentity {
    /// The principal, in Kafka's form `Type:name`.
    pub principal: String,
    /// The source address of the client's connection.
    pub address: IpAddr,
}

impl ControllerClient {
    /// Sends a request of this node in an API of clients.
    pub(crate) async fn request<R: RequestBody>(&self, request: &R) -> Result<R::Response, ForwardError> {
        let request = ControllerRequest::encode(request)?;
        let deadline = self.node.runtime.clock.now().plus(self.node.config.timings.request);
        let body = self.forward(&request, &Requester::node(), deadline).await?;
        Ok(bodies::decode_response::<R>(body, request.version)?)
    }

    /// Forwards a client's request, and returns the encoded response once this node's image contains the changes.
    pub(crate) async fn forward(
        &self,
        request: &ControllerRequest,
        requester: &Requester,
        deadline: Moment,
    ) -> Result<Bytes, ForwardError> {
        let (schema, version) = (schemas::find(request.key).ok_or(Malformed::Version)?, request.version);
        // The image has the metadata version once it has a controller.
        known_controller(&self.node, deadline).await?;
        if let Some(declared) = FORWARDED_APIS.iter().find(|api| api.key == request.key)
            && let Err(error) = self.check_release(declared.handler, requester)
        {
            let (body, mut response) =
                ((declared.handler.read)(request.body.clone(), version)?, BytesMut::new());
            body.failed(&error, version).append_to(&mut response, request.key, version)?;
            return Ok(response.freeze());
        }
        let header = RequestHeader {
            key: schema.key,
            version,
            correlation_id: 0,
            client_id: Some(requester.client_id.as_bytes()),
            internal_fields: InternalFields::default(),
        };
        let mut inner = BytesMut::new();
        header::write_request(&mut inner, &header, schema.is_flexible(version));
        inner.extend_from_slice(&request.body);
        let envelope = requester.envelope(inner.freeze());
        let (response, index) = self.send_envelope(&envelope, deadline).await?;
        let code = ErrorCode(response.error_code);
        let Some(data) = response.response_data.filter(|_| code.is_none()) else {
            return Err(ForwardError::Unknown(code.to_string()));
        };
        let (_, _, body) = header::read_response(data, schema.has_flexible_response_header(version))?;
        if let Some(index) = index
            && self.node.image_at(index, deadline).await.is_err()
        {
            tracing::debug!(%index, "responding before this node's image contains the changes");
        }
        Ok(body)
    }

    /// Rejects a request that a controller of an earlier release would not serve, or would serve although it is denied.
    fn check_release(&self, handler: ForwardedHandler, requester: &Requester) -> Result<(), RequestError> {
        let image = self.node.image();
        // The cluster cannot have ACLs yet, so the decision is the same for all resources.
        if requester.access == BrokerAccess::Acls && version::of(&image) < MetadataVersion::Security {
            let message = "Only super.users are authorized until all nodes run a release that stores ACLs.";
            return Err(RequestError::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message));
        }
        Ok(version::require(&image, handler.since.unwrap_or_default())?)
    }

    /// Sends an Envelope until a controller has served it. Each attempt has the same request id, by which the
    /// controller finds the changes of earlier attempts.
    async fn send_envelope(
        &self,
        envelope: &EnvelopeRequest,
        deadline: Moment,
    ) -> Result<(EnvelopeResponse, Option<LogIndex>), ForwardError> {
        let (id, first_sent) = (self.node.runtime.rng.uuid(), self.node.image().index);
        let mut last_error: Option<ForwardError> = None;
        loop {
            let time_left = deadline.since(self.node.runtime.clock.now());
            let repeated_since = last_error.as_ref().map(|_| first_sent);
            let tag = RequestTag { id, time_left, repeated_since }.encode();
            let envelope = envelope.clone().with_unknown_tagged_field(RequestTag::TAG, tag);
            let channel = &self.channel;
            let error = match self.send_over(channel, &self.node.runtime, &envelope, false, deadline).await {
                Ok((response, _)) if ErrorCode(response.error_code) == ErrorCode::NOT_CONTROLLER => {
                    ForwardError::Unknown("the active controller has changed".to_owned())
                }
                Ok((response, internal_fields)) => return Ok((response, internal_fields.image_index)),
                Err(error @ ForwardError::Unknown(_)) => error,
                Err(error) => return Err(last_error.unwrap_or(error)),
            };
            tracing::debug!(%id, %error, "retrying a forwarded request");
            if self.pause(deadline).await.is_err() {
                return Err(error);
            }
            last_error = Some(error);
        }
    }
}
