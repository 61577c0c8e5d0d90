//! Producers that send each batch once: without an id while they change their topics, or with the id of a copied batch.

use std::time::Duration;

use quorate_checker::ProduceResult;
use quorate_consensus::ids::{PartitionId, ProducerId};
use quorate_core::protocol::{
    bodies::{
        CreatePartitionsRequest, DeleteRecordsRequest,
        create_partitions_request::CreatePartitionsTopic,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        topic_name,
    },
    builder::BatchBuilder,
    client::Client,
    compression::Codec,
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest},
    topics::TopicRef,
};

use crate::{
    client::{ClusterClient, REQUEST_TIMEOUT, SharedHistory, admin::Admin},
    invariants::mirrors::producers::next_copied_batch,
    mirrors::{
        Site,
        topics::{DOOMED_KEY, EXPIRING, GROWING},
    },
    topics::{self, AGAIN, LEDGER, ORDERS, Topic},
};

pub(super) struct Writer {
    number: u64,
    client: ClusterClient,
    site: Site,
    history: SharedHistory,
    sent: u64,
}

/// A partition and a connection to its leader.
type Leader = (PartitionId, Client);

impl Writer {
    pub(super) fn new(number: u64, client: ClusterClient, site: Site, history: SharedHistory) -> Self {
        Self { number, client, site, history, sent: 0 }
    }

    pub(super) async fn write(mut self, topic: Topic) {
        loop {
            self.client.pause().await;
            if topic == AGAIN && self.site.sites.lock().deletes_topic {
                let mut admin = Admin::new(Vec::new(), self.client, self.history.clone());
                admin.delete(AGAIN.name).await;
                self.client = admin.into_client();
            } else {
                self.write_once(&topic).await;
            }
            self.client.invalidate(&topic);
        }
    }

    /// Half of the batches go to the newest partition.
    async fn write_once(&mut self, topic: &Topic) -> Option<()> {
        let newest = *self.client.metadata(topic).await?.leaders.last_key_value()?.0;
        let index = newest.min(self.client.rng.below(2 * u64::from(newest.unsigned_abs()) + 1) as i32);
        let leader = self.leader(topic, index).await?;
        // With single records, a batch of a diverged source begins at the end of the copy, and no overlap reveals it.
        let is_single = *topic != GROWING && self.client.rng.below(4) > 0;
        let count = if is_single { 1 } else { 1 + self.client.rng.below(3) as i32 };
        let offset = self.produce(&leader, None, count).await.ok()?;
        if *topic == GROWING && self.client.rng.below(10) == 0 {
            // The new start may be inside of a batch.
            let start = (offset - self.client.rng.below(10).cast_signed()).max(0);
            let partition = DeleteRecordsPartition::default().with_partition_index(index).with_offset(start);
            let topic = DeleteRecordsTopic::default().with_name(topic_name(topic.name));
            let request =
                DeleteRecordsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
            leader.1.call(&request.with_timeout_ms(500), REQUEST_TIMEOUT).await.ok()?;
        }
        Some(())
    }

    /// Writes values of [`DOOMED_KEY`] until its deletion is due, and then a tombstone.
    pub(super) async fn write_doomed_key(mut self) {
        loop {
            self.client.pause().await;
            let is_due = self.site.sites.lock().deletes_key;
            if let Some(leader) = self.leader(&EXPIRING, 0).await {
                let value = (!is_due).then_some(topics::value_suffix(leader.0.topic));
                let batch = BatchBuilder::new(Codec::None.into()).simple(
                    self.client.clock.wall_ms(),
                    Some(DOOMED_KEY.as_bytes()),
                    value.as_deref().map(str::as_bytes),
                );
                match send(&leader, batch).await {
                    Ok(_) if is_due => return,
                    Ok(_) => self.client.clock.sleep(Duration::from_secs(1)).await,
                    Err(_) => {}
                }
            }
            self.client.invalidate(&EXPIRING);
        }
    }

