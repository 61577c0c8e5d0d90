//! The leader of a tiered partition fences its manifest, uploads closed segments, and deletes those below its log start offset.
//!
//! ```text
//!   scan ─► writer:  fence ─► attach ─► upload ─► commit ─► Replica::committed
//!     │                                   │ failed   │ expired segments
//!     └───► sweep ── orphans ─────────────┴──────────┴─► deletions, after a delay
//! ```
//! One thread serves all partitions, and starts with the first tiered topic. A partition has a task only while it has work.
//! Pooled threads read the disks.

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
