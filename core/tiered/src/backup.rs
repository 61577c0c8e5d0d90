//! The objects below `backup/`, from which a cluster is restored: its metadata, the offsets of its groups, and small compacted topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use prost::Message;
use quorate_consensus::ids::{LeaderEpoch, PartitionId, TopicId};
use uuid::Uuid;

use crate::envelope::{self, FormatError, Kind};

const METADATA: Kind = *b"QUORIMAG";
const OFFSETS: Kind = *b"QUOROFFS";
const PARTITION: Kind = *b"QUORPART";

/// The size of the largest object: that of a backup's file, or some million offsets of one shard.
pub const BYTES_MAX: u64 = 256 << 20;

/// The object `backup/metadata`.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MetadataBackup {
    /// The recoveries and restores in the history of the cluster.
    #[prost(uint64, tag = "1")]
    pub losses: u64,
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The controller epoch of the writer.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// The index of the image.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// The number of SCRAM users, delegation tokens and secret configs that the image lacks.
    #[prost(uint64, tag = "5")]
    pub omitted_credentials: u64,
    /// A file as `quorate consensus backup` writes it.
    #[prost(bytes = "bytes", tag = "6")]
    pub file: Bytes,
}

/// The object `backup/topics/<topic id>/<partition>`.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PartitionBackup {
    /// As [`MetadataBackup::losses`].
    #[prost(uint64, tag = "1")]
    pub losses: u64,
    /// Of the writer.
    #[prost(int32, tag = "2")]
    pub leader_epoch: i32,
    /// The time of the upload, in ms since the Unix epoch.
    #[prost(int64, tag = "3")]
    pub created_ms: i64,
    /// The offset after the last batch.
    #[prost(int64, tag = "4")]
    pub end: i64,
    /// All batches below the high watermark.
    #[prost(bytes = "bytes", tag = "5")]
    pub batches: Bytes,
    #[prost(int64, tag = "6")]
    pub log_start: i64,
}

/// The object `backup/offsets/<shard>`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetsBackup {
    pub writer: OffsetsWriter,
    /// The time of the upload, in ms since the Unix epoch.
    pub created_ms: i64,
    /// The restores whose offsets the shard has imported.
    pub restores: BTreeSet<Uuid>,
    pub offsets: BTreeMap<OffsetKey, BackedUpOffset>,
}

/// The leadership of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetsWriter {
    /// As [`MetadataBackup::losses`].
    pub losses: u64,
    /// The id of `__consumer_offsets`. Leader epochs begin again if the topic is created again.
    pub topic: TopicId,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct OffsetKey {
    pub topic: TopicId,
    pub group: Arc<str>,
    /// The offset is the start offset of a share-partition.
    pub is_share: bool,
    pub partition: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackedUpOffset {
    pub offset: i64,
    /// -1 if it is unknown.
    pub leader_epoch: i32,
    pub metadata: Box<str>,
    /// The shard has lost its log since the commit, so only the backup has the offset.
    pub is_lost: bool,
}

#[derive(Message)]
struct StoredOffsets {
    #[prost(uint64, tag = "1")]
    losses: u64,
    #[prost(bytes = "vec", tag = "2")]
    topic: Vec<u8>,
    #[prost(int32, tag = "3")]
    leader_epoch: i32,
    #[prost(int64, tag = "4")]
    created_ms: i64,
    #[prost(bytes = "vec", repeated, tag = "5")]
    restores: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "6")]
    groups: Vec<StoredGroup>,
}

/// The offsets of a group in one topic.
#[derive(Message)]
struct StoredGroup {
    #[prost(bytes = "vec", tag = "1")]
    topic: Vec<u8>,
    #[prost(string, tag = "2")]
    group: String,
    #[prost(bool, tag = "3")]
    is_share: bool,
    #[prost(message, repeated, tag = "4")]
    partitions: Vec<StoredPartition>,
}

#[derive(Message)]
struct StoredPartition {
    #[prost(int32, tag = "1")]
    index: i32,
    #[prost(sint64, tag = "2")]
    offset: i64,
    #[prost(sint32, tag = "3")]
    leader_epoch: i32,
    #[prost(string, tag = "4")]
    metadata: String,
    #[prost(bool, tag = "5")]
    is_lost: bool,
}

