//! Writes records to one topic. As in Kafka, the producer is idempotent only with `acks=all`.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::{
    batch::{patch_producer, sequence_plus},
    bodies::InitProducerIdRequest,
    builder::{BatchBuilder, NewRecord},
    compression::Compression,
    errors::ErrorCode,
};

pub(crate) use super::append::{REQUEST_LIMIT, default_request_limit};
use super::{
    append::{Append, Appended, append, request_limit},
    partitioner::select_partition,
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription},
};

/// The name and the value of a record header.
pub type Header = (Vec<u8>, Option<Vec<u8>>);

/// Parses `name=value`.
pub fn parse_header(text: &str) -> Option<Header> {
    let (name, value) = text.split_once('=')?;
    Some((name.as_bytes().to_vec(), Some(value.as_bytes().to_vec())))
}

/// The acknowledged records of a partition.
pub struct Written {
    pub first_offset: i64,
    pub last_offset: i64,
    pub count: u64,
}

/// Records for one partition, and their batch, which has no producer id yet.
pub(crate) struct EncodedRecords {
    records: Vec<NewRecord>,
    batch: Vec<u8>,
}

impl EncodedRecords {
    pub(crate) fn new(records: Vec<NewRecord>, compression: Compression) -> Result<Self, Error> {
        let builder = records.iter().fold(BatchBuilder::new(compression), BatchBuilder::record);
        Ok(Self { batch: builder.build().map_err(|error| error.to_string())?, records })
    }
}

/// The course of a successful write.
#[derive(Clone, Copy)]
pub(crate) struct WriteReport {
    /// The records were too large for one batch.
    pub(crate) was_split: bool,
    /// The number of partitions that such writes reach in turn.
    pub(crate) partitions: usize,
}

/// Sends one batch of a partition at a time.
pub struct Producer<'a> {
    pub(crate) cluster: &'a mut ClusterClient,
    topic: String,
    pub(crate) partition: Option<i32>,
    pub(crate) acks: i16,
    pub(crate) compression: Compression,
    /// Lets the broker create a missing topic.
    pub(crate) auto_create: bool,
    /// The last write has failed because its first unwritten record is too large.
    pub(crate) was_too_large: bool,
    /// Splits a batch with an invalid record, so that the records before that one are written.
    pub(crate) isolates_invalid: bool,
    /// The last write has failed because its first unwritten record is invalid.
    pub(crate) was_invalid: bool,
    /// Producer id and epoch, so that a batch that is sent again is not appended twice.
    producer: Option<(ProducerId, i16)>,
    sequences: BTreeMap<i32, i32>,
    /// The partitions whose last batch may have been appended despite an error.
    in_doubt: BTreeSet<i32>,
    /// The number of writes, which selects the partition of records without a key.
    writes: usize,
    /// [`REQUEST_LIMIT`] by broker.
    request_limits: BTreeMap<i32, u64>,
    written: BTreeMap<i32, Written>,
}

impl<'a> Producer<'a> {
    /// A producer for an existing topic, with `acks=all`. Without `partition`, the hash of the key selects it.
    pub fn new(cluster: &'a mut ClusterClient, topic: &str, partition: Option<i32>) -> Self {
        Self {
            cluster,
            topic: topic.to_owned(),
            partition,
            acks: -1,
            compression: Compression::default(),
            auto_create: false,
            was_too_large: false,
            isolates_invalid: false,
            was_invalid: false,
            producer: None,
            sequences: BTreeMap::new(),
            in_doubt: BTreeSet::new(),
            writes: 0,
            request_limits: BTreeMap::new(),
            written: BTreeMap::new(),
        }
    }

    /// The results of all writes, by partition.
    pub fn written(&self) -> &BTreeMap<i32, Written> {
        &self.written
    }

    pub(crate) fn written_count(&self) -> u64 {
        self.written.values().map(|written| written.count).sum()
    }

