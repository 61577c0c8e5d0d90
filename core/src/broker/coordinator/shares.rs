//! The share coordinators of a node, and the pruning of their logs.

use std::sync::Arc;

use futures_util::future::join_all;

use super::{
    Coordinators,
    metrics::{GroupTopic, READ_TIMEOUT},
    shards::{ShardState, Shards},
    threads::{Coordinator, Threads},
};
use crate::{
    broker::node::NodeContext,
    coordinator::{
        group::metrics::GroupOffset,
        share::{
            ShareShard, ShareStateConfig,
            request::{Request, Response},
        },
    },
    ids::PartitionId,
    metadata::{configs::keys, internal_topics::SHARE_GROUP_STATE},
};

/// The share coordinators on this node.
pub(crate) type ShareShards = Shards<ShareShard, ()>;

/// The numbers of all share coordinators on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareStateMetrics {
    /// Partitions of `__share_group_state` whose coordinator serves requests.
    pub partitions_active: usize,
    /// Partitions of `__share_group_state` whose coordinator reads its log.
    pub partitions_loading: usize,
    /// The share-partitions in the active partitions.
    pub share_partitions: usize,
    /// Records of `__share_group_state` that could not be read.
    pub skipped_records: u64,
    /// The share-partitions with a start offset, up to the requested number.
    pub offsets: Vec<SharePartitionOffset>,
    /// Their lag by group and topic, the largest first. Other nodes have the other partitions of a topic.
    pub lags: Vec<(GroupTopic, i64)>,
}

/// The stored progress of a share-partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharePartitionOffset {
    /// The id of the share group.
    pub group: Arc<str>,
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The topic's id and the partition's index.
    pub partition: PartitionId,
    /// All records below it are complete.
    pub start_offset: i64,
    /// The number of complete offsets from the start offset on; -1 if it is unknown.
    pub delivery_complete_count: i32,
}

impl SharePartitionOffset {
    /// The committed offset of a consumer group with the same lag.
    pub(super) fn as_committed(&self) -> GroupOffset {
        GroupOffset {
            group: self.group.clone(),
            topic: self.topic.clone(),
            topic_id: self.partition.topic,
            partition: self.partition.index,
            offset: self.start_offset.saturating_add(self.delivery_complete_count.max(0).into()),
        }
    }
}

impl ShareShards {
    pub(super) fn shares() -> Self {
        Self::new(SHARE_GROUP_STATE)
    }
}

impl Coordinators {
    /// Runs the share coordinator once its topic exists.
    pub(super) async fn run_shares(self: Arc<Self>) {
        if !self.wait_for_topic(SHARE_GROUP_STATE).await {
            return;
        }
        let mut threads = Threads::new(&self.node, Coordinator::Shares);
        let Some(first) = threads.get(0).await else { return };
        // The thread kills its tasks when the node stops.
        first.tasks.spawn(self.clone().prune_periodically());
        let new_shard = |node: &NodeContext, _| ShareShard::new(node.settings(ShareStateConfig::read));
        self.shares.run_shards(&self, threads, new_shard).await;
    }

    async fn prune_periodically(self: Arc<Self>) {
        let clock = &self.node.runtime.clock;
        loop {
            clock.sleep(self.node.value(keys::SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS)).await;
            for index in self.shares.partitions_in(ShardState::Leader) {
                // The next interval repeats a failed attempt.
                let _ = clock.timeout(self.node.config.timings.request, self.prune(index)).await;
            }
        }
    }

    /// Raises the log start offset to the oldest snapshot in use. The followers repeat it, and retention deletes the files.
    async fn prune(&self, index: i32) -> Option<()> {
        let topic = self.node.image().topic(SHARE_GROUP_STATE)?.id;
        let replica = self.partitions.get(PartitionId { topic, index })?;
        let before = replica.progress();
        let response = self.shares.call(&self.node, index, Request::ReadPruningOffset, None).await;
        let Ok(Response::PruningOffset(offset)) = response else { return None };
        let now = replica.progress();
        if offset <= now.log_start {
            return None;
        }
        // Otherwise a power loss could take the new snapshots after the old ones are deleted.
        if now.synced_end < now.high_watermark {
            replica.request_full_sync().await.ok()?.ok()?;
        }
        if replica.progress().truncations == before.truncations
            && let Err(error) = replica.delete_records(Some(offset))
        {
            tracing::info!("{SHARE_GROUP_STATE}-{index} is not pruned: {error}");
        }
        Some(())
    }

    /// Collects the metrics of this node's share coordinators. Values that are not available in time are missing.
    pub(crate) async fn share_state_metrics(&self, offsets_max: usize) -> ShareStateMetrics {
        let mut metrics = self.read_share_shards(offsets_max).await;
        let committed: Vec<_> = metrics.offsets.iter().map(SharePartitionOffset::as_committed).collect();
        metrics.lags = self.largest_lags(&committed).await;
        metrics
    }

    /// Returns the metrics without the lags.
    pub(super) async fn read_share_shards(&self, offsets_max: usize) -> ShareStateMetrics {
        let active = self.shares.partitions_in(ShardState::Leader);
        let mut metrics = ShareStateMetrics {
            partitions_active: active.len(),
            partitions_loading: self.shares.partitions_in(ShardState::Loading).len(),
            ..ShareStateMetrics::default()
        };
        let read = |index| {
            let response = self.shares.call(&self.node, index, Request::ReadMetrics { offsets_max }, None);
            self.node.runtime.clock.timeout(READ_TIMEOUT, response)
        };
        let responses = join_all(active.into_iter().map(read)).await;
        let image = self.node.image_arc();
        for response in responses {
            let Ok(Ok(Response::Metrics(shard))) = response else { continue };
            metrics.share_partitions += shard.share_partitions;
            metrics.skipped_records += shard.skipped_records;
            let offsets = shard.summaries.into_iter().filter_map(|(id, summary)| {
                Some(SharePartitionOffset {
                    topic: image.topics.get(&id.partition.topic)?.name.clone(),
                    partition: id.partition,
                    group: id.group,
                    start_offset: summary.start_offset,
                    delivery_complete_count: summary.delivery_complete_count,
                })
            });
            metrics.offsets.extend(offsets.take(offsets_max - metrics.offsets.len()));
        }
        metrics
    }
}
