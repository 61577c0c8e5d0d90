//! Fetch responses, versions 4 to 18. The frame refers to the records instead of copying them.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::{LeaderEpoch, NodeId, Offset, PartitionId, ProducerId, TopicId};

use super::{
    current_leader::{CurrentLeader, NodeEndpoint, read_endpoints, write_endpoints},
    errors::ErrorCode,
    fetch::{FLEXIBLE, topic_format},
    outgoing::{OutgoingFrame, TransferableRecords},
    primitives::{Malformed, Reader, Writer as _, no_tags},
    response_errors::error_paths,
    topics::{TopicArrays, TopicRef},
};

/// Quorate's tag in a partition of a follower's response.
const TAG_REMOVED_TOMBSTONES_END: u32 = 10_000;
/// Quorate's tag in a partition of a follower's request and response.
pub(super) const TAG_CLEANED_END: u32 = 10_001;
/// Quorate's tag in a partition of a follower's response: see [`LeaderTiers`].
const TAG_TIERS: u32 = 10_002;
/// Quorate's tag in a follower's response: an array of topic id and partition index.
const TAG_ANNOUNCED: u32 = 10_000;
const ANNOUNCEMENT_BYTES: usize = 20;

#[derive(Clone, Debug, Default)]
pub struct FetchResponse {
    pub throttle_ms: i32,
    /// The error of the whole request (version 7).
    pub error: ErrorCode,
    /// The fetch session; 0 for none (version 7).
    pub session_id: i32,
    /// The fetched partitions; in a session only those with changes.
    pub partitions: Vec<FetchedPartition>,
    /// The endpoints of the new leaders (KIP-951, version 16).
    pub endpoints: Vec<NodeEndpoint>,
    /// For followers: partitions with first records that the session lacks (version 12).
    pub announced: Vec<PartitionId>,
}

error_paths! { FetchResponse, [error, partitions/error] }

#[derive(Clone, Debug)]
pub struct FetchedPartition {
    pub topic: TopicRef,
    pub index: i32,
    pub error: ErrorCode,
    /// -1 after an error.
    pub high_watermark: Offset,
    /// -1 after an error.
    pub last_stable_offset: Offset,
    /// -1 after an error.
    pub log_start: Offset,
    /// The point where the client's log diverges from the leader's (KIP-595, version 12).
    pub diverging: Option<EpochEndOffset>,
    /// For followers: the log cleaner of the leader has removed tombstones below this offset (version 12).
    pub removed_tombstones_end: Option<Offset>,
    /// For followers that copy a compacted log: the cleaned end of the copy with these records (version 12).
    pub cleaned_end: Option<EpochEndOffset>,
    /// For followers of a tiered topic (version 12).
    pub tiers: Option<LeaderTiers>,
    /// The current leader (KIP-951, version 12).
    pub leader: Option<CurrentLeader>,
    /// For read_committed: the aborted transactions in the records. `None` where Kafka returns null.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The replica that the consumer should fetch from (KIP-392, version 11); -1 for this one.
    pub preferred_replica: NodeId,
    /// Whole batches. The first one may start before the requested offset.
    pub records: TransferableRecords,
}

/// A leader epoch and its end offset in the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    pub epoch: LeaderEpoch,
    /// The first offset after the epoch.
    pub end: Offset,
}

/// The offsets of a leader whose topic is tiered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaderTiers {
    pub tiered_epoch: u32,
    /// The local log start offset.
    pub local_start: Offset,
    /// The end of the committed uploads; `None` if the leader has not learned it yet.
    pub tiered_end: Option<Offset>,
}

impl LeaderTiers {
    #[must_use]
    pub fn new(tiered_epoch: u32, local_start: Offset, tiered_end: Option<Offset>) -> Self {
        Self { tiered_epoch, local_start, tiered_end }
    }

