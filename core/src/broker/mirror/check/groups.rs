//! Checks that the offsets of the selected groups can be read, and that the groups can continue here.

use std::collections::BTreeSet;

use quorate_protocol::{
    bodies::{DescribeClusterRequest, ListGroupsRequest, list_groups_response::ListedGroup},
    errors::ErrorCode,
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
};

use super::{
    Clusters,
    findings::{Findings, some_of},
    group_types,
};
use crate::{
    broker::mirror_source::{GroupKind, REQUEST_TIMEOUT, SourceError},
    ids::NodeId,
    metadata::security::Operation,
};

const GROUPS_PER_REQUEST: usize = 1000;

/// Returns the number of selected groups.
pub(super) async fn check(clusters: &Clusters<'_>, findings: &mut Findings) -> Result<u32, SourceError> {
    if clusters.spec.group_patterns().all(Vec::is_empty) {
        return Ok(0);
    }
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let client = clusters.source.any_broker().await?;
    let operations = clusters.source.call(&client, &request).await?.cluster_authorized_operations;
    if operations & (1 << Operation::Describe.code()) == 0 {
        findings.warning(
            "",
            "the source hides the groups that the node's login may not describe, and their offsets are not copied: \
             allow it Describe on the cluster, so that all are listed",
        );
    }
    let mut count = 0u32;
    for id in &clusters.brokers {
        let client = clusters.source.broker(*id).await?;
        let listed = clusters.source.call(&client, &ListGroupsRequest::default()).await?;
        let (error, mut groups) = (ErrorCode(listed.error_code), listed.groups);
        if !error.is_none() {
            findings.warning("", format!("the groups of the source's broker {id} are not checked: {error}"));
        }
        groups.retain(|group| clusters.spec.selects_group(&group.group_id));
        count = count.saturating_add(groups.len().try_into().unwrap_or(u32::MAX));
        let mut denied = group_types::check(clusters, *id, &groups, findings).await?;
        groups.retain(|group| GroupKind::of(group) != GroupKind::Share);
        denied.extend(denied_groups(clusters, *id, &groups).await?);
        if !denied.is_empty() {
            let text = format!(
                "the node's login may not read the offsets of the groups {}: allow it Describe on them in the source, or \
                 select others with --groups",
                some_of(denied.iter().map(String::as_str))
            );
            findings.error("", text);
        }
    }
    Ok(count)
}

/// Requests the offsets of no topic, which only checks the permission.
async fn denied_groups(
    clusters: &Clusters<'_>,
    coordinator: NodeId,
    groups: &[ListedGroup],
) -> Result<BTreeSet<String>, SourceError> {
    let mut denied = BTreeSet::new();
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        let mut request = OffsetFetchRequest { groups: Vec::new(), require_stable: false };
        for group in groups {
            let (group, topics) = (group.group_id.0.clone(), Some(Vec::new()));
            request.groups.push(OffsetFetchGroup { group, member: None, member_epoch: -1, topics });
        }
        let client = clusters.source.broker(coordinator).await?;
        let fetched = client.fetch_offsets(&request, REQUEST_TIMEOUT).await;
        let fetched = clusters.source.check(&client, fetched)?.groups.into_iter().take(groups.len());
        let refused = fetched.filter(|group| group.error == ErrorCode::GROUP_AUTHORIZATION_FAILED);
        denied.extend(refused.map(|group| group.group.to_string()));
    }
    Ok(denied)
}
