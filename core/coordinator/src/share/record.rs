//! The records of `__share_group_state`, in Kafka's formats ShareSnapshot and ShareUpdate.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::{LeaderEpoch, PartitionId, TopicId};
use quorate_protocol::{
    primitives::{Malformed, Reader, Writer as _},
    share::{DeliveryState, SharePartitionId, StateBatch},
};

use super::{
    ranges,
    state::{Progress, State, UNKNOWN_COUNT, Update},
};
use crate::Record;

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const VALUE_VERSION: i16 = 0;
const TAG_DELIVERY_COMPLETE_COUNT: u32 = 0;
/// Quorate's own field, far above Kafka's tags.
const TAG_WRITTEN_EPOCH: u32 = 10_000;

/// Two offsets, state, delivery count and the number of tags.
const BATCH_BYTES: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Snapshot(State),
    Update(Update),
    Tombstone,
}

pub(super) fn encode(id: &SharePartitionId, change: &Change) -> Record {
    let (key_type, value) = match change {
        Change::Snapshot(state) => (SNAPSHOT, Some(encode_snapshot(state))),
        Change::Update(update) => (UPDATE, Some(encode_update(update))),
        Change::Tombstone => (SNAPSHOT, None),
    };
    let mut key = BytesMut::with_capacity(id.group.len() + 24);
    key.put_i16(key_type);
    key.nullable_string(false, Some(&id.group));
    key.uuid(id.partition.topic.0);
    key.put_i32(id.partition.index);
    Record { key: key.freeze(), value }
}

pub(super) fn decode(record: &Record) -> Result<(SharePartitionId, Change), Malformed> {
    let mut key = Reader::new(&record.key);
    let change = match (key.i16()?, &record.value) {
        (SNAPSHOT, Some(value)) => Change::Snapshot(decode_snapshot(value)?),
        (SNAPSHOT, None) => Change::Tombstone,
        (UPDATE, Some(value)) => Change::Update(decode_update(value)?),
        _ => return Err(Malformed::Version),
    };
    let group = key.string(false)?.into();
    let partition = PartitionId { topic: TopicId(key.uuid()?), index: key.i32()? };
    Ok((SharePartitionId::new(group, partition), change))
}

fn encode_snapshot(state: &State) -> Bytes {
    let mut buffer = begin_value(&state.ranges);
    buffer.put_i32(state.snapshot_epoch);
    buffer.put_i32(state.state_epoch);
    buffer.put_i32(state.leader_epoch.0);
    buffer.put_i64(state.progress.start_offset);
    buffer.put_i64(state.create_time_ms);
    buffer.put_i64(state.write_time_ms);
    end_value(buffer, &state.ranges, state.progress, state.written_epoch)
}

fn decode_snapshot(value: &[u8]) -> Result<State, Malformed> {
    let mut reader = versioned(value)?;
    let (snapshot_epoch, state_epoch, leader_epoch) =
        (reader.i32()?, reader.i32()?, LeaderEpoch(reader.i32()?));
    let (start_offset, create_time_ms, write_time_ms) = (reader.i64()?, reader.i64()?, reader.i64()?);
    let ranges = read_ranges(&mut reader)?;
    let (progress, written_epoch) = read_tags(&mut reader, start_offset)?;
    Ok(State {
        snapshot_epoch,
        state_epoch,
        leader_epoch,
        written_epoch,
        progress,
        create_time_ms,
        write_time_ms,
        ranges,
    })
}

fn encode_update(update: &Update) -> Bytes {
    let mut buffer = begin_value(&update.ranges);
    buffer.put_i32(update.snapshot_epoch);
    buffer.put_i32(update.leader_epoch.0);
    buffer.put_i64(update.progress.start_offset);
    end_value(buffer, &update.ranges, update.progress, update.written_epoch)
}

fn decode_update(value: &[u8]) -> Result<Update, Malformed> {
    let mut reader = versioned(value)?;
    let (snapshot_epoch, leader_epoch, start_offset) =
        (reader.i32()?, LeaderEpoch(reader.i32()?), reader.i64()?);
    let ranges = read_ranges(&mut reader)?;
    let (progress, written_epoch) = read_tags(&mut reader, start_offset)?;
    Ok(Update { snapshot_epoch, leader_epoch, written_epoch, progress, ranges })
}

fn begin_value(ranges: &[StateBatch]) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(64 + ranges.len() * BATCH_BYTES);
    buffer.put_i16(VALUE_VERSION);
    buffer
}

fn end_value(
    mut buffer: BytesMut,
    ranges: &[StateBatch],
    progress: Progress,
    written_epoch: Option<LeaderEpoch>,
) -> Bytes {
    buffer.count(true, Some(ranges.len()));
    for range in ranges {
        buffer.put_i64(range.first_offset);
        buffer.put_i64(range.last_offset);
        buffer.put_i8(range.state as i8);
        buffer.put_i16(range.delivery_count);
        buffer.unsigned_varint(0);
    }
    let count = progress.delivery_complete_count;
    let tags = [
        (count != UNKNOWN_COUNT).then_some((TAG_DELIVERY_COMPLETE_COUNT, count)),
        written_epoch.map(|epoch| (TAG_WRITTEN_EPOCH, epoch.0)),
    ];
    buffer.unsigned_varint(tags.iter().map(|tag| u32::from(tag.is_some())).sum());
    for (tag, field) in tags.into_iter().flatten() {
        buffer.tag(tag, &field.to_be_bytes());
    }
    buffer.freeze()
}

fn versioned(value: &[u8]) -> Result<Reader<'_>, Malformed> {
    let mut reader = Reader::new(value);
    if reader.i16()? == VALUE_VERSION { Ok(reader) } else { Err(Malformed::Version) }
}

fn read_ranges(reader: &mut Reader<'_>) -> Result<Vec<StateBatch>, Malformed> {
    let mut batches = Vec::new();
    for _ in 0..reader.count(true, BATCH_BYTES)? {
        let (first_offset, last_offset) = (reader.i64()?, reader.i64()?);
        let state = DeliveryState::find(reader.i8()?).ok_or(Malformed::Value)?;
        let batch = StateBatch::new(first_offset, last_offset, state, reader.i16()?);
        reader.skip_tags(true)?;
        if !ranges::is_valid(&batch) {
            return Err(Malformed::Value);
        }
        batches.push(batch);
    }
    let is_sorted = batches.is_sorted_by(|batch, next| batch.last_offset < next.first_offset);
    Ok(if is_sorted { batches } else { ranges::of(&batches) })
}

fn read_tags(
    reader: &mut Reader<'_>,
    start_offset: i64,
) -> Result<(Progress, Option<LeaderEpoch>), Malformed> {
    let (mut delivery_complete_count, mut written_epoch) = (UNKNOWN_COUNT, None);
    reader.tags(true, |tag, mut field| {
        match tag {
            TAG_DELIVERY_COMPLETE_COUNT => delivery_complete_count = field.i32()?,
            TAG_WRITTEN_EPOCH => written_epoch = Some(LeaderEpoch(field.i32()?)),
            _ => {}
        }
        Ok(())
    })?;
    Ok((Progress { start_offset, delivery_complete_count }, written_epoch))
}
