//! OffsetFetch: returns the committed offsets of groups.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::join_all;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::text,
    errors::ErrorCode,
    offset_fetch::{FetchedGroup, FetchedOffset, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse},
    topics::TopicRef,
};

use super::coordinator::Group;
use crate::{
    controller::distinct,
    coordinator::group::{
        offsets::OffsetAndMetadata,
        request::{FetchOffsets, FetchedTopic},
    },
    handler::{
        handlers::{Handler, Handlers},
        partitions::{find_named_topic, find_topic},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::Image,
    security::authorizer::{Caller, Operation, ResourceType},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::OFFSET_FETCH,
    versions: 1..=10,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group and the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with topic ids.
const TOPIC_IDS: i16 = 10;

/// The groups of a request that are fetched together, because each may wait for a transaction.
const CONCURRENT_GROUPS_MAX: usize = 30;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = OffsetFetchRequest::decode(&request.body, request.version)?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut response = OffsetFetchResponse::default();
        let mut groups = distinct(requested.groups, |one| one.group.clone()).into_iter().peekable();
        let fetch =
            |group| fetch(&handlers, &request.caller, group, requested.require_stable, request.version);
        while groups.peek().is_some() {
            let fetches = join_all(groups.by_ref().take(CONCURRENT_GROUPS_MAX).map(fetch));
            response.groups.extend(fetches.await);
        }
        request.respond_raw(&response, |buffer| response.encode(buffer, request.version))
    }))
}

async fn fetch(
    handlers: &Handlers,
    caller: &Caller,
    requested: OffsetFetchGroup,
    require_stable: bool,
    version: i16,
) -> FetchedGroup {
    let group = match caller.check(Operation::Describe, Group::new(&requested.group)) {
        Ok(group) => group,
        Err(error) => return failed_group(requested, error, version),
    };
    let image = handlers.broker.image_arc();
    let (mut known, mut refused) = (Vec::new(), Vec::new());
    let mut seen: BTreeMap<&TopicRef, BTreeSet<i32>> = BTreeMap::new();
    for (topic, partitions) in requested.topics.iter().flatten() {
        // A repeated partition would repeat its metadata.
        let seen = seen.entry(topic).or_default();
        let partitions: Vec<i32> = partitions.iter().copied().filter(|index| seen.insert(*index)).collect();
        match topic_name(&image, caller, topic) {
            Ok(name) => known.push((name, partitions)),
            Err(error) => refused.push((topic.clone(), failed(&partitions, error))),
        }
    }
    let query = FetchOffsets {
        group: group.id(),
        member: requested.member.as_ref().map(|member| ((**member).into(), requested.member_epoch)),
        topics: requested.topics.as_ref().map(|_| known),
        require_stable,
    };
    match handlers.call_group(&group, query).await {
        Ok(topics) => {
            let topics = topics.into_iter().filter_map(|topic| fetched_topic(&image, caller, topic, version));
            FetchedGroup {
                group: requested.group,
                error: ErrorCode::NONE,
                topics: topics.chain(refused).collect(),
            }
        }
        Err(error) => failed_group(requested, error, version),
    }
}

fn failed_group(requested: OffsetFetchGroup, error: ErrorCode, version: i16) -> FetchedGroup {
    if version > 1 {
        return FetchedGroup { group: requested.group, error, topics: Vec::new() };
    }
    // Version 1 has errors in the partitions alone.
    let topics = requested.topics.into_iter().flatten();
    let topics = topics.map(|(topic, partitions)| (topic, failed(&partitions, error))).collect();
    FetchedGroup { group: requested.group, error: ErrorCode::NONE, topics }
}

/// The name of a requested topic. Offsets of deleted topics can be requested by name.
fn topic_name(image: &Image, caller: &Caller, topic: &TopicRef) -> Result<Arc<str>, ErrorCode> {
    match topic {
        TopicRef::Name(name) => {
            caller.check(Operation::Describe, (ResourceType::Topic, &**name)).map(|_| (**name).into())
        }
        TopicRef::Id(_) => Ok(find_topic(image, caller, Operation::Describe, topic)?.name.clone()),
    }
}

/// Returns `None` for a topic that the caller may not describe, and for one without an id if the version needs one.
fn fetched_topic(
    image: &Image,
    caller: &Caller,
    fetched: FetchedTopic,
    version: i16,
) -> Option<(TopicRef, Vec<FetchedOffset>)> {
    caller.filter(Operation::Describe, (ResourceType::Topic, &*fetched.topic))?;
    let topic = if version >= TOPIC_IDS {
        TopicRef::Id(find_named_topic(image, caller, Operation::Describe, &fetched.topic).ok()?.id)
    } else {
        TopicRef::Name(text(&*fetched.topic))
    };
    let partitions = fetched.partitions.into_iter().map(|(index, offset)| match offset {
        _ if fetched.unstable.contains(&index) => {
            FetchedOffset::none(index, ErrorCode::UNSTABLE_OFFSET_COMMIT)
        }
        Some(OffsetAndMetadata { offset, leader_epoch, metadata, .. }) => FetchedOffset {
            index,
            offset,
            leader_epoch,
            metadata: Some(text(metadata.into_string())),
            error: ErrorCode::NONE,
        },
        None => FetchedOffset::none(index, ErrorCode::NONE),
    });
    Some((topic, partitions.collect()))
}

fn failed(partitions: &[i32], error: ErrorCode) -> Vec<FetchedOffset> {
    partitions.iter().map(|index| FetchedOffset::none(*index, error)).collect()
}
