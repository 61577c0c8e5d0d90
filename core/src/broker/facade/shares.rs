//! The interface of a node for share groups.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::Broker;
use crate::{
    broker::{
        coordinator::shares::ShareStateMetrics,
        share::{SharePartitions, metrics::ShareMetrics},
        share_state::ShareStateClient,
    },
    ids::{Offset, PartitionId},
};

impl Broker {
    /// `None` before the start of the node.
    pub(crate) fn share_state(&self) -> Option<&Arc<ShareStateClient>> {
        Some(&self.parts.get()?.coordinators.share_state)
    }

    /// `None` before the start of the node.
    pub(crate) fn share_partitions(&self) -> Option<&Arc<SharePartitions>> {
        Some(&self.parts.get()?.share_partitions)
    }

    /// The metrics of the share-partitions that this node leads.
    #[must_use]
    pub fn share_metrics(&self) -> ShareMetrics {
        self.share_partitions().map(|partitions| partitions.metrics()).unwrap_or_default()
    }

    /// Collects the metrics of this node's share coordinators, with the offsets of at most `offsets_max` share-partitions.
    pub async fn share_state_metrics(&self, offsets_max: usize) -> ShareStateMetrics {
        let Some(parts) = self.parts.get() else { return ShareStateMetrics::default() };
        parts.coordinators.share_state_metrics(offsets_max).await
    }

    /// The high watermarks of partitions, from their leaders. Those without a response are missing.
    pub(crate) async fn latest_offsets(
        &self,
        partitions: BTreeSet<PartitionId>,
    ) -> BTreeMap<PartitionId, Offset> {
        let Some(parts) = self.parts.get() else { return BTreeMap::new() };
        parts.coordinators.latest_offsets(partitions).await
    }
}
