//! A consumer of one partition without a group, from the log start. Every offset must return the same record each time.

use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use quorate_core::protocol::{
    batch::Batches,
    bodies::{
        BrokerId, ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    client::Client,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchedPartition,
    records::Records,
    topics::TopicRef,
};

use super::{ClusterClient, SharedHistory, TopicMetadata, read_committed};
use crate::topics::{FAST, LOOSE, SPARSE, Topic};

/// Timestamp of ListOffsets for the log start.
const EARLIEST: i64 = -2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Once,
    /// Starts again whenever it reaches the end.
    Rereading,
    /// Reads with `read_committed`, also from followers. It seeks back at random and limits the size of responses, so that they
    /// begin and end inside of transactions.
    Committed,
}

pub(super) struct Consumer {
    topic: Topic,
    index: i32,
    client: ClusterClient,
    history: SharedHistory,
    /// Id of the topic. The consumer restarts if the name belongs to another one.
    topic_id: Option<TopicId>,
    next: Offset,
    mode: Mode,
}

impl Consumer {
    pub(super) fn new(
        topic: Topic,
        index: i32,
        mode: Mode,
        client: ClusterClient,
        history: SharedHistory,
    ) -> Self {
        Self { topic, index, client, history, topic_id: None, next: Offset(0), mode }
    }

    pub(super) async fn run(mut self) {
        // A consumer would activate the leader.
        while self.topic == SPARSE && self.index % 3 != 0 && !self.history.lock().finishing {
            self.client.pause().await;
        }
        // After an unclean election the log may grow past the position between two fetches, and this consumer compares no epochs.
        let mut must_reread = [FAST, LOOSE].contains(&self.topic) && self.mode == Mode::Committed;
        loop {
            if must_reread && self.history.lock().finishing {
                (must_reread, self.next) = (false, Offset(0));
                let own = self.topic_id.map(|topic| PartitionId { topic, index: self.index });
                self.history.lock().transactions.consumed.retain(|id, _| Some(*id) != own);
            }
            if self.poll().await.is_none() {
                self.client.invalidate(&self.topic);
                self.client.pause().await;
            }
        }
    }