impl MetadataBackup {
    /// Returns whether this backup is of a later history, controller or image than `other`, which must not replace it.
    #[must_use]
    pub fn supersedes(&self, other: &Self) -> bool {
        let position = |one: &Self| (one.losses, one.generation, one.epoch, one.index);
        position(self) > position(other)
    }

    #[must_use]
    pub fn to_object(&self) -> Bytes {
        envelope::encode(METADATA, self)
    }

    /// Reverses [`MetadataBackup::to_object`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn decode(object: &[u8]) -> Result<Self, FormatError> {
        envelope::decode(METADATA, object)
    }
}

impl PartitionBackup {
    /// The size of the largest log that is backed up. Each upload has the whole log.
    pub const LOG_BYTES_MAX: u64 = 64 << 20;

    #[must_use]
    pub fn to_object(&self) -> Bytes {
        envelope::encode(PARTITION, self)
    }

    /// Reverses [`PartitionBackup::to_object`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn from_object(object: &[u8]) -> Result<Self, FormatError> {
        envelope::decode(PARTITION, object)
    }
}

impl OffsetsBackup {
    #[must_use]
    pub fn to_object(&self) -> Bytes {
        let mut groups: Vec<StoredGroup> = Vec::new();
        let mut last = None;
        for (key, value) in &self.offsets {
            let OffsetKey { topic, ref group, is_share, partition: index } = *key;
            if last.replace((topic, group, is_share)) != Some((topic, group, is_share)) {
                let (topic, group) = (topic.0.into(), group.to_string());
                groups.push(StoredGroup { topic, group, is_share, partitions: Vec::new() });
            }
            if let Some(group) = groups.last_mut() {
                let (offset, leader_epoch, metadata) =
                    (value.offset, value.leader_epoch, value.metadata.to_string());
                group.partitions.push(StoredPartition {
                    index,
                    offset,
                    leader_epoch,
                    metadata,
                    is_lost: value.is_lost,
                });
            }
        }
        let stored = StoredOffsets {
            losses: self.writer.losses,
            topic: self.writer.topic.0.into(),
            leader_epoch: self.writer.leader_epoch.0,
            created_ms: self.created_ms,
            restores: self.restores.iter().map(|id| id.as_bytes().to_vec()).collect(),
            groups,
        };
        envelope::encode(OFFSETS, &stored)
    }

    /// Reverses [`OffsetsBackup::to_object`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn decode(object: &[u8]) -> Result<Self, FormatError> {
        let stored: StoredOffsets = envelope::decode(OFFSETS, object)?;
        let id = |bytes: &[u8]| {
            Uuid::from_slice(bytes).map_err(|_| FormatError::Invalid("an id has not 16 bytes"))
        };
        let mut offsets = BTreeMap::new();
        for StoredGroup { topic, group, is_share, partitions } in stored.groups {
            let (topic, group) = (TopicId(id(&topic)?), Arc::<str>::from(group));
            for StoredPartition { index, offset, leader_epoch, metadata, is_lost } in partitions {
                let key = OffsetKey { topic, group: group.clone(), is_share, partition: index };
                offsets
                    .insert(key, BackedUpOffset { offset, leader_epoch, metadata: metadata.into(), is_lost });
            }
        }
        Ok(Self {
            writer: OffsetsWriter::new(
                stored.losses,
                TopicId(id(&stored.topic)?),
                LeaderEpoch(stored.leader_epoch),
            ),
            created_ms: stored.created_ms,
            restores: stored.restores.iter().map(|bytes| id(bytes)).collect::<Result<_, _>>()?,
            offsets,
        })
    }
}

impl OffsetsWriter {
    #[must_use]
    pub fn new(losses: u64, topic: TopicId, leader_epoch: LeaderEpoch) -> Self {
        Self { losses, topic, leader_epoch }
    }

    /// Returns whether this leadership has begun after `other`, which must not replace its object.
    #[must_use]
    pub fn supersedes(&self, other: &Self) -> bool {
        self.losses > other.losses
            || ((self.losses, self.topic) == (other.losses, other.topic)
                && self.leader_epoch > other.leader_epoch)
    }
}

impl OffsetKey {
    #[must_use]
    pub fn new(group: Arc<str>, partition: PartitionId, is_share: bool) -> Self {
        Self { topic: partition.topic, group, is_share, partition: partition.index }
    }

    #[must_use]
    pub fn partition_id(&self) -> PartitionId {
        PartitionId { topic: self.topic, index: self.partition }
    }
}

