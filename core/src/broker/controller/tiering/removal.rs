//! Deletes the objects of retired prefixes after their delay and the backups of former topics, and reports prefixes that the image does not have.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::{join, try_join_all};

use super::{context::Context, ownership::is_owner};
use crate::{
    broker::bucket::load::{DAMAGED_READS, LoadError, load_head},
    controller::tiered::removal_time_ms,
    ids::{PartitionId, TopicId},
    metadata::{
        configs::keys,
        restore::is_loss_between,
        settings::is_cleanup_paused,
        tiered::{Prefix, RetiredPrefix, TieredAction, is_backed_up},
    },
    tiered::{
        keys::{TOPIC_BACKUPS, TOPICS, parse_partition_backup, parse_topic_prefix, topic_prefix},
        store::{Depth, StoreError, StoreErrorKind},
    },
};

/// Limits the work of searching the retired prefixes, and the proposals that date them.
const STEP_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Limits a wait for the wall clock, which may be set.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Leaves most requests of the node to uploads and reads.
const DELETIONS_AT_ONCE: usize = 8;
const REPORTED_PREFIXES_MAX: usize = 10;

/// The prefixes that are not removed, each with the time of its retirement: a later deletion of the topic has another one.
type Kept = BTreeSet<((TopicId, u32), Option<i64>)>;

pub(super) async fn run(context: &Context<'_>) {
    join(join(date_retired(context), remove_due(context)), report_unknown(context)).await;
}

/// Starts the delay of each prefix, also while another one is being removed.
async fn date_retired(context: &Context<'_>) {
    let (node, mut applied) = (context.node, context.node.applied());
    loop {
        if node.image().tiered.retired.values().any(|prefix| prefix.since_ms.is_none()) {
            context.propose(TieredAction::DateRetired(node.runtime.clock.wall_ms())).await;
        }
        context.changed(&mut applied, WAIT_MAX).await;
        node.runtime.clock.sleep(STEP_INTERVAL).await;
    }
}

async fn remove_due(context: &Context<'_>) {
    let (node, mut applied) = (context.node, context.node.applied());
    let clock = &node.runtime.clock;
    // A prefix whose removal has failed does not hold up those after it.
    let (mut last, mut kept) = (None, Kept::new());
    loop {
        let image = node.image_arc();
        let times: Vec<_> = node.settings(|values| {
            let retired = image.tiered.retired.iter().filter(|_| !is_cleanup_paused(&image));
            let time = |prefix: &Arc<_>| removal_time_ms(prefix, values);
            retired
                .filter(|(key, prefix)| !kept.contains(&(**key, prefix.since_ms)))
                .filter_map(|(key, prefix)| Some((*key, if prefix.is_removing { 0 } else { time(prefix)? })))
                .collect()
        });
        drop(image);
        let now_ms = clock.wall_ms();
        let due = times.iter().filter(|(_, time_ms)| *time_ms <= now_ms).map(|(key, _)| *key);
        if let Some(key) = due.min_by_key(|key| Some(*key) <= last) {
            last = Some(key);
            if !remove(context, key, &mut kept).await {
                clock.sleep(RETRY_INTERVAL).await;
            }
            continue;
        }
        let left = times.iter().map(|(_, time_ms)| Duration::from_millis(time_ms.abs_diff(now_ms)));
        context.changed(&mut applied, left.fold(WAIT_MAX, Duration::min)).await;
        clock.sleep(STEP_INTERVAL).await;
    }
}

/// Returns false if the attempt has failed. The entry that begins the removal also proves that this controller's image is current.
async fn remove(context: &Context<'_>, key: (TopicId, u32), kept: &mut Kept) -> bool {
    let node = context.node;
    let Some(retired) = node.image().tiered.retired.get(&key).cloned() else { return true };
    if context.bucket.check().is_err() || !is_owner(context).await {
        return false;
    }
    let (name, prefix) = (&retired.name, topic_prefix(key.0, key.1));
    let Ok(is_in_use) = was_restored(context, key, &retired).await else { return false };
    if is_in_use {
        tracing::warn!(
            "the objects of the deleted topic {name} stay in the bucket, with the prefix {prefix}: the topic was restored, and the \
             metadata has lost that change. Run 'quorate topic adopt -- {}' if brokers have its logs, otherwise 'quorate topic \
             restore {name}'. To remove the objects, then delete the topic again",
            key.0
        );
        kept.insert((key, retired.since_ms));
        return true;
    }
    if !retired.is_removing && !context.propose(TieredAction::BeginRemoval(Prefix::new(key))).await {
        return false;
    }
    let index = node.image().index;
    node.durable_metadata.wait_for(index).await;
    match delete_objects(context, &prefix).await {
        Ok(count) => {
            tracing::info!(
                "deleted the {count} objects of topic {name} from the bucket, with the prefix {prefix}"
            );
            context.propose(TieredAction::EndRemoval(Prefix::new(key))).await
        }
        Err(error) => {
            // The bucket reports its outages itself.
            if error.kind == StoreErrorKind::Rejected {
                tracing::warn!(
                    "objects of topic {name} remain in the bucket: {error}. Permit the credentials to list and delete them"
                );
            }
            false
        }
    }
}