    fn write(self, buffer: &mut BytesMut) {
        let mut bytes = [0; 20];
        let mut into = &mut bytes[..];
        into.put_u32(self.tiered_epoch);
        into.put_i64(self.local_start.0);
        into.put_i64(self.tiered_end.map_or(-1, |end| end.0));
        buffer.tag(TAG_TIERS, &bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (tiered_epoch, local_start, tiered_end) = (reader.i32()?, reader.i64()?, reader.i64()?);
        Ok(Self::new(
            tiered_epoch.cast_unsigned(),
            Offset(local_start),
            (tiered_end >= 0).then_some(Offset(tiered_end)),
        ))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer: ProducerId,
    pub first: Offset,
}

impl FetchedPartition {
    /// A partition without records because of an error.
    #[must_use]
    pub fn failed(topic: TopicRef, index: i32, error: ErrorCode) -> Self {
        Self {
            topic,
            index,
            error,
            high_watermark: Offset(-1),
            last_stable_offset: Offset(-1),
            log_start: Offset(-1),
            diverging: None,
            removed_tombstones_end: None,
            cleaned_end: None,
            tiers: None,
            leader: None,
            aborted: Some(Vec::new()),
            preferred_replica: NodeId::NONE,
            records: TransferableRecords::default(),
        }
    }

    fn encode(self, frame: &mut OutgoingFrame, version: i16) {
        let flexible = version >= FLEXIBLE;
        let buffer = frame.buffer();
        buffer.put_i32(self.index);
        buffer.put_i16(self.error.0);
        buffer.put_i64(self.high_watermark.0);
        buffer.put_i64(self.last_stable_offset.0);
        if version >= 5 {
            buffer.put_i64(self.log_start.0);
        }
        buffer.count(flexible, self.aborted.as_ref().map(Vec::len));
        for aborted in self.aborted.iter().flatten() {
            buffer.put_i64(aborted.producer.0);
            buffer.put_i64(aborted.first.0);
            no_tags(buffer, flexible);
        }
        if version >= 11 {
            buffer.put_i32(self.preferred_replica.0);
        }
        // Never null: the Java client rejects null records.
        buffer.count(flexible, Some(self.records.len()));
        frame.push(self.records);
        if flexible {
            write_partition_tags(
                frame.buffer(),
                self.diverging,
                self.leader,
                self.removed_tombstones_end,
                self.cleaned_end,
                self.tiers,
            );
        }
    }

    fn decode(
        topic: TopicRef,
        reader: &mut Reader<'_>,
        body: &Bytes,
        version: i16,
    ) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let (index, error) = (reader.i32()?, ErrorCode(reader.i16()?));
        let mut partition = Self::failed(topic, index, error);
        partition.high_watermark = Offset(reader.i64()?);
        partition.last_stable_offset = Offset(reader.i64()?);
        if version >= 5 {
            partition.log_start = Offset(reader.i64()?);
        }
        partition.aborted = match reader.nullable_count(flexible, 16)? {
            Some(count) => {
                let aborted = (0..count).map(|_| {
                    let one = AbortedTransaction {
                        producer: ProducerId(reader.i64()?),
                        first: Offset(reader.i64()?),
                    };
                    reader.skip_tags(flexible)?;
                    Ok(one)
                });
                Some(aborted.collect::<Result<_, Malformed>>()?)
            }
            None => None,
        };
        if version >= 11 {
            partition.preferred_replica = NodeId(reader.i32()?);
        }
        if let Some(records) = reader.nullable_bytes(flexible)? {
            partition.records = body.slice_ref(records).into();
        }
        reader.tags(flexible, |tag, mut value| {
            match tag {
                0 => partition.diverging = read_epoch_end(&mut value)?,
                1 => {
                    let hint = CurrentLeader::read(&mut value)?;
                    partition.leader = Some(hint).filter(|hint| hint.epoch != LeaderEpoch::NONE);
                }
                TAG_CLEANED_END => partition.cleaned_end = read_epoch_end(&mut value)?,
                TAG_TIERS => partition.tiers = Some(LeaderTiers::read(&mut value)?),
                TAG_REMOVED_TOMBSTONES_END => partition.removed_tombstones_end = Some(Offset(value.i64()?)),
                _ => {}
            }
            Ok(())
        })?;
        Ok(partition)
    }
}

impl FetchResponse {
    /// A response without partitions because of an error.
    #[must_use]
    pub fn failed(error: ErrorCode) -> Self {
        Self { error, ..Self::default() }
    }