impl BackedUpOffset {
    #[must_use]
    pub fn new(offset: i64, leader_epoch: i32, metadata: Box<str>) -> Self {
        Self { offset, leader_epoch, metadata, is_lost: false }
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    fn topic(number: u8) -> TopicId {
        TopicId(Uuid::from_bytes([number; 16]))
    }

    fn framed(parts: &[&[u8]]) -> Vec<u8> {
        let object = parts.concat();
        [object.as_slice(), &envelope::crc32c(&object).to_be_bytes()].concat()
    }

    #[test]
    fn the_bytes_of_the_first_formats_stay_readable() {
        let file = Bytes::from_static(b"file");
        let metadata =
            MetadataBackup { losses: 1, generation: 2, epoch: 3, index: 4, omitted_credentials: 5, file };
        let golden = framed(&[b"QUORIMAG\0\0\0\x01\x08\x01\x10\x02\x18\x03\x20\x04\x28\x05\x32\x04file"]);
        assert_eq!((MetadataBackup::decode(&golden), metadata.to_object()), (Ok(metadata), golden.into()));

        let key = OffsetKey::new("g".into(), PartitionId { topic: topic(3), index: 6 }, true);
        let offsets = OffsetsBackup {
            writer: OffsetsWriter::new(1, topic(1), LeaderEpoch(2)),
            created_ms: 9,
            restores: [topic(2).0].into(),
            offsets: [(key, BackedUpOffset::new(7, -1, "m".into()))].into(),
        };
        let golden = framed(&[
            b"QUOROFFS\0\0\0\x01\x08\x01\x12\x10",
            &[1; 16],
            b"\x18\x02\x20\x09\x2a\x10",
            &[2; 16],
            b"\x32\x22\x0a\x10",
            &[3; 16],
            b"\x12\x01g\x18\x01\x22\x09\x08\x06\x10\x0e\x18\x01\x22\x01m",
        ]);
        assert_eq!((OffsetsBackup::decode(&golden), offsets.to_object()), (Ok(offsets), golden.into()));
    }

    #[test]
    fn offsets_are_read_back_and_changed_content_never_panics() {
        let rng = Rng::seeded(1);
        let small = || u8::try_from(rng.below(3)).unwrap();
        for count in 0..200 {
            let offsets = (0..count % 20).map(|_| {
                let partition = PartitionId { topic: topic(small()), index: small().into() };
                let key = OffsetKey::new("g".repeat(small().into()).into(), partition, small() == 0);
                let offset = i64::from_be_bytes(rng.bytes());
                (key, BackedUpOffset::new(offset, i32::from(small()) - 1, "é".repeat(small().into()).into()))
            });
            let backup = OffsetsBackup { offsets: offsets.collect(), ..OffsetsBackup::default() };
            let object = backup.to_object();
            assert_eq!(OffsetsBackup::decode(&object), Ok(backup));
            let mut changed = object[..object.len() - 4].to_vec();
            let at = 12 + usize::try_from(rng.below(changed.len() as u64 - 12)).unwrap();
            changed[at] ^= 1 << rng.below(8);
            if let Ok(read) = OffsetsBackup::decode(&framed(&[&changed])) {
                assert_eq!(OffsetsBackup::decode(&read.to_object()), Ok(read));
            }
        }
    }

    #[test]
    fn a_restore_supersedes_every_epoch_and_index_of_the_lost_cluster() {
        let positions = [(0, 1, 5, 90), (0, 1, 5, 91), (0, 1, 6, 10), (0, 3, 1, 1), (1, 2, 1, 1)];
        let backups = positions.map(|(losses, generation, epoch, index)| MetadataBackup {
            losses,
            generation,
            epoch,
            index,
            ..MetadataBackup::default()
        });
        let writers = [(0, 7), (0, 8), (1, 0), (1, 1), (2, 0)]
            .map(|(losses, epoch)| OffsetsWriter::new(losses, topic(1), LeaderEpoch(epoch)));
        for (one, other) in (0..5).flat_map(|one| (0..5).map(move |other| (one, other))) {
            assert_eq!(backups[one].supersedes(&backups[other]), one > other);
            assert_eq!(writers[one].supersedes(&writers[other]), one > other);
        }
        assert!(!writers[1].supersedes(&OffsetsWriter::new(0, topic(2), LeaderEpoch(0))));
    }
}
