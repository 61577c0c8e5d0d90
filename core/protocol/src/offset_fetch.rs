//! OffsetFetch, versions 1 to 10: reads the committed offsets of one group, or of several from version 8 on (KIP-709).

use bytes::{BufMut as _, Bytes, BytesMut};

use super::{
    bodies::StrBytes,
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _, no_tags},
    response_errors::error_paths,
    topics::{TopicArrays, TopicFormat, TopicRef, read_string},
};

/// The first flexible version: compact lengths and tagged fields.
const FLEXIBLE: i16 = 6;
/// The first version with several groups.
pub(super) const GROUPS: i16 = 8;
/// The first version with topic ids (KIP-848).
const TOPIC_IDS: i16 = 10;
/// The last version with topic names.
pub(super) const TOPIC_NAMES_MAX: i16 = TOPIC_IDS - 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetFetchRequest {
    /// One group in versions before 8.
    pub groups: Vec<OffsetFetchGroup>,
    /// Offsets of open transactions are errors (KIP-447, version 7).
    pub require_stable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetFetchGroup {
    pub group: StrBytes,
    /// The member id in the consumer protocol (version 9).
    pub member: Option<StrBytes>,
    /// The epoch of the member; -1 without one.
    pub member_epoch: i32,
    /// The partitions by topic; `None` for all with offsets (version 2).
    pub topics: Option<Vec<(TopicRef, Vec<i32>)>>,
}

fn topic_format(version: i16) -> TopicFormat {
    TopicFormat { flexible: version >= FLEXIBLE, ids: version >= TOPIC_IDS }
}

impl OffsetFetchRequest {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let mut groups = Vec::new();
        let mut topics = TopicArrays::new(body, topic_format(version));
        if version >= GROUPS {
            let count = reader.count(flexible, 3)?;
            topics.reserve(count)?;
            for _ in 0..count {
                groups.push(OffsetFetchGroup::decode(&mut reader, body, version, &mut topics)?);
                reader.skip_tags(flexible)?;
            }
        } else {
            groups.push(OffsetFetchGroup::decode(&mut reader, body, version, &mut topics)?);
        }
        let require_stable = if version >= 7 { reader.bool()? } else { false };
        reader.skip_tags(flexible)?;
        Ok(Self { groups, require_stable })
    }

    /// Encodes the body. Topics need the name or id that `version` uses.
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        if version >= GROUPS {
            buffer.count(flexible, Some(self.groups.len()));
            for group in &self.groups {
                group.encode(buffer, version);
                no_tags(buffer, flexible);
            }
        } else if let Some(group) = self.groups.first() {
            group.encode(buffer, version);
        }
        if version >= 7 {
            buffer.bool(self.require_stable);
        }
        no_tags(buffer, flexible);
    }
}

impl OffsetFetchGroup {
    fn decode(
        reader: &mut Reader<'_>,
        body: &Bytes,
        version: i16,
        topics: &mut TopicArrays<'_>,
    ) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let group = read_string(body, reader.string(flexible)?)?;
        let (mut member, mut member_epoch) = (None, -1);
        if version >= 9 {
            member = reader.nullable_string(flexible)?.map(|text| read_string(body, text)).transpose()?;
            member_epoch = reader.i32()?;
        }
        let topics = topics.read_grouped(reader, 4, Reader::i32)?;
        Ok(Self { group, member, member_epoch, topics })
    }

    fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        buffer.nullable_string(flexible, Some(&self.group));
        if version >= 9 {
            buffer.nullable_string(flexible, self.member.as_deref());
            buffer.put_i32(self.member_epoch);
        }
        let topics = self.topics.as_deref();
        topic_format(version).write_grouped(buffer, topics, |buffer, index| buffer.put_i32(*index));
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetFetchResponse {
    /// In the order of the request.
    pub groups: Vec<FetchedGroup>,
}

error_paths! { OffsetFetchResponse, [groups/error, groups/topics/1/error] }

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedGroup {
    pub group: StrBytes,
    /// The error of the whole group. Version 1 has it in each partition.
    pub error: ErrorCode,
    pub topics: Vec<(TopicRef, Vec<FetchedOffset>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    pub index: i32,
    /// -1 if no offset is committed.
    pub offset: i64,
    /// -1 if it is unknown.
    pub leader_epoch: i32,
    pub metadata: Option<StrBytes>,
    pub error: ErrorCode,
}

impl FetchedOffset {
    /// A partition without a committed offset.
    #[must_use]
    pub fn none(index: i32, error: ErrorCode) -> Self {
        Self { index, offset: -1, leader_epoch: -1, metadata: Some(StrBytes::default()), error }
    }
}

impl OffsetFetchResponse {
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        if version >= 3 {
            buffer.put_i32(0);
        }
        if version >= GROUPS {
            buffer.count(flexible, Some(self.groups.len()));
            for group in &self.groups {
                buffer.nullable_string(flexible, Some(&group.group));
                group.encode_topics(buffer, version);
                buffer.put_i16(group.error.0);
                no_tags(buffer, flexible);
            }
        } else if let Some(group) = self.groups.first() {
            group.encode_topics(buffer, version);
            if version >= 2 {
                buffer.put_i16(group.error.0);
            }
        }
        no_tags(buffer, flexible);
    }

    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        if version >= 3 {
            reader.i32()?;
        }
        let mut response = Self::default();
        let mut arrays = TopicArrays::of_response(body, topic_format(version));
        if version < GROUPS {
            let topics = FetchedGroup::decode_topics(&mut reader, body, version, &mut arrays)?;
            let error = ErrorCode(if version >= 2 { reader.i16()? } else { 0 });
            response.groups.push(FetchedGroup { group: StrBytes::default(), error, topics });
        } else {
            for _ in 0..reader.count(flexible, 5)? {
                let group = read_string(body, reader.string(flexible)?)?;
                let topics = FetchedGroup::decode_topics(&mut reader, body, version, &mut arrays)?;
                let error = ErrorCode(reader.i16()?);
                reader.skip_tags(flexible)?;
                response.groups.push(FetchedGroup { group, error, topics });
            }
        }
        reader.skip_tags(flexible)?;
        reader.finish()?;
        Ok(response)
    }
}

