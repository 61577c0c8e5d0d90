//! ConsumerGroupHeartbeat (KIP-848): a member of a consumer group joins, gets its assignment, and leaves.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, StrBytes, WithNulls as _,
        consumer_group_heartbeat_response::{Assignment, TopicPartitions},
        text,
    },
    errors::ErrorCode,
};

use super::{coordinator::Group, member};
use crate::{
    coordinator::group::{
        LEAVE_EPOCH, LEAVE_TEMPORARILY_EPOCH, TopicFilter,
        request::{ConsumerGroupHeartbeat, HeartbeatAssignment},
    },
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    ids::{PartitionId, TopicId},
    security::authorizer::{Allowed, Caller, Operation, ResourceType},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::CONSUMER_GROUP_HEARTBEAT,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group and Describe on the topic"),
    // A member that commits often must not lose its session.
    pipelining: Pipelining::OffsetCommit,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version in which the client chooses its member id (KIP-1082).
const MEMBER_ID_REQUIRED: i16 = 1;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ConsumerGroupHeartbeatRequest = request.decode()?;
    let group = match authorize(&request.caller, &requested) {
        Ok(group) => group,
        Err(error) => return Ok(request.ready(&failed(error, None))),
    };
    if let Err(message) = validate(&requested, request.version) {
        let error = if is_incremental_join(&requested) {
            ErrorCode::FENCED_MEMBER_EPOCH
        } else {
            ErrorCode::INVALID_REQUEST
        };
        let response = failed(error, Some(message.to_owned()));
        return Ok(PendingResponse::Ready(request.respond(&response)));
    }
    let mut heartbeat = heartbeat(&group, &requested, context, &request);
    if heartbeat.identity.member.is_empty() {
        heartbeat.identity.member = handlers.broker.runtime.rng.uuid().to_string().into();
    }
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let requested = heartbeat.clone();
        let response = match handlers.call_group(&group, heartbeat).await {
            Ok(Ok(assignment)) => {
                handlers.broker.record_member_heartbeat();
                response(assignment)
            }
            Ok(Err(refusal)) => {
                let message =
                    format!("Cannot upgrade classic group {} to a consumer group: {refusal}", group.id());
                failed(ErrorCode::GROUP_ID_NOT_FOUND, Some(message))
            }
            Err(error) => failed(error, message(error, &requested)),
        };
        request.respond(&response)
    }))
}

fn authorize(
    caller: &Caller,
    requested: &ConsumerGroupHeartbeatRequest,
) -> Result<Allowed<Group>, ErrorCode> {
    let group = caller.check(Operation::Read, Group::new(&requested.group_id))?;
    for topic in requested.subscribed_topic_names.iter().flatten() {
        caller.check(Operation::Describe, topic)?;
    }
    Ok(group)
}

/// Limits a regular expression to the topics that the member may describe.
fn topic_filter(caller: &Caller) -> TopicFilter {
    if caller.is_unrestricted() {
        return TopicFilter::default();
    }
    let (key, caller) = (format!("{:?}", caller.subject()), caller.clone());
    TopicFilter::new(key, move |topic| caller.may(Operation::Describe, (ResourceType::Topic, topic)))
}

/// librdkafka 2.12 joins with only its subscription if it has unsubscribed during a revocation. INVALID_REQUEST would be
/// fatal for it; a fenced member sends all fields.
fn is_incremental_join(requested: &ConsumerGroupHeartbeatRequest) -> bool {
    let has_subscription =
        requested.subscribed_topic_names.is_some() || requested.subscribed_topic_regex.is_some();
    requested.member_epoch == 0
        && requested.rebalance_timeout_ms == -1
        && requested.topic_partitions.is_none()
        && has_subscription
}

/// Checks what does not depend on the group.
fn validate(requested: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), &'static str> {
    let is_empty = |text: &Option<StrBytes>| text.as_ref().is_some_and(|text| text.is_empty());
    let epoch = requested.member_epoch;
    if requested.group_id.is_empty() {
        return Err("GroupId can't be empty.");
    }
    let needs_id = version >= MEMBER_ID_REQUIRED || epoch > 0 || epoch == LEAVE_EPOCH;
    if needs_id && requested.member_id.is_empty() {
        return Err("MemberId can't be empty.");
    }
    if is_empty(&requested.instance_id) || is_empty(&requested.rack_id) {
        return Err("InstanceId and RackId can't be empty.");
    }
    match epoch {
        0 if requested.rebalance_timeout_ms == -1 => {
            return Err("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if requested.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) => {
            return Err("TopicPartitions must be empty when (re-)joining.");
        }
        0 if requested.subscribed_topic_names.is_none() && requested.subscribed_topic_regex.is_none() => {
            return Err("SubscribedTopicNames or SubscribedTopicRegex must be set when (re-)joining.");
        }
        LEAVE_TEMPORARILY_EPOCH if requested.instance_id.is_none() => {
            return Err("InstanceId can't be null.");
        }
        epoch if epoch < LEAVE_TEMPORARILY_EPOCH => return Err("MemberEpoch is invalid."),
        _ => {}
    }
    Ok(())
}