    /// Sends one Fetch. Returns `None` if the metadata must be refreshed.
    async fn poll(&mut self) -> Option<()> {
        let metadata = self.client.metadata(&self.topic).await?;
        if self.topic_id != Some(metadata.topic) {
            let before = self.topic_id.replace(metadata.topic);
            self.next = Offset(0);
            if let Some(before) = before {
                self.check_deleted_topic(before, &metadata).await;
            }
        }
        let id = PartitionId { topic: metadata.topic, index: self.index };
        let (endpoint, epoch) = metadata.leaders.get(&self.index)?.clone();
        let client = self.client.connection(&endpoint).await?;
        let mut partition = FetchPartition::new(TopicRef::Id(id.topic), id.index, self.next, 1 << 20);
        partition.leader_epoch = epoch;
        if self.mode == Mode::Committed && self.client.rng.below(3) == 0 {
            partition.max_bytes = 100 << self.client.rng.below(4);
            let replica = self.client.any_broker().await?;
            let fetched = fetch(&replica, partition, self.mode).await.filter(|one| one.error.is_none())?;
            return self.check_records(id, &fetched, client);
        }
        let Some(fetched) = fetch(&client, partition, self.mode).await else {
            self.client.disconnect(&endpoint);
            return None;
        };
        match fetched.error {
            ErrorCode::NONE => self.check_records(id, &fetched, client),
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                self.out_of_range((id, epoch), &client).await;
                None
            }
            _ => None,
        }
    }

    /// Distinguishes deleted records from a log that was truncated.
    async fn out_of_range(&mut self, (id, epoch): (PartitionId, LeaderEpoch), client: &Client) {
        let wanted = ListOffsetsPartition::default().with_partition_index(id.index).with_timestamp(EARLIEST);
        let topic =
            ListOffsetsTopic::default().with_name(topic_name(self.topic.name)).with_partitions(vec![wanted]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let Ok(response) = client.call(&request, super::REQUEST_TIMEOUT).await else { return };
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        let Some(start) = found.filter(|found| found.error_code == 0).map(|found| found.offset) else {
            return;
        };
        let mut history = self.history.lock();
        if start > self.next.0 {
            history.record_log_start(id, start);
        } else {
            let what = format!(
                "a leader rejects offset {} of {id} as out of range, though a consumer has read up to it",
                self.next
            );
            history.suspect((id, epoch), super::Cause::At(self.next.0 - 1), 1, what);
        }
        self.next = Offset(start);
    }

    /// A broker that returned the new topic id must no longer serve the deleted topic.
    async fn check_deleted_topic(&mut self, before: TopicId, metadata: &TopicMetadata) {
        let Some(client) = self.client.connection(&metadata.endpoint).await else { return };
        let partition = FetchPartition::new(TopicRef::Id(before), self.index, Offset(0), 1 << 20);
        let Some(fetched) = fetch(&client, partition, self.mode).await else { return };
        let right = [
            ErrorCode::UNKNOWN_TOPIC_ID,
            ErrorCode::INCONSISTENT_TOPIC_ID,
            // The broker has restarted and has no metadata yet.
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ];
        if right.contains(&fetched.error) {
            return;
        }
        // A broker that lagged has returned the older id, and may have caught up before the fetch.
        let request = super::metadata_request(&self.topic);
        let Ok(after) = client.call(&request, super::REQUEST_TIMEOUT).await else { return };
        if after.topics.iter().any(|topic| topic.topic_id == metadata.topic.0) {
            let what = format!("a fetch with the id of a deleted topic returned {}", fetched.error);
            self.history.lock().report(25, what);
        }
    }

    fn check_records(&mut self, id: PartitionId, fetched: &FetchedPartition, leader: Client) -> Option<()> {
        let bytes = fetched.records.to_bytes().ok()?;
        let mut history = self.history.lock();
        for batch in Batches::of(&bytes).map_while(Result::ok) {
            let header = batch.header();
            if batch.check_crc().is_err() {
                history.report(
                    38,
                    format!("the batch at offset {} is served with a wrong checksum", header.base_offset),
                );
                return None;
            }
            if header.last_offset() >= fetched.high_watermark {
                let (last, end) = (header.last_offset(), fetched.high_watermark);
                history.report(
                    16,
                    format!("offset {last} is served to a consumer, the high watermark is {end}"),
                );
            }
            for record in Records::of(batch.payload(), header.count).map_while(Result::ok) {
                let offset = header.base_offset.0 + i64::from(record.offset_delta);
                if let Some(value) =
                    record.value.filter(|_| offset >= self.next.0 && !header.attributes.is_control())
                {
                    history.record_read(id, offset, String::from_utf8_lossy(value).into_owned());
                }
            }
            self.next = self.next.max(header.next_offset());
        }
        history.record_visible(id, self.next.0);
        match self.mode {
            Mode::Once => {
                history.consumed.insert(id, self.next.0);
            }
            Mode::Rereading if bytes.is_empty() => self.next = fetched.log_start,
            Mode::Rereading => {}
            Mode::Committed => {
                read_committed::observe(&mut history, id, fetched, &bytes);
                let consumed = history.transactions.consumed.entry(id).or_default();
                *consumed = self.next.max(*consumed);
                if !history.finishing {
                    drop(history);
                    self.disturb(leader, &bytes);
                }
            }
        }
        Some(())
    }

    /// Sometimes seeks back, or sends a delayed duplicate of a fetched marker to the leader.
    fn disturb(&mut self, leader: Client, bytes: &[u8]) {
        let rng = &self.client.rng;
        if rng.below(8) == 0 {
            self.next = Offset(rng.below(self.next.0.unsigned_abs() + 1).cast_signed());
        } else if rng.below(3) == 0
            && let Some(request) = read_committed::repeat_last_marker(&self.topic, self.index, bytes)
        {
            self.client.disconnect(leader.endpoint());
            self.client.delay(async move {
                let _ = leader.write_txn_markers(&request, 2, super::REQUEST_TIMEOUT).await;
            });
        }
    }
}

pub(super) async fn fetch(
    client: &Client,
    partition: FetchPartition,
    mode: Mode,
) -> Option<FetchedPartition> {
    let request = FetchRequest {
        max_wait_ms: 300,
        min_bytes: 1,
        isolation: i8::from(mode == Mode::Committed),
        partitions: vec![partition],
        ..FetchRequest::default()
    };
    let response = client.fetch(&request, super::REQUEST_TIMEOUT).await.ok()?;
    response.partitions.into_iter().next()
}
