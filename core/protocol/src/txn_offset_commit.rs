//! TxnOffsetCommit, versions 0 to 6. It has an own codec for the topic ids of version 6 (KIP-1319).

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::ProducerId;

use super::{
    bodies::StrBytes,
    errors::ErrorCode,
    offset_commit::{self, OffsetCommitRequest, OffsetCommitResponse},
    primitives::{Malformed, Reader, Writer as _},
    response_errors::error_paths,
    topics::{TopicRef, read_string},
};

/// The first flexible version, which also adds the member (KIP-447).
const FLEXIBLE: i16 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnOffsetCommitRequest {
    pub transactional_id: StrBytes,
    pub producer: ProducerId,
    pub producer_epoch: i16,
    /// Without a retention time, and before version 3 without a member.
    pub commit: OffsetCommitRequest,
}

impl TxnOffsetCommitRequest {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let transactional_id = read_string(body, reader.string(flexible)?)?;
        let group = read_string(body, reader.string(flexible)?)?;
        let (producer, producer_epoch) = (ProducerId(reader.i64()?), reader.i16()?);
        let (generation, member, instance) = if flexible {
            (reader.i32()?, reader.string(true)?, reader.nullable_string(true)?)
        } else {
            (-1, "", None)
        };
        let commit = OffsetCommitRequest {
            group,
            generation,
            member: read_string(body, member)?,
            instance: instance.map(|instance| read_string(body, instance)).transpose()?,
            retention_ms: -1,
            topics: OffsetCommitRequest::decode_offsets(reader, body, offset_commit_version(version))?,
        };
        Ok(Self { transactional_id, producer, producer_epoch, commit })
    }

    /// Encodes the body. Topics need the name or id that `version` uses.
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        buffer.nullable_string(flexible, Some(&self.transactional_id));
        buffer.nullable_string(flexible, Some(&self.commit.group));
        buffer.put_i64(self.producer.0);
        buffer.put_i16(self.producer_epoch);
        if flexible {
            buffer.put_i32(self.commit.generation);
            buffer.nullable_string(true, Some(&self.commit.member));
            buffer.nullable_string(true, self.commit.instance.as_deref());
        }
        self.commit.encode_offsets(buffer, offset_commit_version(version));
    }
}

/// An error code for each partition, in the order of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnOffsetCommitResponse {
    pub topics: Vec<(TopicRef, Vec<(i32, ErrorCode)>)>,
}

error_paths! { TxnOffsetCommitResponse, [topics/1/1] }

impl TxnOffsetCommitResponse {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        Ok(Self { topics: OffsetCommitResponse::decode(body, offset_commit_version(version))?.topics })
    }

    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        offset_commit::encode_response(buffer, &self.topics, offset_commit_version(version));
    }
}

/// Returns the version of OffsetCommit with the same encoding of the offsets and of the response.
fn offset_commit_version(version: i16) -> i16 {
    match version {
        ..=1 => 5,
        2 => 6,
        3..=5 => 8,
        6.. => 10,
    }
}
