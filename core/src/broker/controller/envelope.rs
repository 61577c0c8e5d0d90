//! Envelope (KIP-590): clients' requests that brokers forward to the active controller.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use tokio::sync::OnceCell;
use tokio::sync::oneshot;

use super::{
    active_controller::ActiveController,
    alter_configs, alter_partition_reassignments,
    client_request::{ClientRequest, ClientResponse},
    create_partitions, create_topics, delete_topics, describe_quorum, elect_leaders,
    list_partition_reassignments,
    request::{ControllerRequest, ControllerResponse, RequestContext, ServeError},
    unregister_broker, update_features, voters,
};
use crate::{
    broker::{Broker, metadata_log::request_ids::RequestTag},
    ids::LogIndex,
    protocol::{
        apis::ApiKey,
        bodies::{self, Body, EnvelopeRequest, EnvelopeResponse},
        errors::ErrorCode,
        header::{self, InternalFields},
        primitives::{Malformed, Reader},
    },
};

/// Serves an Envelope in a task of its own, which survives the connection: otherwise a retry could repeat a proposal
/// that is still in progress.
pub(super) async fn serve(
    broker: &Arc<Broker>,
    controller: Arc<ActiveController>,
    request: ControllerRequest,
) -> Result<ControllerResponse, ServeError> {
    let envelope: EnvelopeRequest = request.decode()?;
    let tag = envelope.unknown_tagged_fields.get(&RequestTag::TAG);
    let tag = tag.map(|bytes| RequestTag::decode(bytes)).transpose()?;
    // Brokers of earlier releases send no id and never repeat a request.
    let tag = tag.unwrap_or_else(|| RequestTag {
        id: broker.runtime.rng.uuid(),
        time_left: broker.config.timings.request,
        repeated_since: None,
    });
    let (sender, response) = oneshot::channel();
    let (broker, tasks) = (broker.clone(), broker.runtime.tasks.clone());
    tasks.clone().spawn(async move {
        let serving = async {
            let _serving = broker.request_ids.begin_serving(tag.id).await;
            let context = RequestContext { broker: &broker, controller, image: broker.image_arc() };
            let deadline = broker.runtime.clock.now().plus(tag.time_left);
            let client = ClientRequest { context: &context, tag, deadline, is_confirmed: OnceCell::new() };
            let envelope = match serve_inner(&client, envelope.request_data).await? {
                Ok((data, index)) => (EnvelopeResponse::default().with_response_data(Some(data)), index),
                Err(error) => (EnvelopeResponse::default().with_error_code(error.0), None),
            };
            request.respond(&envelope.0, envelope.1)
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

/// The encoded response to a client's request, and the entry that the broker's image must contain before it is sent on. An
/// error means that the broker has to send the request again.
type InnerResponse = Result<(Bytes, Option<LogIndex>), ErrorCode>;

/// Serves the client's request inside of an Envelope.
async fn serve_inner(client: &ClientRequest<'_>, data: Bytes) -> Result<InnerResponse, ServeError> {
    let mut reader = Reader::new(&data);
    let Ok((header, api)) = header::read_request(&mut reader) else {
        return Err(Malformed::Value.into());
    };
    let (key, version) = (api.key, header.version);
    let body = data.slice(reader.position().min(data.len())..);
    let request = ControllerRequest { key, version, body };
    let mut buffer = BytesMut::new();
    let flexible = api.has_flexible_response_header(version);
    header::write_response(&mut buffer, header.correlation_id, flexible, &InternalFields::default());
    let index = match key {
        ApiKey::CREATE_TOPICS => {
            encode_response(&mut buffer, &request, &create_topics::serve(client, &request.decode()?).await)?
        }
        ApiKey::CREATE_PARTITIONS => encode_response(
            &mut buffer,
            &request,
            &create_partitions::serve(client, &request.decode()?).await,
        )?,
        ApiKey::DELETE_TOPICS => {
            encode_response(&mut buffer, &request, &delete_topics::serve(client, &request.decode()?).await)?
        }
        ApiKey::INCREMENTAL_ALTER_CONFIGS => encode_response(
            &mut buffer,
            &request,
            &alter_configs::serve_incremental(client, &request.decode()?).await,
        )?,
        ApiKey::ALTER_CONFIGS => {
            encode_response(&mut buffer, &request, &alter_configs::serve(client, &request.decode()?).await)?
        }
        ApiKey::ELECT_LEADERS => {
            encode_response(&mut buffer, &request, &elect_leaders::serve(client, &request.decode()?).await)?
        }
        ApiKey::ALTER_PARTITION_REASSIGNMENTS => {
            let response = alter_partition_reassignments::serve(client, &request.decode()?).await;
            encode_response(&mut buffer, &request, &response)?
        }
        ApiKey::LIST_PARTITION_REASSIGNMENTS => {
            let response = list_partition_reassignments::serve(client, &request.decode()?).await;
            encode_response(&mut buffer, &request, &response)?
        }
        ApiKey::UNREGISTER_BROKER => {
            let response = unregister_broker::serve(client, &request.decode()?).await;
            encode_response(&mut buffer, &request, &response)?
        }
        ApiKey::UPDATE_FEATURES => {
            encode_response(&mut buffer, &request, &update_features::serve(client, &request.decode()?).await)?
        }
        ApiKey::DESCRIBE_QUORUM => {
            let body = describe_quorum::describe_quorum(client.context.broker, &request.decode()?);
            encode_response(&mut buffer, &request, &ClientResponse { body, errors: Vec::new(), index: None })?
        }
        ApiKey::ADD_RAFT_VOTER => {
            encode_response(&mut buffer, &request, &voters::add(client, &request.decode()?).await)?
        }
        ApiKey::REMOVE_RAFT_VOTER => {
            encode_response(&mut buffer, &request, &voters::remove(client, &request.decode()?).await)?
        }
        other => return Err(ServeError::NotServed(other)),
    };
    Ok(index.map(|index| (buffer.freeze(), index)))
}

/// Encodes a response. If this node has lost the controller role, the broker repeats the request at the next controller,
/// which finds the parts that were applied.
fn encode_response<B: Body>(
    buffer: &mut BytesMut,
    request: &ControllerRequest,
    response: &ClientResponse<B>,
) -> Result<Result<Option<LogIndex>, ErrorCode>, ServeError> {
    bodies::encode(buffer, &response.body, request.key, request.version)?;
    let is_not_controller = response.errors.contains(&ErrorCode::NOT_CONTROLLER.0);
    Ok(if is_not_controller { Err(ErrorCode::NOT_CONTROLLER) } else { Ok(response.index) })
}
