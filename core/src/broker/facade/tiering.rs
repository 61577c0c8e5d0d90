//! The interface of a node for the uploads of tiered storage.

use super::Broker;
use crate::{
    broker::tiering::{
        disabling,
        status::{PartitionTiers, UploadMetrics},
    },
    ids::TopicId,
    metadata::{Image, image::Topic},
};

impl Broker {
    /// The tiered replicas on this broker, in the order of their partitions. It waits for no disk, and is up to half a second old.
    #[must_use]
    pub fn tiering_status(&self) -> Vec<PartitionTiers> {
        self.parts.get().map(|parts| parts.tiering.status()).unwrap_or_default()
    }

    /// Returns the reason why a topic cannot stop being tiered, in the partitions that this broker leads. Blocks.
    pub(crate) fn disable_conflict(&self, image: &Image, topic: TopicId) -> Option<String> {
        disabling::local_conflict(&self.parts.get()?.replication, image, topic)
    }

    /// As [`Broker::disable_conflict`], in all partitions.
    pub(crate) async fn find_disable_conflict(&self, topic: &Topic) -> Option<String> {
        match self.parts.get().filter(|_| self.config.roles.broker) {
            Some(parts) => disabling::conflict(&parts.replication, topic).await,
            None => {
                Some("only a running broker can check the replicas, so send this request to one".to_owned())
            }
        }
    }

    /// The counters of this broker's uploads and deletions.
    #[must_use]
    pub fn upload_metrics(&self) -> UploadMetrics {
        self.parts.get().map(|parts| parts.tiering.metrics()).unwrap_or_default()
    }
}
