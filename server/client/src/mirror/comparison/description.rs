//! The state of one cluster, as far as it concerns the topics of a command.

use std::{collections::BTreeMap, ops::Range};

use quorate_metadata::{configs::keys, security::Acl};

use crate::{
    Error, acls,
    brokers::describe_configs,
    cluster::{AttemptError, ClusterClient},
    groups::{self, Position},
    mirror::{
        fence,
        reader::{self, Bound},
        status::TopicStatus,
        topic_configs::{self, Configs},
    },
    offsets::list_offsets,
};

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
        let groups = match groups {
            Some(selects) => Box::pin(groups::positions(cluster, selects)).await?,
            None => BTreeMap::new(),
        };
        let access = match Box::pin(read_access(cluster, names)).await {
            Err(AttemptError::Denied(_)) => None,
            access => Some(access?),
        };
        Ok(Self { topics, groups, access, settings: read_settings(cluster).await? })
    }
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