impl FetchedGroup {
    fn encode_topics(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        topic_format(version).write_grouped(buffer, Some(&self.topics), |buffer, partition| {
            buffer.put_i32(partition.index);
            buffer.put_i64(partition.offset);
            if version >= 5 {
                buffer.put_i32(partition.leader_epoch);
            }
            buffer.nullable_string(flexible, partition.metadata.as_deref());
            buffer.put_i16(partition.error.0);
            no_tags(buffer, flexible);
        });
    }

    fn decode_topics(
        reader: &mut Reader<'_>,
        body: &Bytes,
        version: i16,
        topics: &mut TopicArrays<'_>,
    ) -> Result<Vec<(TopicRef, Vec<FetchedOffset>)>, Malformed> {
        let flexible = version >= FLEXIBLE;
        let topics = topics.read_grouped(reader, 15, |reader| {
            let (index, offset) = (reader.i32()?, reader.i64()?);
            let leader_epoch = if version >= 5 { reader.i32()? } else { -1 };
            let metadata = reader.nullable_string(flexible)?.map(|text| read_string(body, text));
            let (metadata, error) = (metadata.transpose()?, ErrorCode(reader.i16()?));
            reader.skip_tags(flexible)?;
            Ok(FetchedOffset { index, offset, leader_epoch, metadata, error })
        })?;
        topics.ok_or(Malformed::NegativeLength)
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::TopicId;
    use uuid::Uuid;

    use super::*;
    use crate::schema::ELEMENTS_MAX;

    #[test]
    fn a_response_may_have_more_partitions_than_a_request() {
        let (name, error) = (StrBytes::from_static_str("a"), ErrorCode::NONE);
        let fetched = FetchedOffset { index: 0, offset: 0, leader_epoch: -1, metadata: None, error };
        let topics = vec![(TopicRef::Name(name.clone()), vec![fetched; ELEMENTS_MAX + 1])];
        let response = OffsetFetchResponse { groups: vec![FetchedGroup { group: name, error, topics }] };
        let mut buffer = BytesMut::new();
        response.encode(&mut buffer, GROUPS);
        let decoded = OffsetFetchResponse::decode(&buffer.freeze(), GROUPS);
        assert_eq!(decoded.map(|decoded| decoded == response), Ok(true));
    }

    #[test]
    fn every_version_is_decoded_as_it_was_encoded() {
        for version in 1..=10 {
            let topic = match version {
                10 => TopicRef::Id(TopicId(Uuid::from_bytes([3; 16]))),
                _ => TopicRef::Name(StrBytes::from_static_str("orders")),
            };
            let group = |name| OffsetFetchGroup {
                group: StrBytes::from_static_str(name),
                member: (version >= 9).then(|| StrBytes::from_static_str("m")),
                member_epoch: if version >= 9 { 3 } else { -1 },
                topics: Some(vec![(topic.clone(), vec![0, 7])]),
            };
            let mut request = OffsetFetchRequest { groups: vec![group("a")], require_stable: version >= 7 };
            if version >= 8 {
                request.groups.push(OffsetFetchGroup { topics: None, ..group("b") });
            }
            let mut buffer = BytesMut::new();
            request.encode(&mut buffer, version);
            assert_eq!(OffsetFetchRequest::decode(&buffer.freeze(), version), Ok(request), "{version}");
            let fetched = FetchedOffset {
                index: 7,
                offset: 12,
                leader_epoch: if version >= 5 { 2 } else { -1 },
                metadata: Some(StrBytes::from_static_str("m")),
                error: ErrorCode::NONE,
            };
            let fetched = FetchedGroup {
                group: StrBytes::from_static_str(if version >= 8 { "a" } else { "" }),
                error: if version >= 2 { ErrorCode::NOT_COORDINATOR } else { ErrorCode::NONE },
                topics: vec![(topic, vec![fetched])],
            };
            let response = OffsetFetchResponse { groups: vec![fetched] };
            let mut buffer = BytesMut::new();
            response.encode(&mut buffer, version);
            assert_eq!(OffsetFetchResponse::decode(&buffer.freeze(), version), Ok(response), "{version}");
        }
    }
}
