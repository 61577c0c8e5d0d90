//! Checks the names, ids and configs of the selected topics.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::errors::ErrorCode;

use super::{Clusters, findings::Findings};
use crate::{
    broker::mirror_source::{SourceClient, SourceError, SourceMetadata},
    controller::{
        TopicPlanner,
        mirror::{conflict, copied_configs, tiering_configs_if},
    },
    metadata::{configs::keys::topic::REMOTE_STORAGE_ENABLE, mirror::MirrorSpec},
};

/// Limits the configs in memory, and the work between two requests.
const CONFIGS_AT_ONCE: usize = 250;

const UNTIERED_COPY: &str = "it is tiered in the source, and its copy keeps all records on the disks, which may be far more than \
                             the reported size: set quorate.tiered.url on all nodes here";

/// Reduces `metadata`, which has all topics, to the selected ones without an error.
pub(super) async fn select(
    source: &SourceClient,
    spec: &MirrorSpec,
    metadata: &mut SourceMetadata,
    findings: &mut Findings,
) -> Result<(), SourceError> {
    metadata.topics.retain(|name, _| spec.selects_topic(name));
    // Only a request by name tells a hidden topic from a missing one.
    let is_unlisted = |name: &&String| {
        !name.contains('*') && spec.selects_topic(name) && !metadata.topics.contains_key(*name)
    };
    let unlisted: Vec<String> = spec.topics.iter().filter(is_unlisted).cloned().collect();
    if !unlisted.is_empty() {
        metadata.topics.extend(source.metadata(Some(&unlisted)).await?.topics);
    }
    if metadata.topics.is_empty() {
        findings.warning(
            "",
            "no topic is selected: check the patterns, and that the node's login has Describe on the topics",
        );
    }
    metadata.topics.retain(|name, topic| {
        match topic.error {
            ErrorCode::NONE if topic.id.is_none() => findings.warning(
                name,
                "the source has no topic id, so that only its records show whether the topic was created again: set \
                 inter.broker.protocol.version there to 2.8 or later",
            ),
            ErrorCode::NONE => {}
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => findings.error(name, denied("Read and DescribeConfigs")),
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                findings.warning(name, "the source has no such topic; it is copied once it exists");
            }
            error => findings.error(name, format!("the source does not describe it: {error}")),
        }
        topic.error.is_none()
    });
    Ok(())
}

pub(super) fn denied(operations: &str) -> String {
    format!("the node's login lacks a permission: allow it {operations} on the topic in the source")
}

pub(super) fn check_names(clusters: &Clusters<'_>, findings: &mut Findings) {
    let mut spellings = BTreeMap::new();
    for name in clusters.metadata.topics.keys() {
        let namesake = spellings.insert(name.replace('.', "_"), name.as_str());
        if let Some(reason) = conflict(clusters.image, &clusters.spec.name, name) {
            findings.error(name, reason);
        } else if let Some(other) = namesake {
            let text = format!(
                "its name collides with that of '{other}': exclude one of them with --exclude-topics"
            );
            findings.error(name, text);
        }
    }
}

/// Returns the topics whose new copies are tiered.
pub(super) async fn check_configs(
    clusters: &Clusters<'_>,
    findings: &mut Findings,
) -> Result<BTreeSet<String>, SourceError> {
    let (Clusters { node, image, spec, .. }, mut tiered) = (clusters, BTreeSet::new());
    let planner = TopicPlanner { image, node: node.id(), file: &node.config.file, rng: &node.runtime.rng };
    for names in Vec::from_iter(clusters.metadata.topics.keys().cloned()).chunks(CONFIGS_AT_ONCE) {
        for (name, configs) in clusters.source.topic_configs(names).await? {
            match configs.map(|configs| configs.values) {
                Ok(configs) => {
                    let own = tiering_configs_if(&planner, spec.options(&name).is_tiered, &configs);
                    tiered.extend((!own.is_empty()).then(|| name.clone()));
                    if own.is_empty() && REMOTE_STORAGE_ENABLE.set_in(&configs) == Some(true) {
                        findings.warning(&name, UNTIERED_COPY);
                    }
                    for (key, reason) in copied_configs(&planner, &own, &configs).1 {
                        findings.warning(&name, format!("{key} is not copied: {reason}"));
                    }
                }
                Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                    findings.error(&name, denied("DescribeConfigs"))
                }
                Err(error) => {
                    findings.error(&name, format!("the source does not describe its configs: {error}"))
                }
            }
        }
    }
    Ok(tiered)
}
