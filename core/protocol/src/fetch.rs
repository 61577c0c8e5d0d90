//! Fetch requests, versions 4 to 18. They have an own codec for speed, and for tagged fields between replicas.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::{BrokerEpoch, DirectoryId, LeaderEpoch, NodeId, Offset};

use super::{
    bodies::StrBytes,
    fetch_response::{EpochEndOffset, TAG_CLEANED_END, read_epoch_end, write_epoch_end},
    primitives::{Malformed, Reader, Writer as _},
    topics::{TopicArrays, TopicFormat, TopicRef, read_string},
};

/// The first flexible version: compact lengths and tagged fields.
pub(super) const FLEXIBLE: i16 = 12;
/// The first version with topic ids (KIP-516).
pub(super) const TOPIC_IDS: i16 = 13;
/// The first version whose replica state is a tagged field (KIP-903).
const REPLICA_STATE: i16 = 15;

/// Quorate's tag in a follower's partition: its synced end.
const TAG_SYNCED_END: u32 = 10_000;

/// Quorate's tag in a partition, without a value: see [`FetchPartition::is_disk_full`].
const TAG_DISK_FULL: u32 = 10_002;

/// Quorate's tag in a partition, without a value: see [`FetchPartition::is_throttled`].
const TAG_THROTTLED: u32 = 10_003;

/// Quorate's tag in a follower's partition: see [`FetchPartition::committed_end`].
const TAG_COMMITTED_END: u32 = 10_004;

/// Quorate's tag in a follower's partition: see [`FetchPartition::local_start`].
const TAG_LOCAL_START: u32 = 10_005;

/// Quorate's tag in a follower's partition, without a value: see [`FetchPartition::counts_only_synced`].
const TAG_ONLY_SYNCED: u32 = 10_006;

/// The [`FetchPartition::directory`] that stands for [`TAG_ONLY_SYNCED`]. No log directory has this id, and it is not sent.
const ONLY_SYNCED: DirectoryId = DirectoryId(uuid::Uuid::max());

/// Quorate's tag in a follower's request: the number of responses in flight.
const TAG_IN_FLIGHT: u32 = 10_000;

/// The encoding of topics in requests and responses.
pub(super) fn topic_format(version: i16) -> TopicFormat {
    TopicFormat { flexible: version >= FLEXIBLE, ids: version >= TOPIC_IDS }
}

/// The schema default of a replica without a high watermark (KIP-1166).
const NO_HIGH_WATERMARK: i64 = i64::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchRequest {
    /// The cluster id that the client expects.
    pub cluster_id: Option<StrBytes>,
    /// The follower's broker id; -1 for a consumer.
    pub replica: NodeId,
    /// The follower's broker epoch (version 15); -1 if it is missing.
    pub replica_epoch: BrokerEpoch,
    /// The maximum time to wait for `min_bytes`, in ms.
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    /// The maximum response size. The first batch may exceed it.
    pub max_bytes: i32,
    /// 0 (read_uncommitted) reads up to the high watermark, 1 (read_committed) up to the last stable offset.
    pub isolation: i8,
    /// The fetch session (KIP-227); 0 without a session, or to create one.
    pub session_id: i32,
    /// The request's number in the session; -1 without a session, 0 to create one.
    pub session_epoch: i32,
    /// The partitions to fetch. In an incremental fetch only the changed ones.
    pub partitions: Vec<FetchPartition>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<(TopicRef, i32)>,
    /// The consumer's rack (KIP-392).
    pub rack: StrBytes,
    /// The number of earlier requests in the session whose responses the follower had not received.
    pub in_flight: Option<i32>,
}

