//! DescribeCounts (key 32018): the offsets of the partitions that this broker leads. It activates no dormant replica.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    counts::{DescribeCountsRequest, DescribeCountsResponse, TopicCount},
    errors::ErrorCode,
    status::TOPICS_MAX,
};

use super::{
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, leader_count},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    broker::Broker,
    controller::distinct,
    metadata::image::Topic,
    security::authorizer::{Allowed, Caller, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_COUNTS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on each topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

/// A sum visits all partitions of its topic.
fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeCountsRequest = request.decode()?;
    if requested.topics.len().max(requested.partitions.len()) > TOPICS_MAX {
        let message = format!("a request describes at most {TOPICS_MAX} topics or partitions");
        return Ok(request.ready(&DescribeCountsResponse::failed(ErrorCode::INVALID_REQUEST, message)));
    }
    let respond = move |handlers: &Arc<Handlers>, request: &Request| {
        let described = describe(&handlers.broker, &request.caller, requested);
        request.respond(&described.unwrap_or_else(|error| {
            let mut response = DescribeCountsResponse::default();
            response.error = error;
            response
        }))
    };
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

fn describe(
    broker: &Broker,
    caller: &Caller,
    requested: DescribeCountsRequest,
) -> Result<DescribeCountsResponse, ErrorCode> {
    let (image, mut response) = (broker.image_arc(), DescribeCountsResponse::default());
    let find = |name: &str| match find_named_topic(&image, caller, Operation::Describe, name) {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        found => found.map(Some),
    };
    for name in distinct(requested.topics, String::clone) {
        response.topics.extend(find(&name)?.map(|topic| sum(broker, topic)));
    }
    for partition in requested.partitions {
        if let Some(mut one) =
            find(&partition.topic)?.and_then(|topic| leader_count(broker, topic, partition.index))
        {
            one.partition = partition;
            response.partitions.push(one);
        }
    }
    Ok(response)
}

fn sum(broker: &Broker, topic: Allowed<&Topic>) -> TopicCount {
    let mut sum = TopicCount::default();
    (sum.name, sum.partitions) = (topic.name.to_string(), topic.partitions.len() as u64);
    for one in (0..).take(topic.partitions.len()).filter_map(|index| leader_count(broker, topic, index)) {
        sum.counted += 1;
        sum.offsets = sum.offsets.saturating_add(one.offsets());
        sum.has_gaps |= one.has_gaps;
    }
    sum
}
