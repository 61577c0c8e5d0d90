//! The state of one cluster, as far as it concerns the topics of a command.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use quorate_metadata::{
    configs::{Source, keys, resource_type::GROUP},
    security::Acl,
};
use quorate_protocol::{apis::ApiKey, errors::ErrorCode};

use crate::{
    Error, acls,
    brokers::describe_configs,
    cluster::{AttemptError, ClusterClient, configs_request},
    groups::{self, Position},
    mirror::{
        fence,
        reader::{self, Bound},
        source,
        status::TopicStatus,
        topic_configs::{self, Configs, Overrides},
    },
    offsets::list_offsets,
    quotas,
    resource_configs::{self, Resource},
};

/// Far below the limit of resources in a DescribeConfigs request.
const GROUPS_PER_REQUEST: usize = 500;

/// The broker configs that running applications depend on.
pub(super) const SETTINGS: [&str; 6] = [
    keys::OFFSETS_RETENTION_MINUTES.key.name,
    keys::TRANSACTION_MAX_TIMEOUT_MS.key.name,
    keys::GROUP_MIN_SESSION_TIMEOUT_MS.key.name,
    keys::GROUP_MAX_SESSION_TIMEOUT_MS.key.name,
    keys::OFFSET_METADATA_MAX_BYTES.key.name,
    keys::AUTO_CREATE_TOPICS_ENABLE.key.name,
];

#[derive(Clone, Debug, Default)]
pub(super) struct Description {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) groups: BTreeMap<String, Position>,
    /// The configs that groups set and a mirror does not copy; `None` if the login may not read them.
    pub(super) group_configs: BTreeMap<String, Option<Overrides>>,
    /// Each as `KEY=VALUE for ENTITY`; `None` if the login may not read them.
    pub(super) quotas: Option<BTreeSet<String>>,
    /// `None` if the login may not read it.
    pub(super) access: Option<Access>,
    /// Those of [`SETTINGS`] that the login may read.
    pub(super) settings: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    /// Of the partition with the fewest.
    pub(super) replicas: usize,
    /// From the log start offset to the high watermark of each partition, if they were read.
    pub(super) ranges: BTreeMap<i32, Range<i64>>,
    /// The offsets below which its own retention deletes the records of partitions, or `--from` omits them, as far as they were read.
    pub(super) expired: BTreeMap<i32, i64>,
    /// Empty if the login may not read them.
    pub(super) configs: Configs,
}

#[derive(Clone, Debug)]
pub(super) struct Access {
    /// Empty without an authorizer.
    pub(super) acls: Vec<Acl>,
    pub(super) has_authorizer: bool,
    /// Everyone may use a resource without ACLs. Kafka may hide that.
    pub(super) allows_everyone: Option<bool>,
}

impl Access {
    pub(super) const OPEN: Self =
        Self { acls: Vec::new(), has_authorizer: false, allows_everyone: Some(true) };
}

impl Topic {
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.configs.get(key).map(|config| config.value.as_str())
    }

    /// Fills [`Topic::expired`]. With a limit of bytes, the other cluster may have deleted any record, unless it
    /// has only had a `copy`.
    pub(super) async fn read_expired(
        &mut self,
        cluster: &mut ClusterClient,
        name: &String,
        copy: Option<&TopicStatus>,
    ) -> Result<(), Error> {
        let deletes =
            self.value(keys::topic::CLEANUP_POLICY.name).is_some_and(|policy| policy.contains("delete"));
        let limit = |key| self.value(key)?.parse::<i64>().ok().filter(|limit| deletes && *limit >= 0);
        let now_ms = cluster.runtime.clock.wall_ms();
        let times = [
            limit(keys::topic::RETENTION_BYTES.name)
                .filter(|_| copy.is_none_or(|copy| copy.was_resynced))
                .map(|_| i64::MAX),
            limit(keys::topic::RETENTION_MS.name).map(|retention_ms| now_ms.saturating_sub(retention_ms)),
            copy.map(|copy| copy.options.from_ms),
        ];
        let Some(time @ 1..) = times.into_iter().flatten().max() else { return Ok(()) };
        let partitions = self.ranges.keys().map(|index| (name.clone(), *index)).collect();
        let listed = cluster.with_retries(async |cluster| {
            let described = cluster.existing_topics([name]).await?;
            list_offsets(cluster, &described, &partitions, time).await
        });
        let listed = Box::pin(listed).await?;
        self.expired = listed
            .into_iter()
            .map(|((_, index), offset)| (index, if offset < 0 { i64::MAX } else { offset }))
            .collect();
        Ok(())
    }
}

