//! Sends the markers of decided transactions to the leaders of their partitions.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{
    StreamExt as _,
    future::{join, join_all},
    stream::FuturesUnordered,
};
use quorate_protocol::{
    bodies::text, client::ClientError, errors::ErrorCode, transaction::Marker,
    write_txn_markers::WriteTxnMarkersRequest,
};

use super::{
    late_markers::{AbandonedAttempts, SenderState},
    marker_writer::{MarkerWriter, REPLICATION_TIMEOUT},
};
use crate::{
    broker::{
        inter_broker::{
            batcher::{BatchedApi, Batchers, Entries, REQUEST_PARTITIONS_MAX, Results, by_topic},
            connections::Connections,
            leaders::Leader,
        },
        lost_topics,
        node::NodeContext,
        replication::Replication,
        storage::layout::checkpoints::PartitionName,
    },
    ids::{NodeId, ProducerId},
    metadata::{Image, settings::is_cleanup_paused},
};

/// The first version with the transaction version of a marker (KIP-1228).
const REQUEST_VERSION: i16 = 2;

/// Longer than the receiver waits, so that only a broken connection is replaced.
const REQUEST_TIMEOUT: Duration = REPLICATION_TIMEOUT.saturating_add(Duration::from_secs(5));

/// At least 10 s: the controller has replaced a failed leader by then.
const FAILURES_UNTIL_WARNING: u32 = 30;

/// The pause between the searches for the logs of partitions that the image lacks.
const LOST_LOGS_CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct MarkerSender {
    node: Arc<NodeContext>,
    replication: Arc<Replication>,
    /// Limits these searches to one at a time.
    search_lock: tokio::sync::Mutex<()>,
    abandoned: Arc<AbandonedAttempts>,
    requests: Batchers<WriteTxnMarkers>,
}

/// Partitions that still need the marker.
struct Remaining {
    partitions: Vec<PartitionName>,
    /// The failed attempts at their present leader.
    failures: u32,
}

