//! A share session with one broker, on a connection of its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::{
    ids::{LeaderEpoch, PartitionId, TopicId},
    runtime::{Clock, Moment},
};
use quorate_core::protocol::{
    batch::Batches,
    bodies::{
        ShareAcknowledgeRequest, ShareFetchRequest, StrBytes,
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic},
        share_fetch_response::PartitionData,
        text,
    },
    client::Client,
    errors::ErrorCode,
    records::Records,
};
use uuid::Uuid;

use super::{AcknowledgeType, Acknowledgements, Delivery, Exchange, RecordId, ShareEvent};
use crate::{client::SharedHistory, witness::Witness};

/// Longer than a leader waits for the share coordinator, so that members see nearly all deliveries.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

const CLOSING_EPOCH: i32 = -1;

pub(super) type ByPartition = BTreeMap<PartitionId, Acknowledgements>;

/// The surroundings of all sessions of a member.
#[derive(Clone)]
pub(super) struct Recorder {
    pub(super) group: &'static str,
    pub(super) history: SharedHistory,
    pub(super) witness: Witness,
    pub(super) clock: Clock,
}

pub(super) struct Session {
    recorder: Recorder,
    /// Identifies the session in the history.
    id: Uuid,
    member: StrBytes,
    pub(super) connection: Client,
    epoch: i32,
    pub(super) partitions: BTreeSet<PartitionId>,
    /// The acquired offsets, with the leader epoch of their records; `None` for a gap.
    pub(super) acquired: BTreeMap<(PartitionId, i64), Option<LeaderEpoch>>,
    /// A partition has had an error, so the member's metadata may be outdated.
    pub(super) has_errors: bool,
}

/// The time of a request, and the leader epochs then.
struct Sent(Moment, BTreeMap<PartitionId, LeaderEpoch>);

impl Session {
    pub(super) fn new(recorder: Recorder, id: Uuid, member: StrBytes, connection: Client) -> Self {
        let (partitions, acquired) = Default::default();
        Self { recorder, id, member, connection, epoch: 0, partitions, acquired, has_errors: false }
    }

