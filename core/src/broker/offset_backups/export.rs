//! Collects the offsets that the object of a shard must have.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use quorate_protocol::{errors::ErrorCode, share::SharePartitionId};
use uuid::Uuid;

use super::shard::{Offsets, Shard};
use crate::{
    coordinator::group::request::{ExportOffsets, SourceOffset},
    ids::TopicId,
    metadata::settings::is_cleanup_paused,
    tiered::backup::{BackedUpOffset, OffsetKey},
};

/// Limits the requests that wait for the share coordinators.
const SHARES_PER_STEP: usize = 1000;

pub(super) struct Export {
    pub(super) offsets: Offsets,
    /// The error of a share coordinator. Some start offsets are then those of the object.
    pub(super) share_error: Option<ErrorCode>,
}

/// Returns the shard's offsets, and those in `stored` that a restore may still need. `imported` are the restores that do not.
pub(super) async fn collect(
    shard: Shard<'_>,
    stored: &Offsets,
    imported: &BTreeSet<Uuid>,
) -> Result<Export, ErrorCode> {
    let (mut offsets, mut former, mut unread) = (Offsets::new(), stored.clone(), Vec::new());
    let mut from = None;
    loop {
        let page = shard.call(ExportOffsets::new(from)).await?;
        offsets.extend(page.offsets.into_iter().map(committed));
        former.extend(page.of_deleted_topics.into_iter().map(committed));
        for (group, partition, offset) in page.shares {
            let key = OffsetKey::new(group, partition, true);
            match offset {
                Some(offset) => _ = offsets.insert(key, start_offset(offset)),
                None => unread.push(key),
            }
        }
        from = page.next;
        if from.is_none() {
            break;
        }
    }
    let share_error = read_shares(shard, &unread, &mut offsets).await.err();
    let mut kept = keep_for_restores(shard, former, imported).await;
    kept.extend(unread.into_iter().filter_map(|key| stored.get(&key).map(|offset| (key, offset.clone()))));
    kept.append(&mut offsets);
    Ok(Export { offsets: kept, share_error })
}

/// Ends after the first step with an error, because each further one would wait as long for an unavailable coordinator.
async fn read_shares(shard: Shard<'_>, keys: &[OffsetKey], offsets: &mut Offsets) -> Result<(), ErrorCode> {
    for keys in keys.chunks(SHARES_PER_STEP) {
        let ids = Vec::from_iter(
            keys.iter().map(|key| SharePartitionId::new(key.group.clone(), key.partition_id())),
        );
        let reads = Vec::from_iter(ids.iter().map(|id| shard.backups.share_state.summarize(id)));
        let mut result = Ok(());
        for (key, summary) in keys.iter().zip(join_all(reads).await) {
            match summary {
                Ok(summary) => _ = offsets.insert(key.clone(), start_offset(summary.start_offset)),
                Err(error) => result = Err(error),
            }
        }
        result?;
    }
    Ok(())
}

/// Reads the image after the export, so that it has every deletion that the export reflects.
async fn keep_for_restores(shard: Shard<'_>, mut former: Offsets, imported: &BTreeSet<Uuid>) -> Offsets {
    let (node, mut drops_topic) = (&shard.backups.node, false);
    let image = node.image_arc();
    let is_paused = is_cleanup_paused(&image);
    let mut is_needed = |topic: TopicId, is_lost: bool| {
        if image.topics.contains_key(&topic) {
            return image
                .tiered
                .restores
                .get(&topic)
                .map_or(is_lost, |restore| !imported.contains(&restore.id));
        }
        // During a pause the topic may be a lost one.
        let may_return = is_paused || image.tiered.is_restorable(topic);
        drops_topic |= !may_return;
        may_return
    };
    former.retain(|key, offset| is_needed(key.topic, offset.is_lost));
    if drops_topic {
        node.durable_metadata.wait_for(image.index).await;
    }
    former
}

fn committed(offset: SourceOffset) -> (OffsetKey, BackedUpOffset) {
    let SourceOffset { group, partition, offset, leader_epoch, metadata, .. } = offset;
    (OffsetKey::new(group, partition, false), BackedUpOffset::new(offset, leader_epoch, metadata))
}

fn start_offset(offset: i64) -> BackedUpOffset {
    BackedUpOffset::new(offset, -1, Box::default())
}
