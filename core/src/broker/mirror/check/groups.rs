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
};
use crate::{
    broker::mirror_source::{REQUEST_TIMEOUT, SourceError},
    ids::NodeId,
    metadata::security::Operation,
};

const GROUPS_PER_REQUEST: usize = 1000;

/// The types of groups whose protocol this cluster lacks, with the consequence.
const OTHER_TYPES: [(&str, &str); 2] = [
    (
        "share",
        "their state is not copied, and their consumers cannot move, because Quorate has no share groups",
    ),
    ("streams", "their offsets are copied, but the applications need group.protocol=classic here"),
];

/// Returns the number of selected groups.
pub(super) async fn check(clusters: &Clusters<'_>, findings: &mut Findings) -> Result<u32, SourceError> {
    if clusters.spec.groups.is_empty() {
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
        check_types(&groups, findings);
        groups.retain(|group| !group.group_type.eq_ignore_ascii_case("share"));
        count = count.saturating_add(groups.len().try_into().unwrap_or(u32::MAX));
        let denied = denied_groups(clusters, *id, &groups).await?;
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

fn check_types(groups: &[ListedGroup], findings: &mut Findings) {
    for (kind, consequence) in OTHER_TYPES {
        let of_kind = groups.iter().filter(|group| group.group_type.eq_ignore_ascii_case(kind));
        let names: BTreeSet<_> = of_kind.map(|group| group.group_id.as_str()).collect();
        if !names.is_empty() {
            findings
                .warning("", format!("the source has the {kind} groups {}: {consequence}", some_of(names)));
        }
    }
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

#[cfg(test)]
mod tests {
    use quorate_protocol::bodies::{GroupId, text};

    use super::*;

    #[test]
    fn share_and_streams_groups_are_named() {
        let group =
            |kind| ListedGroup::default().with_group_id(GroupId(text(kind))).with_group_type(text(kind));
        let mut findings = Findings::default();
        check_types(&["", "classic", "consumer", "Share", "streams"].map(group), &mut findings);
        let findings = findings.into_sorted();
        let subjects: Vec<_> = findings.iter().filter_map(|finding| finding.text.split(':').next()).collect();
        assert_eq!(
            subjects,
            ["the source has the share groups 'Share'", "the source has the streams groups 'streams'"]
        );
    }
}
