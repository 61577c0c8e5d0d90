//! The current assignment of a member of a consumer group (KIP-848).

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::PartitionId;
use quorate_protocol::primitives::{Malformed, Writer as _};

use super::{
    fields::{RecordError, versioned},
    topic_partitions::{read_partitions_with_epochs, write_partitions_with_epochs},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroupCurrentMemberAssignment {
    /// The member epoch: the epoch of the target assignment that the member has reached. 0 before the first response, -2
    /// while a static member is away.
    pub epoch: i32,
    /// The epoch before, which the member still uses if the response with the new one was lost.
    pub previous_epoch: i32,
    pub state: MemberState,
    /// The partitions that the member may consume, with the epochs in which they were assigned.
    pub assigned: BTreeMap<PartitionId, i32>,
    /// The partitions that the member must revoke. No other member gets them before.
    pub pending_revocation: BTreeMap<PartitionId, i32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member has its target assignment.
    #[default]
    Stable = 0,
    /// The member must revoke partitions.
    UnrevokedPartitions = 1,
    /// Other members must revoke partitions for this one.
    UnreleasedPartitions = 2,
}

impl ConsumerGroupCurrentMemberAssignment {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.put_i32(self.epoch);
        buffer.put_i32(self.previous_epoch);
        buffer.put_i8(self.state as i8);
        write_partitions_with_epochs(&mut buffer, &self.assigned);
        write_partitions_with_epochs(&mut buffer, &self.pending_revocation);
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let (epoch, previous_epoch) = (reader.i32()?, reader.i32()?);
        let state = match reader.i8()? {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            // Without the record, the member is fenced and joins again.
            _ => return Err(Malformed::Value.into()),
        };
        let assigned = read_partitions_with_epochs(&mut reader, epoch)?;
        let pending_revocation = read_partitions_with_epochs(&mut reader, epoch)?;
        reader.skip_tags(true)?;
        Ok(Self { epoch, previous_epoch, state, assigned, pending_revocation })
    }
}
