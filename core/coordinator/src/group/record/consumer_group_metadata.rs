//! The epoch of a consumer group (KIP-848).

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::Writer as _;

use super::fields::{RecordError, versioned};

const TAG_METADATA_HASH: u32 = 0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroupMetadata {
    /// The group epoch. It grows when the members, their subscriptions or the subscribed topics change.
    pub epoch: i32,
    /// A hash of the subscribed topics. A different one means that their partitions have changed (KIP-1101).
    pub metadata_hash: i64,
}

impl ConsumerGroupMetadata {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.put_i32(self.epoch);
        let has_hash = self.metadata_hash != 0;
        buffer.unsigned_varint(u32::from(has_hash));
        if has_hash {
            buffer.tag(TAG_METADATA_HASH, &self.metadata_hash.to_be_bytes());
        }
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut group = Self { epoch: reader.i32()?, metadata_hash: 0 };
        reader.tags(true, |tag, mut field| {
            if tag == TAG_METADATA_HASH {
                group.metadata_hash = field.i64()?;
            }
            Ok(())
        })?;
        Ok(group)
    }
}
