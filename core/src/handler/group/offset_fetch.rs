//! OffsetFetch: returns the committed offsets of groups.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    controller::distinct,
    coordinator::group::{
        offsets::OffsetAndMetadata,
        request::{FetchOffsets, FetchedTopic},
    },
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    ids::TopicId,
    metadata::Image,
    protocol::{
        apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
        bodies::text,
        errors::ErrorCode,
        offset_fetch::{
            FetchedGroup, FetchedOffset, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse,
        },
        topics::TopicRef,
    },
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

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = OffsetFetchRequest::decode(&request.body, request.version)?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        let mut response = OffsetFetchResponse::default();
        for group in distinct(requested.groups, |one| one.group.clone()) {
            response.groups.push(fetch(&handlers, group, requested.require_stable, request.version).await);
        }
        request.respond_raw(&response, |buffer| response.encode(buffer, request.version))
    }))
}

async fn fetch(
    handlers: &Handlers,
    requested: OffsetFetchGroup,
    require_stable: bool,
    version: i16,
) -> FetchedGroup {
    let image = handlers.broker.image_arc();
    let (mut known, mut unknown) = (Vec::new(), Vec::new());
    let mut seen: BTreeMap<&TopicRef, BTreeSet<i32>> = BTreeMap::new();
    for (topic, partitions) in requested.topics.iter().flatten() {
        // A repeated partition would repeat its metadata.
        let seen = seen.entry(topic).or_default();
        let partitions: Vec<i32> = partitions.iter().copied().filter(|index| seen.insert(*index)).collect();
        match topic_name(&image, topic) {
            Some(name) => known.push((name, partitions)),
            None => unknown.push((topic.clone(), partitions)),
        }
    }
    let query = FetchOffsets {
        group: (*requested.group).into(),
        member: requested.member.as_ref().map(|member| ((**member).into(), requested.member_epoch)),
        topics: requested.topics.as_ref().map(|_| known),
        require_stable,
    };
    let fetched = handlers.broker.call_group(&requested.group, query).await;
    let mut response = FetchedGroup { group: requested.group, error: ErrorCode::NONE, topics: Vec::new() };
    match fetched {
        Ok(topics) => {
            let topics = topics.into_iter().filter_map(|topic| fetched_topic(&image, topic, version));
            response.topics = topics.collect();
        }
        // Version 1 has errors in the partitions alone.
        Err(error) if version == 1 => {
            let topics = requested.topics.into_iter().flatten();
            response.topics = topics.map(|(topic, partitions)| (topic, failed(&partitions, error))).collect();
        }
        Err(error) => response.error = error,
    }
    if response.error.is_none() {
        let unknown = unknown.into_iter();
        let missing =
            unknown.map(|(topic, partitions)| (topic, failed(&partitions, ErrorCode::UNKNOWN_TOPIC_ID)));
        response.topics.extend(missing);
    }
    response
}

/// The name of a requested topic; `None` for an unknown id. Offsets of deleted topics can be requested by name.
fn topic_name(image: &Image, topic: &TopicRef) -> Option<Arc<str>> {
    match topic {
        TopicRef::Name(name) => Some((**name).into()),
        TopicRef::Id(id) => image.topics.get(id).map(|topic| topic.name.clone()),
    }
}

/// Returns `None` for a topic without an id, if the version needs one.
fn fetched_topic(
    image: &Image,
    fetched: FetchedTopic,
    version: i16,
) -> Option<(TopicRef, Vec<FetchedOffset>)> {
    let topic = if version >= TOPIC_IDS {
        let id: TopicId = *image.names.get(&fetched.topic)?;
        TopicRef::Id(id)
    } else {
        TopicRef::Name(text(&*fetched.topic))
    };
    let partitions = fetched.partitions.into_iter().map(|(index, offset)| match offset {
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
