//! The epoch of a consumer group's target assignment (KIP-848). Share and streams groups use the same format.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::Writer as _;

use super::fields::{RecordError, versioned};

const TAG_TIME: u32 = 0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroupTargetAssignmentMetadata {
    /// The group epoch that the assignment was computed for.
    pub epoch: i32,
    /// The time at which it was computed, or at which the group became empty, in ms since the Unix epoch; 0 before
    /// Kafka 4.3.
    pub time_ms: i64,
}

impl ConsumerGroupTargetAssignmentMetadata {
    pub(in crate::group) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.put_i32(self.epoch);
        let has_time = self.time_ms != 0;
        buffer.unsigned_varint(u32::from(has_time));
        if has_time {
            buffer.tag(TAG_TIME, &self.time_ms.to_be_bytes());
        }
        buffer.freeze()
    }

    pub(in crate::group) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut assignment = Self { epoch: reader.i32()?, time_ms: 0 };
        reader.tags(true, |tag, mut field| {
            if tag == TAG_TIME {
                assignment.time_ms = field.i64()?;
            }
            Ok(())
        })?;
        Ok(assignment)
    }
}
