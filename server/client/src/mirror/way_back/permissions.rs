//! Checks the permissions of the operator's login in the source, without a change.

use std::collections::BTreeMap;

use quorate_metadata::security::Operation;
use quorate_protocol::{
    bodies::{DescribeGroupsRequest, GroupId, text},
    errors::ErrorCode,
    write_txn_markers::WriteTxnMarkersRequest,
};

use super::{
    producer::filler,
    write::{MARKERS_VERSION, marker_results},
};
use crate::{
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, is_allowed, is_denial, topics_request},
    groups::call_coordinator,
};

/// The authorized operations on a resource (KIP-430).
#[derive(Clone, Copy)]
pub(super) struct Operations(i32);

impl Operations {
    /// True also if the broker has reported none.
    pub(super) fn include(self, operation: Operation) -> bool {
        self.0 == i32::MIN || self.0 & (1 << operation.code()) != 0
    }
}

pub(super) async fn on_topics(
    source: &mut ClusterClient,
    topics: &[String],
) -> Result<BTreeMap<String, Operations>, AttemptError> {
    let request = topics_request(Some(topics.to_vec())).with_include_topic_authorized_operations(true);
    let topics =
        source.send(&request).await?.topics.into_iter().filter(|topic| topic.error_code == ErrorCode::NONE.0);
    let operations = topics
        .filter_map(|topic| Some((topic.name?.0.to_string(), Operations(topic.topic_authorized_operations))));
    Ok(operations.collect())
}

/// Checks the permission to write markers and, with `changes_acls`, that to change the fence.
pub(super) async fn check_cluster(
    source: &mut ClusterClient,
    topic: &str,
    changes_acls: bool,
) -> Result<(), AttemptError> {
    let node = source.brokers().await?.first().copied().unwrap_or(-1);
    let client = source.broker(node).await?;
    let needs = |operation, purpose| {
        AttemptError::Fatal(format!(
            "the login in the source lacks {operation} on the cluster, which it needs to {purpose}: allow it, or name \
             another login with --source-config"
        ))
    };
    if changes_acls
        && !source.check_result(&client, is_allowed(&client, Operation::Alter, REQUEST_TIMEOUT).await)?
    {
        return Err(needs("Alter", "remove the fence"));
    }
    // Releases differ in the operation that they check. No topic has this partition.
    let markers = vec![(filler(0, 0), vec![(text(topic), vec![i32::MAX])])];
    let request = WriteTxnMarkersRequest { markers, fence: None };
    let response = client.write_txn_markers(&request, MARKERS_VERSION, REQUEST_TIMEOUT).await;
    if marker_results(&source.check_result(&client, response)?).any(|(_, error)| is_denial(error)) {
        return Err(needs("ClusterAction", "fill the offsets that have no record"));
    }
    Ok(())
}

/// Checks the permission to commit, as far as the source reports it: some releases do not for an unknown group.
pub(super) async fn check_group(source: &mut ClusterClient, group: &str) -> Result<(), AttemptError> {
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(group))]);
    let response = call_coordinator(source, group, &request.with_include_authorized_operations(true)).await?;
    let mut described = response.groups.iter().filter(|found| found.error_code == ErrorCode::NONE.0);
    if described.any(|found| !Operations(found.authorized_operations).include(Operation::Read)) {
        return Err(AttemptError::Fatal(format!(
            "the login in the source lacks Read on group '{group}', which it needs to commit the group's offsets: allow \
             it, or name another login with --source-config"
        )));
    }
    Ok(())
}
