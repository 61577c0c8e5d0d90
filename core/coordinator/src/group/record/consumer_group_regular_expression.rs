//! The topics that match a regular expression of a consumer group's members (KIP-848).

use std::{collections::BTreeSet, sync::Arc};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::Writer as _;

use super::fields::{RecordError, versioned};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroupRegularExpression {
    pub topics: BTreeSet<Arc<str>>,
    /// The index of the metadata image that the topics were found in.
    pub version: i64,
    /// In ms since the Unix epoch.
    pub time_ms: i64,
}

impl ConsumerGroupRegularExpression {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.count(true, Some(self.topics.len()));
        self.topics.iter().for_each(|topic| buffer.nullable_string(true, Some(topic)));
        buffer.put_i64(self.version);
        buffer.put_i64(self.time_ms);
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut topics = BTreeSet::new();
        for _ in 0..reader.count(true, 1)? {
            topics.insert(reader.string(true)?.into());
        }
        let (version, time_ms) = (reader.i64()?, reader.i64()?);
        reader.skip_tags(true)?;
        Ok(Self { topics, version, time_ms })
    }
}
