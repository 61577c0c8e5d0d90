//! The interface to the coordinators of this broker, which are a later part of the node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_protocol::{errors::ErrorCode, transaction::Marker};

use crate::{
    broker::storage::layout::checkpoints::PartitionName, ids::ProducerId, partition::transactions::IdleSince,
};

/// Adds partitions to a producer's transaction, or verifies that it has them (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddPartitions {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: i16,
    /// True for clients that add their partitions themselves.
    pub(crate) verify_only: bool,
    pub(crate) partitions: Vec<PartitionName>,
}

/// The coordinators of this broker. A request whose future is dropped may still take effect.
pub(crate) trait LocalCoordinators: Send + Sync {
    /// Appends markers to a partition of `__consumer_offsets`. Returns the error of each, once it is committed and applied.
    fn write_group_markers(
        &self,
        index: i32,
        markers: Vec<Marker>,
        idle: Option<IdleSince>,
    ) -> BoxFuture<'_, Vec<ErrorCode>>;

    /// Returns the error of each partition, as AddPartitionsToTxn does.
    fn add_partitions(&self, request: AddPartitions) -> BoxFuture<'_, Vec<ErrorCode>>;
}
