//! The changes of topic configs that an image lacks, and of which the objects in the bucket are the evidence.

use std::collections::BTreeSet;

use super::bucket::{Bucket, backups};
use crate::{
    ids::{NodeId, TopicId},
    metadata::{
        Command, Image, apply,
        command::{ConfigChange, ConfigOperation, ConfigTarget, SetConfigs},
        configs::keys::topic::{QUORATE_TIERED_BACKUP_ENABLE, REMOTE_STORAGE_ENABLE},
        image::Configs,
        tiered::is_backed_up,
    },
    partition::settings::Settings,
    tiered::{
        backup::PartitionBackup,
        keys,
        store::{Depth, StoreError},
    },
};

/// Limits the changes for a prefix whose name no broker has chosen.
const EPOCHS_MAX: u32 = 1000;

/// Returns the highest tiered epoch of each of the `topics` that has a prefix.
pub(super) async fn highest_epochs(
    bucket: &Bucket,
    topics: &BTreeSet<TopicId>,
) -> Result<Vec<(TopicId, u32)>, StoreError> {
    let mut found = Vec::new();
    for prefix in bucket.list_all(keys::TOPICS, Depth::Children).await?.prefixes {
        if keys::parse_topic_prefix(&format!("{prefix}1/")).is_some_and(|(id, _)| topics.contains(&id)) {
            let epochs = bucket.list_all(&prefix, Depth::Children).await?.prefixes;
            found.extend(epochs.iter().filter_map(|prefix| keys::parse_topic_prefix(prefix)).max());
        }
    }
    Ok(found)
}

/// Returns the next change that leads to this tiered epoch: each time that tiering is enabled, the topic gets its next one.
pub(super) fn next_change(
    image: &Image,
    id: TopicId,
    epoch: u32,
    (node, file): (NodeId, &Configs),
) -> Option<Command> {
    let is_behind = (1..=EPOCHS_MAX).contains(&epoch.saturating_sub(image.tiered.last_epoch(id)));
    (is_behind && !Settings::of(image, image.topics.get(&id)?, node, file).compacted)
        .then(|| set(id, REMOTE_STORAGE_ENABLE.name, image.tiered.epoch(id).is_none()))
}

/// Repeats the changes in the image of a backup, so that its leaders wait for their records in the bucket.
pub(super) async fn repeat(bucket: &Bucket, image: &mut Image, created_ms: i64) -> Result<(), StoreError> {
    for (id, epoch) in highest_epochs(bucket, &image.topics.keys().copied().collect()).await? {
        while let Some(command) = next_change(image, id, epoch, (NodeId::NONE, &Configs::new())) {
            let before = image.tiered.epoch(id);
            change(image, &command);
            if image.tiered.epoch(id) == before {
                break;
            }
        }
    }
    for key in bucket.list_all(keys::TOPIC_BACKUPS, Depth::All).await?.keys {
        let topic =
            keys::parse_partition_backup(&key).and_then(|partition| image.topics.get(&partition.topic));
        let Some(id) = topic.filter(|topic| !is_backed_up(image, topic)).map(|topic| topic.id) else {
            continue;
        };
        // An earlier object is that of a topic that was no longer selected.
        let stored = backups::find(bucket, &key)
            .await?
            .and_then(|object| PartitionBackup::from_object(&object.bytes).ok());
        if stored.is_some_and(|stored| stored.created_ms >= created_ms) {
            change(image, &set(id, QUORATE_TIERED_BACKUP_ENABLE.name, true));
        }
    }
    Ok(())
}

fn change(image: &mut Image, command: &Command) {
    if let Ok((next, _)) = apply(image, image.index.next(), image.epoch, &command.to_entry()) {
        *image = Image { index: image.index, chain: image.chain, ..next };
    }
}

fn set(topic: TopicId, name: &str, value: bool) -> Command {
    let change = ConfigChange {
        name: name.to_owned(),
        value: value.to_string(),
        operation: ConfigOperation::Set.into(),
    };
    Command::SetConfigs(SetConfigs {
        target: Some(ConfigTarget::Topic(topic.0.into())),
        changes: vec![change],
    })
}
