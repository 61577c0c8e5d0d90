//! The leader of a tiered partition fences its manifest, uploads closed segments, and deletes those below its log start offset.
//!
//! ```text
//!   scan ─► writer:  fence ─► attach ─► upload ─► commit ─► Replica::committed
//!     │                                   │ failed   │ expired segments
//!     └───► sweep ── orphans ─────────────┴──────────┴─► deletions, after a delay
//! ```
//! One thread serves all partitions, and starts with the first tiered topic. A partition has a task only while it has work.
//! Pooled threads read the disks.
//!
//! The *bucket* is the store that `quorate.tiered.url` names, which may also be a directory. The image has only the claim and
//! the ownership of the bucket, and the life of each topic's prefix. So uploads, reads and retention need no consensus. The
//! *tiered epoch* numbers the prefixes of a topic, and rises when tiering is enabled again. A *retired* prefix awaits its
//! removal.
//!
//! - A conditional PUT of the manifest is the `commit`. A leader first writes its epoch and a new *writer* number, which
//!   fences the former writer.
//! - The segments are authoritative: `bucket::inspection` rebuilds a manifest from them.
//! - A key is never used twice. The `sweep` deletes only objects that no writer can commit any more, and whose offsets have
//!   expired or are in other segments. Only the sweep deletes a whole segment that was never committed, because a restore may
//!   add that to the manifest.
//!
//! The other parts of tiered storage, each with its rules:
//! - `log::tiers` has the offsets of the tiers, and `partition::replica::tiering` their replication, retention and elections.
//! - `broker::bucket` sends the requests to the store, and decides whether this node may use it.
//! - `broker::controller::tiering` has the claim, the ownership, the backup of the metadata, and the removal and restore of
//!   topics.
//! - `broker::remote_reads` serves reads and searches. `broker::offset_backups` and `broker::topic_backups` keep the offsets
//!   of groups and small compacted topics in the bucket.

mod commit;
mod deletions;
pub(super) mod disabling;
mod leadership;
mod limits;
mod problem;
mod scan;
pub(super) mod status;
mod sweep;
mod takeover;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tiering_test;
mod upload;
mod writer;

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use self::{
    leadership::Leadership,
    status::{PartitionTiers, UploadCounters, UploadMetrics},
};
use crate::{broker::replication::Replication, ids::PartitionId};

/// Copies the partitions that this broker leads to the bucket.
pub(crate) struct Tiering {
    replication: Arc<Replication>,
    leaderships: Mutex<BTreeMap<PartitionId, Arc<Leadership>>>,
    /// The result of the last scan.
    status: Mutex<Vec<PartitionTiers>>,
    counters: Arc<UploadCounters>,
}

impl Tiering {
    pub(super) fn new(replication: &Arc<Replication>) -> Arc<Self> {
        Arc::new(Self {
            replication: replication.clone(),
            leaderships: Mutex::default(),
            status: Mutex::default(),
            counters: Arc::default(),
        })
    }

    pub(super) fn spawn(self: &Arc<Self>) {
        let tiering = self.clone();
        self.replication.node.runtime.tasks.spawn(async move {
            let node = tiering.replication.node.clone();
            let mut applied = node.applied();
            while node.image().tiered.enabled().next().is_none() {
                tokio::select! { biased;
                    () = node.runtime.tasks.stopping() => return,
                    changed = applied.changed() => if changed.is_err() { return },
                }
            }
            node.runtime.tasks.spawn_thread("tiering", scan::run(tiering));
        });
    }

    /// Makes the leader compare its manifest with the stored one within a second. A reader calls it when an object is missing:
    /// a later leader may have deleted it.
    pub(crate) fn reload(&self, partition: PartitionId) {
        if let Some(leadership) = self.leaderships.lock().get(&partition) {
            leadership.request_reload();
        }
    }

    /// Waits for no replica, so it is up to half a second old.
    pub(super) fn status(&self) -> Vec<PartitionTiers> {
        self.status.lock().clone()
    }

    pub(super) fn metrics(&self) -> UploadMetrics {
        self.counters.read()
    }
}
