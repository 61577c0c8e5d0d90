//! The fields that the requests of group members have in common.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_protocol::{
    bodies::{StrBytes, TopicName, topic_name},
    errors::ErrorCode,
    topics::TopicRef,
};

use crate::{
    coordinator::group::request::MemberIdentity,
    handler::{partitions::find_topic, request::ConnectionContext},
    ids::{PartitionId, TopicId},
    metadata::Image,
    security::authorizer::{Caller, Operation},
};

pub(in crate::handler) fn identity(member: &StrBytes, instance: Option<&StrBytes>) -> MemberIdentity {
    MemberIdentity { member: (**member).into(), instance: instance.map(|instance| (**instance).into()) }
}

/// The address of a client. Kafka's tools expect the form of Java's InetAddress.
pub(in crate::handler) fn client_host(context: &ConnectionContext) -> Arc<str> {
    format!("/{}", context.peer.ip()).into()
}

pub(in crate::handler) fn milliseconds(value: i32) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}

/// Groups sorted partitions by their topics.
pub(super) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a PartitionId>,
) -> Vec<(TopicId, Vec<i32>)> {
    let mut topics: Vec<(TopicId, Vec<i32>)> = Vec::new();
    for partition in partitions {
        match topics.last_mut().filter(|(topic, _)| *topic == partition.topic) {
            Some((_, indexes)) => indexes.push(partition.index),
            None => topics.push((partition.topic, vec![partition.index])),
        }
    }
    topics
}

/// The topics of an assignment, if the caller may describe them all. Deleted topics have no name, and are left out.
pub(super) fn named_topics(
    image: &Image,
    caller: &Caller,
    partitions: &BTreeSet<PartitionId>,
) -> Result<Vec<(TopicId, TopicName, Vec<i32>)>, ErrorCode> {
    let named = by_topic(partitions).into_iter().filter_map(|(id, indexes)| {
        match find_topic(image, caller, Operation::Describe, &TopicRef::Id(id)) {
            Err(ErrorCode::UNKNOWN_TOPIC_ID) => None,
            found => Some(found.map(|topic| (id, topic_name(&*topic.name), indexes))),
        }
    });
    named.collect()
}
