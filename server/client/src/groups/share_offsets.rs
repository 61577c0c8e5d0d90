//! Reads and alters the start offsets of a share group.

use std::collections::BTreeMap;

use quorate_metadata::internal_topics::SHARE_GROUP_STATE;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId,
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
        describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup,
        text, topic_name,
    },
    client::Client,
    errors::ErrorCode,
};

use super::coordinator::{call_coordinator, coordinator};
use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, is_denial, no_coordinator},
    offsets::TopicPartition,
};

/// The progress of a share group in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// All records below it are finished. `None` until the first fetch or reset, and with an error.
    pub start: Option<i64>,
    /// The records that are not finished. Kafka before 4.2 does not report it.
    pub lag: Option<i64>,
    pub error: ErrorCode,
}

pub(super) type ShareOffsets = BTreeMap<TopicPartition, ShareOffset>;

/// Requests the progress of a share group in all its partitions. An unknown group has none.
///
/// # Errors
/// [`AttemptError`]. The errors of single partitions are in the result.
pub async fn share_offsets(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<BTreeMap<TopicPartition, ShareOffset>, AttemptError> {
    let client = coordinator(cluster, group).await?.client;
    match share_offsets_at(cluster, &client, &[group.to_owned()]).await?.remove(group) {
        Some(Ok(offsets)) => Ok(offsets),
        None | Some(Err(ErrorCode::GROUP_ID_NOT_FOUND)) => Ok(ShareOffsets::new()),
        Some(Err(error)) => Err(share_error(error, &format!("group '{group}'"), None)),
    }
}

/// Requests the start offsets of a share group, with -1 for a partition that has none yet.
///
/// # Errors
/// [`AttemptError`], also for the error of a single partition.
pub async fn share_start_offsets(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let mut starts = BTreeMap::new();
    for ((topic, index), offset) in share_offsets(cluster, group).await? {
        if !offset.error.is_none() {
            let subject = format!("group '{group}' in partition {index} of topic '{topic}'");
            return Err(share_error(offset.error, &subject, None));
        }
        starts.insert((topic, index), offset.start.unwrap_or(-1));
    }
    Ok(starts)
}

/// Returns whether the start offsets of `group` could be set. Kafka 4.1 lists the APIs, but disables them by default.
pub(crate) async fn serves_share_offsets(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<bool, AttemptError> {
    let client = coordinator(cluster, group).await?.client;
    if client.version(ApiKey::ALTER_SHARE_GROUP_OFFSETS).is_none() {
        return Ok(false);
    }
    Ok(!share_offsets_at(cluster, &client, &[group.to_owned()]).await?.values().any(is_disabled))
}

fn is_disabled(described: &Result<ShareOffsets, ErrorCode>) -> bool {
    matches!(described, Err(ErrorCode::UNSUPPORTED_VERSION))
}

/// Requests the progress of share groups of one coordinator.
pub(super) async fn share_offsets_at(
    cluster: &mut ClusterClient,
    coordinator: &Client,
    groups: &[String],
) -> Result<BTreeMap<String, Result<ShareOffsets, ErrorCode>>, AttemptError> {
    if groups.is_empty() {
        return Ok(BTreeMap::new());
    }
    let requested = |group| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(group));
    let request =
        DescribeShareGroupOffsetsRequest::default().with_groups(groups.iter().map(requested).collect());
    let response = cluster.check_result(coordinator, coordinator.call(&request, REQUEST_TIMEOUT).await)?;
    Ok(response.groups.iter().map(|found| (found.group_id.to_string(), offsets_of(found))).collect())
}

fn offsets_of(group: &DescribeShareGroupOffsetsResponseGroup) -> Result<ShareOffsets, ErrorCode> {
    if !ErrorCode(group.error_code).is_none() {
        return Err(ErrorCode(group.error_code));
    }
    let mut offsets = ShareOffsets::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            let error = ErrorCode(partition.error_code);
            // Kafka sends the offset 0 with some errors.
            let known = |value: i64| (value >= 0 && error.is_none()).then_some(value);
            let offset =
                ShareOffset { start: known(partition.start_offset), lag: known(partition.lag), error };
            offsets.insert((topic.topic_name.to_string(), partition.partition_index), offset);
        }
    }
    Ok(offsets)
}

/// Sets start offsets of a share group without members, and creates the group if it does not exist. Returns the first error in
/// the response that is neither retriable nor a denial, or [`ErrorCode::NONE`].
///
/// # Errors
/// [`AttemptError`].
pub async fn alter_share_offsets(
    cluster: &mut ClusterClient,
    group: &str,
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Result<ErrorCode, AttemptError> {
    let mut topics = BTreeMap::<&String, Vec<_>>::new();
    for ((topic, index), offset) in offsets {
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(*index);
        topics.entry(topic).or_default().push(partition.with_start_offset(*offset));
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(name))
            .with_partitions(partitions)
    });
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics.collect());
    let response = call_coordinator(cluster, group, &request).await?;
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let codes = [response.error_code].into_iter().chain(partitions.map(|partition| partition.error_code));
    let error = codes.map(ErrorCode).find(|error| !error.is_none()).unwrap_or(ErrorCode::NONE);
    if error.is_retriable() || is_denial(error) || error == ErrorCode::UNSUPPORTED_VERSION {
        check_share(error, group, None)?;
    }
    Ok(error)
}

/// As [`share_error`], for a code about a group that may be a success.
pub(crate) fn check_share(code: ErrorCode, group: &str, message: Option<&str>) -> Result<(), AttemptError> {
    if code.is_none() { Ok(()) } else { Err(share_error(code, &format!("group '{group}'"), message)) }
}

/// As [`AttemptError::new`], for a request that reaches the share coordinator.
pub(crate) fn share_error(error: ErrorCode, subject: &str, message: Option<&str>) -> AttemptError {
    match error {
        ErrorCode::COORDINATOR_NOT_AVAILABLE => {
            AttemptError::Retriable(no_coordinator(subject, SHARE_GROUP_STATE))
        }
        ErrorCode::UNSUPPORTED_VERSION => AttemptError::Fatal(format!(
            "{subject}: share groups are not enabled: finalize the feature share.version, as 'quorate feature upgrade' does"
        )),
        ErrorCode::GROUP_ID_NOT_FOUND => AttemptError::Fatal(format!(
            "{subject} is not a share group: use another name, or delete it with 'quorate group delete'"
        )),
        _ => AttemptError::new(error, subject, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_or_forbidden_group_does_not_mean_that_share_groups_are_disabled() {
        for (error, expected) in [
            (ErrorCode::UNSUPPORTED_VERSION, true),
            (ErrorCode::NONE, false),
            (ErrorCode::GROUP_ID_NOT_FOUND, false),
            (ErrorCode::GROUP_AUTHORIZATION_FAILED, false),
            (ErrorCode::COORDINATOR_NOT_AVAILABLE, false),
        ] {
            let group = DescribeShareGroupOffsetsResponseGroup::default().with_error_code(error.0);
            assert_eq!(is_disabled(&offsets_of(&group)), expected, "{error}");
        }
    }
}
