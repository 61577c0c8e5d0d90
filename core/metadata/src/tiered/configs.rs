//! Kafka's rules for the configs of tiered topics. Tools match the beginnings of some messages.

use crate::{
    configs::{
        Configs, TypedKey, Values, items,
        keys::{self, topic},
    },
    image::{Image, Topic},
    internal_topics::is_internal,
};
use quorate_consensus::ids::NodeId;

/// The value of a local retention that stands for the total one.
const AS_TOTAL: i64 = -2;
const UNLIMITED: i64 = -1;

type LongKey = &'static TypedKey<i64>;

/// The total retention, the local one and the lag of uploads, by size and by age.
const LIMITS: [[LongKey; 3]; 2] = [
    [topic::RETENTION_BYTES, topic::LOCAL_RETENTION_BYTES, topic::REMOTE_COPY_LAG_BYTES],
    [topic::RETENTION_MS, topic::LOCAL_RETENTION_MS, topic::REMOTE_COPY_LAG_MS],
];

/// Returns whether a node with this config file has a bucket.
#[must_use]
pub fn is_configured(file: &Configs) -> bool {
    file.get(keys::QUORATE_TIERED_URL.name).is_some_and(|url| !url.trim().is_empty())
}

/// Returns whether the configs of a topic make it tiered. As in Kafka, internal topics never are.
#[must_use]
pub fn is_requested(name: &str, configs: &Configs) -> bool {
    Values::of(configs).is(topic::REMOTE_STORAGE_ENABLE, true) && !is_internal(name)
}

/// Returns whether the leaders of a topic keep a copy of it below `backup/`.
#[must_use]
pub fn is_backed_up(image: &Image, topic: &Topic) -> bool {
    Values::of(&topic.configs).is(topic::QUORATE_TIERED_BACKUP_ENABLE, true)
        && !is_internal(&topic.name)
        && image.tiered.epoch(topic.id).is_none()
        && image.mirrors.state(topic.id).is_none_or(|state| !state.is_copy())
}

/// Returns the reason why a topic cannot have the configs `after` in place of `before`, on a node with the config file `file`.
#[must_use]
pub fn topic_conflict(
    (image, node, file): (&Image, NodeId, &Configs),
    before: &Configs,
    after: &Configs,
) -> Option<String> {
    let is_enabled = |configs| Values::of(configs).is(topic::REMOTE_STORAGE_ENABLE, true);
    let changed = plain_topic(after);
    let values = Values::of_topic(image, &changed, node, file).trimmed();
    let is_selected = |configs| Values::of(configs).is(topic::QUORATE_TIERED_BACKUP_ENABLE, true);
    if is_selected(after)
        && !(items(&values.get(topic::CLEANUP_POLICY)).contains(&"compact")
            && (is_configured(file) || is_selected(before)))
    {
        return Some(format!(
            "{} needs cleanup.policy=compact, and {} on every node. Other topics are tiered instead.",
            topic::QUORATE_TIERED_BACKUP_ENABLE.name,
            keys::QUORATE_TIERED_URL.name
        ));
    }
    if !is_enabled(after) {
        return (is_enabled(before) && !values.get(topic::REMOTE_LOG_DELETE_ON_DISABLE)).then(|| {
            "It is invalid to disable remote storage without deleting remote data. To stop uploads and keep the records, set \
             remote.log.copy.disable=true instead. To delete them from the bucket, also set remote.log.delete.on.disable=true."
                .to_owned()
        });
    }
    if !is_configured(file) && !is_enabled(before) {
        return Some(format!(
            "Tiered Storage functionality is disabled in the broker. Set {} on every node, also on controllers.",
            keys::QUORATE_TIERED_URL.name
        ));
    }
    if items(&values.get(topic::CLEANUP_POLICY)).contains(&"compact") {
        return Some("Remote log storage only supports topics with cleanup.policy=delete.".to_owned());
    }
    LIMITS
        .into_iter()
        .find_map(|limits| retention_conflict(values, limits).or_else(|| upload_conflict(values, limits)))
}

/// Returns the reason if the defaults of a node with a bucket keep records on its disks for longer than in all.
#[must_use]
pub fn broker_conflict(image: &Image, node: NodeId, file: &Configs) -> Option<String> {
    let plain = plain_topic(&Configs::new());
    let values = Values::of_topic(image, &plain, node, file).trimmed();
    LIMITS.into_iter().filter(|_| is_configured(file)).find_map(|limits| retention_conflict(values, limits))
}

fn plain_topic(configs: &Configs) -> Topic {
    Topic {
        id: Default::default(),
        name: Default::default(),
        partitions: Default::default(),
        configs: configs.clone().into(),
        synced_since: None,
    }
}

fn retention_conflict(values: Values<'_>, [total_key, local_key, _]: [LongKey; 3]) -> Option<String> {
    let (total, local) = (values.get(total_key), values.get(local_key));
    (total >= 0 && (local == UNLIMITED || local > total)).then(|| {
        format!(
            "Invalid value {local} for configuration {}: it must be -2, or from 0 to {}, which is {total}.",
            local_key.name, total_key.name
        )
    })
}

fn upload_conflict(values: Values<'_>, [total_key, local_key, lag_key]: [LongKey; 3]) -> Option<String> {
    let (total, lag) = (values.get(total_key), values.get(lag_key));
    let local = Some(values.get(local_key)).filter(|local| *local != AS_TOTAL).unwrap_or(total);
    if local >= 0 && lag > local {
        return Some(format!(
            "Invalid value {lag} for configuration {}: it must not exceed {}, which is {local}.",
            lag_key.name, local_key.name
        ));
    }
    (local != total && values.get(topic::REMOTE_LOG_COPY_DISABLE)).then(|| {
        format!(
            "When `remote.log.copy.disable` is set to true, {} must be -2 or equal to {}: new records stay on the disks.",
            local_key.name, total_key.name
        )
    })
}
