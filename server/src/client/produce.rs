//! `quorate produce`: writes records. As in Kafka, the producer is idempotent only with `acks=all`.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, stdin},
};

use bytes::Bytes;
use quorate_consensus::{ids::ProducerId, runtime::Runtime};
use quorate_core::protocol::{
    batch::sequence_plus,
    bodies::InitProducerIdRequest,
    builder::{BatchBuilder, NewRecord},
    compression::{Codec, Compression},
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest},
    topics::TopicRef,
};
use tokio::sync::mpsc;

use super::{
    cluster_client::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
    error_text::error_text,
    partitioner::partition_of,
};
use crate::{cli::ProduceArgs, plural::plural};

/// Lines that were read but not sent yet.
const LINES_MAX: usize = 1024;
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
pub(crate) async fn run(args: &ProduceArgs, runtime: Runtime) -> Result<(), String> {
    let headers: Result<Vec<_>, String> = args.headers.iter().map(|header| parse_header(header)).collect();
    let codec = Codec::from_name(&args.compression).unwrap_or(Codec::None);
    let mut producer = Producer {
        cluster: ClusterClient::new(&args.cluster, runtime),
        topic: args.topic.clone(),
        partition: args.partition,
        acks: if args.acks == "all" { -1 } else { 1 },
        compression: Compression::from(codec),
        producer: None,
        sequences: BTreeMap::new(),
        writes: 0,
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
        let mut lines = read_lines().map_err(|error| format!("cannot read standard input: {error}"))?;
        while let Some(first) = lines.recv().await {
            let now = producer.cluster.runtime.clock.wall_ms();
            let mut bytes = 0;
            let mut records = Vec::new();
            let mut next = Some(first);
            while let Some(line) = next {
                let line = line.map_err(|error| format!("cannot read standard input: {error}"))?;
                bytes += line.len();
                records.push(record(line, now));
                let full = records.len() >= BATCH_RECORDS_MAX || bytes >= BATCH_BYTES_MAX;
                next = if full { None } else { lines.try_recv().ok() };
            }
            producer.write(records).await?;
        }
    }
    Ok(())
}

fn parse_header(text: &str) -> Result<Header, String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("--header '{text}' is not name=value"))?;
    Ok((name.as_bytes().to_vec(), Some(value.as_bytes().to_vec())))
}

/// Reads lines on a separate thread, as reads of standard input block.
fn read_lines() -> std::io::Result<mpsc::Receiver<std::io::Result<Vec<u8>>>> {
    let (sender, lines) = mpsc::channel(LINES_MAX);
    let body = move || {
        for line in stdin().lock().split(b'\n') {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(body)?;
    Ok(lines)
}

struct Producer {
    cluster: ClusterClient,
    topic: String,
    partition: Option<i32>,
    acks: i16,
    compression: Compression,
    /// Producer id and epoch, so that a batch that is sent again is not appended twice.
    producer: Option<(ProducerId, i16)>,
    sequences: BTreeMap<i32, i32>,
    /// The number of writes, which selects the partition of records without a key.
    writes: usize,
    /// First offset, last offset and number of records by partition.
    written: BTreeMap<i32, (i64, i64, u64)>,
}

impl Producer {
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
                Appended::TooLarge(problem) if batch.len() == 1 => return Err(problem),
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
        let appended = self
            .cluster
            .retry(async |cluster| append(cluster, &name, partition, acks, &batch, &mut is_in_doubt).await);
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

/// Sends one batch to the partition's leader. Sets `is_in_doubt` if the leader may have appended it despite an error.
async fn append(
    cluster: &mut ClusterClient,
    name: &str,
    partition: i32,
    acks: i16,
    batch: &Bytes,
    is_in_doubt: &mut bool,
) -> Result<Appended, AttemptError> {
    let topic = cluster.topic(name, false).await?;
    let subject = format!("partition {partition} of topic '{name}'");
    let found = topic.partitions.iter().find(|found| found.index == partition);
    let found = found.ok_or_else(|| AttemptError::Fatal(format!("{subject} was deleted")))?;
    let leader = found.reachable_leader().map_err(|error| AttemptError::new(error, &subject, None))?;
    let leader = cluster.broker(leader).await?;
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
