//! An idempotent producer with acks=all, as Kafka's default producer is. It pipelines batches, and retries them in order
//! until their outcome is known, or until a timeout. After a timeout, and sometimes without a reason, it continues with a
//! higher producer epoch or a new producer id. A batch of the previous epoch must be fenced then.

use std::{collections::BTreeMap, time::Duration};

use quorate_checker::ProduceResult;
use quorate_consensus::{
    ids::{LeaderEpoch, PartitionId, ProducerId},
    runtime::Moment,
};
use quorate_core::protocol::{
    bodies::InitProducerIdRequest,
    builder::BatchBuilder,
    client::Client,
    compression::{Codec, Compression},
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest, ProducedPartition},
    topics::TopicRef,
};
use tokio::sync::oneshot;

use super::{ClusterClient, Identity, SharedHistory};
use crate::topics::{self, ORDERS, Topic};

/// Time in which a batch is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Time in which an old leader may serve requests.
const STALE_LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The most batches in flight.
const IN_FLIGHT_MAX: u64 = 3;

/// The longest pause between pipelined requests, in which the state of a broker may change.
const REQUEST_GAP_MAX_MS: u64 = 120;

/// The leader epoch in the client's metadata with the response, or the reason why there is no response.
type Response = Result<(LeaderEpoch, ProducedPartition), String>;

pub(super) struct Producer {
    number: u32,
    topics: Vec<Topic>,
    client: ClusterClient,
    history: SharedHistory,
    identity: Option<Identity>,
    sequences: BTreeMap<PartitionId, i32>,
    sent: u64,
    /// Previous identity, and its next sequence number in a partition.
    previous: Option<(PartitionId, Identity, i32)>,
}

/// A batch that is being produced.
struct ProducedBatch {
    topic: Topic,
    id: PartitionId,
    identity: Identity,
    sequence: i32,
    values: Vec<String>,
    bytes: Vec<u8>,
    numbers: Vec<u64>,
    invoked: Moment,
}

/// Outcome of a batch.
enum Delivery {
    Acked(i64),
    /// With the reason.
    Retry(String),
    Unknown(String),
}

impl Producer {
    pub(super) fn new(
        number: u32,
        topics: Vec<Topic>,
        client: ClusterClient,
        history: SharedHistory,
    ) -> Self {
        let (identity, sequences) = (None, BTreeMap::new());
        Self { number, topics, client, history, identity, sequences, sent: 0, previous: None }
    }

    pub(super) async fn run(mut self) {
        // A run acknowledges at least one record, whatever the faults are.
        while !self.history.lock().is_done() {
            let pause = self.client.slowness * (5 + self.client.rng.below(120));
            self.client.clock.sleep(Duration::from_millis(pause)).await;
            let Some(identity) = self.identity().await else { continue };
            let topic = self.any_topic();
            let Some(metadata) = self.client.metadata(&topic).await else { continue };
            let id = PartitionId { topic: metadata.topic, index: self.client.any_partition(&topic) };
            let count = 1 + self.client.rng.below(IN_FLIGHT_MAX);
            let batches: Vec<_> = (0..count).map(|_| self.next_batch(topic, id, identity)).collect();
            self.history.lock().in_flight += count;
            let deliveries = self.deliver(&batches).await;
            batches
                .iter()
                .zip(&deliveries)
                .for_each(|(batch, delivery)| self.record_outcome(batch, delivery));
            self.history.lock().in_flight -= count;
            let Some(last) = batches.last() else { continue };
            if deliveries.iter().all(|delivery| matches!(delivery, Delivery::Acked(_))) {
                self.check_fencing(last).await;
            } else {
                // The next batch would be out of order if one of these is not in the log.
                self.restart_sequences(last);
            }
        }
    }

    /// Half of all batches go to the first topic, unless one is hot.
    fn any_topic(&self) -> Topic {
        let chosen = self.client.rng.below(2 * self.topics.len() as u64);
        let chosen = usize::try_from(chosen).unwrap_or(0);
        let hot =
            self.history.lock().hot_topic.and_then(|hot| self.topics.iter().find(|own| own.name == hot.name));
        hot.or(self.topics.get(chosen)).copied().unwrap_or(ORDERS)
    }

    async fn identity(&mut self) -> Option<Identity> {
        if self.identity.is_none() {
            let client = self.client.any_broker().await?;
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            let response = client.call(&request, super::REQUEST_TIMEOUT).await.ok()?;
            let response = Some(response).filter(|response| response.error_code == 0)?;
            self.identity = Some((ProducerId(response.producer_id.0), response.producer_epoch));
            self.sequences.clear();
        }
        self.identity
    }

