//! The records of `__consumer_offsets`, in Kafka's formats.
//!
//! A key is a type (INT16) with its fields, never in the flexible encoding. A value is a version (INT16) with its fields.

mod consumer_group_current_member_assignment;
mod consumer_group_member_metadata;
mod consumer_group_metadata;
mod consumer_group_regular_expression;
mod consumer_group_target_assignment_member;
mod consumer_group_target_assignment_metadata;
mod consumer_record;
#[cfg(test)]
mod consumer_record_test;
pub(super) mod fields;
mod group_metadata;
mod offset_commit;
#[cfg(test)]
mod record_test;
mod share_group_state_partition_metadata;
mod share_record;
#[cfg(test)]
mod share_record_test;
pub(super) mod streams;
mod topic_partitions;

use bytes::{BufMut as _, BytesMut};
pub(super) use consumer_group_current_member_assignment::{
    ConsumerGroupCurrentMemberAssignment, MemberState,
};
pub(super) use consumer_group_member_metadata::{ClassicMemberMetadata, ConsumerGroupMemberMetadata};
pub(super) use consumer_group_metadata::ConsumerGroupMetadata;
pub(super) use consumer_group_regular_expression::ConsumerGroupRegularExpression;
pub(super) use consumer_group_target_assignment_member::ConsumerGroupTargetAssignmentMember;
pub(super) use consumer_group_target_assignment_metadata::ConsumerGroupTargetAssignmentMetadata;
pub(super) use consumer_record::ConsumerRecord;
pub(super) use group_metadata::{GroupMetadata, GroupMetadataMember};
pub(super) use offset_commit::{OffsetCommitKey, OffsetCommitValue};
use quorate_protocol::primitives::Reader;
pub(super) use share_group_state_partition_metadata::{ShareGroupStatePartitionMetadata, SharedTopic};
pub(super) use share_record::{
    ShareGroupCurrentMemberAssignment, ShareGroupMemberMetadata, ShareGroupMetadata, ShareRecord,
};

use self::{
    fields::{RecordError, write_text},
    streams::StreamsRecord,
};
use crate::Record;

/// The key's type of an offset commit. Kafka before 0.9 wrote 0 with the same fields.
const OFFSET_COMMIT: i16 = 1;
const OFFSET_COMMIT_BEFORE_0_9: i16 = 0;
const GROUP_METADATA: i16 = 2;

/// A record of a known type. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum GroupRecord {
    OffsetCommit(OffsetCommitKey, Option<OffsetCommitValue>),
    /// The state of a classic group, by its id.
    GroupMetadata(std::sync::Arc<str>, Option<GroupMetadata>),
    /// A part of a consumer group, by the group's id.
    Consumer(std::sync::Arc<str>, ConsumerRecord),
    /// A part of a share group.
    Share(std::sync::Arc<str>, ShareRecord),
    /// A part of a streams group.
    Streams(std::sync::Arc<str>, StreamsRecord),
}

impl GroupRecord {
    pub(crate) fn group(&self) -> &std::sync::Arc<str> {
        match self {
            Self::OffsetCommit(key, _) => &key.group,
            Self::GroupMetadata(group, _)
            | Self::Consumer(group, _)
            | Self::Share(group, _)
            | Self::Streams(group, _) => group,
        }
    }

    /// Encodes the record.
    #[must_use]
    pub(crate) fn encode(&self) -> Record {
        let mut key = BytesMut::new();
        let value = match self {
            Self::OffsetCommit(fields, value) => {
                key.put_i16(OFFSET_COMMIT);
                fields.encode(&mut key);
                value.as_ref().map(OffsetCommitValue::encode)
            }
            Self::GroupMetadata(group, value) => {
                key.put_i16(GROUP_METADATA);
                write_text(&mut key, group);
                value.as_ref().map(GroupMetadata::encode)
            }
            Self::Consumer(group, record) => return record.encode(group),
            Self::Share(group, record) => return record.encode(group),
            Self::Streams(group, record) => return record.encode(group),
        };
        Record { key: key.freeze(), value }
    }

    /// Decodes a record. Byte arrays of the value are copied.
    ///
    /// # Errors
    /// [`RecordError`]. The caller skips the record.
    pub(crate) fn decode(record: &Record) -> Result<Self, RecordError> {
        let mut key = Reader::new(&record.key);
        let key_type = key.i16()?;
        let value = record.value.as_ref();
        match key_type {
            OFFSET_COMMIT | OFFSET_COMMIT_BEFORE_0_9 => {
                let value = value.map(|value| OffsetCommitValue::decode(value, key_type));
                Ok(Self::OffsetCommit(OffsetCommitKey::decode(key)?, value.transpose()?))
            }
            GROUP_METADATA => {
                let group = key.string(false)?.into();
                let value = value.map(|value| GroupMetadata::decode(value, key_type));
                Ok(Self::GroupMetadata(group, value.transpose()?))
            }
            share_record::MEMBER_METADATA..=share_record::STATE_PARTITION_METADATA => {
                let group = key.string(false)?.into();
                Ok(Self::Share(group, ShareRecord::decode(key_type, key, value)?))
            }
            17 | 19..=23 => {
                let streams = StreamsRecord::decode(key_type, key, value)?;
                let (group, record) = streams.ok_or(RecordError::KeyType(key_type))?;
                Ok(Self::Streams(group, record))
            }
            other => {
                let consumer = ConsumerRecord::decode(other, key, value)?;
                let (group, record) = consumer.ok_or(RecordError::KeyType(other))?;
                Ok(Self::Consumer(group, record))
            }
        }
    }
}