    pub fn encode(self, frame: &mut OutgoingFrame, version: i16) {
        let flexible = version >= FLEXIBLE;
        let buffer = frame.buffer();
        buffer.put_i32(self.throttle_ms);
        if version >= 7 {
            buffer.put_i16(self.error.0);
            buffer.put_i32(self.session_id);
        }
        let groups: Vec<usize> =
            self.partitions.chunk_by(|a, b| a.topic == b.topic).map(<[_]>::len).collect();
        buffer.count(flexible, Some(groups.len()));
        let mut partitions = self.partitions.into_iter().peekable();
        for count in groups {
            let buffer = frame.buffer();
            topic_format(version).write(buffer, partitions.peek().map(|partition| &partition.topic));
            buffer.count(flexible, Some(count));
            partitions.by_ref().take(count).for_each(|partition| partition.encode(frame, version));
            no_tags(frame.buffer(), flexible);
        }
        let buffer = frame.buffer();
        if !flexible {
            return;
        }
        let has_endpoints = version >= 16 && !self.endpoints.is_empty();
        buffer.unsigned_varint(u32::from(has_endpoints) + u32::from(!self.announced.is_empty()));
        if has_endpoints {
            write_endpoints(buffer, 0, &self.endpoints);
        }
        if !self.announced.is_empty() {
            write_announced(buffer, &self.announced);
        }
    }

    /// Decodes a body. Records are slices of it.
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let mut response = Self { throttle_ms: reader.i32()?, ..Self::default() };
        if version >= 7 {
            response.error = ErrorCode(reader.i16()?);
            response.session_id = reader.i32()?;
        }
        TopicArrays::new(body, topic_format(version)).read(&mut reader, 24, |topic, reader| {
            let partition = FetchedPartition::decode(topic.clone(), reader, body, version)?;
            response.partitions.push(partition);
            Ok(())
        })?;
        let mut endpoints = Vec::new();
        reader.tags(flexible, |tag, mut value| {
            match tag {
                0 => endpoints = read_endpoints(&mut value)?,
                TAG_ANNOUNCED => response.announced = read_announced(&mut value)?,
                _ => {}
            }
            Ok(())
        })?;
        response.endpoints = endpoints;
        reader.finish()?;
        Ok(response)
    }
}

fn write_announced(buffer: &mut BytesMut, partitions: &[PartitionId]) {
    let mut value = BytesMut::new();
    value.count(true, Some(partitions.len()));
    for partition in partitions {
        value.put_slice(partition.topic.0.as_bytes());
        value.put_i32(partition.index);
    }
    buffer.tag(TAG_ANNOUNCED, &value);
}

fn read_announced(reader: &mut Reader<'_>) -> Result<Vec<PartitionId>, Malformed> {
    let count = reader.count(true, ANNOUNCEMENT_BYTES)?;
    (0..count).map(|_| Ok(PartitionId { topic: TopicId(reader.uuid()?), index: reader.i32()? })).collect()
}

fn write_partition_tags(
    buffer: &mut BytesMut,
    diverging: Option<EpochEndOffset>,
    leader: Option<CurrentLeader>,
    removed_tombstones_end: Option<Offset>,
    cleaned_end: Option<EpochEndOffset>,
    tiers: Option<LeaderTiers>,
) {
    let present = [
        diverging.is_some(),
        leader.is_some(),
        removed_tombstones_end.is_some(),
        cleaned_end.is_some(),
        tiers.is_some(),
    ];
    buffer.unsigned_varint(present.into_iter().map(u32::from).sum());
    if let Some(diverging) = diverging {
        write_epoch_end(buffer, 0, diverging);
    }
    if let Some(leader) = leader {
        leader.write(buffer, 1);
    }
    if let Some(Offset(end)) = removed_tombstones_end {
        buffer.tag(TAG_REMOVED_TOMBSTONES_END, &end.to_be_bytes());
    }
    if let Some(cleaned_end) = cleaned_end {
        write_epoch_end(buffer, TAG_CLEANED_END, cleaned_end);
    }
    if let Some(tiers) = tiers {
        tiers.write(buffer);
    }
}

pub(super) fn write_epoch_end(
    buffer: &mut BytesMut,
    tag: u32,
    EpochEndOffset { epoch, end }: EpochEndOffset,
) {
    let mut bytes = [0; 13];
    let mut into = &mut bytes[..];
    into.put_i32(epoch.0);
    into.put_i64(end.0);
    buffer.tag(tag, &bytes);
}

pub(super) fn read_epoch_end(reader: &mut Reader<'_>) -> Result<Option<EpochEndOffset>, Malformed> {
    let end = EpochEndOffset { epoch: LeaderEpoch(reader.i32()?), end: Offset(reader.i64()?) };
    reader.skip_tags(true)?;
    reader.finish().map_err(|_| Malformed::TagLength)?;
    Ok(Some(end).filter(|end| end.epoch != LeaderEpoch::NONE))
}
