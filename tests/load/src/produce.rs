//! Produce requests from records that are encoded once.

use std::{
    hash::{DefaultHasher, Hasher as _},
    time::UNIX_EPOCH,
};

use anyhow::{Context as _, Result, ensure};
use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::ProducerId;
use quorate_protocol::{
    apis::ApiKey,
    batch::{self, BatchHeader, HEADER_BYTES},
    builder::BatchBuilder,
    compression::Compression,
    primitives::{Reader, Writer as _},
    produce::ProduceResponse,
};

use crate::{
    cluster::Route,
    connection::check,
    frames::{FRAME_BYTES_MAX, NO_TAGS},
};

pub(crate) const VERSION: i16 = 13;
const ACKS_ALL: i16 = -1;
/// The default of Kafka's producer.
const REQUEST_TIMEOUT_MS: i32 = 30_000;

/// A batch of incompressible records without keys. Each prefix of them makes a smaller batch.
pub(crate) struct Records {
    pub(crate) batch: Bytes,
    header: BatchHeader,
    /// The position in `batch` after each record.
    ends: Vec<usize>,
}

impl Records {
    pub(crate) fn prepare(count: usize, value_bytes: usize) -> Result<Self> {
        ensure!(
            count * value_bytes < FRAME_BYTES_MAX,
            "a batch must be smaller than {FRAME_BYTES_MAX} bytes"
        );
        let (timestamp, mut random) = (now_ms()?, DefaultHasher::new());
        let mut builder = BatchBuilder::new(Compression::default());
        for _ in 0..count {
            let mut value = Vec::with_capacity(value_bytes + 8);
            while value.len() < value_bytes {
                random.write_u8(0);
                value.put_u64(random.finish());
            }
            builder = builder.simple(timestamp, None, value.get(..value_bytes));
        }
        let batch = Bytes::from(builder.build_uncompressed());
        let (mut reader, mut ends) = (Reader::new(&batch), Vec::new());
        let header = BatchHeader::parse(reader.take(HEADER_BYTES)?)?;
        for _ in 0..count {
            let zigzag_length = reader.unsigned_varint()?;
            reader.take(zigzag_length as usize / 2)?;
            ends.push(reader.position());
        }
        Ok(Self { batch, header, ends })
    }

    /// The most records that a batch of `bytes` holds.
    pub(crate) fn fitting(&self, bytes: usize) -> usize {
        self.ends.partition_point(|end| *end <= bytes)
    }

    /// Builds a batch of `count` records for an idempotent producer that has sent `sent` records to the partition.
    pub(crate) fn idempotent(&self, count: usize, producer: (ProducerId, i16), sent: usize) -> Result<Bytes> {
        let end = self.ends.get(count - 1).context("too few records are prepared")?;
        let (mut batch, count, timestamp) =
            (self.batch.slice(..end).to_vec(), i32::try_from(count)?, now_ms()?);
        let header = BatchHeader {
            count,
            last_offset_delta: count - 1,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: producer.0,
            producer_epoch: producer.1,
            base_sequence: sequence(sent),
            ..self.header
        };
        batch::rewrite(&mut batch, &header);
        Ok(batch.into())
    }
}

/// The sequence number that follows `count` records.
pub(crate) fn sequence(count: usize) -> i32 {
    count as i32 & i32::MAX
}

/// Queues a request with one batch for each partition. `ProduceRequest::encode` would copy the batches.
pub(crate) fn queue(route: &mut Route, batches: &[(i32, Bytes)]) {
    let mut fields = BytesMut::with_capacity(32 + 10 * batches.len());
    let mut body = Vec::with_capacity(1 + 2 * batches.len());
    fields.nullable_string(true, None);
    fields.put_i16(ACKS_ALL);
    fields.put_i32(REQUEST_TIMEOUT_MS);
    fields.count(true, Some(1));
    fields.uuid(route.topic.0);
    fields.count(true, Some(batches.len()));
    for (partition, batch) in batches {
        fields.put_i32(*partition);
        fields.count(true, Some(batch.len()));
        body.push(fields.split().freeze());
        body.push(batch.clone());
        fields.put_u8(NO_TAGS);
    }
    fields.put_slice(&[NO_TAGS; 2]);
    body.push(fields.freeze());
    route.connection.queue(ApiKey::PRODUCE, VERSION, &body);
}

/// Checks that a response acknowledges all batches of its request.
pub(crate) fn check_response(body: &Bytes, batches: usize) -> Result<()> {
    let partitions = ProduceResponse::decode(body, VERSION)?.partitions;
    ensure!(
        partitions.len() == batches,
        "a Produce response has {} of {batches} partitions",
        partitions.len()
    );
    for partition in &partitions {
        check(partition.error)
            .with_context(|| format!("Produce failed for partition {}", partition.index))?;
    }
    Ok(())
}

fn now_ms() -> Result<i64> {
    Ok(UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}
