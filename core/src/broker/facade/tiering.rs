//! The interface of a node for the uploads of tiered storage.

use super::Broker;
use crate::broker::tiering::status::{PartitionTiers, UploadMetrics};

impl Broker {
    /// The tiered replicas on this broker, in the order of their partitions. It waits for no disk, and is up to half a second old.
    #[must_use]
    pub fn tiering_status(&self) -> Vec<PartitionTiers> {
        self.parts.get().map(|parts| parts.tiering.status()).unwrap_or_default()
    }

    /// The counters of this broker's uploads and deletions.
    #[must_use]
    pub fn upload_metrics(&self) -> UploadMetrics {
        self.parts.get().map(|parts| parts.tiering.metrics()).unwrap_or_default()
    }
}
