//! `quorate produce`: writes records. As in Kafka, the producer is idempotent only with `acks=all`.

mod input_lines;
mod partitioner;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_consensus::ids::ProducerId;
use quorate_metadata::{configs::keys, security::Operation};
use quorate_protocol::{
    batch::sequence_plus,
    bodies::InitProducerIdRequest,
    builder::{BatchBuilder, NewRecord},
    client::Client,
    compression::{Codec, Compression},
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest},
    topics::TopicRef,
};

use self::{
    input_lines::{Lines, SizeLimit},
    partitioner::partition_of,
};
use super::args::ProduceArgs;
use crate::{
    brokers::broker_configs,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, error_text},
    terminal::plural::plural,
};

/// A broker closes the connection of a larger request.
const REQUEST_LIMIT: &str = keys::SOCKET_REQUEST_MAX_BYTES.key.name;
/// An upper bound of the size of a request without its batch.
const REQUEST_OVERHEAD_BYTES: u64 = 128;
/// Keeps a batch of ordinary lines well below the default `max.message.bytes`.
const BATCH_RECORDS_MAX: usize = 512;
/// A batch is full from this size on: half of the default `max.message.bytes`. One that the broker finds too large is split.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// The name and the value of a record header.
type Header = (Vec<u8>, Option<Vec<u8>>);

/// The result of sending a batch.
enum Appended {
    /// With the offset of the first record.
    At(i64),
    /// With the message for the user.
    TooLarge(String),
}

/// Writes the records and prints their offsets.
///
/// # Errors
/// The message for the user. Earlier records may have been written.
pub(crate) async fn run(args: &ProduceArgs, cluster: ClusterClient) -> Result<(), String> {
    let headers: Result<Vec<_>, String> = args.headers.iter().map(|header| parse_header(header)).collect();
    let codec = Codec::from_name(&args.compression).unwrap_or(Codec::None);
    let mut producer = Producer {
        cluster,
        topic: args.topic.clone(),
        partition: args.partition,
        acks: if args.acks == "all" { -1 } else { 1 },
        compression: Compression::from(codec),
        is_compressed: codec != Codec::None,
        producer: None,
        sequences: BTreeMap::new(),
        writes: 0,
        request_limits: BTreeMap::new(),
        written: BTreeMap::new(),
    };
    let outcome = write_input(&mut producer, args, &headers?).await;
    producer.report();
    let written: u64 = producer.written.values().map(|(.., count)| count).sum();
    match outcome {
        Ok(()) if written == 0 => outputln!("no records written: standard input is empty"),
        Ok(()) => {}
        Err(problem) if written == 0 => return Err(problem),
        Err(problem) => return Err(format!("{problem}; the input is acknowledged up to line {written}")),
    }
    Ok(())
}

/// Writes `--value`, or the lines of standard input in their order.
async fn write_input(producer: &mut Producer, args: &ProduceArgs, headers: &[Header]) -> Result<(), String> {
    let record = |value: Vec<u8>, timestamp| NewRecord {
        timestamp,
        key: args.key.as_ref().map(|key| key.clone().into_bytes()),
        value: Some(value),
        headers: headers.to_vec(),
    };
    if let Some(value) = &args.value {
        let now = producer.cluster.runtime.clock.wall_ms();
        producer.write(vec![record(value.clone().into_bytes(), now)]).await?;
    } else {
        let limit = producer.line_limit().await?;
        let mut lines =
            Lines::start(limit).map_err(|error| format!("cannot read standard input: {error}"))?;
        while let Some(first) = lines.next().await {
            let now = producer.cluster.runtime.clock.wall_ms();
            let mut bytes = 0;
            let mut records = Vec::new();
            let mut next = Some(first);
            while let Some(Ok(line)) = next {
                bytes += line.len();
                records.push(record(line, now));
                let full = records.len() >= BATCH_RECORDS_MAX || bytes >= BATCH_BYTES_MAX;
                next = if full { None } else { lines.try_next() };
            }
            // The lines before one that cannot be read are written.
            if !records.is_empty() {
                producer.write(records).await?;
            }
            next.transpose()?;
        }
    }
    Ok(())
}

fn parse_header(text: &str) -> Result<Header, String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("--header '{text}' is not name=value"))?;
    Ok((name.as_bytes().to_vec(), Some(value.as_bytes().to_vec())))
}

