//! DescribeShareGroupOffsets (KIP-932, KIP-1226): the start offsets and the lag of share groups.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, StrBytes,
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as RequestGroup,
        describe_share_group_offsets_response::{
            DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
            DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
            DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
        },
        text,
    },
    errors::ErrorCode,
    share::{StateSummary, UNRESOLVED_OFFSET},
    topics::TopicRef,
};

use super::{
    coordinator::Group,
    member,
    share_group::{authorize, message},
};
use crate::{
    controller::distinct,
    coordinator::group::request::ListSharePartitions,
    handler::{
        handlers::{Handler, Handlers},
        partitions::{find_named_topic, find_topic, is_denied},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    ids::{Offset, PartitionId, TopicId},
    metadata::Image,
    security::authorizer::{Allowed, Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with the lag.
const LAG: i16 = 1;

/// A topic to describe.
struct Selected {
    name: StrBytes,
    id: Result<TopicId, ErrorCode>,
    indexes: Vec<i32>,
}

/// A group with its stored states.
struct Found {
    topics: Vec<Selected>,
    summaries: BTreeMap<PartitionId, StateSummary>,
}

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeShareGroupOffsetsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut found = Vec::new();
        for group in distinct(requested.groups, |group| group.group_id.clone()) {
            found.push((group.group_id.clone(), find(&handlers, &request.caller, group).await));
        }
        let summaries = found.iter().flat_map(|(_, group)| group).flat_map(|group| &group.summaries);
        let lagging = summaries.filter(|(_, summary)| request.version >= LAG && has_lag(summary));
        let lagging = lagging.map(|(id, _)| *id).collect();
        let ends = handlers.broker.latest_offsets(lagging).await;
        let ends = (request.version >= LAG).then_some(&ends);
        let groups = found.into_iter().map(|(id, found)| describe(id, found, ends));
        request.respond(&DescribeShareGroupOffsetsResponse::default().with_groups(groups.collect()))
    }))
}

async fn find(handlers: &Handlers, caller: &Caller, requested: RequestGroup) -> Result<Found, ErrorCode> {
    let image = handlers.broker.image_arc();
    let group = authorize(&image, caller, Operation::Describe, &requested.group_id)?;
    let topics = match requested.topics {
        None => all_topics(handlers, &image, caller, &group).await?,
        Some(topics) => {
            let selected = topics.into_iter().map(|topic| Selected {
                id: find_named_topic(&image, caller, Operation::Describe, &topic.topic_name)
                    .map(|topic| topic.id),
                name: topic.topic_name,
                indexes: topic.partitions,
            });
            selected.collect()
        }
    };
    let mut partitions = BTreeSet::new();
    for selected in &topics {
        let Ok(topic) = selected.id else { continue };
        let ids = selected.indexes.iter().map(|index| PartitionId { topic, index: *index });
        partitions.extend(ids.filter(|id| image.partition(*id).is_some()));
    }
    let summaries = handlers.summarize_share_partitions(&group, partitions.into_iter().collect()).await;
    Ok(Found { topics, summaries })
}

/// The topics of a group that the caller may describe.
async fn all_topics(
    handlers: &Handlers,
    image: &Image,
    caller: &Caller,
    group: &Allowed<Group>,
) -> Result<Vec<Selected>, ErrorCode> {
    let partitions = handlers.call_group(group, ListSharePartitions::new(group.id())).await?;
    let topics = member::by_topic(&partitions).into_iter().filter_map(|(id, indexes)| {
        let topic = find_topic(image, caller, Operation::Describe, &TopicRef::Id(id)).ok()?;
        Some(Selected { name: text(&*topic.name), id: Ok(id), indexes })
    });
    Ok(topics.collect())
}

/// `ends` has the high watermarks; `None` if the version has no lag.
fn describe(
    id: StrBytes,
    found: Result<Found, ErrorCode>,
    ends: Option<&BTreeMap<PartitionId, Offset>>,
) -> ResponseGroup {
    let Found { topics, summaries } = match found {
        Ok(found) => found,
        Err(error) => {
            let message = message(error, &id).filter(|_| error != ErrorCode::GROUP_AUTHORIZATION_FAILED);
            return ResponseGroup::default()
                .with_group_id(id)
                .with_error_code(error.0)
                .with_error_message(message);
        }
    };
    let topics = topics.into_iter().map(|selected| {
        let topic = selected.id.unwrap_or_default();
        let partitions = selected.indexes.iter().map(|index| {
            let partition = PartitionId { topic, index: *index };
            let response = ResponsePartition::default()
                .with_partition_index(*index)
                .with_start_offset(UNRESOLVED_OFFSET);
            match summaries.get(&partition) {
                _ if is_denied(&selected.id) => failed(response, ErrorCode::TOPIC_AUTHORIZATION_FAILED),
                // As in Kafka, also if the share coordinator has not responded.
                None => response,
                Some(summary) => with_state(response, summary, ends.map(|ends| ends.get(&partition))),
            }
        });
        let partitions = partitions.collect();
        ResponseTopic::default()
            .with_topic_name(selected.name)
            .with_topic_id(topic.0)
            .with_partitions(partitions)
    });
    ResponseGroup::default().with_group_id(id).with_topics(topics.collect())
}

fn has_lag(summary: &StateSummary) -> bool {
    summary.start_offset != UNRESOLVED_OFFSET && summary.delivery_complete_count >= 0
}

fn with_state(
    response: ResponsePartition,
    summary: &StateSummary,
    end: Option<Option<&Offset>>,
) -> ResponsePartition {
    let response = response.with_start_offset(summary.start_offset).with_leader_epoch(summary.leader_epoch.0);
    match end.filter(|_| has_lag(summary)) {
        None => response,
        Some(None) => failed(response, ErrorCode::LEADER_NOT_AVAILABLE),
        Some(Some(end)) => {
            let unfinished = end.0.saturating_sub(summary.start_offset);
            response.with_lag(unfinished.saturating_sub(summary.delivery_complete_count.into()))
        }
    }
}

fn failed(response: ResponsePartition, error: ErrorCode) -> ResponsePartition {
    response.with_error_code(error.0).with_error_message(message(error, ""))
}
