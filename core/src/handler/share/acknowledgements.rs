//! The acknowledgements in a ShareFetch or a ShareAcknowledge.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_protocol::{
    bodies::share_fetch_request::{AcknowledgementBatch, FetchTopic},
    errors::ErrorCode,
    topics::TopicRef,
};

use crate::{
    broker::share::{
        SharePartitions, acknowledgement::PendingAcknowledgement, config::ShareConfig, sessions::SessionKey,
    },
    handler::partitions::find_topic,
    ids::{PartitionId, TopicId},
    metadata::Image,
    partition::share::{AcknowledgeError, is_well_formed},
    security::authorizer::{Caller, Operation},
};

/// The sender of acknowledgements.
pub(super) struct Acknowledger<'a> {
    pub(super) cache: &'a SharePartitions,
    pub(super) image: &'a Image,
    pub(super) caller: &'a Caller,
    pub(super) key: &'a SessionKey,
    pub(super) config: &'a ShareConfig,
    pub(super) may_renew: bool,
}

/// The acknowledgements of a request that have begun. A partition without ranges has `Ok(None)`.
#[derive(Default)]
pub(super) struct Acknowledgements(
    Vec<(PartitionId, Result<Option<PendingAcknowledgement>, AcknowledgeError>)>,
);

impl Acknowledger<'_> {
    pub(super) fn begin(&self, topics: &[FetchTopic]) -> Acknowledgements {
        // As in Kafka, the last entry of a partition counts.
        let mut requested = BTreeMap::new();
        for topic in topics {
            for partition in &topic.partitions {
                let id = PartitionId { topic: TopicId(topic.topic_id), index: partition.partition_index };
                requested.insert(id, partition.acknowledgement_batches.as_slice());
            }
        }
        let mut has_ranges = false;
        let mut begun = Vec::with_capacity(requested.len());
        for (id, batches) in requested {
            let result = self.check(id, batches).map_err(AcknowledgeError::from).and_then(|()| {
                has_ranges |= !batches.is_empty();
                (!batches.is_empty())
                    .then(|| self.cache.acknowledge(self.key, id, batches, self.config))
                    .transpose()
            });
            begun.push((id, result));
        }
        // Kafka lists the partitions without ranges only beside others.
        begun.retain(|(_, result)| has_ranges || result.is_err());
        Acknowledgements(begun)
    }

    fn check(&self, id: PartitionId, batches: &[AcknowledgementBatch]) -> Result<(), ErrorCode> {
        let topic = find_topic(self.image, self.caller, Operation::Read, &TopicRef::Id(id.topic));
        if !matches!(topic, Err(ErrorCode::UNKNOWN_TOPIC_ID)) && !is_well_formed(batches, self.may_renew) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        topic?.partition(id.index).map(|_| ()).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }
}

impl Acknowledgements {
    /// Returns whether other members use one of the partitions.
    pub(super) fn is_contended(&self) -> bool {
        self.0.iter().any(|(_, begun)| matches!(begun, Ok(Some(pending)) if pending.is_contended))
    }

    /// Waits until the acknowledgements are stored, and returns the error of each partition.
    pub(super) async fn complete(self) -> Vec<(PartitionId, AcknowledgeError)> {
        join_all(self.0.into_iter().map(|(id, begun)| async move {
            let error = match begun {
                Ok(Some(pending)) => pending.await.err().unwrap_or_default().into(),
                Ok(None) => ErrorCode::NONE.into(),
                Err(error) => error,
            };
            (id, error)
        }))
        .await
    }
}
