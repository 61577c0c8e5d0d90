//! Runs coordinators: the state machines of [`crate::coordinator`] in the partitions of an internal topic.
//!
//! Each replica of such a partition has a task. As a follower, it applies the committed records, so that it can take over at
//! once. As the leader, it handles requests, appends their records, and responds when these are committed. All tasks of a
//! coordinator share a thread, so that a slow disk does not delay other requests.

pub(crate) mod groups;
mod leader;
pub(crate) mod metrics;
mod replay;
mod shard_task;
pub(crate) mod shards;
mod steady_clock;
mod writes;

use std::sync::Arc;

use self::groups::GroupShards;
use crate::{
    broker::{
        controller_client::lifecycle::Lifecycle,
        node::NodeContext,
        replication::{Replication, partitions::Partitions},
    },
    coordinator::group::{GroupConfig, GroupShard},
};

/// Runs the shards of this node on the replicas of the internal topics.
pub(crate) struct Coordinators {
    node: Arc<NodeContext>,
    partitions: Arc<Partitions>,
    lifecycle: Arc<Lifecycle>,
    groups: Arc<GroupShards>,
}

impl Coordinators {
    pub(super) fn new(replication: &Replication, groups: &Arc<GroupShards>) -> Arc<Self> {
        Arc::new(Self {
            node: replication.node.clone(),
            partitions: replication.partitions.clone(),
            lifecycle: replication.controller.lifecycle.clone(),
            groups: groups.clone(),
        })
    }

    /// Spawns the thread of each coordinator.
    pub(super) fn spawn(self: &Arc<Self>) {
        let coordinators = self.clone();
        self.node.runtime.tasks.spawn_thread("group-coordinator", async move {
            let new_shard = |node: &NodeContext| GroupShard::new(node.settings(GroupConfig::read));
            coordinators.groups.run_shards(coordinators.clone(), new_shard).await;
        });
    }
}
