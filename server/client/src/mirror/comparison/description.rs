//! The state of one cluster, as far as it concerns the topics of a command.

use std::{collections::BTreeMap, ops::Range};

use quorate_metadata::security::Acl;

use crate::{
    acls,
    brokers::describe_configs,
    cluster::{AttemptError, ClusterClient},
    groups::{self, Position},
    mirror::{
        fence,
        reader::{self, Bound},
        topic_configs::{self, Configs},
    },
};

/// The broker configs that running applications depend on. A lower value of the first one loses offsets.
pub(super) const SETTINGS: [&str; 4] = [
    "offsets.retention.minutes",
    "transaction.max.timeout.ms",
    "group.max.session.timeout.ms",
    "auto.create.topics.enable",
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

/// The parts of a description that depend on leaders and coordinators.
#[derive(Clone, Copy)]
pub(super) struct Parts<'a> {
    pub(super) has_ranges: bool,
    pub(super) groups: Option<&'a dyn Fn(&str) -> bool>,
}

impl Access {
    pub(super) const OPEN: Self =
        Self { acls: Vec::new(), has_authorizer: false, allows_everyone: Some(true) };
}

impl Topic {
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.configs.get(key).map(|config| config.value.as_str())
    }
}

impl Description {
    pub(super) async fn read(
        cluster: &mut ClusterClient,
        names: &[String],
        parts: Parts<'_>,
    ) -> Result<Self, String> {
        Box::pin(cluster.retry(async |cluster| Box::pin(Self::read_once(cluster, names, parts)).await)).await
    }

    async fn read_once(
        cluster: &mut ClusterClient,
        names: &[String],
        parts: Parts<'_>,
    ) -> Result<Self, AttemptError> {
        let described = cluster.existing_topics(names).await?;
        let existing = Vec::from_iter(described.iter().map(|topic| topic.name.clone()));
        let mut configs =
            unless_denied(topic_configs::describe_once(cluster, &existing).await)?.unwrap_or_default();
        let mut topics = BTreeMap::from_iter(described.iter().map(|topic| {
            let replicas =
                topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
            let configs = configs.remove(&topic.name).unwrap_or_default();
            (topic.name.clone(), Topic { replicas, ranges: BTreeMap::new(), configs })
        }));
        if parts.has_ranges {
            let starts = reader::offsets(cluster, &described, Bound::LogStart).await?;
            for (partition, end) in reader::offsets(cluster, &described, Bound::HighWatermark).await? {
                if let Some((topic, start)) = topics.get_mut(&partition.0).zip(starts.get(&partition)) {
                    topic.ranges.insert(partition.1, *start..end);
                }
            }
        }
        let groups = match parts.groups {
            Some(selects) => Box::pin(groups::positions(cluster, selects)).await?,
            None => BTreeMap::new(),
        };
        let access = unless_denied(Box::pin(read_access(cluster, names)).await)?;
        Ok(Self { topics, groups, access, settings: read_settings(cluster).await? })
    }
}

async fn read_access(cluster: &mut ClusterClient, names: &[String]) -> Result<Access, AttemptError> {
    if !acls::has_authorizer(cluster).await? {
        return Ok(Access::OPEN);
    }
    let acls = acls::list(cluster, None).await?;
    let allows_everyone = fence::allows_everyone(
        cluster,
        fence::uncovered(&Vec::from_iter(names.iter().map(String::as_str)), &acls),
    )
    .await?;
    Ok(Access { acls, has_authorizer: true, allows_everyone })
}

async fn read_settings(cluster: &mut ClusterClient) -> Result<BTreeMap<String, String>, AttemptError> {
    let node = cluster.brokers().await?.first().copied().unwrap_or_default();
    let client = cluster.broker(node).await?;
    let described = describe_configs(&client, node, SETTINGS).await;
    Ok(cluster.check_result(&client, described)?.unwrap_or_default())
}

fn unless_denied<T>(result: Result<T, AttemptError>) -> Result<Option<T>, AttemptError> {
    match result {
        Err(AttemptError::Denied(_)) => Ok(None),
        result => result.map(Some),
    }
}
