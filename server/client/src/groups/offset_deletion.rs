//! Deletes offsets of a group, which then starts in those partitions as a new group does (KIP-496, KIP-932).

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{
    bodies::{
        DeleteShareGroupOffsetsRequest, GroupId, OffsetDeleteRequest, OffsetDeleteResponse,
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        text, topic_name,
    },
    errors::ErrorCode,
};

use super::{
    coordinator::{call_coordinator, group_error},
    describe::{SHARE, describe_with_type},
    offsets::committed_offsets,
    reset::TopicPartitions,
    share_offsets::{check_share, share_start_offsets},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    offsets::TopicPartition,
};

type Codes = BTreeMap<TopicPartition, ErrorCode>;

/// The offsets that a group loses.
#[derive(Clone, Debug)]
pub struct OffsetDeletion {
    /// The committed offsets, or the start offsets of a share group, with -1 where it has not started.
    pub offsets: BTreeMap<TopicPartition, i64>,
    group: String,
    is_share: bool,
}

impl OffsetDeletion {
    /// Looks up the offsets, and changes nothing. An empty `scope` selects all.
    pub async fn plan(
        cluster: &mut ClusterClient,
        group: &str,
        scope: &[TopicPartitions],
    ) -> Result<Self, AttemptError> {
        let (protocol, found) =
            describe_with_type(cluster, group).await?.ok_or_else(|| super::unknown(group))?;
        let is_share = protocol == SHARE;
        if is_share && !found.members.is_empty() {
            return Err(group_error(ErrorCode::NON_EMPTY_GROUP, group));
        }
        if is_share && scope.iter().any(|selected| !selected.partitions.is_empty()) {
            return Err(AttemptError::Fatal(format!(
                "share group '{group}' can lose only the offsets of whole topics: omit the partitions"
            )));
        }
        let offsets = if is_share {
            share_start_offsets(cluster, group).await?
        } else {
            committed_offsets(cluster, group).await?
        };
        let offsets = select(offsets, scope).map_err(|place| {
            AttemptError::Fatal(format!(
                "group '{group}' has no offset{place} that you may describe; 'quorate group describe' lists its offsets"
            ))
        })?;
        Ok(Self { offsets, group: group.to_owned(), is_share })
    }

    /// Returns true if the offsets are the start offsets of a share group.
    pub fn is_share(&self) -> bool {
        self.is_share
    }

    /// Deletes the offsets. A partition keeps its offset while a member subscribes to its topic, and then has an error.
    ///
    /// # Errors
    /// The group as a whole has failed, or a permission is missing.
    pub async fn try_execute(
        &self,
        cluster: &mut ClusterClient,
    ) -> Result<BTreeMap<TopicPartition, Result<(), String>>, Error> {
        let deleted = cluster.with_retries(async |cluster| {
            let codes = if self.is_share {
                self.delete_start_offsets(cluster).await?
            } else {
                self.delete_committed(cluster).await?
            };
            let results = self.offsets.keys().map(|partition| {
                let code = codes.get(partition).copied().unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
                Ok((partition.clone(), self.result(&partition.0, code)?))
            });
            results.collect()
        });
        deleted.await
    }

    fn result(&self, topic: &str, code: ErrorCode) -> Result<Result<(), String>, AttemptError> {
        match code {
            // The topic was deleted, or an earlier attempt has deleted the state of a share group.
            ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(Ok(())),
            ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => Ok(Err(format!(
                "members of group '{}' subscribe to topic '{topic}': stop them first",
                self.group
            ))),
            _ => match AttemptError::new(code, &format!("group '{}' in topic '{topic}'", self.group), None) {
                AttemptError::Fatal(problem) => Ok(Err(problem)),
                error => Err(error),
            },
        }
    }

    async fn delete_committed(&self, cluster: &mut ClusterClient) -> Result<Codes, AttemptError> {
        let request = deletion_request(&self.group, self.offsets.keys());
        let response = call_coordinator(cluster, &self.group, &request).await?;
        AttemptError::check(ErrorCode(response.error_code), &format!("group '{}'", self.group), None)?;
        Ok(deletion_codes(&response))
    }

    async fn delete_start_offsets(&self, cluster: &mut ClusterClient) -> Result<Codes, AttemptError> {
        let topic = |name| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name));
        let names = BTreeSet::from_iter(self.offsets.keys().map(|(name, _)| name));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(text(&self.group)))
            .with_topics(names.into_iter().map(topic).collect());
        let response = call_coordinator(cluster, &self.group, &request).await?;
        check_share(ErrorCode(response.error_code), &self.group, None)?;
        let results =
            response.responses.iter().map(|one| (one.topic_name.as_str(), ErrorCode(one.error_code)));
        let results = BTreeMap::from_iter(results);
        let code =
            |partition: &TopicPartition| Some((partition.clone(), *results.get(partition.0.as_str())?));
        Ok(self.offsets.keys().filter_map(code).collect())
    }
}

pub(crate) fn deletion_request<'a>(
    group: &str,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> OffsetDeleteRequest {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (name, index) in partitions {
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(*index);
        topics.entry(name).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetDeleteRequestTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    });
    OffsetDeleteRequest::default().with_group_id(GroupId(text(group))).with_topics(topics.collect())
}

pub(crate) fn deletion_codes(response: &OffsetDeleteResponse) -> Codes {
    let codes = response.topics.iter().flat_map(|topic| {
        let results = topic.partitions.iter();
        results.map(|one| ((topic.name.to_string(), one.partition_index), ErrorCode(one.error_code)))
    });
    codes.collect()
}

/// Returns the offsets in `scope`. The error names a part of the scope that has none, because it may be mistyped.
fn select(
    offsets: BTreeMap<TopicPartition, i64>,
    scope: &[TopicPartitions],
) -> Result<BTreeMap<TopicPartition, i64>, String> {
    if scope.is_empty() {
        return if offsets.is_empty() { Err(String::new()) } else { Ok(offsets) };
    }
    let mut selected = BTreeMap::new();
    for TopicPartitions { topic, partitions } in scope {
        if let Some(index) = partitions.iter().find(|index| !offsets.contains_key(&(topic.clone(), **index)))
        {
            return Err(format!(" in partition {index} of topic '{topic}'"));
        }
        let own = offsets.range((topic.clone(), 0)..=(topic.clone(), i32::MAX));
        own.clone().next().ok_or_else(|| format!(" in topic '{topic}'"))?;
        let own = own.filter(|((_, index), _)| partitions.is_empty() || partitions.contains(index));
        selected.extend(own.map(|(partition, offset)| (partition.clone(), *offset)));
    }
    Ok(selected)
}
