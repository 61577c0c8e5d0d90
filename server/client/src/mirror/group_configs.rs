//! Gives share groups and streams groups in the source the configs that they have in this cluster.

use std::collections::BTreeMap;

use quorate_metadata::configs::{Source, resource_type::GROUP};
use quorate_protocol::{bodies::list_groups_response::ListedGroup, errors::ErrorCode};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, alter_configs, configs_request},
    mirror::{
        status::MirrorStatus,
        topic_configs::{Config, Configs, Overrides},
    },
    resource_configs::config_changes,
};

const PREFIXES: [&str; 3] = ["errors.deadletterqueue.", "share.", "streams."];

/// The configs of a group that differ between the clusters, with their values here.
pub(super) struct Merged {
    /// The source has them as at the promotion, and gets these values.
    pub(super) changes: Overrides,
    /// They have changed in the source, which keeps its values.
    pub(super) kept: Overrides,
}

/// Returns whether the configs of a group move with it.
pub(super) fn moves_with(group: &ListedGroup) -> bool {
    ["share", "streams"].iter().any(|kind| group.group_type.eq_ignore_ascii_case(kind))
}

/// Merges the configs of a group against its first promotion. Keys that the source does not know are left out.
pub(super) async fn changes(
    ours: &mut ClusterClient,
    source: &mut ClusterClient,
    status: &MirrorStatus,
    group: &str,
) -> Result<Merged, Error> {
    let records = status
        .topics
        .iter()
        .filter_map(|topic| Some((topic.promoted_ms, &topic.promoted_groups.get(group)?.configs)));
    let promoted = records.min().map(|(_, configs)| configs.clone()).unwrap_or_default();
    Ok(merge(&describe(ours, group).await?, &describe(source, group).await?, &promoted))
}

pub(super) async fn alter(source: &mut ClusterClient, group: &str, changes: &Overrides) -> Result<(), Error> {
    let values = changes
        .iter()
        .map(|(key, value)| (key.as_str(), Some(value.as_str()).filter(|value| !value.is_empty())));
    let resource = config_changes(GROUP, group, &Vec::from_iter(values));
    let subject = |group: &str| format!("the configs of group '{group}' in the source");
    source.with_retries(async |source| alter_configs(source, vec![resource.clone()], subject).await).await
}

/// Compares the keys that the group sets in either cluster. The defaults of the brokers stay with their cluster.
pub(super) fn merge(ours: &Configs, theirs: &Configs, promoted: &Overrides) -> Merged {
    let changes = ours.iter().filter(|(key, own)| {
        let differs = |other: &Config| (own.is_override || other.is_override) && own.value != other.value;
        PREFIXES.iter().any(|prefix| key.starts_with(prefix)) && theirs.get(*key).is_some_and(differs)
    });
    let (changes, kept) = changes.map(|(key, own)| (key.clone(), own.value.clone())).partition(|(key, _)| {
        theirs.get(key).filter(|other| other.is_override).map(|other| &other.value) == promoted.get(key)
    });
    Merged { changes, kept }
}

pub(super) async fn describe(cluster: &mut ClusterClient, group: &str) -> Result<Configs, Error> {
    let request = configs_request(GROUP, [group], None);
    let described = cluster.with_retries(async |cluster| {
        let mut configs = BTreeMap::new();
        for result in cluster.send(&request).await?.results {
            let subject = format!("the configs of group '{group}'");
            AttemptError::check(ErrorCode(result.error_code), &subject, result.error_message.as_deref())?;
            configs.extend(result.configs.iter().map(|config| {
                let value = config.value.as_deref().unwrap_or_default().to_owned();
                (
                    config.name.to_string(),
                    Config { value, is_override: config.config_source == Source::Group as i8 },
                )
            }));
        }
        Ok(configs)
    });
    described.await
}