    fn next_batch(&mut self, topic: Topic, id: PartitionId, identity: Identity) -> ProducedBatch {
        let count = 1 + self.client.rng.below(3);
        let sequence = *self.sequences.entry(id).or_default();
        let suffix = topics::value_suffix(id.topic);
        let numbers: Vec<u64> = (self.sent..self.sent + count).collect();
        let values = numbers.iter().map(|number| format!("p{}-{number}{suffix}", self.number)).collect();
        self.sent += count;
        self.sequences.insert(id, sequence + i32::try_from(count).unwrap_or(0));
        let invoked = self.client.clock.now();
        self.history.lock().producers.entry(identity).or_insert(invoked);
        let batch =
            ProducedBatch { topic, id, identity, sequence, values, bytes: Vec::new(), numbers, invoked };
        ProducedBatch { bytes: self.batch(&topic, &batch.values, identity, sequence), ..batch }
    }

    fn batch(&self, topic: &Topic, values: &[String], (id, epoch): Identity, sequence: i32) -> Vec<u8> {
        let codec = if sequence % 2 == 0 { Codec::Lz4 } else { Codec::None };
        let mut batch = BatchBuilder::new(Compression::from(codec)).producer(id, epoch, sequence);
        for value in values {
            let (key, value) = topics::record(topic, value);
            let (key, value) = (key.as_deref().map(str::as_bytes), value.map(str::as_bytes));
            batch = batch.simple(self.client.clock.wall_ms(), key, value);
        }
        batch.build().unwrap_or_default()
    }

    /// Sends consecutive batches of a partition until their outcomes are known.
    async fn deliver(&mut self, batches: &[ProducedBatch]) -> Vec<Delivery> {
        let mut deliveries = Vec::new();
        let mut is_retry = false;
        loop {
            let unsettled = batches.get(deliveries.len()..).unwrap_or_default();
            let Some(responses) = self.send_pipelined(unsettled, is_retry).await else {
                deliveries
                    .resize_with(batches.len(), || Delivery::Unknown("the topic was deleted".to_owned()));
                return deliveries;
            };
            // A response counts once the batches before it are settled. Otherwise its batch is sent again.
            for (batch, response) in unsettled.iter().zip(responses) {
                let is_late = self.client.clock.now() >= batch.invoked.plus(DELIVERY_TIMEOUT);
                let evaluate = |(epoch, produced)| self.evaluate(batch, epoch, &produced);
                match response.map_or_else(Delivery::Retry, evaluate) {
                    acked @ Delivery::Acked(_) => deliveries.push(acked),
                    Delivery::Retry(_) if !is_late => {
                        self.client.invalidate(&batch.topic);
                        break;
                    }
                    Delivery::Retry(reason) | Delivery::Unknown(reason) => {
                        deliveries.resize_with(batches.len(), || Delivery::Unknown(reason.clone()));
                        break;
                    }
                }
            }
            if deliveries.len() == batches.len() {
                return deliveries;
            }
            is_retry = true;
            self.client.pause().await;
        }
    }

    /// Sends each batch once, without waiting for the responses to the earlier ones. As in the Java client, a new batch may go
    /// to a new leader while the previous one is in flight to the old one. Retries share a connection.
    ///
    /// Returns `None` if the topic's name belongs to another topic.
    async fn send_pipelined(&mut self, batches: &[ProducedBatch], is_retry: bool) -> Option<Vec<Response>> {
        let mut leader = self.leader(batches.first()?).await.transpose()?;
        let mut in_flight = Vec::new();
        for batch in batches {
            if !in_flight.is_empty() && self.client.rng.below(4) > 0 {
                let gap = self.client.rng.below(REQUEST_GAP_MAX_MS);
                self.client.clock.sleep(Duration::from_millis(gap)).await;
                if !is_retry && self.client.rng.below(2) == 0 {
                    self.client.invalidate(&batch.topic);
                    leader = self.leader(batch).await.transpose()?;
                }
            }
            in_flight.push(leader.clone().map(|leader| self.send(batch, leader)));
        }
        let mut responses = Vec::new();
        for sent in in_flight {
            responses.push(match sent {
                Ok((endpoint, response)) => {
                    let response = response.await.unwrap_or_else(|error| Err(error.to_string()));
                    response.inspect_err(|_| self.client.disconnect(&endpoint))
                }
                Err(reason) => Err(reason),
            });
        }
        Some(responses)
    }

    /// Connects to the leader of a batch. Returns `Ok(None)` if the topic's name belongs to another topic.
    async fn leader(&mut self, batch: &ProducedBatch) -> Result<Option<(Client, LeaderEpoch)>, String> {
        let metadata = self.client.metadata(&batch.topic).await.ok_or("no metadata")?;
        if metadata.topic != batch.id.topic {
            return Ok(None);
        }
        let (endpoint, epoch) = metadata.leaders.get(&batch.id.index).ok_or("no leader")?;
        Ok(Some((self.client.connection(endpoint).await.ok_or("no connection")?, *epoch)))
    }