impl Description {
    /// Reads those of the topics `names` that exist, and what else the login may read. The ranges and the selected `groups` are
    /// optional, as they depend on leaders and coordinators.
    pub(super) async fn read(
        cluster: &mut ClusterClient,
        names: &[String],
        has_ranges: bool,
        groups: Option<&dyn Fn(&str) -> bool>,
    ) -> Result<Self, AttemptError> {
        let described = cluster.existing_topics(names).await?;
        let existing = Vec::from_iter(described.iter().map(|topic| topic.name.clone()));
        let mut configs = topic_configs::describe_permitted(cluster, &existing).await?;
        let mut topics = BTreeMap::from_iter(described.iter().map(|topic| {
            let replicas =
                topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
            let configs = configs.remove(&topic.name).unwrap_or_default();
            (topic.name.clone(), Topic { replicas, configs, ..Topic::default() })
        }));
        if has_ranges {
            let starts = reader::offsets(cluster, &described, Bound::LogStart).await?;
            for (partition, end) in reader::offsets(cluster, &described, Bound::HighWatermark).await? {
                if let Some((topic, start)) = topics.get_mut(&partition.0).zip(starts.get(&partition)) {
                    topic.ranges.insert(partition.1, *start..end);
                }
            }
        }
        let (groups, group_configs) = match groups {
            Some(selects) => {
                let groups = Box::pin(groups::positions(cluster, selects)).await?;
                let configs = Box::pin(read_group_configs(cluster, &groups, selects)).await?;
                (groups, configs)
            }
            None => (BTreeMap::new(), BTreeMap::new()),
        };
        let quotas = optional(Box::pin(quotas::list(cluster)).await)?.map(|quotas| {
            quotas.iter().map(|(entity, key, value)| format!("{key}={value} for {entity}")).collect()
        });
        let access = match Box::pin(read_access(cluster, names)).await {
            Err(AttemptError::Denied(_)) => None,
            access => Some(access?),
        };
        Ok(Self { topics, groups, group_configs, quotas, access, settings: read_settings(cluster).await? })
    }
}

/// Returns `None` for a request that the cluster denies or does not support.
fn optional<T>(result: Result<T, AttemptError>) -> Result<Option<T>, AttemptError> {
    match result {
        Err(AttemptError::Denied(_) | AttemptError::Fatal(_)) => Ok(None),
        result => result.map(Some),
    }
}

/// Describes only the groups that the cluster lists as having configs. Without that list, as before Kafka 4.1, it describes those
/// with the protocol of KIP-848, because configs have no effect on classic groups.
async fn read_group_configs(
    cluster: &mut ClusterClient,
    groups: &BTreeMap<String, Position>,
    selects: &dyn Fn(&str) -> bool,
) -> Result<BTreeMap<String, Option<Overrides>>, AttemptError> {
    let has_list =
        source::any_broker(cluster).await?.offered_version(ApiKey::LIST_CONFIG_RESOURCES) >= Some(1);
    let listed = if has_list { optional(resource_configs::configured(cluster).await)? } else { None };
    let mut names: Vec<String> = match listed {
        Some(listed) => {
            listed.iter().filter(|one| matches!(one, Resource::Group(_))).map(Resource::name).collect()
        }
        None => {
            groups.iter().filter(|(_, group)| group.is_consumer_group).map(|(name, _)| name.clone()).collect()
        }
    };
    names.retain(|name| selects(name) && groups.get(name).is_none_or(|group| !group.is_share_group));
    let mut described = BTreeMap::new();
    for names in names.chunks(GROUPS_PER_REQUEST) {
        for result in cluster.send(&configs_request(GROUP, names, None)).await?.results {
            let name = result.resource_name.to_string();
            // A mirror copies the other keys, unless the group does not exist yet.
            let stays = |key: &str| key.starts_with("consumer.") || !groups.contains_key(&name);
            let set = result
                .configs
                .iter()
                .filter(|config| config.config_source == Source::Group as i8 && stays(config.name.as_str()));
            let set: Overrides = set
                .filter_map(|config| Some((config.name.to_string(), config.value.as_deref()?.to_owned())))
                .collect();
            described.insert(name, ErrorCode(result.error_code).is_none().then_some(set));
        }
    }
    Ok(described)
}

async fn read_access(cluster: &mut ClusterClient, names: &[String]) -> Result<Access, AttemptError> {
    if !acls::has_authorizer(cluster).await? {
        return Ok(Access::OPEN);
    }
    let acls = acls::list(cluster, None).await?;
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let allows_everyone = fence::allows_everyone(cluster, fence::uncovered(&names, &acls)).await?;
    Ok(Access { acls, has_authorizer: true, allows_everyone })
}

pub(in crate::mirror) async fn read_settings(
    cluster: &mut ClusterClient,
) -> Result<BTreeMap<String, String>, AttemptError> {
    let node = cluster.brokers().await?.first().copied().unwrap_or_default();
    let client = cluster.broker(node).await?;
    let described = describe_configs(&client, node, SETTINGS).await;
    Ok(cluster.check_result(&client, described)?.unwrap_or_default())
}