    /// Adds a partition to [`GROWING`], unless a fault prevents it.
    pub(super) async fn add_partition(mut self) {
        let image = self.site.sites.lock().clusters.of(self.site.side).image.clone();
        let count = image.topic(GROWING.name).map_or(0, |topic| topic.partitions.len() as i32);
        let topic =
            CreatePartitionsTopic::default().with_name(topic_name(GROWING.name)).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_count(count + 1)]);
        if let Some(broker) = self.client.any_broker().await {
            // The metadata shows whether the partition exists.
            let _ = broker.call(&request.with_timeout_ms(1000), REQUEST_TIMEOUT).await;
        }
    }

    /// Sends what a new producer would send if it got the id of a copied one: a batch that looks like the first of that producer.
    pub(super) async fn reuse_producer_ids(mut self) {
        loop {
            self.client.pause().await;
            let topic = if self.client.rng.below(3) == 0 { LEDGER } else { ORDERS };
            self.reuse_producer_id(&topic).await;
            self.client.invalidate(&topic);
        }
    }

    async fn reuse_producer_id(&mut self, topic: &Topic) -> Option<()> {
        let index = self.client.any_partition(topic);
        let leader = self.leader(topic, index).await?;
        let copied = next_copied_batch(&mut self.site.sites.lock(), self.site.side, topic.name, index)?;
        let identity = (copied.producer_id, copied.producer_epoch);
        match self.produce(&leader, Some(identity), copied.last_offset_delta + 1).await {
            Ok(_) => self.site.sites.lock().observed.record_event("reused producer id"),
            Err(
                error @ (ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                | ErrorCode::DUPLICATE_SEQUENCE_NUMBER
                | ErrorCode::INVALID_PRODUCER_EPOCH
                | ErrorCode::INVALID_TXN_STATE),
            ) => {
                let what = format!(
                    "{}-{index} returns {error} to a new producer with the id of {copied:?}",
                    topic.name
                );
                self.history.lock().report(57, what);
            }
            Err(_) => {}
        }
        Some(())
    }

    async fn leader(&mut self, topic: &Topic, index: i32) -> Option<Leader> {
        let metadata = self.client.metadata(topic).await?;
        let connection = self.client.connection(&metadata.leaders.get(&index)?.0).await?;
        Some((PartitionId { topic: metadata.topic, index }, connection))
    }

    /// Returns the offset of the batch, and records its acknowledgement.
    async fn produce(
        &mut self,
        leader: &Leader,
        identity: Option<(ProducerId, i16)>,
        count: i32,
    ) -> Result<i64, ErrorCode> {
        let (id, mut batch) = (leader.0, BatchBuilder::new(Codec::None.into()));
        if let Some((producer, epoch)) = identity {
            batch = batch.producer(producer, epoch, 0);
        }
        let numbers = self.sent..self.sent + u64::from(count.unsigned_abs());
        self.sent = numbers.end;
        let value = |number| format!("w{}-{number}{}", self.number, topics::value_suffix(id.topic));
        for number in numbers.clone() {
            batch = batch.simple(self.client.clock.wall_ms(), None, Some(value(number).as_bytes()));
        }
        let base_offset = send(leader, batch).await?;
        let outcomes = (base_offset..).zip(numbers).map(|(offset, number)| ProduceResult {
            producer: self.number as u32,
            number,
            partition: id.index,
            value: value(number),
            invoked: 0,
            answered: 0,
            offset,
            error: None,
        });
        self.history.lock().outcomes.entry(id.topic).or_default().extend(outcomes);
        Ok(base_offset)
    }
}

/// Returns the offset of the batch.
async fn send((id, connection): &Leader, batch: BatchBuilder) -> Result<i64, ErrorCode> {
    let records = Some(batch.build().unwrap_or_default().into());
    let partition = ProducePartition { topic: TopicRef::Id(id.topic), index: id.index, records };
    let partitions = [partition].into_iter().collect();
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 1000, partitions };
    let response = connection.produce(&request, REQUEST_TIMEOUT).await.ok();
    let produced = response.and_then(|response| response.partitions.into_iter().next());
    let produced = produced.ok_or(ErrorCode::NETWORK_EXCEPTION)?;
    if !produced.error.is_none() {
        return Err(produced.error);
    }
    Ok(produced.base_offset.0)
}