    /// Makes the next write allocate another producer id, as the sequences are unknown after a failed one.
    pub(crate) fn renew_id(&mut self) {
        self.producer = None;
        self.sequences.clear();
    }

    /// [`REQUEST_LIMIT`] of any broker. Retriable errors are left to the first write.
    pub(crate) async fn any_request_limit(&mut self) -> Result<u64, Error> {
        let mut bytes = default_request_limit();
        let nodes = match self.cluster.brokers().await {
            Err(AttemptError::Fatal(problem)) => return Err(problem.into()),
            nodes => nodes.unwrap_or_default(),
        };
        if let Some(node) = nodes.first().copied()
            && let Ok(client) = self.cluster.broker(node).await
        {
            bytes = request_limit(self.cluster, &mut self.request_limits, &client, node).await;
        }
        Ok(bytes)
    }

    /// Writes records to one partition. Without a fixed one, they all have the same key.
    ///
    /// # Errors
    /// The message for the user. Some of the records may have been written.
    pub async fn try_write(&mut self, records: Vec<NewRecord>) -> Result<(), Error> {
        self.write_encoded(EncodedRecords::new(records, self.compression)?).await.map(drop)
    }

    /// As [`Producer::write`].
    pub(crate) async fn write_encoded(&mut self, encoded: EncodedRecords) -> Result<WriteReport, Error> {
        let topic = self.describe().await?;
        let count = topic.partitions.len();
        let key = encoded.records.first().and_then(|record| record.key.as_deref());
        let partition = select_partition(self.partition, key, self.writes, count);
        let partitions = if self.partition.is_none() && key.is_none() { count } else { 1 };
        self.writes = self.writes.wrapping_add(1);
        Ok(WriteReport { was_split: self.write_to(&topic, vec![(partition, encoded)]).await?, partitions })
    }

    /// Prepares a write: describes the topic, and allocates a producer id if it needs one.
    pub(crate) async fn describe(&mut self) -> Result<TopicDescription, Error> {
        (self.was_too_large, self.was_invalid) = (false, false);
        let name = self.topic.clone();
        let topic =
            self.cluster.with_retries(async |cluster| cluster.topic(&name, self.auto_create).await).await?;
        // After Metadata, so that a retry can ask brokers that are no bootstrap servers.
        if self.producer.is_none() && self.acks == -1 {
            self.producer = Some(self.allocate_producer_id().await?);
        }
        topic.select(self.partition)?;
        Ok(topic)
    }

    /// Writes to distinct partitions of the result of [`Producer::describe`]: first concurrently, and then one after the other
    /// where that has failed. Returns whether records were split.
    pub(crate) async fn write_to(
        &mut self,
        topic: &TopicDescription,
        mut batches: Vec<(i32, EncodedRecords)>,
    ) -> Result<bool, Error> {
        self.in_doubt.clear();
        if batches.len() > 1 {
            let prepared =
                batches.iter().map(|(partition, encoded)| self.prepare(*partition, encoded.batch.clone()));
            let mut prepared = prepared.collect::<Result<Vec<_>, _>>()?;
            let results =
                append(self.cluster, &mut self.request_limits, (topic, self.acks), &mut prepared).await;
            self.in_doubt.extend(prepared.iter().filter(|one| one.is_in_doubt).map(|one| one.partition));
            let mut results = results.unwrap_or_default();
            batches.retain(|(partition, encoded)| {
                let Some(Ok(Appended::At(base))) = results.remove(partition) else { return true };
                self.record(*partition, base, encoded.records.len());
                false
            });
        }
        let mut was_split = false;
        for (partition, encoded) in batches {
            was_split |= match self.write_in_parts(topic, partition, encoded).await {
                Err(problem) if !self.in_doubt.is_empty() => {
                    return Err(problem
                        .map(|problem| format!("{problem}; unacknowledged records may have been written")));
                }
                written => written?,
            };
        }
        Ok(was_split)
    }

