//! Aborts hanging transactions: those that are open in a partition, but that no coordinator will end. An unclean election
//! leaves one behind if it loses a marker.
//!
//! A leader aborts a transaction that is older than `transaction.max.timeout.ms` under three conditions:
//! - Each partition of `__transaction_state` has responded, and no unfinished transaction of the producer includes the
//!   leader's partition.
//! - The producer was idle for the [`grace_period`] before. So even a replaced coordinator that still responds has the
//!   transaction of its last batch.
//! - It is still idle at the append of the marker. An older client begins its next transaction in the same epoch.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_protocol::{
    errors::ErrorCode,
    transaction::{Marker, TransactionResult, TransactionVersion},
    unfinished_transactions::UnfinishedQuery,
};

use super::local::LocalCoordinators;
use crate::{
    broker::{inter_broker::connections::Connections, node::NodeContext, replication::Replication},
    ids::ProducerId,
    log::producer_states::OpenTransaction,
    metadata::{
        configs::keys,
        internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
        mirror::MirrorState,
        settings::is_cleanup_paused,
    },
    partition::{replica::Replica, transactions::IdleSince},
};

/// Limits the transactions of one round, and so a request to 80 KB. Further ones wait for the next round.
const OVERDUE_MAX: usize = 10_000;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A transaction that has been open for longer than the maximum.
struct Overdue {
    replica: Arc<Replica>,
    transaction: OpenTransaction,
    since: IdleSince,
}

pub(super) struct HangingTransactions {
    pub(super) replication: Arc<Replication>,
    pub(super) coordinators: Arc<dyn LocalCoordinators>,
}

impl HangingTransactions {
    pub(super) async fn run(&self) {
        loop {
            tokio::select! { biased;
                () = self.replication.node.runtime.tasks.stopping() => return,
                () = self.round() => {}
            }
        }
    }

    async fn round(&self) {
        let (node, overdue) = (&self.replication.node, self.overdue());
        node.runtime.clock.sleep(grace_period(node)).await;
        match self.without_coordinator(overdue).await {
            Ok(hanging) => {
                for hanging in hanging {
                    self.abort(hanging).await;
                }
            }
            Err((index, error)) => tracing::warn!(
                "transactions that exceed transaction.max.timeout.ms stay open until the coordinator of \
                 {TRANSACTION_STATE}-{index} is available: {error}"
            ),
        }
    }

    fn overdue(&self) -> Vec<Overdue> {
        let age_max = self.replication.node.value(keys::TRANSACTION_MAX_TIMEOUT_MS);
        let image = self.replication.node.image_arc();
        let of_replica = |replica: Arc<Replica>| {
            let progress = replica.progress();
            let since = IdleSince { leader_epoch: progress.leader_epoch, log_end: progress.log_end };
            // The coordinators of a copy's transactions are in the source.
            let is_copy = image.mirrors.state(replica.partition.topic).is_some_and(MirrorState::is_copy);
            let open = if progress.leads && !is_copy { replica.open_transactions() } else { Vec::new() };
            let overdue = open.into_iter().filter(move |open| open.age > age_max);
            overdue.map(move |transaction| Overdue { replica: replica.clone(), transaction, since })
        };
        self.replication.partitions.all().into_iter().flat_map(of_replica).take(OVERDUE_MAX).collect()
    }

    /// Removes the transactions that a coordinator will end. An error has the partition of the coordinator.
    async fn without_coordinator(&self, mut overdue: Vec<Overdue>) -> Result<Vec<Overdue>, (i32, ErrorCode)> {
        let (image, connections) =
            (self.replication.node.image_arc(), Connections::new(&self.replication, "transactions"));
        // After a loss of metadata the topic may still be adopted, with the decision to commit.
        if is_cleanup_paused(&image) && image.topic(TRANSACTION_STATE).is_none() {
            return Ok(Vec::new());
        }
        // A deleted topic has no coordinators.
        let partitions = image.topic(TRANSACTION_STATE).map(|topic| topic.partitions.iter());
        let leaders: Vec<_> = partitions.into_iter().flatten().map(|partition| partition.leader).collect();
        for (index, leader) in (0..).zip(leaders) {
            if overdue.is_empty() {
                break;
            }
            let producers: BTreeSet<ProducerId> =
                overdue.iter().map(|overdue| overdue.transaction.producer).collect();
            let request = UnfinishedQuery { index, producers }.request();
            let response = connections
                .request(leader, REQUEST_TIMEOUT, |client| async move {
                    client.call(&request, REQUEST_TIMEOUT).await
                })
                .await
                .map_err(|_| (index, ErrorCode::COORDINATOR_NOT_AVAILABLE))?;
            let unfinished = UnfinishedQuery::partitions(&response).map_err(|error| (index, error))?;
            overdue.retain(|Overdue { replica, transaction, .. }| {
                !unfinished.contains(&(transaction.producer, &*replica.topic, replica.partition.index))
            });
        }
        Ok(overdue)
    }

    /// The next round repeats an abort that fails.
    async fn abort(&self, Overdue { replica, transaction, since }: Overdue) {
        let OpenTransaction { producer, producer_epoch, coordinator_epoch, first, .. } = transaction;
        // The marker raises neither epoch, so that it fences no producer and no coordinator.
        let (result, version) = (TransactionResult::Abort, TransactionVersion::V0);
        let markers = vec![Marker { producer, producer_epoch, coordinator_epoch, result, version }];
        let (topic, index) = (&*replica.topic, replica.partition.index);
        let is_aborted = if topic == CONSUMER_OFFSETS {
            self.coordinators.write_group_markers(index, markers, Some(since)).await == [ErrorCode::NONE]
        } else {
            replica
                .append_markers_if(&markers, None, Some(since))
                .is_ok_and(|appended| appended.results == [Ok(())])
        };
        if is_aborted {
            tracing::warn!(
                "{topic}-{index}: aborted the hanging transaction of producer {producer} from offset {first}: it has exceeded \
                 transaction.max.timeout.ms, and no coordinator has it. An unclean leader election may have lost its marker"
            );
        }
    }
}

/// Twice the time for which a coordinator responds without a confirmation of its leadership.
fn grace_period(node: &NodeContext) -> Duration {
    let lag_max: Duration = node.value(keys::REPLICA_LAG_TIME_MAX_MS);
    lag_max.max(node.config.timings.session).saturating_add(Duration::from_secs(1)).saturating_mul(2)
}