struct Producer {
    cluster: ClusterClient,
    topic: String,
    partition: Option<i32>,
    acks: i16,
    compression: Compression,
    is_compressed: bool,
    /// Producer id and epoch, so that a batch that is sent again is not appended twice.
    producer: Option<(ProducerId, i16)>,
    sequences: BTreeMap<i32, i32>,
    /// The number of writes, which selects the partition of records without a key.
    writes: usize,
    /// [`REQUEST_LIMIT`] by broker.
    request_limits: BTreeMap<i32, u64>,
    /// First offset, last offset and number of records by partition.
    written: BTreeMap<i32, (i64, i64, u64)>,
}

impl Producer {
    /// The size of the longest line that a request can contain. Retriable errors are left to the first write.
    async fn line_limit(&mut self) -> Result<SizeLimit, String> {
        let mut bytes = default_request_limit();
        let nodes = match self.cluster.brokers().await {
            Err(AttemptError::Fatal(problem)) => return Err(problem),
            nodes => nodes.unwrap_or_default(),
        };
        if let Some(node) = nodes.first().copied()
            && let Ok(client) = self.cluster.broker(node).await
        {
            bytes = request_limit(&self.cluster, &mut self.request_limits, &client, node).await;
        }
        Ok(match self.is_compressed {
            true => {
                SizeLimit { bytes: bytes.max(default_request_limit()), key: "the limit before compression" }
            }
            false => SizeLimit { bytes, key: REQUEST_LIMIT },
        })
    }

    /// Writes records, which all have the same key, to one partition.
    async fn write(&mut self, records: Vec<NewRecord>) -> Result<(), String> {
        let name = self.topic.clone();
        let topic = self.cluster.retry(async |cluster| cluster.topic(&name, true).await).await?;
        // After Metadata, so that a retry can ask brokers that are no bootstrap servers.
        if self.producer.is_none() && self.acks == -1 {
            self.producer = Some(self.allocate_producer_id().await?);
        }
        let count = topic.partitions.len();
        if let Some(partition) =
            self.partition.filter(|partition| usize::try_from(*partition).is_ok_and(|p| p >= count))
        {
            return Err(format!("topic '{name}' has no partition {partition}; it has {count}, from 0"));
        }
        let partition = match (self.partition, records.first().and_then(|record| record.key.as_ref())) {
            (Some(partition), _) => partition,
            (None, Some(key)) => i32::try_from(partition_of(key, count)).unwrap_or(0),
            (None, None) => i32::try_from(self.writes.checked_rem(count).unwrap_or(0)).unwrap_or(0),
        };
        self.writes = self.writes.wrapping_add(1);
        // The next batch is the last element.
        let mut batches = vec![records.as_slice()];
        while let Some(batch) = batches.pop() {
            match self.write_batch(partition, batch).await? {
                Appended::At(_) => {}
                Appended::TooLarge(problem) if batch.len() == 1 => {
                    let values = batch.iter().filter_map(|record| record.value.as_ref());
                    return Err(format!(
                        "{problem}; the value has {} bytes",
                        values.map(Vec::len).sum::<usize>()
                    ));
                }
                Appended::TooLarge(_) => {
                    let (first, second) = batch.split_at(batch.len() / 2);
                    batches.extend([second, first]);
                }
            }
        }
        Ok(())
    }

