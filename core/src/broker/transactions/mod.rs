//! The requests that brokers send to each other for transactions.
//!
//! ```text
//!   partition leader ── AddPartitionsToTxn, before a transaction's first batch ──► transaction coordinator
//!   partition leader ◄──────── WriteTxnMarkers, after its decision ─────────────── transaction coordinator
//! ```
//! A request to this broker needs no connection. Without transactions, there is no task and no connection.

mod add_partitions;
pub(crate) mod errors;
mod hanging;
mod late_markers;
mod local;
mod marker_sender;
mod marker_writer;

#[cfg(test)]
mod hanging_test;
#[cfg(test)]
mod markers_test;
#[cfg(test)]
pub(crate) mod testing;

use std::sync::Arc;

use self::{
    add_partitions::PartitionAdder, hanging::HangingTransactions, marker_sender::MarkerSender,
    marker_writer::MarkerWriter,
};
pub(crate) use self::{
    local::{AddPartitions, LocalCoordinators},
    marker_writer::response as marker_response,
};
pub(crate) use crate::broker::storage::layout::checkpoints::PartitionName;
use quorate_protocol::{
    errors::ErrorCode,
    transaction::Marker,
    write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

use crate::{broker::replication::Replication, ids::NodeId};

/// Reaches the transaction coordinators and partition leaders of all brokers, including this one.
pub(crate) struct TransactionClient {
    hanging: HangingTransactions,
    adder: PartitionAdder,
    sender: MarkerSender,
    writer: MarkerWriter,
}

impl TransactionClient {
    pub(super) fn new(replication: &Arc<Replication>, coordinators: Arc<dyn LocalCoordinators>) -> Arc<Self> {
        let writer = MarkerWriter::new(replication, coordinators.clone());
        Arc::new(Self {
            hanging: HangingTransactions {
                replication: replication.clone(),
                coordinators: coordinators.clone(),
            },
            adder: PartitionAdder::new(replication, coordinators),
            sender: MarkerSender::new(replication, &writer),
            writer,
        })
    }

    /// Returns the coordinator's error for each partition, within a few seconds. [`errors`] translates it for a client.
    pub(crate) async fn add_partitions(&self, request: AddPartitions) -> Vec<ErrorCode> {
        self.adder.add(request).await
    }

    /// Sends a marker until each partition has replicated it or is deleted. Dropping the future ends the retries.
    pub(crate) async fn send_markers(&self, marker: Marker, partitions: Vec<PartitionName>) {
        self.sender.send(marker, partitions).await;
    }

    /// Appends markers to partitions that this broker leads. `sender` is set for a broker, which retries stragglers.
    pub(crate) async fn write_markers(
        &self,
        request: WriteTxnMarkersRequest,
        sender: Option<NodeId>,
    ) -> WriteTxnMarkersResponse {
        self.writer.write(request, sender).await
    }

    /// Aborts the hanging transactions in the partitions that this broker leads, until it stops.
    pub(crate) async fn abort_hanging(&self) {
        self.hanging.run().await;
    }
}
