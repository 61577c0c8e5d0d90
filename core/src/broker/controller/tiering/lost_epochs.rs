//! Tiers the topics again that the lost entries of the metadata had tiered. Their prefixes in the bucket are the evidence. Until
//! then, their replicas return an error for the records that only the bucket has.

use std::{collections::BTreeSet, time::Duration};

use super::context::Context;
use crate::{
    ids::TopicId,
    metadata::{
        Command,
        command::{ConfigChange, ConfigOperation, ConfigTarget, SetConfigs},
        configs::keys::topic::REMOTE_STORAGE_ENABLE,
        generation,
        settings::is_cleanup_paused,
    },
    partition::settings::Settings,
    tiered::{
        keys,
        store::{Depth, StoreError},
    },
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Limits the entries for a prefix whose name no broker has chosen.
const EPOCHS_MAX: u32 = 1000;

pub(super) async fn run(context: &Context<'_>) {
    let (node, mut applied, mut examined) = (context.node, context.node.applied(), BTreeSet::new());
    loop {
        // An adoption adds topics.
        let is_due = |_: &_| {
            let image = node.image();
            generation::losses(&image) > 0
                && is_cleanup_paused(&image)
                && image.topics.keys().any(|id| !examined.contains(id))
        };
        let _ = applied.wait_for(is_due).await;
        context.bucket.checked().await;
        let topics = BTreeSet::from_iter(node.image().topics.keys().copied());
        match examine(context, &(&topics - &examined)).await {
            Ok(true) => examined = topics,
            Ok(false) | Err(_) => node.runtime.clock.sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Returns false if a change was not applied.
async fn examine(context: &Context<'_>, topics: &BTreeSet<TopicId>) -> Result<bool, StoreError> {
    for prefix in context.bucket.list_all(keys::TOPICS, Depth::Children).await?.prefixes {
        let Some((id, _)) =
            keys::parse_topic_prefix(&format!("{prefix}1/")).filter(|(id, _)| topics.contains(id))
        else {
            continue;
        };
        let epochs = context.bucket.list_all(&prefix, Depth::Children).await?.prefixes;
        let highest =
            epochs.iter().filter_map(|prefix| keys::parse_topic_prefix(prefix)).map(|(_, epoch)| epoch).max();
        if !raise_epoch(context, id, highest.unwrap_or(0)).await {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Repeats the lost changes: each time that tiering is enabled, the topic gets its next epoch.
async fn raise_epoch(context: &Context<'_>, id: TopicId, epoch: u32) -> bool {
    let node = context.node;
    loop {
        let image = node.image_arc();
        let (last, Some(topic)) = (image.tiered.last_epoch(id), image.topics.get(&id)) else { return true };
        if !(1..=EPOCHS_MAX).contains(&epoch.saturating_sub(last))
            || Settings::of(&image, topic, node.id(), &node.config.file).compacted
        {
            return true;
        }
        let enables = image.tiered.epoch(id).is_none();
        let change = ConfigChange {
            name: REMOTE_STORAGE_ENABLE.name.to_owned(),
            value: enables.to_string(),
            operation: ConfigOperation::Set.into(),
        };
        let command = Command::SetConfigs(SetConfigs {
            target: Some(ConfigTarget::Topic(id.0.into())),
            changes: vec![change],
        });
        if !context.propose_command(command).await || node.image().tiered.epoch(id).is_some() != enables {
            return false;
        }
        if enables && last + 1 == epoch {
            tracing::warn!(
                "topic {} is tiered again: the bucket has its records, and the metadata had lost that change",
                topic.name
            );
        }
    }
}
