//! Stores the backed-up offsets of restored topics in their shard, which lowers them to the restored ends.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::errors::ErrorCode;
use uuid::Uuid;

use super::shard::{Offsets, Shard};
use crate::{
    coordinator::group::{
        partition_of_group,
        request::{AlterShareOffsets, GroupId, RestoreOffsets, SourceOffset},
    },
    ids::PartitionId,
    metadata::version::has_share_groups,
};

/// Limits the time of a shard's thread for one request to about a millisecond.
const OFFSETS_PER_CALL: usize = 2000;

/// Returns when the offsets of the topics in `restores` are committed.
pub(super) async fn import(
    shard: Shard<'_>,
    offsets: Offsets,
    restores: &BTreeSet<Uuid>,
) -> Result<(), ErrorCode> {
    let image = shard.backups.node.image_arc();
    let (mut commits, mut shares) = (Vec::new(), BTreeMap::<GroupId, Vec<(PartitionId, i64)>>::new());
    for (key, value) in offsets {
        let is_restored = image.tiered.restores.get(&key.topic).is_some_and(|one| restores.contains(&one.id));
        // `__consumer_offsets` may have got more partitions since the backup.
        if !is_restored || partition_of_group(&image, &key.group) != Some(shard.id) {
            continue;
        }
        let partition = key.partition_id();
        if !key.is_share {
            commits.push(SourceOffset::new(
                key.group,
                partition,
                value.offset,
                value.leader_epoch,
                &value.metadata,
            ));
        } else if has_share_groups(&image) {
            shares.entry(key.group).or_default().push((partition, value.offset));
        }
    }
    for commits in commits.chunks(OFFSETS_PER_CALL) {
        shard.call(RestoreOffsets::new(shard.leader_epoch, commits.to_vec())).await?;
    }
    for (group, offsets) in shares {
        import_shares(shard, group, offsets).await?;
    }
    Ok(())
}

async fn import_shares(
    shard: Shard<'_>,
    group: GroupId,
    offsets: Vec<(PartitionId, i64)>,
) -> Result<(), ErrorCode> {
    match shard.call(AlterShareOffsets::restore(group.clone(), offsets, shard.leader_epoch)).await {
        // A group of another type has taken the id, or the group has reached its limit of topics.
        Err(error @ (ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::INVALID_REQUEST)) => {
            tracing::warn!(group = &*group, "the start offsets of a share group are not restored: {error}");
            Ok(())
        }
        codes => {
            // The metadata in the bucket may lack the newest partitions.
            let is_failure =
                |code: &ErrorCode| !matches!(*code, ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            codes?.into_iter().find(is_failure).map_or(Ok(()), Err)
        }
    }
}