impl MarkerSender {
    pub(super) fn new(replication: &Arc<Replication>, local: &MarkerWriter) -> Self {
        let node = replication.node.clone();
        let abandoned = Arc::<AbandonedAttempts>::default();
        let api = || WriteTxnMarkers {
            node: node.clone(),
            abandoned: abandoned.clone(),
            local: local.clone(),
            connections: Connections::new(replication, "transactions"),
        };
        Self {
            requests: Batchers::new(&node, api),
            node,
            abandoned,
            replication: replication.clone(),
            search_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Returns when all partitions have the marker, or are deleted.
    pub(super) async fn send(&self, marker: Marker, mut partitions: Vec<PartitionName>) {
        let unknown: Vec<_> = match self.node.image() {
            image if is_cleanup_paused(&image) => {
                partitions.extract_if(.., |one| Leader::of(&image, one).is_none()).collect()
            }
            _ => Vec::new(),
        };
        if unknown.is_empty() {
            return self.send_to_leaders(marker, partitions).await;
        }
        // The marker of each does not wait for the adoption of the others.
        let mut by_topic: BTreeMap<_, Vec<_>> = BTreeMap::new();
        unknown.into_iter().for_each(|one| by_topic.entry(one.0.clone()).or_default().push(one));
        let after_adoption = by_topic.into_values().map(async |unknown| {
            self.wait_for_adoption(&unknown).await;
            self.send_to_leaders(marker, unknown).await;
        });
        join(self.send_to_leaders(marker, partitions), join_all(after_adoption)).await;
    }

    /// Waits during the pause of the cleanup while the partitions may be lost ones. Without its marker, a committed transaction
    /// would hang in the adopted log, and be aborted.
    async fn wait_for_adoption(&self, partitions: &[PartitionName]) {
        let is_over = |image: &Image| {
            !is_cleanup_paused(image) || partitions.iter().all(|one| Leader::of(image, one).is_some())
        };
        let has_no_logs = async {
            loop {
                let turn = self.search_lock.lock().await;
                if !lost_topics::may_have_lost_logs(&self.replication, partitions).await {
                    return;
                }
                drop(turn);
                self.node.runtime.clock.sleep(LOST_LOGS_CHECK_INTERVAL).await;
            }
        };
        let mut applied = self.node.applied();
        tokio::select! { biased;
            _ = applied.wait_for(|_| is_over(&self.node.image())) => {}
            () = has_no_logs => {}
        }
    }

    /// The attempts at each leader are independent of those at the others.
    async fn send_to_leaders(&self, marker: Marker, partitions: Vec<PartitionName>) {
        let mut attempts = FuturesUnordered::new();
        let mut next = Some(Remaining { partitions, failures: 0 });
        while let Some(Remaining { partitions, failures }) = next {
            for (leader, partitions) in self.by_leader(partitions) {
                for partitions in partitions.chunks(REQUEST_PARTITIONS_MAX).map(<[_]>::to_vec) {
                    attempts.push(self.attempt(marker, leader, Remaining { partitions, failures }));
                }
            }
            next = attempts.next().await;
        }
    }

    /// Leaves out deleted partitions. A topic that was created again gets the marker: a transaction has its topics by name, so
    /// it may have records there too.
    ///
    /// Also leaves out copies, whose markers come from their source. No copy is added to a transaction, so this image is not from
    /// before a promotion, as that of the leader may be.
    fn by_leader(&self, partitions: Vec<PartitionName>) -> BTreeMap<Leader, Vec<PartitionName>> {
        let image = self.node.image();
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for partition in partitions {
            let state = image.topic(&partition.0).and_then(|topic| image.mirrors.state(topic.id));
            if let Some(leader) = Leader::of(&image, &partition)
                && !state.is_some_and(|state| state.is_copy())
            {
                by_leader.entry(leader).or_default().push(partition);
            }
        }
        by_leader
    }

    async fn attempt(
        &self,
        marker: Marker,
        leader: Leader,
        Remaining { partitions, failures }: Remaining,
    ) -> Remaining {
        let attempt = self.abandoned.begin();
        let request =
            self.requests.of(marker.producer.0).send(leader.broker, marker, &partitions, failures > 0);
        let Some(errors) = leader.attempt(&self.node, &partitions, failures, request).await else {
            return Remaining { partitions, failures: 0 };
        };
        attempt.end(&errors);
        // A partition with a newer epoch of the producer is past this transaction. A newer coordinator epoch may come from an
        // operator's marker, so it is retried: a coordinator that is really replaced resigns.
        let is_done = |error| matches!(error, ErrorCode::NONE | ErrorCode::INVALID_PRODUCER_EPOCH);
        let (partitions, errors): (Vec<_>, Vec<_>) =
            partitions.into_iter().zip(errors).filter(|(_, error)| !is_done(*error)).unzip();
        if failures == FAILURES_UNTIL_WARNING
            && let Some(((topic, index), error)) = partitions.first().zip(errors.first())
        {
            tracing::warn!(
                leader = %leader.broker,
                %error,
                "{topic}-{index}: a transaction marker cannot be written, and is retried: check the leader and the ISR"
            );
        }
        Remaining { partitions, failures: failures.saturating_add(1) }
    }
}

struct WriteTxnMarkers {
    node: Arc<NodeContext>,
    abandoned: Arc<AbandonedAttempts>,
    local: MarkerWriter,
    connections: Connections,
}

impl BatchedApi for WriteTxnMarkers {
    type Header = Marker;
    type Key = ProducerId;
    type Lane = ();
    type Partition = PartitionName;
    type Outcome = ErrorCode;
    type Stamp = SenderState;

    const LOST: ErrorCode = ErrorCode::NETWORK_EXCEPTION;

    fn lane(_: &Self::Header) {}

    fn key(marker: &Marker) -> ProducerId {
        marker.producer
    }

    fn stamp(&self) -> SenderState {
        self.abandoned.sender_state(&self.node)
    }

    async fn exchange(
        &self,
        broker: NodeId,
        sender: &SenderState,
        entries: Entries<Marker>,
    ) -> Result<Results<Self>, ClientError> {
        let fence = sender.fence(&entries);
        let markers = entries.into_iter().map(|(marker, partitions)| {
            let topics = by_topic(partitions).into_iter();
            (marker, topics.map(|(topic, indexes)| (text(&*topic), indexes)).collect())
        });
        let request = WriteTxnMarkersRequest { markers: markers.collect(), fence };
        let response = if broker == self.node.id() {
            self.local.write(request, Some(broker)).await
        } else {
            let sent = self.connections.request(broker, REQUEST_TIMEOUT, |client| async move {
                client.write_txn_markers(&request, REQUEST_VERSION, REQUEST_TIMEOUT).await
            });
            sent.await?
        };
        let mut results = Results::<Self>::new();
        for (producer, topics) in response.markers {
            for (topic, errors) in topics {
                let topic: Arc<str> = topic.as_str().into();
                results.extend(
                    errors.into_iter().map(|(index, error)| ((producer, (topic.clone(), index)), error)),
                );
            }
        }
        Ok(results)
    }
}
