//! Groups of all types: their members, offsets and lag.

mod coordinator;
mod describe;
mod lag;
pub(crate) mod member;
mod offset_deletion;
mod offsets;
mod positions;
mod report;
pub mod reset;
pub(crate) mod share_member;
mod share_offsets;
mod streams;

use std::collections::BTreeMap;

use quorate_metadata::internal_topics::CONSUMER_OFFSETS;
use quorate_protocol::{
    bodies::{DeleteGroupsRequest, GroupId, ListGroupsRequest, list_groups_response::ListedGroup, text},
    errors::ErrorCode,
};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
};

pub(crate) use self::{
    coordinator::{call_coordinator, coordinator, group_error},
    offset_deletion::{deletion_codes, deletion_request},
    offsets::fetch_offsets,
    positions::{Position, positions},
    share_offsets::{check_share, serves_share_offsets, share_error},
};
pub use self::{
    describe::{Group, Member, describe_group},
    lag::{LogEnd, PartitionLag, TotalLag},
    offset_deletion::OffsetDeletion,
    offsets::{Membership, commit_offsets, committed_offsets},
    report::{DetailedReport, Report, detailed_report, detailed_reports, reports, topic_reports},
    share_offsets::{ShareOffset, alter_share_offsets, share_offsets, share_start_offsets},
    streams::{StreamsDetails, StreamsMember, Subtopology},
};
pub use crate::released::groups::*;

/// The groups of a cluster.
#[derive(Clone, Debug)]
pub struct GroupList {
    pub groups: BTreeMap<String, ListedGroup>,
    /// False if a partition of `__consumer_offsets` has no leader, so that its groups are missing.
    pub is_complete: bool,
}

/// Lists the groups of all brokers by name, as each broker lists those that it coordinates.
pub async fn list(cluster: &mut ClusterClient) -> Result<GroupList, AttemptError> {
    let offsets = match cluster.existing_topics([&CONSUMER_OFFSETS.to_owned()]).await {
        // The topic only shows whether the list is complete.
        Err(AttemptError::Denied(_)) => Vec::new(),
        described => described?,
    };
    cluster.check_listeners(&offsets)?;
    let mut groups = BTreeMap::new();
    for node in cluster.brokers().await? {
        let response = cluster.send_to(node, &ListGroupsRequest::default()).await;
        let Some(response) = cluster.unless_unresponsive(node, response)? else { continue };
        AttemptError::check(ErrorCode(response.error_code), &format!("the groups of broker {node}"), None)?;
        for mut group in response.groups {
            // Kafka before 3.8 has no other type, and names none.
            if group.group_type.is_empty() {
                group.group_type = text("classic");
            }
            groups.insert(group.group_id.to_string(), group);
        }
    }
    let is_complete =
        offsets.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.leader >= 0);
    Ok(GroupList { groups, is_complete })
}

/// Describes a group and all partitions of the topics that it consumes, if the client may describe them. An unknown group
/// is an error.
pub async fn describe_with_lag(
    cluster: &mut ClusterClient,
    name: &str,
) -> Result<(Group, Vec<PartitionLag>), AttemptError> {
    let report = detailed_report(cluster, name).await?.ok_or_else(|| unknown(name))?.report;
    Ok((report.group.ok_or_else(|| withheld(name))?, report.partitions))
}

/// The error for a [`Report`] without a group.
pub(crate) fn withheld(name: &str) -> AttemptError {
    group_error(ErrorCode::TOPIC_AUTHORIZATION_FAILED, name)
}

pub(crate) fn unknown(name: &str) -> AttemptError {
    group_error(ErrorCode::GROUP_ID_NOT_FOUND, name)
}

/// Deletes a group without members, with its offsets.
pub async fn try_delete(cluster: &mut ClusterClient, name: &str) -> Result<(), Error> {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(name))]);
    let mut has_failed_attempt = false;
    let deleted = cluster.with_retries(async |cluster| {
        let client = coordinator(cluster, name).await?.client;
        let response = client.call(&request, REQUEST_TIMEOUT).await;
        // A request without a response may have deleted the group.
        let may_have_deleted = has_failed_attempt;
        has_failed_attempt |= response.is_err();
        let result = cluster.check_result(&client, response)?.results.into_iter().next();
        match result.map(|result| ErrorCode(result.error_code)) {
            Some(ErrorCode::NONE) => Ok(()),
            Some(ErrorCode::GROUP_ID_NOT_FOUND) if may_have_deleted => Ok(()),
            Some(error) => Err(group_error(error, name)),
            None => Err(AttemptError::Fatal(format!("group '{name}': missing in the response"))),
        }
    });
    deleted.await
}
