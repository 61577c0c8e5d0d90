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
mod group_metadata;
mod offset_commit;
#[cfg(test)]
mod record_test;
mod topic_partitions;

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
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
use quorate_protocol::primitives::{Malformed, Reader};
use thiserror::Error;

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
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(super) enum RecordError {
    /// Written by a newer release, or for a feature that this release does not have.
    #[error("unknown key type {0}")]
    KeyType(i16),
    #[error("unknown version {version} of the value for key type {key_type}")]
    ValueVersion { key_type: i16, version: i16 },
    #[error("the record is malformed: {0}")]
    Malformed(#[from] Malformed),
}

impl GroupRecord {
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
            other => {
                let consumer = ConsumerRecord::decode(other, key, value)?;
                let (group, record) = consumer.ok_or(RecordError::KeyType(other))?;
                Ok(Self::Consumer(group, record))
            }
        }
    }
}

/// Appends a STRING. Ids and names in requests are not longer than its maximum.
fn write_text(buffer: &mut BytesMut, text: &str) {
    use quorate_protocol::primitives::Writer as _;
    buffer.nullable_string(false, Some(text));
}

/// Splits the version off a value and checks it.
fn versioned(value: &Bytes, key_type: i16, version_max: i16) -> Result<(i16, Reader<'_>), RecordError> {
    let version = value.get(..2).ok_or(Malformed::Truncated)?.get_i16();
    if !(0..=version_max).contains(&version) {
        return Err(RecordError::ValueVersion { key_type, version });
    }
    Ok((version, Reader::new(value.get(2..).unwrap_or_default())))
}

fn milliseconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

fn duration(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}
