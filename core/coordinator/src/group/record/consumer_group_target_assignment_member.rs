//! The target assignment of a member of a consumer group (KIP-848).

use std::collections::BTreeSet;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::PartitionId;
use quorate_protocol::primitives::Writer as _;

use super::{
    fields::{RecordError, versioned},
    topic_partitions::{read_partitions, write_partitions},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroupTargetAssignmentMember {
    pub partitions: BTreeSet<PartitionId>,
}

impl ConsumerGroupTargetAssignmentMember {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        write_partitions(&mut buffer, &self.partitions);
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let partitions = read_partitions(&mut reader)?;
        reader.skip_tags(true)?;
        Ok(Self { partitions })
    }
}