    /// Halves a rejected batch. Returns whether it had to.
    async fn write_in_parts(
        &mut self,
        topic: &TopicDescription,
        partition: i32,
        encoded: EncodedRecords,
    ) -> Result<bool, Error> {
        // Before the first batch, the description may be older than the producer id, or lack the leaders of a new topic.
        let mut described = (!self.written.is_empty()).then_some(topic);
        // The next batch is the last element.
        let (mut batches, mut written) = (vec![encoded], 0);
        while let Some(EncodedRecords { mut records, batch }) = batches.pop() {
            match self.write_batch(partition, batch, records.len(), described.take()).await? {
                Appended::At(_) => written += 1,
                Appended::TooLarge(problem) if records.len() == 1 => {
                    self.was_too_large = true;
                    let bytes: usize = records.iter().flat_map(|record| &record.value).map(Vec::len).sum();
                    return Err(format!("{problem}; the value has {bytes} bytes").into());
                }
                Appended::Invalid(problem) if records.len() == 1 || !self.isolates_invalid => {
                    self.was_invalid = records.len() == 1;
                    return Err(problem.into());
                }
                Appended::TooLarge(_) | Appended::Invalid(_) => {
                    let second = records.split_off(records.len() / 2);
                    batches.push(EncodedRecords::new(second, self.compression)?);
                    batches.push(EncodedRecords::new(records, self.compression)?);
                }
            }
        }
        Ok(written > 1)
    }

    async fn allocate_producer_id(&mut self) -> Result<(ProducerId, i16), Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX);
        let request = request.with_producer_id((-1).into()).with_producer_epoch(-1);
        let allocated = self.cluster.with_retries(async |cluster| {
            let response = cluster.send(&request).await?;
            match ErrorCode(response.error_code) {
                ErrorCode::NONE => Ok((ProducerId(response.producer_id.0), response.producer_epoch)),
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => Err(AttemptError::Retriable(
                    "the broker has no producer ids: check that a majority of the controllers is running"
                        .to_owned(),
                )),
                error => Err(AttemptError::new(error, "a producer id", None)),
            }
        });
        allocated.await
    }

    /// Writes a batch of `count` records. `described` saves the first attempt its Metadata request.
    async fn write_batch(
        &mut self,
        partition: i32,
        batch: Vec<u8>,
        count: usize,
        mut described: Option<&TopicDescription>,
    ) -> Result<Appended, Error> {
        let mut prepared = self.prepare(partition, batch)?;
        let appended = self.cluster.with_retries(async |cluster| {
            let topic = match described.take() {
                Some(topic) => topic,
                None => &cluster.topic(&self.topic, false).await?,
            };
            let mut results =
                append(cluster, &mut self.request_limits, (topic, self.acks), slice::from_mut(&mut prepared))
                    .await?;
            results.remove(&partition).expect("each batch has a result")
        });
        let appended = appended.await;
        self.in_doubt.extend((prepared.is_in_doubt && appended.is_err()).then_some(partition));
        if let Ok(Appended::At(base)) = appended {
            self.record(partition, base, count);
        }
        appended
    }

    fn prepare(&mut self, partition: i32, mut batch: Vec<u8>) -> Result<Append, Error> {
        if let Some((id, epoch)) = self.producer {
            let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
            patch_producer(&mut batch, id, epoch, sequence).map_err(|error| error.to_string())?;
        }
        Ok(Append { partition, batch: batch.into(), is_in_doubt: self.in_doubt.remove(&partition) })
    }

    fn record(&mut self, partition: i32, base: i64, count: usize) {
        let (count, sequence) =
            (i32::try_from(count).unwrap_or(i32::MAX), self.sequences.entry(partition).or_default());
        *sequence = sequence_plus(*sequence, count);
        let last = base.saturating_add(i64::from(count) - 1);
        let written = self.written.entry(partition).or_insert(Written {
            first_offset: base,
            last_offset: last,
            count: 0,
        });
        written.last_offset = last;
        written.count += u64::from(count.unsigned_abs());
    }
}
