//! The records of `__transaction_state`, in Kafka's formats TransactionLogKey and TransactionLogValue.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::ProducerId;
use quorate_protocol::{
    primitives::{Malformed, Reader, Writer as _},
    transaction::TransactionVersion,
};

use super::metadata::{Producer, TransactionMetadata, TransactionState};
use crate::Record;

const KEY_TYPE: i16 = 0;
/// The version that is written, and the first flexible one.
const VALUE_VERSION: i16 = 1;
const TAG_PREVIOUS_ID: u32 = 0;
const TAG_NEXT_ID: u32 = 1;
const TAG_TRANSACTION_VERSION: u32 = 2;
/// Quorate's own field, far above Kafka's tags. Without it a failover would fence a producer that retries a bump.
const TAG_LAST_EPOCH: u32 = 10_000;

/// Encodes the state of an id, or its tombstone.
pub(super) fn encode(transactional_id: &str, metadata: Option<&TransactionMetadata>) -> Record {
    let mut key = BytesMut::new();
    key.put_i16(KEY_TYPE);
    key.nullable_string(false, Some(transactional_id));
    Record { key: key.freeze(), value: metadata.map(encode_value) }
}

pub(super) fn decode(record: &Record) -> Result<(&str, Option<TransactionMetadata>), Malformed> {
    let mut key = Reader::new(&record.key);
    if key.i16()? != KEY_TYPE {
        return Err(Malformed::Version);
    }
    Ok((key.string(false)?, record.value.as_deref().map(decode_value).transpose()?))
}

fn encode_value(metadata: &TransactionMetadata) -> Bytes {
    let mut buffer = BytesMut::new();
    buffer.put_i16(VALUE_VERSION);
    buffer.put_i64(metadata.producer.id.0);
    buffer.put_i16(metadata.producer.epoch);
    buffer.put_i32(metadata.timeout_ms);
    buffer.put_i8(metadata.state as i8);
    buffer.count(true, (metadata.state != TransactionState::Empty).then_some(metadata.partitions.len()));
    for (topic, indexes) in &metadata.partitions {
        buffer.nullable_string(true, Some(topic));
        buffer.count(true, Some(indexes.len()));
        for index in indexes {
            buffer.put_i32(*index);
        }
        buffer.unsigned_varint(0);
    }
    buffer.put_i64(metadata.update_time_ms);
    buffer.put_i64(metadata.start_time_ms);
    let level = metadata.version.level();
    let tags = [
        metadata.previous_id.map(|id| (TAG_PREVIOUS_ID, id.0.to_be_bytes().to_vec())),
        metadata.next_id.map(|id| (TAG_NEXT_ID, id.0.to_be_bytes().to_vec())),
        (level != 0).then(|| (TAG_TRANSACTION_VERSION, level.to_be_bytes().to_vec())),
        metadata.last_epoch.map(|epoch| (TAG_LAST_EPOCH, epoch.to_be_bytes().to_vec())),
    ];
    buffer.unsigned_varint(tags.iter().map(|tag| u32::from(tag.is_some())).sum());
    for (tag, field) in tags.iter().flatten() {
        buffer.tag(*tag, field);
    }
    buffer.freeze()
}

fn decode_value(value: &[u8]) -> Result<TransactionMetadata, Malformed> {
    let mut reader = Reader::new(value);
    let flexible = match reader.i16()? {
        0 => false,
        VALUE_VERSION => true,
        _ => return Err(Malformed::Version),
    };
    let producer = Producer { id: ProducerId(reader.i64()?), epoch: reader.i16()? };
    let (timeout_ms, status) = (reader.i32()?, reader.i8()?);
    let state =
        TransactionState::STORED.into_iter().find(|state| *state as i8 == status).ok_or(Malformed::Value)?;
    let mut metadata = TransactionMetadata {
        state,
        previous_id: None,
        ..TransactionMetadata::empty(producer, timeout_ms, 0)
    };
    for _ in 0..reader.nullable_count(flexible, 1)?.unwrap_or(0) {
        let indexes = metadata.partitions.entry(reader.string(flexible)?.into()).or_default();
        for _ in 0..reader.count(flexible, size_of::<i32>())? {
            indexes.insert(reader.i32()?);
        }
        reader.skip_tags(flexible)?;
    }
    if !state.is_open() {
        metadata.partitions.clear();
    }
    (metadata.update_time_ms, metadata.start_time_ms) = (reader.i64()?, reader.i64()?);
    let producer_id = |id: i64| (id >= 0).then_some(ProducerId(id));
    reader.tags(flexible, |tag, mut field| {
        match tag {
            TAG_PREVIOUS_ID => metadata.previous_id = producer_id(field.i64()?),
            TAG_NEXT_ID => metadata.next_id = producer_id(field.i64()?),
            TAG_TRANSACTION_VERSION => metadata.version = TransactionVersion::from_level(field.i16()?),
            TAG_LAST_EPOCH => metadata.last_epoch = Some(field.i16()?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(metadata)
}