    async fn allocate_producer_id(&mut self) -> Result<(ProducerId, i16), String> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX);
        let request = request.with_producer_id((-1).into()).with_producer_epoch(-1);
        let allocated = self.cluster.retry(async |cluster| {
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

    async fn write_batch(&mut self, partition: i32, records: &[NewRecord]) -> Result<Appended, String> {
        let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
        let mut builder = BatchBuilder::new(self.compression);
        if let Some((id, epoch)) = self.producer {
            builder = builder.producer(id, epoch, sequence);
        }
        let batch = records.iter().fold(builder, |batch, record| batch.record(record));
        let batch = Bytes::from(batch.build().map_err(|error| error.to_string())?);
        let (name, acks) = (self.topic.clone(), self.acks);
        let mut is_in_doubt = false;
        let limits = &mut self.request_limits;
        let appended = self.cluster.retry(async |cluster| {
            append(cluster, limits, (&name, partition), acks, &batch, &mut is_in_doubt).await
        });
        let appended = match appended.await {
            Err(problem) if is_in_doubt => {
                return Err(format!("{problem}; unacknowledged records may have been written"));
            }
            other => other?,
        };
        let Appended::At(base) = appended else { return Ok(appended) };
        let count = i32::try_from(records.len()).unwrap_or(i32::MAX);
        self.sequences.insert(partition, sequence_plus(sequence, count));
        let last = base.saturating_add(i64::from(count) - 1);
        let written = self.written.entry(partition).or_insert((base, last, 0));
        written.1 = last;
        written.2 += u64::from(count.unsigned_abs());
        Ok(appended)
    }

    fn report(&self) {
        for (partition, (first, last, count)) in &self.written {
            let records = plural(*count, "record");
            let place = if *count == 1 {
                format!(" at offset {first}")
            } else {
                format!(", offsets {first} to {last}")
            };
            outputln!("written to {}, partition {partition}: {records}{place}", self.topic);
        }
    }
}

/// Returns [`REQUEST_LIMIT`] of a broker, which is requested once.
async fn request_limit(
    cluster: &ClusterClient,
    known: &mut BTreeMap<i32, u64>,
    client: &Client,
    node: i32,
) -> u64 {
    if let Some(limit) = known.get(&node) {
        return *limit;
    }
    let configs = match cluster.pool.may_try(client, Operation::DescribeConfigs).await {
        Ok(true) => broker_configs(client, node, [REQUEST_LIMIT]).await.unwrap_or_default(),
        _ => BTreeMap::new(),
    };
    let limit = keys::SOCKET_REQUEST_MAX_BYTES.set_in(&configs).and_then(|bytes| bytes.try_into().ok());
    *known.entry(node).or_insert(limit.unwrap_or_else(default_request_limit))
}

/// The limit that is assumed if a broker does not describe its configs.
fn default_request_limit() -> u64 {
    keys::SOCKET_REQUEST_MAX_BYTES.default_value().unsigned_abs()
}

/// Sends one batch to the partition's leader. Sets `is_in_doubt` if the leader may have appended it despite an error.
async fn append(
    cluster: &mut ClusterClient,
    request_limits: &mut BTreeMap<i32, u64>,
    (name, partition): (&str, i32),
    acks: i16,
    batch: &Bytes,
    is_in_doubt: &mut bool,
) -> Result<Appended, AttemptError> {
    let topic = cluster.topic(name, false).await?;
    let subject = format!("partition {partition} of topic '{name}'");
    let found = topic.partitions.iter().find(|found| found.index == partition);
    let found = found.ok_or_else(|| AttemptError::Fatal(format!("{subject} was deleted")))?;
    let node = found.reachable_leader().map_err(|error| AttemptError::new(error, &subject, None))?;
    let leader = cluster.broker(node).await?;
    let limit = request_limit(cluster, request_limits, &leader, node).await;
    if batch.len() as u64 + REQUEST_OVERHEAD_BYTES > limit {
        return Ok(Appended::TooLarge(format!(
            "{subject}: a record exceeds {REQUEST_LIMIT}, which is {limit}"
        )));
    }
    let timeout_ms = i32::try_from(REQUEST_TIMEOUT.as_millis()).unwrap_or(i32::MAX);
    let records = Some(batch.clone());
    let partitions = [ProducePartition { topic: TopicRef::Id(topic.id), index: partition, records }];
    let request = ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms,
        partitions: partitions.into_iter().collect(),
    };
    let response = leader.produce(&request, REQUEST_TIMEOUT).await;
    let response = cluster.check_result(&leader, response).inspect_err(|_| *is_in_doubt = true)?;
    let produced = response
        .partitions
        .first()
        .ok_or_else(|| AttemptError::Fatal(format!("{subject}: missing in the response")))?;
    let invalid = produced.record_errors.first().and_then(|record| record.message.as_deref());
    let message = invalid.or(produced.message.as_deref());
    match produced.error {
        ErrorCode::NONE => Ok(Appended::At(produced.base_offset.0)),
        error @ (ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
            Ok(Appended::TooLarge(error_text(error, &subject, message)))
        }
        error => {
            let failed = AttemptError::new(error, &subject, message);
            *is_in_doubt |=
                matches!(failed, AttemptError::Retriable(_)) && error != ErrorCode::NOT_ENOUGH_REPLICAS;
            Err(failed)
        }
    }
}