    /// Sends a ShareFetch with the limits in `request`. Returns `None` if the session cannot continue.
    pub(super) async fn fetch(
        &mut self,
        request: ShareFetchRequest,
        (wanted, acknowledgements): (&BTreeSet<PartitionId>, &ByPartition),
        timeout: Duration,
    ) -> Option<()> {
        let mut listed = acknowledgements.clone();
        listed.extend(wanted.difference(&self.partitions).map(|id| (*id, Vec::new())));
        let forgotten = self.partitions.difference(wanted);
        let forgotten = forgotten
            .map(|id| ForgottenTopic::default().with_topic_id(id.topic.0).with_partitions(vec![id.index]));
        let request = request
            .with_group_id(Some(text(self.recorder.group)))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(self.epoch)
            .with_topics(topics(&listed))
            .with_forgotten_topics_data(forgotten.collect());
        self.partitions.clone_from(wanted);
        let sent = self.begin(acknowledgements);
        let lock_end = self.recorder.clock.now().plus(crate::share_groups::LOCK_DURATION);
        let response = self.connection.call(&request, timeout).await;
        // A lock may also expire while the response waits for the acknowledgements of its request.
        if response.is_err() || self.recorder.clock.now() >= lock_end {
            wanted.iter().for_each(|id| self.record(ShareEvent::FetchLost(*id, self.recorder.clock.now())));
        }
        let response = response.ok()?;
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = PartitionId { topic: TopicId(topic.topic_id), index: data.partition_index };
                let exchange = self.exchange(&sent, id);
                self.settle(exchange, acknowledgements, ErrorCode(data.acknowledge_error_code));
                self.has_errors |= data.error_code != 0;
                if data.error_code == 0 && !request.is_renew_ack {
                    let deliveries = self.acquire(id, data);
                    self.record(ShareEvent::Fetched(exchange, deliveries));
                }
            }
        }
        (response.error_code == 0).then_some(())
    }

    /// Sends a ShareAcknowledge. Returns `None` if the session cannot continue.
    pub(super) async fn acknowledge(&mut self, acknowledgements: &ByPartition) -> Option<()> {
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(self.recorder.group)))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(self.epoch)
            .with_is_renew_ack(has_renewals(acknowledgements))
            .with_topics(topics(acknowledgements));
        let sent = self.begin(acknowledgements);
        let response = self.connection.call(&request, RESPONSE_TIMEOUT).await.ok()?;
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = PartitionId { topic: TopicId(topic.topic_id), index: data.partition_index };
                self.settle(self.exchange(&sent, id), acknowledgements, ErrorCode(data.error_code));
            }
        }
        (response.error_code == 0).then_some(())
    }

    pub(super) async fn close(mut self, acknowledgements: &ByPartition) {
        self.record(ShareEvent::SessionEnded(self.id));
        self.epoch = CLOSING_EPOCH;
        self.acknowledge(acknowledgements).await;
    }

    fn begin(&mut self, acknowledgements: &ByPartition) -> Sent {
        for (id, sent) in acknowledgements {
            self.record(ShareEvent::Acknowledging(self.id, *id, sent.clone()));
            for ((offset, _), _) in sent.iter().filter(|(_, kind)| *kind != AcknowledgeType::Renew) {
                self.acquired.remove(&(*id, *offset));
            }
        }
        self.epoch += 1;
        let ids = self.partitions.iter().chain(acknowledgements.keys());
        let epochs = ids.map(|id| (*id, self.recorder.witness.epoch(self.connection.endpoint(), *id)));
        Sent(self.recorder.clock.now(), epochs.collect())
    }

    fn exchange(&self, Sent(sent, epochs): &Sent, id: PartitionId) -> Exchange {
        let epoch = epochs.get(&id).copied().unwrap_or(LeaderEpoch::NONE);
        let served = self.recorder.witness.served(self.connection.endpoint(), id, epoch);
        Exchange { session: self.id, id, sent: *sent, received: self.recorder.clock.now(), served }
    }

    fn settle(&mut self, exchange: Exchange, acknowledgements: &ByPartition, error: ErrorCode) {
        let Some(sent) = acknowledgements.get(&exchange.id) else { return };
        match error {
            ErrorCode::NONE => return self.record(ShareEvent::Confirmed(exchange, sent.clone())),
            ErrorCode::INVALID_RECORD_STATE => self.record(ShareEvent::Refused(exchange.id, sent.clone())),
            _ => self.has_errors = true,
        }
        for ((offset, _), _) in sent {
            self.acquired.remove(&(exchange.id, *offset));
        }
    }

    /// Returns the records of the acquired offsets. The batches may have others too.
    fn acquire(&mut self, id: PartitionId, data: &PartitionData) -> Vec<Delivery> {
        let ranges = data.acquired_records.iter();
        let counts: BTreeMap<i64, i16> = ranges
            .flat_map(|range| {
                (range.first_offset..=range.last_offset).map(|offset| (offset, range.delivery_count))
            })
            .collect();
        self.acquired.extend(counts.keys().map(|offset| ((id, *offset), None)));
        let (mut deliveries, mut history) = (Vec::new(), self.recorder.history.lock());
        let batches = Batches::of(&data.records).map_while(Result::ok);
        for batch in batches.filter(|batch| !batch.header().attributes.is_control()) {
            let header = batch.header();
            if batch.check_crc().is_err() {
                history
                    .report(38, format!("the batch at {} of {id} has a wrong checksum", header.base_offset));
            }
            for record in Records::of(batch.payload(), header.count).map_while(Result::ok) {
                let offset = header.base_offset.0 + i64::from(record.offset_delta);
                let Some(&count) = counts.get(&offset) else { continue };
                if let Some(value) = record.value.map(|value| String::from_utf8_lossy(value).into_owned()) {
                    history.record_read(id, offset, value.clone());
                    history.shares.delivered.insert((self.recorder.group, id, offset, value));
                }
                self.acquired.insert((id, offset), Some(header.leader_epoch));
                deliveries.push(Delivery { record: (offset, header.leader_epoch), count });
            }
        }
        deliveries
    }

    fn record(&self, event: ShareEvent) {
        self.recorder.history.lock().shares.events.push((self.recorder.group, event));
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.record(ShareEvent::SessionEnded(self.id));
    }
}

pub(super) fn has_renewals(acknowledgements: &ByPartition) -> bool {
    acknowledgements.values().flatten().any(|(_, kind)| *kind == AcknowledgeType::Renew)
}

fn topics(acknowledgements: &ByPartition) -> Vec<FetchTopic> {
    let mut topics: BTreeMap<TopicId, Vec<FetchPartition>> = BTreeMap::new();
    for (id, sent) in acknowledgements {
        let batches = sent.chunk_by(|((one, _), _), ((next, _), _)| one + 1 == *next).map(batch).collect();
        let partition = FetchPartition::default().with_partition_index(id.index);
        topics.entry(id.topic).or_default().push(partition.with_acknowledgement_batches(batches));
    }
    let topic = |(id, partitions): (TopicId, _)| {
        FetchTopic::default().with_topic_id(id.0).with_partitions(partitions)
    };
    topics.into_iter().map(topic).collect()
}

/// Encodes consecutive offsets, with a single type if they all have the same.
fn batch(range: &[(RecordId, AcknowledgeType)]) -> AcknowledgementBatch {
    let mut types: Vec<i8> = range.iter().map(|(_, kind)| *kind as i8).collect();
    if types.iter().all(|kind| Some(kind) == types.first()) {
        types.truncate(1);
    }
    let [first, last] = [range.first(), range.last()].map(|end| end.map_or(0, |((offset, _), _)| *offset));
    AcknowledgementBatch::default()
        .with_first_offset(first)
        .with_last_offset(last)
        .with_acknowledge_types(types)
}
