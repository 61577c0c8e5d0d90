//! Checks that share groups and streams groups can continue here with their configs.

use std::collections::BTreeSet;

use quorate_protocol::{bodies::list_groups_response::ListedGroup, errors::ErrorCode};

use super::{
    Clusters,
    findings::{Findings, some_of},
};
use crate::{
    broker::{
        mirror::group_configs,
        mirror_source::{GroupKind, SourceError},
    },
    controller::ConfigPlanner,
    coordinator::group::request::GroupId,
    ids::NodeId,
    metadata::{configs::keys, version},
};

const GROUPS_PER_REQUEST: usize = 100;

/// Checks the groups of one coordinator. Returns the share groups whose offsets the login may not read.
pub(super) async fn check(
    clusters: &Clusters<'_>,
    coordinator: NodeId,
    groups: &[ListedGroup],
    findings: &mut Findings,
) -> Result<BTreeSet<String>, SourceError> {
    let groups = groups.iter().map(|group| (GroupId::from(group.group_id.as_str()), GroupKind::of(group)));
    let groups = Vec::from_iter(groups.filter(|(_, kind)| *kind != GroupKind::Consumer));
    let [shares, streams] = [GroupKind::Share, GroupKind::Streams].map(|wanted| {
        Vec::from_iter(groups.iter().filter(|(_, kind)| *kind == wanted).map(|(id, _)| id.clone()))
    });
    let disabled = |kind: &str, groups: &[GroupId]| {
        let groups = some_of(groups.iter().map(|id| &**id));
        format!(
            "the source has the {kind} groups {groups}, and this cluster has not enabled that type: run 'quorate feature upgrade'"
        )
    };
    if !shares.is_empty() && !version::has_share_groups(clusters.image) {
        findings.error("", disabled("share", &shares) + ", or select other groups with --groups");
    }
    if !streams.is_empty() && !version::has_streams_groups(clusters.image) {
        findings.warning("", disabled("streams", &streams) + ", or use group.protocol=classic");
    }
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        check_configs(clusters, groups, findings).await?;
    }
    check_start_offsets(clusters, coordinator, &shares, findings).await
}

async fn check_configs(
    clusters: &Clusters<'_>,
    groups: &[(GroupId, GroupKind)],
    findings: &mut Findings,
) -> Result<(), SourceError> {
    let Clusters { node, image, spec, .. } = clusters;
    let planner = ConfigPlanner { image, node: node.id(), file: &node.config.file };
    for ((id, kind), configs) in groups.iter().zip(clusters.source.group_configs(groups).await?) {
        let group = some_of([&**id]);
        let configs = match configs {
            Ok(configs) => configs,
            Err(error) => {
                let text = format!(
                    "the configs of group {group} cannot be read ({error}): allow the node's login DescribeConfigs on the \
                     group in the source"
                );
                match kind {
                    GroupKind::Share => findings.error("", text),
                    GroupKind::Streams | GroupKind::Consumer => findings.warning("", text),
                }
                continue;
            }
        };
        for (key, reason) in group_configs::plan(planner, (id, *kind), &configs, false).1 {
            findings.warning("", format!("{key} of group {group} is not copied: {reason}"));
        }
        let is_missing =
            |topic: &&String| !topic.is_empty() && !spec.selects_topic(topic) && image.topic(topic).is_none();
        if let Some(topic) =
            configs.get(keys::group::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name).filter(is_missing)
        {
            let topic = some_of([topic.as_str()]);
            findings.warning("", format!("group {group} has the dead-letter topic {topic}, which the mirror does not select: add it to --topics"));
        }
    }
    Ok(())
}

async fn check_start_offsets(
    clusters: &Clusters<'_>,
    coordinator: NodeId,
    groups: &[GroupId],
    findings: &mut Findings,
) -> Result<BTreeSet<String>, SourceError> {
    let mut denied = BTreeSet::new();
    for groups in groups.chunks(GROUPS_PER_REQUEST) {
        for group in clusters.source.share_offsets(coordinator, groups).await?.iter().take(groups.len()) {
            if ErrorCode(group.error_code) == ErrorCode::GROUP_AUTHORIZATION_FAILED {
                denied.insert(group.group_id.to_string());
            }
            let text = format!(
                "share group {} has no start offset yet in some partitions, and will get all their records here: to \
                 avoid that, reset its offsets in the source",
                some_of([group.group_id.as_str()])
            );
            let selected = group
                .topics
                .iter()
                .filter(|topic| clusters.metadata.topics.contains_key(topic.topic_name.as_str()));
            for topic in
                selected.filter(|topic| topic.partitions.iter().any(|partition| partition.start_offset < 0))
            {
                findings.warning(&topic.topic_name, &text);
            }
        }
    }
    Ok(denied)
}
