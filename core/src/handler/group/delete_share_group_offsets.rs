//! DeleteShareGroupOffsets (KIP-932): deletes the states that an empty share group has for topics.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
        delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as ResponseTopic, text,
    },
    errors::ErrorCode,
};

use super::share_group::{authorize, message};
use crate::{
    coordinator::group::request::DeleteShareOffsets,
    handler::{
        handlers::{Handler, Handlers},
        partitions::find_named_topic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DELETE_SHARE_GROUP_OFFSETS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Delete on the group and Read on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DeleteShareGroupOffsetsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let response = DeleteShareGroupOffsetsResponse::default();
        request.respond(&match delete(&handlers, &request.caller, &requested).await {
            Ok(topics) => response.with_responses(topics),
            Err(error) => {
                response.with_error_code(error.0).with_error_message(message(error, &requested.group_id))
            }
        })
    }))
}

async fn delete(
    handlers: &Handlers,
    caller: &Caller,
    requested: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, ErrorCode> {
    let image = handlers.broker.image_arc();
    let group = authorize(&image, caller, Operation::Delete, &requested.group_id)?;
    let find = |name: &str| find_named_topic(&image, caller, Operation::Read, name).map(|topic| topic.id);
    let ids: Vec<_> = requested.topics.iter().map(|topic| find(&topic.topic_name)).collect();
    let deletion = DeleteShareOffsets::new(group.id(), ids.iter().flatten().copied().collect());
    let mut codes = handlers.call_named_group(&group, deletion).await?.into_iter();
    let topics = requested.topics.iter().zip(ids).map(|(topic, id)| {
        let error = id.err().or_else(|| codes.next()).unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
        let response =
            ResponseTopic::default().with_topic_name(topic.topic_name.clone()).with_error_code(error.0);
        if id.is_ok() && error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            return response.with_error_message(Some(text("There is no offset information to delete.")));
        }
        response
            .with_topic_id(id.unwrap_or_default().0)
            .with_error_message(message(error, &requested.group_id))
    });
    Ok(topics.collect())
}
