//! ShareGroupHeartbeat (KIP-932): a member of a share group joins, gets its assignment, and leaves.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, StrBytes,
        share_group_heartbeat_response::{Assignment, TopicPartitions},
        text,
    },
    errors::ErrorCode,
};

use super::{coordinator::Group, member, share_group};
use crate::{
    coordinator::group::{
        LEAVE_EPOCH,
        request::{HeartbeatAssignment, ShareGroupHeartbeat},
    },
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::Image,
    security::authorizer::{Allowed, Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SHARE_GROUP_HEARTBEAT,
    versions: 1..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group and Describe on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The length of a UUID, in the characters of a Java string.
const MEMBER_ID_LENGTH_MAX: usize = 36;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ShareGroupHeartbeatRequest = request.decode()?;
    let group = match authorize(&handlers.broker.image(), &request.caller, &requested) {
        Ok(group) => group,
        Err(error) => return Ok(request.ready(&failed(error, None))),
    };
    if let Err(message) = validate(&requested) {
        return Ok(request.ready(&failed(ErrorCode::INVALID_REQUEST, Some(text(message)))));
    }
    let mut heartbeat =
        ShareGroupHeartbeat::new(group.id(), (*requested.member_id).into(), requested.member_epoch);
    heartbeat.client_id = request.client_id().into();
    heartbeat.client_host = member::client_host(context);
    heartbeat.rack = requested.rack_id.as_deref().map(Arc::from);
    let topics = requested.subscribed_topic_names.as_ref();
    heartbeat.topics = topics.map(|topics| topics.iter().map(|name| Arc::from(&***name)).collect());
    let (handlers, request) = (handlers.clone(), request.without_body());
    Ok(PendingResponse::later(async move {
        let response = match handlers.call_group(&group, heartbeat).await {
            Ok(assignment) => {
                handlers.broker.record_member_heartbeat();
                response(assignment)
            }
            Err(error) => failed(error, share_group::message(error, &group.id())),
        };
        request.respond(&response)
    }))
}

fn authorize(
    image: &Image,
    caller: &Caller,
    requested: &ShareGroupHeartbeatRequest,
) -> Result<Allowed<Group>, ErrorCode> {
    let group = share_group::authorize(image, caller, Operation::Read, &requested.group_id)?;
    if !(1..=MEMBER_ID_LENGTH_MAX).contains(&requested.member_id.encode_utf16().count()) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    for topic in requested.subscribed_topic_names.iter().flatten() {
        caller.check(Operation::Describe, topic)?;
    }
    Ok(group)
}

/// Checks what does not depend on the group.
fn validate(requested: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let is_blank = |text: &str| text.chars().all(|character| character <= ' ');
    if is_blank(&requested.member_id) {
        Err("MemberId can't be empty.")
    } else if is_blank(&requested.group_id) {
        Err("GroupId can't be empty.")
    } else if requested.rack_id.as_deref().is_some_and(is_blank) {
        Err("RackId can't be empty.")
    } else if requested.member_epoch == 0
        && requested.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty)
    {
        Err("SubscribedTopicNames must be set in first request.")
    } else if requested.member_epoch < LEAVE_EPOCH {
        Err("MemberEpoch is invalid.")
    } else {
        Ok(())
    }
}

fn response(assigned: HeartbeatAssignment) -> ShareGroupHeartbeatResponse {
    let assignment = assigned.partitions.map(|partitions| {
        let topics = member::by_topic(&partitions).into_iter();
        let topics = topics
            .map(|(id, indexes)| TopicPartitions::default().with_topic_id(id.0).with_partitions(indexes));
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(text(&*assigned.member)))
        .with_member_epoch(assigned.epoch)
        .with_heartbeat_interval_ms(
            i32::try_from(assigned.heartbeat_interval.as_millis()).unwrap_or(i32::MAX),
        )
        .with_assignment(assignment)
}

fn failed(error: ErrorCode, message: Option<StrBytes>) -> ShareGroupHeartbeatResponse {
    ShareGroupHeartbeatResponse::default().with_error_code(error.0).with_error_message(message)
}
