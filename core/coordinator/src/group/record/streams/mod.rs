//! The records of a streams group, in Kafka's formats. A group has three of them, and each member another three.

mod assignments;
mod fields;
mod metadata;
mod topology;

use std::sync::Arc;

pub(in crate::group) use assignments::{CurrentAssignment, MemberState};
use bytes::Bytes;
pub(in crate::group) use metadata::{MemberMetadata, StreamsGroupMetadata};
use quorate_protocol::primitives::Reader;

use crate::{
    Record,
    group::{
        ids::{GroupId, MemberId},
        record::{
            ConsumerGroupTargetAssignmentMetadata as TargetMetadata,
            fields::{RecordError, decode_value, encode_keyed},
        },
        topology::{Topology, tasks::Tasks},
    },
};

const METADATA: i16 = 17;
const MEMBER_METADATA: i16 = 19;
const TARGET_ASSIGNMENT_METADATA: i16 = 20;
const TARGET_ASSIGNMENT_MEMBER: i16 = 21;
const CURRENT_MEMBER_ASSIGNMENT: i16 = 22;
const TOPOLOGY: i16 = 23;

/// A record of a streams group. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::group) enum StreamsRecord {
    Metadata(Option<StreamsGroupMetadata>),
    MemberMetadata(MemberId, Option<Arc<MemberMetadata>>),
    TargetAssignmentMetadata(Option<TargetMetadata>),
    TargetAssignmentMember(MemberId, Option<Arc<Tasks>>),
    CurrentMemberAssignment(MemberId, Option<Arc<CurrentAssignment>>),
    Topology(Option<Arc<Topology>>),
}

impl StreamsRecord {
    pub(in crate::group) fn encode(&self, group: &GroupId) -> Record {
        let (key_type, member, value) = match self {
            Self::Metadata(value) => (METADATA, None, value.as_ref().map(StreamsGroupMetadata::encode)),
            Self::MemberMetadata(member, value) => {
                (MEMBER_METADATA, Some(&**member), value.as_deref().map(MemberMetadata::encode))
            }
            Self::TargetAssignmentMetadata(value) => {
                (TARGET_ASSIGNMENT_METADATA, None, value.as_ref().map(TargetMetadata::encode))
            }
            Self::TargetAssignmentMember(member, value) => {
                (TARGET_ASSIGNMENT_MEMBER, Some(&**member), value.as_deref().map(assignments::encode_target))
            }
            Self::CurrentMemberAssignment(member, value) => {
                (CURRENT_MEMBER_ASSIGNMENT, Some(&**member), value.as_deref().map(CurrentAssignment::encode))
            }
            Self::Topology(value) => (TOPOLOGY, None, value.as_deref().map(topology::encode)),
        };
        encode_keyed(key_type, group, member, value)
    }

    /// Decodes a record with the rest of its key. Returns `None` if the type is not one of streams groups.
    pub(in crate::group) fn decode(
        key_type: i16,
        mut key: Reader<'_>,
        value: Option<&Bytes>,
    ) -> Result<Option<(GroupId, Self)>, RecordError> {
        if !matches!(key_type, METADATA | MEMBER_METADATA..=TOPOLOGY) {
            return Ok(None);
        }
        let group = key.string(false)?.into();
        let mut member = || key.string(false).map(MemberId::from);
        let record = match key_type {
            METADATA => Self::Metadata(decode_value(value, key_type, StreamsGroupMetadata::decode)?),
            MEMBER_METADATA => {
                let value = decode_value(value, key_type, MemberMetadata::decode)?;
                Self::MemberMetadata(member()?, value.map(Arc::new))
            }
            TARGET_ASSIGNMENT_METADATA => {
                Self::TargetAssignmentMetadata(decode_value(value, key_type, TargetMetadata::decode)?)
            }
            TARGET_ASSIGNMENT_MEMBER => {
                let value = decode_value(value, key_type, assignments::decode_target)?;
                Self::TargetAssignmentMember(member()?, value.map(Arc::new))
            }
            CURRENT_MEMBER_ASSIGNMENT => {
                let value = decode_value(value, key_type, CurrentAssignment::decode)?;
                Self::CurrentMemberAssignment(member()?, value.map(Arc::new))
            }
            _ => Self::Topology(decode_value(value, key_type, topology::decode)?.map(Arc::new)),
        };
        Ok(Some((group, record)))
    }

    /// The records that delete a member.
    pub(in crate::group) fn member_tombstones(id: &MemberId) -> [Self; 3] {
        [
            Self::CurrentMemberAssignment(id.clone(), None),
            Self::TargetAssignmentMember(id.clone(), None),
            Self::MemberMetadata(id.clone(), None),
        ]
    }
}
