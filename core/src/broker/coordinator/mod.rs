//! Runs coordinators: the state machines of [`crate::coordinator`] in the partitions of an internal topic.
//!
//! Each replica of such a partition has a task. As a follower, it applies the committed records, so that it can take over at
//! once. As the leader, it handles requests and appends their records. The tasks run on the [threads] of their coordinator,
//! so that a slow disk does not delay other requests.
//!
//! The leader sends a response or a marker only when the records that it depends on are committed. So no client acts on a
//! state that a failover loses.

pub(crate) mod groups;
mod incoming_markers;
mod leader;
mod local;
pub(crate) mod metrics;
mod outgoing_markers;
mod replay;
mod shard_task;
pub(crate) mod shards;
pub(crate) mod shares;
mod steady_clock;
mod threads;
#[cfg(test)]
mod threads_test;
pub(crate) mod transactional_offsets;
pub(crate) mod transactions;
#[cfg(test)]
mod transactions_test;
mod writes;

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use self::{
    groups::GroupShards,
    local::LocalShards,
    shares::ShareShards,
    threads::{Coordinator, Threads},
    transactions::{TransactionShards, next_connection_number},
};
use crate::{
    broker::{
        controller_client::{lifecycle::Lifecycle, producer_ids::ProducerIds},
        inter_broker::connections::Connections,
        node::NodeContext,
        replication::{Replication, partitions::Partitions},
        share_state::ShareStateClient,
        transactions::TransactionClient,
    },
    coordinator::{
        group::GroupShard,
        transaction::{Resignation, TransactionConfig, TransactionShard},
    },
    metadata::internal_topics::TRANSACTION_STATE,
};

/// Runs the shards of this node on the replicas of the internal topics.
pub(crate) struct Coordinators {
    node: Arc<NodeContext>,
    partitions: Arc<Partitions>,
    lifecycle: Arc<Lifecycle>,
    groups: Arc<GroupShards>,
    transactions: Arc<TransactionShards>,
    shares: Arc<ShareShards>,
    /// Kept between the samples of the lag, because each login is a line of the audit log.
    lag_connections: Connections,
    pub(super) transaction_client: Arc<TransactionClient>,
    pub(super) share_state: Arc<ShareStateClient>,
}

impl Coordinators {
    pub(super) fn new(
        replication: &Arc<Replication>,
        groups: &Arc<GroupShards>,
        transactions: &Arc<TransactionShards>,
    ) -> Arc<Self> {
        let shares = Arc::new(ShareShards::shares());
        let local = Arc::new(LocalShards {
            node: replication.node.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            shares: shares.clone(),
        });
        Arc::new(Self {
            node: replication.node.clone(),
            partitions: replication.partitions.clone(),
            lifecycle: replication.controller.lifecycle.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            shares,
            lag_connections: Connections::new(replication, "group-lag"),
            transaction_client: TransactionClient::new(replication, local.clone()),
            share_state: ShareStateClient::new(replication, local),
        })
    }

    /// Spawns the tasks that start the shards of each coordinator.
    pub(super) fn spawn(self: &Arc<Self>, producer_ids: Arc<ProducerIds>) {
        let coordinators = self.clone();
        self.node.runtime.tasks.spawn(async move {
            let new_shard = |node: &NodeContext, _| node.settings(GroupShard::read);
            let threads = Threads::new(&coordinators.node, Coordinator::Groups);
            coordinators.groups.run_shards(&coordinators, threads, new_shard).await;
        });
        self.node.runtime.tasks.spawn(self.clone().run_transactions(producer_ids));
        self.node.runtime.tasks.spawn(self.clone().run_shares());
    }

    /// Waits for a topic that many clusters never have. Returns false if the node stops before.
    async fn wait_for_topic(&self, name: &str) -> bool {
        let mut applied = self.node.applied();
        tokio::select! { biased;
            () = self.node.runtime.tasks.stopping() => false,
            created = applied.wait_for(|_| self.node.image().topic(name).is_some()) => created.is_ok(),
        }
    }

    /// Runs the transaction coordinator once its topic exists.
    async fn run_transactions(self: Arc<Self>, producer_ids: Arc<ProducerIds>) {
        if !self.wait_for_topic(TRANSACTION_STATE).await {
            return;
        }
        let counters = self.transactions.counters.clone();
        let resignations = Arc::new(Mutex::new(BTreeMap::new()));
        let new_shard = move |node: &NodeContext, partition| {
            let never = || Arc::new(Resignation::new(next_connection_number));
            let resignation = resignations.lock().entry(partition).or_insert_with(never).clone();
            let (config, ids) = (node.settings(TransactionConfig::read), producer_ids.clone());
            TransactionShard::new(config, Box::new(move || ids.take()), resignation, counters.clone())
        };
        let mut threads = Threads::new(&self.node, Coordinator::Transactions);
        let Some(first) = threads.get(0).await else { return };
        let client = self.transaction_client.clone();
        first.tasks.spawn(async move { client.abort_hanging().await });
        self.transactions.run_shards(&self, threads, new_shard).await;
    }
}
