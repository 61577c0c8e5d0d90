//! Reads and commits the offsets of a group.

use std::collections::BTreeMap;

use quorate_protocol::{
    apis::ApiKey,
    bodies::text,
    client::Client,
    errors::ErrorCode,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{FetchedGroup, OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
};

use super::coordinator::{coordinator, group_error};
use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription, is_denial},
    offsets::{Isolation, TopicPartition},
};

/// The indexes and committed offsets of partitions by topic, ordered by index.
pub(super) type Offsets = BTreeMap<String, Vec<(i32, i64)>>;

/// The membership of a client that commits offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    pub member: String,
    pub generation: i32,
}

impl Membership {
    /// A client that is not a member. It can commit offsets while the group has no members.
    pub fn none() -> Self {
        Self { member: String::new(), generation: -1 }
    }
}

/// Requests all committed offsets of a group.
///
/// # Errors
/// [`AttemptError`].
pub async fn committed_offsets(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    fetch_offsets(cluster, group, Isolation::ReadUncommitted).await
}

/// As [`committed_offsets`]. With [`Isolation::ReadCommitted`], the attempt fails while an open transaction may replace one.
pub(crate) async fn fetch_offsets(
    cluster: &mut ClusterClient,
    group: &str,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let client = coordinator(cluster, group).await?.client;
    let fetched = fetch_at(cluster, &client, &[group.to_owned()], isolation).await?.remove(group);
    let topics = fetched.transpose().map_err(|error| group_error(error, group))?;
    Ok(by_partition(&topics.unwrap_or_default()).collect())
}

pub(super) fn by_partition(topics: &Offsets) -> impl Iterator<Item = (TopicPartition, i64)> {
    topics.iter().flat_map(|(topic, own)| own.iter().map(|&(index, offset)| ((topic.clone(), index), offset)))
}

/// Requests the committed offsets of groups of one coordinator.
pub(super) async fn fetch_at(
    cluster: &mut ClusterClient,
    coordinator: &Client,
    groups: &[String],
    isolation: Isolation,
) -> Result<BTreeMap<String, Result<Offsets, ErrorCode>>, AttemptError> {
    let requested =
        |group| OffsetFetchGroup { group: text(group), member: None, member_epoch: -1, topics: None };
    let request = OffsetFetchRequest {
        groups: groups.iter().map(requested).collect(),
        require_stable: isolation == Isolation::ReadCommitted,
    };
    let response = coordinator.fetch_offsets(&request, REQUEST_TIMEOUT).await;
    let response = cluster.check_result(coordinator, response)?;
    Ok(response.groups.into_iter().map(|found| (found.group.to_string(), offsets_of(found))).collect())
}

fn offsets_of(group: FetchedGroup) -> Result<Offsets, ErrorCode> {
    if !group.error.is_none() {
        return Err(group.error);
    }
    let mut committed = Offsets::new();
    for (topic, partitions) in group.topics {
        let TopicRef::Name(topic) = topic else { continue };
        if partitions.iter().any(|found| found.error == ErrorCode::UNSTABLE_OFFSET_COMMIT) {
            return Err(ErrorCode::UNSTABLE_OFFSET_COMMIT);
        }
        let partitions = partitions.into_iter().filter(|partition| partition.offset >= 0);
        let offsets = committed.entry(topic.to_string()).or_default();
        offsets.extend(partitions.map(|found| (found.index, found.offset)));
        offsets.sort_unstable();
    }
    committed.retain(|_, offsets| !offsets.is_empty());
    Ok(committed)
}

/// Commits offsets of partitions of `topics`. Returns the first error in the response that is neither retriable nor a denial, or
/// [`ErrorCode::NONE`].
///
/// # Errors
/// [`AttemptError`].
pub async fn commit_offsets(
    cluster: &mut ClusterClient,
    (group, membership): (&str, &Membership),
    topics: &[TopicDescription],
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<ErrorCode, AttemptError> {
    let client = coordinator(cluster, group).await?.client;
    let committed = topics.iter().map(|topic| {
        let own = offsets.range((topic.name.clone(), 0)..=(topic.name.clone(), i32::MAX));
        let partitions = own.map(|((_, index), offset)| OffsetCommitPartition {
            index: *index,
            offset: *offset,
            leader_epoch: -1,
            metadata: None,
        });
        (client.topic_ref(ApiKey::OFFSET_COMMIT, &topic.name, topic.id), partitions.collect::<Vec<_>>())
    });
    let request = OffsetCommitRequest {
        group: text(group),
        generation: membership.generation,
        member: text(membership.member.clone()),
        instance: None,
        retention_ms: -1,
        topics: committed.filter(|(_, partitions)| !partitions.is_empty()).collect(),
    };
    let response = client.commit_offsets(&request, REQUEST_TIMEOUT).await;
    let response = cluster.check_result(&client, response)?;
    let mut results = response.topics.iter().flat_map(|(_, partitions)| partitions).map(|(_, error)| *error);
    match results.find(|error| !error.is_none()) {
        Some(error) if error.is_retriable() || is_denial(error) => Err(group_error(error, group)),
        error => Ok(error.unwrap_or(ErrorCode::NONE)),
    }
}
