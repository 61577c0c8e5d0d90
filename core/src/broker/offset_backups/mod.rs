//! Each group coordinator keeps the offsets of its shard in the bucket, and imports them for restored topics.
//!
//! ```text
//!   read the object ─► import the restores that it does not list ─► export ─► replace the object ─► serve the restored topics
//! ```
//! The object is the only record of an import. So a coordinator that fails before the last step leaves the import to the next.
//!
//! A restore stays in the image until all coordinators have imported their offsets.

mod drill;
mod export;
mod import;
#[cfg(test)]
mod offset_backups_test;
mod shard;
mod upload;

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::sync::Semaphore;

use self::shard::{Backups, Shard};
use crate::{
    broker::{coordinator::groups::GroupShards, replication::Replication, share_state::ShareStateClient},
    ids::PartitionId,
    metadata::internal_topics::CONSUMER_OFFSETS,
};

/// Limits the shards whose offsets are in memory a second time.
const CONCURRENT_SHARDS_MAX: usize = 8;

/// Starts a thread, if the node has a bucket.
pub(super) fn spawn(
    replication: &Arc<Replication>,
    groups: &Arc<GroupShards>,
    share_state: &Arc<ShareStateClient>,
) {
    let Some(bucket) = replication.node.bucket() else { return };
    let backups = Backups {
        node: replication.node.clone(),
        replication: replication.clone(),
        bucket: bucket.clone(),
        groups: groups.clone(),
        share_state: share_state.clone(),
        permits: Semaphore::new(CONCURRENT_SHARDS_MAX),
    };
    replication.node.runtime.tasks.spawn_thread("offset-backup", async move {
        tokio::select! { biased;
            () = backups.node.runtime.tasks.stopping() => {}
            () = follow_leaderships(&backups) => {}
        }
    });
}

async fn follow_leaderships(backups: &Backups) {
    let (node, mut applied) = (&backups.node, backups.node.applied());
    // The image from the disk may have leaderships that have ended long ago.
    let _ = applied.wait_for(|_| node.was_unfenced()).await;
    let (mut running, mut indexes) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        if let Some(topic) = node.image_arc().topic(CONSUMER_OFFSETS) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.leader == node.id() && indexes.insert(index) {
                    let id = PartitionId { topic: topic.id, index };
                    running.push(upload::run(Shard { backups, id, leader_epoch: partition.leader_epoch }));
                }
            }
        }
        tokio::select! { biased;
            Some(index) = running.next() => drop(indexes.remove(&index)),
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}
