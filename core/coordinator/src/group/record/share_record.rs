//! The records of a share group (KIP-932). Those of the target assignment have the values of consumer groups.

use std::{collections::BTreeSet, sync::Arc};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::PartitionId;
use quorate_protocol::primitives::{Reader, Writer as _};

use super::{
    consumer_group_target_assignment_member::ConsumerGroupTargetAssignmentMember,
    consumer_group_target_assignment_metadata::ConsumerGroupTargetAssignmentMetadata,
    fields::{RecordError, decode_value, encode_keyed, versioned},
    share_group_state_partition_metadata::ShareGroupStatePartitionMetadata,
    topic_partitions::{read_partitions, write_partitions},
};
use crate::{
    Record,
    group::request::{GroupId, MemberId},
};

pub(super) const MEMBER_METADATA: i16 = 10;
const METADATA: i16 = 11;
const TARGET_ASSIGNMENT_METADATA: i16 = 12;
const TARGET_ASSIGNMENT_MEMBER: i16 = 13;
const CURRENT_MEMBER_ASSIGNMENT: i16 = 14;
pub(super) const STATE_PARTITION_METADATA: i16 = 15;

/// The only state of a member, because it has nothing to revoke.
const STABLE: i8 = 0;

/// A record of a share group. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ShareRecord {
    MemberMetadata(MemberId, Option<ShareGroupMemberMetadata>),
    Metadata(Option<ShareGroupMetadata>),
    TargetAssignmentMetadata(Option<ConsumerGroupTargetAssignmentMetadata>),
    TargetAssignmentMember(MemberId, Option<ConsumerGroupTargetAssignmentMember>),
    CurrentMemberAssignment(MemberId, Option<ShareGroupCurrentMemberAssignment>),
    StatePartitionMetadata(Option<ShareGroupStatePartitionMetadata>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareGroupMemberMetadata {
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareGroupMetadata {
    /// The group epoch. It is also the state epoch of the share-partitions that are initialized in it.
    pub epoch: i32,
    /// A hash of the subscribed topics.
    pub metadata_hash: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareGroupCurrentMemberAssignment {
    /// The member epoch: the epoch of the member's target assignment.
    pub epoch: i32,
    /// The epoch before, which the member still uses if the response with the new one was lost.
    pub previous_epoch: i32,
    pub assigned: BTreeSet<PartitionId>,
}

impl ShareRecord {
    pub(in crate::group) fn encode(&self, group: &GroupId) -> Record {
        let (key_type, member, value) = match self {
            Self::MemberMetadata(member, value) => {
                (MEMBER_METADATA, Some(member), value.as_ref().map(ShareGroupMemberMetadata::encode))
            }
            Self::Metadata(value) => (METADATA, None, value.as_ref().map(ShareGroupMetadata::encode)),
            Self::TargetAssignmentMetadata(value) => {
                let value = value.as_ref().map(ConsumerGroupTargetAssignmentMetadata::encode);
                (TARGET_ASSIGNMENT_METADATA, None, value)
            }
            Self::TargetAssignmentMember(member, value) => {
                let value = value.as_ref().map(ConsumerGroupTargetAssignmentMember::encode);
                (TARGET_ASSIGNMENT_MEMBER, Some(member), value)
            }
            Self::CurrentMemberAssignment(member, value) => {
                let value = value.as_ref().map(ShareGroupCurrentMemberAssignment::encode);
                (CURRENT_MEMBER_ASSIGNMENT, Some(member), value)
            }
            Self::StatePartitionMetadata(value) => {
                (STATE_PARTITION_METADATA, None, value.as_ref().map(ShareGroupStatePartitionMetadata::encode))
            }
        };
        encode_keyed(key_type, group, member.map(|member| &**member), value)
    }

    /// Decodes a record with the part of its key that follows the group.
    pub(super) fn decode(
        key_type: i16,
        mut key: Reader<'_>,
        value: Option<&Bytes>,
    ) -> Result<Self, RecordError> {
        let mut member = || key.string(false).map(MemberId::from);
        Ok(match key_type {
            MEMBER_METADATA => Self::MemberMetadata(
                member()?,
                decode_value(value, key_type, ShareGroupMemberMetadata::decode)?,
            ),
            METADATA => Self::Metadata(decode_value(value, key_type, ShareGroupMetadata::decode)?),
            TARGET_ASSIGNMENT_METADATA => {
                let value = decode_value(value, key_type, ConsumerGroupTargetAssignmentMetadata::decode)?;
                Self::TargetAssignmentMetadata(value)
            }
            TARGET_ASSIGNMENT_MEMBER => {
                let value = decode_value(value, key_type, ConsumerGroupTargetAssignmentMember::decode)?;
                Self::TargetAssignmentMember(member()?, value)
            }
            CURRENT_MEMBER_ASSIGNMENT => {
                let value = decode_value(value, key_type, ShareGroupCurrentMemberAssignment::decode)?;
                Self::CurrentMemberAssignment(member()?, value)
            }
            STATE_PARTITION_METADATA => {
                let value = decode_value(value, key_type, ShareGroupStatePartitionMetadata::decode)?;
                Self::StatePartitionMetadata(value)
            }
            other => return Err(RecordError::KeyType(other)),
        })
    }
}

impl ShareGroupMemberMetadata {
    fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.nullable_string(true, self.rack.as_deref());
        buffer.nullable_string(true, Some(&self.client_id));
        buffer.nullable_string(true, Some(&self.client_host));
        buffer.count(true, Some(self.topics.len()));
        self.topics.iter().for_each(|topic| buffer.nullable_string(true, Some(topic)));
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut member = Self {
            rack: reader.nullable_string(true)?.map(Arc::from),
            client_id: reader.string(true)?.into(),
            client_host: reader.string(true)?.into(),
            topics: BTreeSet::new(),
        };
        for _ in 0..reader.count(true, 1)? {
            member.topics.insert(reader.string(true)?.into());
        }
        reader.skip_tags(true)?;
        Ok(member)
    }
}

impl ShareGroupMetadata {
    fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.put_i32(self.epoch);
        buffer.put_i64(self.metadata_hash);
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let group = Self { epoch: reader.i32()?, metadata_hash: reader.i64()? };
        reader.skip_tags(true)?;
        Ok(group)
    }
}

impl ShareGroupCurrentMemberAssignment {
    fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.put_i32(self.epoch);
        buffer.put_i32(self.previous_epoch);
        buffer.put_i8(STABLE);
        write_partitions(&mut buffer, &self.assigned);
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let (epoch, previous_epoch, _state) = (reader.i32()?, reader.i32()?, reader.i8()?);
        let assigned = read_partitions(&mut reader)?;
        reader.skip_tags(true)?;
        Ok(Self { epoch, previous_epoch, assigned })
    }
}