/// Returns whether a restore that the image lacks has followed the deletion. Its leaders have fenced the manifests before their
/// first record, with epochs that are a gap above those of the deleted topic.
async fn was_restored(
    context: &Context<'_>,
    (topic, tiered_epoch): (TopicId, u32),
    retired: &RetiredPrefix,
) -> Result<bool, StoreError> {
    let Some(deleted) = retired.deleted.as_ref().filter(|_| retired.is_restorable()) else {
        return Ok(false);
    };
    for index in 0..i32::try_from(deleted.partitions).unwrap_or(i32::MAX) {
        let load = || load_head(context.bucket, PartitionId { topic, index }, tiered_epoch);
        let mut head = load().await;
        // The damage may be that of a response. A damaged manifest must not keep deleted records for ever.
        for _ in 1..DAMAGED_READS {
            if matches!(head, Err(LoadError::Format { .. })) {
                head = load().await;
            }
        }
        match head {
            Ok(Some(head)) if is_loss_between(deleted.epoch, head.leader_epoch()) => return Ok(true),
            Err(LoadError::Store(error)) => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

/// Deletes objects until two listings in a row are empty: one may be stale, and a leader may have written during the first pass.
async fn delete_objects(context: &Context<'_>, prefix: &str) -> Result<usize, StoreError> {
    let (mut count, mut empty_listings) = (0, 0);
    while empty_listings < 2 {
        let deleted = delete_listed(context, prefix).await?;
        (count, empty_listings) = (count + deleted, if deleted == 0 { empty_listings + 1 } else { 0 });
        if empty_listings == 1 {
            context.node.runtime.clock.sleep(STEP_INTERVAL).await;
        }
    }
    Ok(count)
}

async fn delete_listed(context: &Context<'_>, prefix: &str) -> Result<usize, StoreError> {
    let (bucket, mut count, mut token) = (context.bucket, 0, None);
    loop {
        let page = bucket.list(prefix, Depth::All, token.as_deref()).await?;
        // A store that ignores the prefix must not cost other topics their objects.
        let keys: Vec<&String> = page.keys.iter().filter(|key| key.starts_with(prefix)).collect();
        for keys in keys.chunks(DELETIONS_AT_ONCE) {
            try_join_all(keys.iter().map(|key| bucket.delete(key))).await?;
        }
        count += keys.len();
        token = page.next;
        if token.is_none() {
            return Ok(count);
        }
    }
}

async fn report_unknown(context: &Context<'_>) {
    let node = context.node;
    loop {
        context.bucket.checked().await;
        match unknown_prefixes(context).await {
            Ok(unknown) if !unknown.is_empty() => tracing::warn!(
                "{} has objects of {} topics that the metadata does not have, and that are never deleted: {}. After a loss of \
                 metadata, adopt their topics. Otherwise delete these prefixes, unless \
                 a cluster that was restored from this bucket has written them",
                context.bucket.location(),
                unknown.len(),
                unknown.get(..REPORTED_PREFIXES_MAX).unwrap_or(&unknown).join(", ")
            ),
            Ok(_) => {}
            Err(error) => tracing::debug!("the topics in the bucket were not listed: {error}"),
        }
        if let Err(error) = delete_former_backups(context).await {
            tracing::debug!("the backups of former topics were not deleted: {error}");
        }
        node.runtime.clock.sleep(node.value(keys::QUORATE_TIERED_SWEEP_INTERVAL_MS)).await;
    }
}

/// Deletes the backups of topics that are deleted, or no longer selected.
async fn delete_former_backups(context: &Context<'_>) -> Result<(), StoreError> {
    for key in context.bucket.list_all(TOPIC_BACKUPS, Depth::All).await?.keys {
        let (Some(partition), image) = (parse_partition_backup(&key), context.node.image_arc()) else {
            continue;
        };
        if is_cleanup_paused(&image)
            || image.topics.get(&partition.topic).is_some_and(|topic| is_backed_up(&image, topic))
        {
            continue;
        }
        context.node.durable_metadata.wait_for(image.index).await;
        if is_owner(context).await {
            context.bucket.delete(&key).await?;
        }
    }
    Ok(())
}

/// Returns the prefixes of topic ids that have no tiered epoch in the image, before or after the listing.
async fn unknown_prefixes(context: &Context<'_>) -> Result<Vec<String>, StoreError> {
    let before = context.node.image().tiered.clone();
    let mut prefixes = context.bucket.list_all(TOPICS, Depth::Children).await?.prefixes;
    let image = context.node.image_arc();
    let states = [before, image.tiered.clone()];
    prefixes.retain(|prefix| {
        let id = parse_topic_prefix(&format!("{prefix}1/")).map(|(id, _)| id);
        // A topic that the image has is tiered again.
        id.is_some_and(|id| {
            !image.topics.contains_key(&id) && !states.iter().any(|state| state.has_objects(id))
        })
    });
    Ok(prefixes)
}