    /// Sends a batch in the background. Returns the endpoint, and the receiver of the response.
    fn send(
        &self,
        batch: &ProducedBatch,
        (client, epoch): (Client, LeaderEpoch),
    ) -> (String, oneshot::Receiver<Response>) {
        let partition = ProducePartition {
            topic: TopicRef::Id(batch.id.topic),
            index: batch.id.index,
            records: Some(batch.bytes.clone().into()),
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 1000,
            partitions: [partition].into_iter().collect(),
        };
        let (endpoint, (respond, response)) = (client.endpoint().to_owned(), oneshot::channel());
        self.client.runtime.tasks.spawn(async move {
            let response = client.produce(&request, super::REQUEST_TIMEOUT).await;
            let response = response.map_err(|error| error.to_string()).and_then(|response| {
                let produced = response.partitions.into_iter().next().ok_or("an empty response")?;
                Ok((epoch, produced))
            });
            let _ = respond.send(response);
        });
        (endpoint, response)
    }

    /// Evaluates the response to the oldest batch without an outcome.
    fn evaluate(&self, batch: &ProducedBatch, epoch: LeaderEpoch, produced: &ProducedPartition) -> Delivery {
        match produced.error {
            ErrorCode::NONE => {
                // Later batches may be retried until after a permitted loss of this one.
                let end = produced.base_offset.0 + i64::try_from(batch.values.len()).unwrap_or(0);
                self.history.lock().record_visible(batch.id, end);
                Delivery::Acked(produced.base_offset.0)
            }
            // The batch is in the log, but its offset is no longer known.
            ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Delivery::Unknown("a duplicate".to_owned()),
            error @ (ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            | ErrorCode::UNKNOWN_PRODUCER_ID
            | ErrorCode::INVALID_PRODUCER_EPOCH) => {
                let what = format!(
                    "the next batch of producer {:?} to {}, with sequence {}, is rejected with {error}: {:?}",
                    batch.identity, batch.id, batch.sequence, batch.values
                );
                self.history.lock().suspect((batch.id, epoch), super::Cause::Of(batch.identity), 27, what);
                // A leader that has been replaced, and has no newer metadata, may lack batches.
                let may_be_stale = self.client.clock.now().since(batch.invoked) < STALE_LEADER_TIMEOUT;
                let reason = error.to_string();
                if may_be_stale { Delivery::Retry(reason) } else { Delivery::Unknown(reason) }
            }
            error => Delivery::Retry(error.to_string()),
        }
    }

    /// Continues with a new producer id, or with the next producer epoch.
    fn restart_sequences(&mut self, batch: &ProducedBatch) {
        if self.client.rng.below(2) == 0 {
            self.identity = None;
            return;
        }
        let (id, epoch) = batch.identity;
        let sequence = self.sequences.get(&batch.id).copied().unwrap_or(0);
        self.previous = Some((batch.id, batch.identity, sequence));
        self.identity = Some((id, epoch.saturating_add(1)));
        self.sequences.clear();
    }

    /// Checks that a batch of the previous producer epoch is rejected once the partition has a batch of the current
    /// one. In topics that delete or lose records, the producer state may be lost too.
    async fn check_fencing(&mut self, acked: &ProducedBatch) {
        let Some((id, identity, sequence)) = self.previous.filter(|(id, ..)| *id == acked.id) else {
            if self.client.rng.below(3) == 0 {
                self.restart_sequences(acked);
            }
            return;
        };
        self.previous = None;
        if acked.topic != ORDERS || acked.identity.0 != identity.0 {
            return;
        }
        let values = vec![format!("late{}", topics::value_suffix(id.topic))];
        let bytes = self.batch(&acked.topic, &values, identity, sequence);
        let invoked = self.client.clock.now();
        let late = ProducedBatch {
            topic: acked.topic,
            id,
            identity,
            sequence,
            values,
            bytes,
            numbers: Vec::new(),
            invoked,
        };
        if let Some([Ok((epoch, produced))]) = self.send_pipelined(&[late], false).await.as_deref()
            && produced.error.is_none()
        {
            let what = format!(
                "a batch of epoch {} of producer {} is accepted after one of a higher epoch",
                identity.1, identity.0
            );
            self.history.lock().suspect((id, *epoch), super::Cause::Sent(acked.invoked), 28, what);
        }
    }

    fn record_outcome(&self, batch: &ProducedBatch, delivery: &Delivery) {
        let nanos = |moment: Moment| i64::try_from(moment.0).unwrap_or(i64::MAX);
        let (offset, error) = match delivery {
            Delivery::Acked(offset) => (*offset, None),
            Delivery::Retry(reason) | Delivery::Unknown(reason) => (-1, Some(reason.clone())),
        };
        let mut history = self.history.lock();
        let outcomes = history.outcomes.entry(batch.id.topic).or_default();
        let numbered = (0..).zip(batch.values.iter().zip(&batch.numbers));
        // Consumers cannot identify tombstones.
        let is_value = |value: &str| topics::record(&batch.topic, value).1.is_some();
        for (at, (value, number)) in numbered.filter(|(_, (value, _))| is_value(value)) {
            outcomes.push(ProduceResult {
                producer: self.number,
                number: *number,
                partition: batch.id.index,
                value: value.clone(),
                invoked: nanos(batch.invoked),
                answered: nanos(self.client.clock.now()),
                offset: if offset < 0 { -1 } else { offset + at },
                error: error.clone(),
            });
        }
    }
}