impl Default for FetchRequest {
    /// A consumer's request without a session.
    fn default() -> Self {
        Self {
            cluster_id: None,
            replica: NodeId::NONE,
            replica_epoch: BrokerEpoch::NONE,
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: i32::MAX,
            isolation: 0,
            session_id: 0,
            session_epoch: -1,
            partitions: Vec::new(),
            forgotten: Vec::new(),
            rack: StrBytes::new(),
            in_flight: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPartition {
    pub topic: TopicRef,
    pub index: i32,
    /// The leader epoch known to the client; -1 for none (KIP-320).
    pub leader_epoch: LeaderEpoch,
    /// The first offset to fetch.
    pub offset: Offset,
    /// The leader epoch of the client's last record (KIP-595); -1 for none.
    pub last_epoch: LeaderEpoch,
    /// The follower's log start offset; -1 for a consumer.
    pub log_start: Offset,
    /// The maximum size of the records. The first batch may exceed it.
    pub max_bytes: i32,
    /// The follower's log directory (KIP-853); zero if it is missing.
    pub directory: DirectoryId,
    /// The follower's high watermark (KIP-1166).
    pub high_watermark: Option<Offset>,
    /// The follower's synced end.
    pub synced_end: Option<Offset>,
    /// The cleaned end of a follower that copies a compacted log.
    pub cleaned_end: Option<EpochEndOffset>,
    /// The follower has dropped records, because its disk is full.
    pub is_disk_full: bool,
    /// The follower has exceeded its replication quota, or its disk is full: it gets records only if the high watermark
    /// waits for it.
    pub is_throttled: bool,
    /// The end of the records that the follower does not truncate.
    pub committed_end: Option<EpochEndOffset>,
    /// The local log start offset of a follower whose topic is tiered.
    pub local_start: Option<Offset>,
}

impl FetchPartition {
    /// A consumer's fetch from `offset` on.
    #[must_use]
    pub fn new(topic: TopicRef, index: i32, offset: Offset, max_bytes: i32) -> Self {
        Self {
            topic,
            index,
            leader_epoch: LeaderEpoch::NONE,
            offset,
            last_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
            max_bytes,
            directory: DirectoryId::default(),
            high_watermark: None,
            synced_end: None,
            cleaned_end: None,
            is_disk_full: false,
            is_throttled: false,
            committed_end: None,
            local_start: None,
        }
    }

    /// Returns whether the follower's topic is `synced` in its own metadata, so that its later records are not acknowledged.
    #[must_use]
    pub fn counts_only_synced(&self) -> bool {
        self.directory == ONLY_SYNCED
    }

    /// Sets [`FetchPartition::counts_only_synced`].
    #[must_use]
    pub fn counting_only_synced(self, is_set: bool) -> Self {
        Self { directory: if is_set { ONLY_SYNCED } else { self.directory }, ..self }
    }
}

impl FetchRequest {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let mut request = Self::default();
        if version < REPLICA_STATE {
            request.replica = NodeId(reader.i32()?);
        }
        request.max_wait_ms = reader.i32()?;
        request.min_bytes = reader.i32()?;
        request.max_bytes = reader.i32()?;
        request.isolation = reader.i8()?;
        if version >= 7 {
            request.session_id = reader.i32()?;
            request.session_epoch = reader.i32()?;
        }
        let mut topics = TopicArrays::new(body, topic_format(version));
        topics.read(&mut reader, 16, |topic, reader| {
            request.partitions.push(read_partition(topic.clone(), reader, version)?);
            Ok(())
        })?;
        if version >= 7 {
            topics.read(&mut reader, 4, |topic, reader| {
                request.forgotten.push((topic.clone(), reader.i32()?));
                Ok(())
            })?;
        }
        if version >= 11 {
            request.rack = read_string(body, reader.string(flexible)?)?;
        }
        reader.tags(flexible, |tag, mut value| {
            match tag {
                0 => {
                    let id = value.nullable_string(true)?;
                    request.cluster_id = id.map(|id| read_string(body, id)).transpose()?;
                }
                1 if version >= REPLICA_STATE => {
                    request.replica = NodeId(value.i32()?);
                    request.replica_epoch = BrokerEpoch(value.i64()?);
                    value.skip_tags(true)?;
                }
                TAG_IN_FLIGHT => request.in_flight = Some(value.i32()?),
                _ => return Ok(()),
            }
            value.finish().map_err(|_| Malformed::TagLength)
        })?;
        Ok(request)
    }

    /// Encodes the body. Consecutive partitions of a topic are grouped. Topics need the name or id that `version` uses;
    /// fields that it lacks are omitted.
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        if version < REPLICA_STATE {
            buffer.put_i32(self.replica.0);
        }
        buffer.put_i32(self.max_wait_ms);
        buffer.put_i32(self.min_bytes);
        buffer.put_i32(self.max_bytes);
        buffer.put_i8(self.isolation);
        if version >= 7 {
            buffer.put_i32(self.session_id);
            buffer.put_i32(self.session_epoch);
        }
        let topics = topic_format(version);
        let write =
            |buffer: &mut BytesMut, partition: &FetchPartition| write_partition(buffer, partition, version);
        topics.write_partitions(buffer, &self.partitions, |partition| &partition.topic, write);
        if version >= 7 {
            let write = |buffer: &mut BytesMut, (_, index): &(TopicRef, i32)| buffer.put_i32(*index);
            topics.write_partitions(buffer, &self.forgotten, |(topic, _)| topic, write);
        }
        if version >= 11 {
            buffer.nullable_string(flexible, Some(&self.rack));
        }
        if flexible {
            self.write_tags(buffer, version);
        }
    }

    fn write_tags(&self, buffer: &mut BytesMut, version: i16) {
        let replica = version >= REPLICA_STATE && self.replica != NodeId::NONE;
        let present = [self.cluster_id.is_some(), replica, self.in_flight.is_some()];
        buffer.unsigned_varint(present.iter().map(|present| u32::from(*present)).sum());
        if let Some(id) = &self.cluster_id {
            let mut value = BytesMut::new();
            value.nullable_string(true, Some(id));
            buffer.tag(0, &value);
        }
        if replica {
            let mut value = BytesMut::new();
            value.put_i32(self.replica.0);
            value.put_i64(self.replica_epoch.0);
            value.put_u8(0);
            buffer.tag(1, &value);
        }
        if let Some(count) = self.in_flight {
            buffer.tag(TAG_IN_FLIGHT, &count.to_be_bytes());
        }
    }
}

fn read_partition(
    topic: TopicRef,
    reader: &mut Reader<'_>,
    version: i16,
) -> Result<FetchPartition, Malformed> {
    let mut partition = FetchPartition::new(topic, reader.i32()?, Offset(0), 0);
    if version >= 9 {
        // Any negative epoch means none, as in Kafka.
        partition.leader_epoch = LeaderEpoch(reader.i32()?.max(-1));
    }
    partition.offset = Offset(reader.i64()?);
    if version >= 12 {
        partition.last_epoch = LeaderEpoch(reader.i32()?);
    }
    if version >= 5 {
        partition.log_start = Offset(reader.i64()?);
    }
    partition.max_bytes = reader.i32()?;
    reader.tags(version >= FLEXIBLE, |tag, mut value| {
        match tag {
            0 if version >= 17 => partition.directory = DirectoryId(value.uuid()?),
            1 if version >= 18 => {
                partition.high_watermark =
                    Some(value.i64()?).filter(|hw| *hw != NO_HIGH_WATERMARK).map(Offset);
            }
            TAG_CLEANED_END => partition.cleaned_end = read_epoch_end(&mut value)?,
            TAG_COMMITTED_END => partition.committed_end = read_epoch_end(&mut value)?,
            TAG_LOCAL_START => partition.local_start = Some(Offset(value.i64()?)),
            TAG_ONLY_SYNCED => partition.directory = ONLY_SYNCED,
            TAG_DISK_FULL => partition.is_disk_full = true,
            TAG_THROTTLED => partition.is_throttled = true,
            TAG_SYNCED_END => partition.synced_end = Some(Offset(value.i64()?)),
            _ => return Ok(()),
        }
        value.finish().map_err(|_| Malformed::TagLength)
    })?;
    Ok(partition)
}

fn write_partition(buffer: &mut BytesMut, partition: &FetchPartition, version: i16) {
    buffer.put_i32(partition.index);
    if version >= 9 {
        buffer.put_i32(partition.leader_epoch.0);
    }
    buffer.put_i64(partition.offset.0);
    if version >= 12 {
        buffer.put_i32(partition.last_epoch.0);
    }
    if version >= 5 {
        buffer.put_i64(partition.log_start.0);
    }
    buffer.put_i32(partition.max_bytes);
    if version < FLEXIBLE {
        return;
    }
    let directory = (version >= 17 && !partition.directory.0.is_nil() && !partition.counts_only_synced())
        .then_some(partition.directory);
    let high_watermark = partition.high_watermark.filter(|_| version >= 18);
    let synced_end = partition.synced_end;
    let present = [
        directory.is_some(),
        high_watermark.is_some(),
        synced_end.is_some(),
        partition.cleaned_end.is_some(),
        partition.is_disk_full,
        partition.is_throttled,
        partition.committed_end.is_some(),
        partition.local_start.is_some(),
        partition.counts_only_synced(),
    ];
    buffer.unsigned_varint(present.iter().map(|present| u32::from(*present)).sum());
    if let Some(directory) = directory {
        buffer.tag(0, directory.0.as_bytes());
    }
    if let Some(Offset(offset)) = high_watermark {
        buffer.tag(1, &offset.to_be_bytes());
    }
    if let Some(Offset(offset)) = synced_end {
        buffer.tag(TAG_SYNCED_END, &offset.to_be_bytes());
    }
    if let Some(cleaned_end) = partition.cleaned_end {
        write_epoch_end(buffer, TAG_CLEANED_END, cleaned_end);
    }
    if partition.is_disk_full {
        buffer.tag(TAG_DISK_FULL, &[]);
    }
    if partition.is_throttled {
        buffer.tag(TAG_THROTTLED, &[]);
    }
    if let Some(committed_end) = partition.committed_end {
        write_epoch_end(buffer, TAG_COMMITTED_END, committed_end);
    }
    if let Some(Offset(offset)) = partition.local_start {
        buffer.tag(TAG_LOCAL_START, &offset.to_be_bytes());
    }
    if partition.counts_only_synced() {
        buffer.tag(TAG_ONLY_SYNCED, &[]);
    }
}
#[cfg(test)]
#[path = "fetch_test.rs"]
mod tests;
