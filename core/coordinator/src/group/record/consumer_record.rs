//! The records of a consumer group (KIP-848). A group consists of several records, and each member of three.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::primitives::Reader;

use super::{
    consumer_group_current_member_assignment::ConsumerGroupCurrentMemberAssignment,
    consumer_group_member_metadata::ConsumerGroupMemberMetadata,
    consumer_group_metadata::ConsumerGroupMetadata,
    consumer_group_regular_expression::ConsumerGroupRegularExpression,
    consumer_group_target_assignment_member::ConsumerGroupTargetAssignmentMember,
    consumer_group_target_assignment_metadata::ConsumerGroupTargetAssignmentMetadata,
    fields::{RecordError, decode_value, encode_keyed},
};
use crate::{
    Record,
    group::request::{GroupId, MemberId},
};

const METADATA: i16 = 3;
const MEMBER_METADATA: i16 = 5;
const TARGET_ASSIGNMENT_METADATA: i16 = 6;
const TARGET_ASSIGNMENT_MEMBER: i16 = 7;
const CURRENT_MEMBER_ASSIGNMENT: i16 = 8;
const REGULAR_EXPRESSION: i16 = 16;

/// A record of a consumer group. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ConsumerRecord {
    Metadata(Option<ConsumerGroupMetadata>),
    MemberMetadata(MemberId, Option<ConsumerGroupMemberMetadata>),
    TargetAssignmentMetadata(Option<ConsumerGroupTargetAssignmentMetadata>),
    TargetAssignmentMember(MemberId, Option<ConsumerGroupTargetAssignmentMember>),
    CurrentMemberAssignment(MemberId, Option<ConsumerGroupCurrentMemberAssignment>),
    RegularExpression(Arc<str>, Option<ConsumerGroupRegularExpression>),
}

impl ConsumerRecord {
    pub(in crate::group) fn encode(&self, group: &GroupId) -> Record {
        let (key_type, name, value) = match self {
            Self::Metadata(value) => (METADATA, None, value.as_ref().map(ConsumerGroupMetadata::encode)),
            Self::MemberMetadata(member, value) => {
                let value = value.as_ref().map(ConsumerGroupMemberMetadata::encode);
                (MEMBER_METADATA, Some(member), value)
            }
            Self::TargetAssignmentMetadata(value) => {
                let value = value.as_ref().map(ConsumerGroupTargetAssignmentMetadata::encode);
                (TARGET_ASSIGNMENT_METADATA, None, value)
            }
            Self::TargetAssignmentMember(member, value) => {
                let value = value.as_ref().map(ConsumerGroupTargetAssignmentMember::encode);
                (TARGET_ASSIGNMENT_MEMBER, Some(member), value)
            }
            Self::CurrentMemberAssignment(member, value) => {
                let value = value.as_ref().map(ConsumerGroupCurrentMemberAssignment::encode);
                (CURRENT_MEMBER_ASSIGNMENT, Some(member), value)
            }
            Self::RegularExpression(regex, value) => {
                let value = value.as_ref().map(ConsumerGroupRegularExpression::encode);
                (REGULAR_EXPRESSION, Some(regex), value)
            }
        };
        encode_keyed(key_type, group, name.map(|name| &**name), value)
    }

    /// Decodes a record with the rest of its key. Returns `None` if the type is not one of consumer groups.
    pub(super) fn decode(
        key_type: i16,
        mut key: Reader<'_>,
        value: Option<&Bytes>,
    ) -> Result<Option<(GroupId, Self)>, RecordError> {
        let is_known =
            matches!(key_type, METADATA | MEMBER_METADATA..=CURRENT_MEMBER_ASSIGNMENT | REGULAR_EXPRESSION);
        if !is_known {
            return Ok(None);
        }
        let group = key.string(false)?.into();
        let mut name = || key.string(false).map(Arc::<str>::from);
        let record = match key_type {
            METADATA => Self::Metadata(decode_value(value, key_type, ConsumerGroupMetadata::decode)?),
            MEMBER_METADATA => Self::MemberMetadata(
                name()?,
                decode_value(value, key_type, ConsumerGroupMemberMetadata::decode)?,
            ),
            TARGET_ASSIGNMENT_METADATA => {
                let value = decode_value(value, key_type, ConsumerGroupTargetAssignmentMetadata::decode)?;
                Self::TargetAssignmentMetadata(value)
            }
            TARGET_ASSIGNMENT_MEMBER => {
                let value = decode_value(value, key_type, ConsumerGroupTargetAssignmentMember::decode)?;
                Self::TargetAssignmentMember(name()?, value)
            }
            CURRENT_MEMBER_ASSIGNMENT => {
                let value = decode_value(value, key_type, ConsumerGroupCurrentMemberAssignment::decode)?;
                Self::CurrentMemberAssignment(name()?, value)
            }
            _ => {
                let value = decode_value(value, key_type, ConsumerGroupRegularExpression::decode)?;
                Self::RegularExpression(name()?, value)
            }
        };
        Ok(Some((group, record)))
    }
}
