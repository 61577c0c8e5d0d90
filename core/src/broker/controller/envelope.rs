//! Envelope (KIP-590): clients' requests that brokers forward to the active controller.

use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{EnvelopeRequest, EnvelopeResponse},
    errors::ErrorCode,
    header::{self, InternalFields},
    primitives::{Malformed, Reader},
};
use tokio::sync::{OnceCell, oneshot};

use super::{
    broker_request::{BrokerRequest, BrokerRequestHandler},
    client_request::ClientRequest,
    forwarded::ForwardedHandler,
    request::{ControllerRequest, ControllerResponse, Peer, RequestContext, ServeError, denied},
    requester::Requester,
};
use crate::broker::metadata_log::request_ids::RequestTag;

pub(super) const API: Declaration<BrokerRequestHandler> = Declaration {
    key: ApiKey::ENVELOPE,
    versions: 0..=0,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::Controller,
    startup: StartupWait::None,
    handler: BrokerRequestHandler::of::<EnvelopeRequest>(),
};

/// The APIs of clients that the active controller serves.
pub(crate) const FORWARDED_APIS: &[Declaration<ForwardedHandler>] = &[
    super::accept_loss::API,
    super::acls::CREATE_API,
    super::acls::DELETE_API,
    super::adopt_topics::API,
    super::alter_client_quotas::API,
    super::alter_configs::API,
    super::alter_configs::INCREMENTAL_API,
    super::alter_mirror::API,
    super::alter_partition_reassignments::API,
    super::alter_user_scram_credentials::API,
    super::backup_image::API,
    super::create_partitions::API,
    super::create_topics::API,
    super::delegation_tokens::CREATE_API,
    super::delegation_tokens::EXPIRE_API,
    super::delegation_tokens::RENEW_API,
    super::delete_topics::API,
    super::describe_quorum::API,
    super::elect_leaders::API,
    super::import_users::API,
    super::list_partition_reassignments::API,
    super::switch_backend::API,
    super::tiering::restore_topic::API,
    super::unregister_broker::API,
    super::update_features::API,
    super::voters::ADD_API,
    super::voters::REMOVE_API,
];

impl BrokerRequest for EnvelopeRequest {
    /// Serves an Envelope in a task of its own, which survives the connection: otherwise a retry could repeat a proposal
    /// that is still in progress.
    async fn serve(
        context: &RequestContext<'_>,
        _: &Peer,
        request: Self,
    ) -> Result<ControllerResponse<Self::Response>, ServeError> {
        let (server, controller) = (context.server, context.controller.clone());
        let Ok(requester) = Requester::of(&request) else {
            return Ok(Self::failed(ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE));
        };
        let api = header::read_prefix(&request.request_data)?.key;
        let tag = request.unknown_tagged_fields.get(&RequestTag::TAG);
        let tag = tag.map(|bytes| RequestTag::decode(bytes)).transpose()?;
        // Brokers of earlier releases send no id and never repeat a request.
        let tag = tag.unwrap_or_else(|| RequestTag {
            id: server.node.runtime.rng.uuid(),
            time_left: server.node.config.timings.request,
            repeated_since: None,
        });
        let (sender, response) = oneshot::channel();
        let (server, tasks) = (server.clone(), server.node.runtime.tasks.clone());
        tasks.clone().spawn(async move {
            let serving = async {
                let _serving = server.log.request_ids.begin_serving(tag.id).await;
                let context = RequestContext { server: &server, controller, image: server.node.image_arc() };
                let deadline = server.node.runtime.clock.now().plus(tag.time_left);
                let security = &server.node.security;
                let client = ClientRequest {
                    context: &context,
                    api,
                    caller: requester.caller(security, &context.image, api),
                    requester,
                    tag,
                    deadline,
                    is_confirmed: OnceCell::new(),
                };
                serve_inner(&client, request.request_data).await
            };
            let response = tokio::select! { biased;
                () = tasks.stopping() => Err(ServeError::NotController),
                response = serving => response,
            };
            // The receiver is gone if the connection has closed.
            let _ = sender.send(response);
        });
        response.await.unwrap_or(Err(ServeError::NotController))
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        EnvelopeResponse::default().with_error_code(error.0)
    }
}

/// Serves the client's request inside of an Envelope.
async fn serve_inner(
    client: &ClientRequest<'_>,
    data: Bytes,
) -> Result<ControllerResponse<EnvelopeResponse>, ServeError> {
    let mut reader = Reader::new(&data);
    let Ok((header, schema)) = header::decode_request(&mut reader) else {
        return Err(Malformed::Value.into());
    };
    let (key, version) = (header.key, header.version);
    let body = data.slice(reader.position().min(data.len())..);
    let declared = FORWARDED_APIS.iter().find(|api| api.key == key).ok_or(ServeError::NotServed(key))?;
    let response = match client.caller.check_declared(declared.permission) {
        Ok(()) => (declared.handler.serve)(client, &ControllerRequest { key, version, body }).await?,
        Err(error) => {
            let body = (declared.handler.read)(body, version)?.failed(&denied(error), version);
            ControllerResponse { body, index: None }
        }
    };
    let mut buffer = BytesMut::new();
    let flexible = schema.has_flexible_response_header(version);
    header::write_response(&mut buffer, header.correlation_id, flexible, &InternalFields::default());
    response.body.append_to(&mut buffer, key, version)?;
    let mut is_deposed = false;
    response.body.visit_codes(&mut |code| is_deposed |= code == ErrorCode::NOT_CONTROLLER);
    if is_deposed {
        // The broker repeats the request at the next controller, which finds the parts that were applied.
        return Ok(EnvelopeRequest::failed(ErrorCode::NOT_CONTROLLER));
    }
    let body = EnvelopeResponse::default().with_response_data(Some(buffer.freeze()));
    Ok(ControllerResponse { body, index: response.index })
}
