//! The transaction coordinators of a node.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use futures_util::future::join_all;
use quorate_protocol::errors::ErrorCode;

use super::{
    metrics::READ_TIMEOUT,
    shards::{ShardState, Shards},
};
use crate::{
    broker::node::NodeContext,
    coordinator::{
        Call,
        transaction::{
            TransactionShard,
            metrics::{Counters, ShardMetrics},
            partition_of_transaction,
            request::ReadMetrics,
        },
    },
    metadata::internal_topics::TRANSACTION_STATE,
};

/// The coordinators of transactions on this node.
pub(crate) type TransactionShards = Shards<TransactionShard, Counters>;

/// The numbers of all transaction coordinators on a node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TransactionMetrics {
    /// Partitions of `__transaction_state` whose coordinator serves requests.
    pub partitions_active: usize,
    /// Partitions of `__transaction_state` whose coordinator reads its log.
    pub partitions_loading: usize,
    /// The sums of the active partitions.
    pub shards: ShardMetrics,
    /// The events since the start of the node.
    pub counters: Arc<Counters>,
}

/// Orders the connections of clients, among each other and with the resignations of coordinators.
pub(crate) fn next_connection_number() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl TransactionShards {
    pub(crate) fn transactions() -> Self {
        Self::new(TRANSACTION_STATE)
    }

    /// Calls the shard of a transactional id.
    pub(crate) async fn call_id<C: Call<TransactionShard>>(
        &self,
        node: &NodeContext,
        transactional_id: &str,
        request: C,
    ) -> Result<C::Response, ErrorCode> {
        let partition =
            partition_of_transaction(&node.image(), transactional_id).ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.call_partition(node, partition.index, request).await
    }

    pub(crate) async fn metrics(&self, node: &NodeContext) -> TransactionMetrics {
        let active = self.partitions_in(ShardState::Leader);
        let mut metrics = TransactionMetrics {
            partitions_active: active.len(),
            partitions_loading: self.partitions_in(ShardState::Loading).len(),
            shards: ShardMetrics::default(),
            counters: self.counters.clone(),
        };
        let read =
            |index| node.runtime.clock.timeout(READ_TIMEOUT, self.call_partition(node, index, ReadMetrics));
        for shard in join_all(active.into_iter().map(read)).await.into_iter().flatten().flatten() {
            metrics.shards.add(&shard);
        }
        metrics
    }
}
