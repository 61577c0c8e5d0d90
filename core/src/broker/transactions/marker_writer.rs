//! Appends the markers of a request to the partitions that this broker leads, with one append for each partition.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::join_all};
use quorate_protocol::{
    bodies::StrBytes,
    errors::ErrorCode,
    transaction::Marker,
    write_txn_markers::{MarkerFence, WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

use super::{late_markers::SenderGenerations, local::LocalCoordinators};
use crate::{
    broker::{inter_broker::batcher::join_without_stragglers, replication::Replication},
    ids::{NodeId, PartitionId},
    metadata::{
        internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE},
        version::has_transactions,
    },
    partition::replica::{AckError, Acks},
};

/// The time for which markers wait for the followers: Kafka's default of `request.timeout.ms`.
pub(super) const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct MarkerWriter {
    replication: Arc<Replication>,
    coordinators: Arc<dyn LocalCoordinators>,
    generations: Arc<SenderGenerations>,
}

impl MarkerWriter {
    pub(super) fn new(replication: &Arc<Replication>, coordinators: Arc<dyn LocalCoordinators>) -> Self {
        Self { replication: replication.clone(), coordinators, generations: Arc::default() }
    }

    pub(super) async fn write(
        &self,
        request: WriteTxnMarkersRequest,
        sender: Option<NodeId>,
    ) -> WriteTxnMarkersResponse {
        let mut by_partition: BTreeMap<_, BTreeMap<usize, Marker>> = BTreeMap::new();
        for (at, (marker, topics)) in request.markers.iter().enumerate() {
            for partition in partitions(topics) {
                by_partition.entry(partition).or_default().insert(at, *marker);
            }
        }
        let mut writes = BTreeMap::new();
        for ((topic, index), markers) in by_partition {
            let write = self.write_partition((topic, index), markers, sender, request.fence.as_ref());
            writes.insert((topic, index), write.shared());
        }
        let mut transactions = Vec::new();
        for (_, topics) in &request.markers {
            transactions
                .push(join_all(partitions(topics).filter_map(|partition| writes.get(&partition).cloned())));
        }
        let clock = &self.replication.node.runtime.clock;
        let replicated = if sender.is_some() {
            join_without_stragglers(clock, transactions).map(drop).left_future()
        } else {
            join_all(transactions).map(drop).right_future()
        };
        // The writes that have timed out have no result.
        let _ = clock.timeout(REPLICATION_TIMEOUT, replicated).await;
        response(&request, |at, topic, index| writes.get(&(topic, index))?.peek()?.get(&at).copied())
    }

    /// The markers and their errors are keyed by their position in the request.
    async fn write_partition(
        &self,
        (topic, index): (&str, i32),
        markers: BTreeMap<usize, Marker>,
        sender: Option<NodeId>,
        fence: Option<&MarkerFence>,
    ) -> Arc<BTreeMap<usize, ErrorCode>> {
        // A coordinator gets a retriable error from the replica, until its image and this one agree.
        let errors = match sender.is_none() && self.is_copy(topic) {
            true => Err(ErrorCode::POLICY_VIOLATION),
            false => self.append(topic, index, markers.values().copied().collect(), sender.zip(fence)).await,
        };
        let errors = errors.unwrap_or_else(|error| vec![error; markers.len()]);
        Arc::new(markers.into_keys().zip(errors).collect())
    }

    async fn append(
        &self,
        topic: &str,
        index: i32,
        markers: Vec<Marker>,
        fence: Option<(NodeId, &MarkerFence)>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let partition = self.led_partition(topic, index)?;
        let admit = |fence| self.generations.admit(&self.replication.node.image(), fence, partition);
        let epoch = fence.map(admit).transpose()?;
        match topic {
            CONSUMER_OFFSETS => Ok(self.coordinators.write_group_markers(index, markers, None).await),
            // These have no transactional records, and their coordinators are their only writers.
            SHARE_GROUP_STATE | TRANSACTION_STATE => Ok(vec![ErrorCode::NONE; markers.len()]),
            _ => {
                // A dormant replica is activated, because its marker fences delayed batches.
                let replica = self.replication.replica(partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
                let appended = replica.append_markers(&markers, epoch).map_err(|error| error.error_code())?;
                // A refusal also depends on records that a failover may still remove.
                replica.acknowledged(&appended.written, Acks::All).await.map_err(AckError::error_code)?;
                let results = appended.results.into_iter();
                Ok(results
                    .map(|result| result.map_or_else(|error| error.error_code(), |()| ErrorCode::NONE))
                    .collect())
            }
        }
    }

    fn is_copy(&self, topic: &str) -> bool {
        let image = self.replication.node.image();
        image
            .topic(topic)
            .and_then(|topic| image.mirrors.state(topic.id))
            .is_some_and(|state| state.is_copy())
    }

    fn led_partition(&self, topic: &str, index: i32) -> Result<PartitionId, ErrorCode> {
        let (image, own_id) = (self.replication.node.image(), self.replication.node.id());
        let topic = image.topic(topic).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        match topic.partition(index).filter(|state| state.has_replica(own_id)) {
            None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            Some(state) if state.leader != own_id => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            // A follower may still run a release without transactions.
            Some(_) if !has_transactions(&image) => Err(ErrorCode::UNSUPPORTED_VERSION),
            Some(_) => Ok(PartitionId { topic: topic.id, index }),
        }
    }
}

fn partitions(topics: &[(StrBytes, Vec<i32>)]) -> impl Iterator<Item = (&str, i32)> {
    topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.as_str(), *index)))
}

/// Builds a response from the error for the position of a marker and a partition; `None` stands for a timeout.
pub(crate) fn response<'r>(
    request: &'r WriteTxnMarkersRequest,
    error: impl Fn(usize, &'r str, i32) -> Option<ErrorCode>,
) -> WriteTxnMarkersResponse {
    let markers = request.markers.iter().enumerate().map(|(at, (marker, topics))| {
        let topics = topics.iter().map(|(topic, indexes)| {
            let result =
                |index: &i32| (*index, error(at, topic, *index).unwrap_or(ErrorCode::REQUEST_TIMED_OUT));
            (topic.clone(), indexes.iter().map(result).collect())
        });
        (marker.producer, topics.collect())
    });
    WriteTxnMarkersResponse { markers: markers.collect() }
}
