//! The leaders of mirrored partitions fetch from their source as consumers. One thread serves all mirrors, and starts with the
//! first. Pooled threads append.
//!
//! ```text
//!   image ─► lookup ─► link to the source's leader: verification ─► session ─► append
//!              ▲                          │ any error                  │ a halt, a skip, an epoch
//!              └──────────────────────────┴──────── reporter ◄─────────┘
//! ```
//! A [partition](partition::LedPartition) is in one of these places at a time, so every error leads to a new verification.
//!
//! A *mirror* copies topics from another cluster, its *source*. A *copy* is a mirrored topic that is not promoted. The
//! leaders append the source's bytes unchanged, and only their memory has the progress. A *halt* stops the copying of one
//! partition. The other parts of a mirror, each with its rules:
//! - `metadata::mirror` has the states, halts, fences and promotions. They are in the image, so they survive a change of the
//!   leader and an interrupted command.
//! - `partition::mirror` decides whether the source continues a log, and which batches may be appended.
//! - `partition::replica::mirror` has the rules of leader epochs, producer states and resyncs.
//! - `controller::mirror` plans the topics, configs and ACLs that the active controller copies.
//! - In `offsets`, each coordinator imports the offsets of its groups.
//! - The process supplies the sources as `MirrorSources`, and a node only reads them (`broker::mirror_source`). The commands
//!   in `quorate_client::mirror` drive the promotion and the return.

mod append;
pub(super) mod check;
mod describe;
mod fetcher;
mod group_configs;
mod leaderships;
mod link;
mod lookup;
pub(super) mod metrics;
#[cfg(test)]
mod mirror_test;
mod offsets;
mod partition;
mod reporter;
mod session;
mod uncommitted;
mod verifier;

use std::sync::Arc;

use tokio::sync::Semaphore;

use self::{leaderships::Fetchers, offsets::OffsetImports};
use crate::broker::{
    coordinator::groups::GroupShards, replication::Replication, share_state::ShareStateClient,
};

/// Limits the threads that build reports.
const REPORTS_MAX: usize = 2;

/// Copies the records of the sources, and the offsets of their groups.
pub(crate) struct Mirrors {
    replication: Arc<Replication>,
    fetchers: Arc<Fetchers>,
    offsets: Arc<OffsetImports>,
    reports: Arc<Semaphore>,
}

impl Mirrors {
    pub(super) fn new(
        replication: &Arc<Replication>,
        groups: &Arc<GroupShards>,
        share_state: &Arc<ShareStateClient>,
    ) -> Arc<Self> {
        Arc::new(Self {
            replication: replication.clone(),
            fetchers: Arc::default(),
            offsets: OffsetImports::new(replication, groups, share_state),
            reports: Arc::new(Semaphore::new(REPORTS_MAX)),
        })
    }

    pub(super) fn spawn(&self) {
        let (replication, fetchers) = (self.replication.clone(), self.fetchers.clone());
        let tasks = &self.replication.node.runtime.tasks;
        tasks.spawn(self.offsets.clone().run());
        tasks.spawn(async move {
            let node = replication.node.clone();
            let mut applied = node.applied();
            while node.image().mirrors.mirrors.is_empty() {
                tokio::select! { biased;
                    () = node.runtime.tasks.stopping() => return,
                    changed = applied.changed() => if changed.is_err() { return },
                }
            }
            node.runtime.tasks.spawn_thread("mirror-fetcher", leaderships::run(replication, fetchers));
        });
    }
}
