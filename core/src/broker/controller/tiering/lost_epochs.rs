//! Tiers the topics again that the lost entries of the metadata had tiered. Their prefixes in the bucket are the evidence. Until
//! then, their replicas return an error for the records that only the bucket has.

use std::{collections::BTreeSet, time::Duration};

use super::context::Context;
use crate::{
    broker::lost_configs,
    ids::TopicId,
    metadata::{generation, settings::is_cleanup_paused},
    tiered::store::StoreError,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(context: &Context<'_>) {
    let (node, mut applied, mut examined) = (context.node, context.node.applied(), BTreeSet::new());
    if !is_cleanup_paused(&node.image()) {
        examined.extend(node.image().topics.keys().copied());
    }
    loop {
        // An adoption adds topics, also after the pause.
        let is_due = |_: &_| {
            let image = node.image();
            generation::losses(&image) > 0 && image.topics.keys().any(|id| !examined.contains(id))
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
    for (id, epoch) in lost_configs::highest_epochs(context.bucket, topics).await? {
        if !raise_epoch(context, id, epoch).await {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn raise_epoch(context: &Context<'_>, id: TopicId, epoch: u32) -> bool {
    let node = context.node;
    loop {
        let image = node.image_arc();
        let (last, Some(topic)) = (image.tiered.last_epoch(id), image.topics.get(&id)) else { return true };
        let Some(command) = lost_configs::next_change(&image, id, epoch, (node.id(), &node.config.file))
        else {
            return true;
        };
        let enables = image.tiered.epoch(id).is_none();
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
