//! OffsetCommit, versions 2 to 10. It has an own codec, because consumers send it often, and for the topic ids of version 10.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::{
    bodies::StrBytes,
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _, no_tags},
    response_errors::error_paths,
    topics::{Grouped, TopicArrays, TopicFormat, TopicRef, read_string},
};

/// The first flexible version: compact lengths and tagged fields.
const FLEXIBLE: i16 = 8;
/// The first version with topic ids (KIP-848).
pub(super) const TOPIC_IDS: i16 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitRequest {
    pub group: StrBytes,
    /// The generation of a classic group or the epoch of a member (KIP-848); -1 without membership.
    pub generation: i32,
    pub member: StrBytes,
    /// `group.instance.id` (version 7).
    pub instance: Option<StrBytes>,
    /// The requested retention time in ms (versions 2 to 4); -1 for the broker's.
    pub retention_ms: i64,
    pub topics: Vec<(TopicRef, Vec<OffsetCommitPartition>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitPartition {
    pub index: i32,
    pub offset: i64,
    /// The leader epoch of the last consumed record (version 6); -1 if it is unknown.
    pub leader_epoch: i32,
    pub metadata: Option<StrBytes>,
}

fn topic_format(version: i16) -> TopicFormat {
    TopicFormat { flexible: version >= FLEXIBLE, ids: version >= TOPIC_IDS }
}

impl OffsetCommitRequest {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let mut request = Self {
            group: read_string(body, reader.string(flexible)?)?,
            generation: reader.i32()?,
            member: read_string(body, reader.string(flexible)?)?,
            instance: None,
            retention_ms: -1,
            topics: Vec::new(),
        };
        if version >= 7 {
            let instance = reader.nullable_string(flexible)?;
            request.instance = instance.map(|instance| read_string(body, instance)).transpose()?;
        }
        if version <= 4 {
            request.retention_ms = reader.i64()?;
        }
        request.topics = Self::decode_offsets(reader, body, version)?;
        Ok(request)
    }

    /// Decodes the rest of a request, from its topics on.
    pub(super) fn decode_offsets(
        mut reader: Reader<'_>,
        body: &Bytes,
        version: i16,
    ) -> Result<Grouped<OffsetCommitPartition>, Malformed> {
        let topics =
            TopicArrays::new(body, topic_format(version)).read_grouped(&mut reader, 13, |reader| {
                OffsetCommitPartition::decode(reader, body, version)
            })?;
        reader.skip_tags(version >= FLEXIBLE)?;
        topics.ok_or(Malformed::NegativeLength)
    }

    /// Encodes the body. Topics need the name or id that `version` uses.
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        buffer.nullable_string(flexible, Some(&self.group));
        buffer.put_i32(self.generation);
        buffer.nullable_string(flexible, Some(&self.member));
        if version >= 7 {
            buffer.nullable_string(flexible, self.instance.as_deref());
        }
        if version <= 4 {
            buffer.put_i64(self.retention_ms);
        }
        self.encode_offsets(buffer, version);
    }

    /// Encodes the rest of a request, from its topics on.
    pub(super) fn encode_offsets(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        topic_format(version).write_grouped(buffer, Some(&self.topics), |buffer, partition| {
            buffer.put_i32(partition.index);
            buffer.put_i64(partition.offset);
            if version >= 6 {
                buffer.put_i32(partition.leader_epoch);
            }
            buffer.nullable_string(flexible, partition.metadata.as_deref());
            no_tags(buffer, flexible);
        });
        no_tags(buffer, flexible);
    }
}

impl OffsetCommitPartition {
    fn decode(reader: &mut Reader<'_>, body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let (index, offset) = (reader.i32()?, reader.i64()?);
        let leader_epoch = if version >= 6 { reader.i32()? } else { -1 };
        let metadata = reader.nullable_string(flexible)?.map(|text| read_string(body, text));
        reader.skip_tags(flexible)?;
        Ok(Self { index, offset, leader_epoch, metadata: metadata.transpose()? })
    }
}

/// An error code for each partition, in the order of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetCommitResponse {
    pub topics: Vec<(TopicRef, Vec<(i32, ErrorCode)>)>,
}

error_paths! { OffsetCommitResponse, [topics/1/1] }

impl OffsetCommitResponse {
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        encode_response(buffer, &self.topics, version);
    }

    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        if version >= 3 {
            reader.i32()?;
        }
        let topics =
            TopicArrays::new(body, topic_format(version)).read_grouped(&mut reader, 6, |reader| {
                let partition = (reader.i32()?, ErrorCode(reader.i16()?));
                reader.skip_tags(flexible)?;
                Ok(partition)
            })?;
        reader.skip_tags(flexible)?;
        reader.finish()?;
        Ok(Self { topics: topics.ok_or(Malformed::NegativeLength)? })
    }
}

pub(super) fn encode_response(buffer: &mut BytesMut, topics: &Grouped<(i32, ErrorCode)>, version: i16) {
    let flexible = version >= FLEXIBLE;
    if version >= 3 {
        buffer.put_i32(0);
    }
    topic_format(version).write_grouped(buffer, Some(topics), |buffer, (index, error)| {
        buffer.put_i32(*index);
        buffer.put_i16(error.0);
        no_tags(buffer, flexible);
    });
    no_tags(buffer, flexible);
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::TopicId;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn every_version_is_decoded_as_it_was_encoded() {
        for version in 2..=10 {
            let topic = match version {
                10 => TopicRef::Id(TopicId(Uuid::from_bytes([3; 16]))),
                _ => TopicRef::Name(StrBytes::from_static_str("orders")),
            };
            let partition = OffsetCommitPartition {
                index: 4,
                offset: 1 << 40,
                leader_epoch: if version >= 6 { 7 } else { -1 },
                metadata: Some(StrBytes::from_static_str("état")),
            };
            let request = OffsetCommitRequest {
                group: StrBytes::from_static_str("grüppe"),
                generation: 3,
                member: StrBytes::from_static_str("m-1"),
                instance: (version >= 7).then(|| StrBytes::from_static_str("i")),
                retention_ms: if version <= 4 { 60_000 } else { -1 },
                topics: vec![(topic.clone(), vec![partition])],
            };
            let mut buffer = BytesMut::new();
            request.encode(&mut buffer, version);
            assert_eq!(OffsetCommitRequest::decode(&buffer.freeze(), version), Ok(request), "{version}");
            let partitions = vec![(4, ErrorCode::NONE), (5, ErrorCode::OFFSET_METADATA_TOO_LARGE)];
            let response = OffsetCommitResponse { topics: vec![(topic, partitions)] };
            let mut buffer = BytesMut::new();
            response.encode(&mut buffer, version);
            assert_eq!(OffsetCommitResponse::decode(&buffer.freeze(), version), Ok(response), "{version}");
        }
    }
}
