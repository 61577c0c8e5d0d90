//! The start of a share group in a topic that it has never read.

use std::collections::BTreeSet;

use quorate_protocol::errors::ErrorCode;

use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    groups::{alter_share_offsets, share_error, share_start_offsets},
    offsets::{EARLIEST, TopicPartition, list_offsets},
    records::describe_again,
};

/// Returns the partitions in which the group has no start offset.
pub(super) async fn unstarted(
    cluster: &mut ClusterClient,
    group: &str,
    topic: &TopicDescription,
) -> Result<BTreeSet<TopicPartition>, AttemptError> {
    let starts = share_start_offsets(cluster, group).await?;
    let all = topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index));
    Ok(all.filter(|partition| starts.get(partition).is_none_or(|start| *start < 0)).collect())
}

/// Sets the missing start offsets to the log start offsets. Unlike a group config, this needs only the permission to read, and
/// does not affect other topics.
pub(super) async fn start_at_beginning(
    cluster: &mut ClusterClient,
    group: &str,
    topic: &TopicDescription,
) -> Result<(), AttemptError> {
    let partitions = unstarted(cluster, group, topic).await?;
    if partitions.is_empty() {
        return Ok(());
    }
    let topics = [describe_again(cluster, topic).await?];
    let starts = list_offsets(cluster, &topics, &partitions, EARLIEST).await?;
    match alter_share_offsets(cluster, group, &starts).await? {
        ErrorCode::NONE => Ok(()),
        // A member that was started at the same time has set them.
        ErrorCode::NON_EMPTY_GROUP if unstarted(cluster, group, topic).await?.is_empty() => Ok(()),
        ErrorCode::NON_EMPTY_GROUP => Err(AttemptError::Fatal(format!(
            "--from-beginning cannot set the start offsets of group '{group}' while it has members: stop them, or omit the \
             option and set the group config share.auto.offset.reset to earliest"
        ))),
        error => Err(share_error(error, &format!("group '{group}'"), None)),
    }
}
