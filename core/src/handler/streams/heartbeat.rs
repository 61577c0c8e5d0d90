//! StreamsGroupHeartbeat (KIP-1071): a thread of Kafka Streams joins, gets its tasks, and leaves. The internal topics of its
//! topology are created with its permissions.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_request::Topology},
    errors::ErrorCode,
};

use super::check_enabled;
use crate::{
    coordinator::group::request::streams::{
        StreamsError, StreamsGroupHeartbeat, StreamsHeartbeatResult, topics_of_topology,
    },
    handler::{
        group::{coordinator::Group, member},
        handlers::{Handler, Handlers},
        metadata::is_topic_name,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::internal_topics::is_internal,
    security::authorizer::{Allowed, Caller, Operation, ResourceType},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::STREAMS_GROUP_HEARTBEAT,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources(
        "Read on the group, Describe on the topic, and Create on a missing internal topic",
    ),
    // A member that commits often must not lose its session.
    pipelining: Pipelining::OffsetCommit,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The number of failed creations that a status explains.
const REPORTED_FAILURES_MAX: usize = 3;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: StreamsGroupHeartbeatRequest = request.decode()?;
    let (group, heartbeat) = match accept(handlers, context, &request, &requested) {
        Ok(accepted) => accepted,
        Err(error) => return Ok(request.ready(&error.into_response())),
    };
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let mut result = match handlers.call_group(&group, heartbeat).await {
            Ok(result) => result,
            Err(error) => return request.respond(&StreamsError::from(error).into_response()),
        };
        create_missing_topics(&handlers, &context, &request.caller, &mut result);
        let response = result.into_response();
        if ErrorCode(response.error_code).is_none() {
            handlers.broker.record_member_heartbeat();
        }
        request.respond(&response)
    }))
}

fn accept(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
    requested: &StreamsGroupHeartbeatRequest,
) -> Result<(Allowed<Group>, StreamsGroupHeartbeat), StreamsError> {
    check_enabled(handlers)?;
    let group = request.caller.check(Operation::Read, Group::new(&requested.group_id))?;
    requested.topology.iter().try_for_each(|topology| check_topics(&request.caller, topology))?;
    let host = member::client_host(context);
    Ok((group, StreamsGroupHeartbeat::new(requested, request.version, &request.client_id(), host)?))
}

fn check_topics(caller: &Caller, topology: &Topology) -> Result<(), StreamsError> {
    let topics = topics_of_topology(topology)?;
    let listed = |is_listed: fn(&str) -> bool| {
        let names: Vec<&str> = topics.iter().copied().filter(|name| is_listed(name)).collect();
        (!names.is_empty()).then(|| names.join(","))
    };
    let invalid = |message: String| Err(StreamsError::new(ErrorCode::STREAMS_INVALID_TOPOLOGY, message));
    if let Some(names) = listed(is_internal) {
        return invalid(format!(
            "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
        ));
    }
    if let Some(names) = listed(|name| !is_topic_name(name)) {
        return invalid(format!("Topic names {names} are not valid topic names."));
    }
    for name in topics {
        caller.check(Operation::Describe, (ResourceType::Topic, name))?;
    }
    Ok(())
}

/// Begins the creation of the missing internal topics, if the member may create all of them, and reports earlier failures.
fn create_missing_topics(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    caller: &Caller,
    result: &mut StreamsHeartbeatResult,
) {
    let (mut allowed, mut denied) = (Vec::new(), Vec::new());
    for topic in result.missing_topics() {
        match caller.check_or_cluster(Operation::Create, topic.name.clone()) {
            Ok(name) => allowed.push((name, topic)),
            Err(_) => denied.push(topic.name.to_string()),
        }
    }
    if !denied.is_empty() {
        return result
            .report_creation_failure(&format!("Unauthorized to CREATE on topics {}.", denied.join(", ")));
    }
    if allowed.is_empty() {
        return;
    }
    // The member sees each failure at least once before the next attempt.
    let failures = handlers.create_streams_topics(context, allowed, result.configured_interval() * 2);
    if !failures.is_empty() {
        let named =
            failures.iter().take(REPORTED_FAILURES_MAX).map(|(topic, error)| format!("{topic} ({error})"));
        let further = match failures.len().saturating_sub(REPORTED_FAILURES_MAX) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        result.report_creation_failure(&format!(
            "Creation failed: {}{further}.",
            named.collect::<Vec<_>>().join(", ")
        ));
    }
}