/// Copies the request, so that the frame can be freed.
fn heartbeat(
    group: &Group,
    requested: &ConsumerGroupHeartbeatRequest,
    context: &ConnectionContext,
    request: &Request,
) -> ConsumerGroupHeartbeat {
    let shared = |text: &Option<StrBytes>| text.as_deref().map(Arc::<str>::from);
    let timeout_ms = u64::try_from(requested.rebalance_timeout_ms).ok();
    let topics = requested.subscribed_topic_names.as_ref();
    let owned = requested.topic_partitions.iter().flatten().flat_map(|topic| {
        let id = TopicId(topic.topic_id);
        topic.partitions.iter().map(move |index| PartitionId { topic: id, index: *index })
    });
    ConsumerGroupHeartbeat {
        group: group.id(),
        identity: member::identity(&requested.member_id, requested.instance_id.as_ref()),
        epoch: requested.member_epoch,
        client_id: request.client_id().into(),
        client_host: member::client_host(context),
        rack: shared(&requested.rack_id),
        rebalance_timeout: timeout_ms.map(Duration::from_millis),
        topics: topics.map(|topics| topics.iter().map(|name| Arc::from(&***name)).collect()),
        regex: shared(&requested.subscribed_topic_regex),
        topic_filter: topic_filter(&request.caller),
        assignor: shared(&requested.server_assignor),
        owned: requested.topic_partitions.as_ref().map(|_| owned.collect()),
    }
}

fn response(assigned: HeartbeatAssignment) -> ConsumerGroupHeartbeatResponse {
    let interval_ms = i32::try_from(assigned.heartbeat_interval.as_millis()).unwrap_or(i32::MAX);
    let partitions = assigned
        .partitions
        .map(|partitions| Assignment::default().with_topic_partitions(by_topic(&partitions)));
    ConsumerGroupHeartbeatResponse::with_nulls()
        .with_member_id(Some(text(&*assigned.member)))
        .with_member_epoch(assigned.epoch)
        .with_heartbeat_interval_ms(interval_ms)
        .with_assignment(partitions)
}

fn failed(error: ErrorCode, message: Option<String>) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::with_nulls()
        .with_error_code(error.0)
        .with_error_message(message.map(text))
}

/// The message of an error that ends the client, so that its log tells what to change.
fn message(error: ErrorCode, requested: &ConsumerGroupHeartbeat) -> Option<String> {
    let value = |value: &Option<Arc<str>>| value.clone().unwrap_or_default();
    match error {
        ErrorCode::UNSUPPORTED_ASSIGNOR => Some(format!(
            "ServerAssignor {} is not supported. group.consumer.assignors lists the supported ones.",
            value(&requested.assignor)
        )),
        ErrorCode::UNRELEASED_INSTANCE_ID => Some(format!(
            "Static member {} with instance id {} cannot join the group because the instance id is owned by another member.",
            requested.identity.member,
            value(&requested.identity.instance)
        )),
        ErrorCode::INVALID_REGULAR_EXPRESSION => Some(format!(
            "SubscribedTopicRegex `{}` is not a valid regular expression in RE2's syntax, or is too large.",
            value(&requested.regex)
        )),
        ErrorCode::GROUP_ID_NOT_FOUND => Some(format!("Group {} is not a consumer group.", requested.group)),
        ErrorCode::GROUP_MAX_SIZE_REACHED => {
            Some("The group has group.consumer.max.size members.".to_owned())
        }
        ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::UNKNOWN_MEMBER_ID => {
            Some("The member must abandon its partitions and join again.".to_owned())
        }
        _ => None,
    }
}

fn by_topic(partitions: &BTreeSet<PartitionId>) -> Vec<TopicPartitions> {
    let topics = member::by_topic(partitions).into_iter();
    topics
        .map(|(id, indexes)| TopicPartitions::default().with_topic_id(id.0).with_partitions(indexes))
        .collect()
}
