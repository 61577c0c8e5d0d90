//! Produce, versions 3 to 13. It has an own codec for speed: record batches stay slices of the frame.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::{NodeId, Offset};
use smallvec::SmallVec;

use super::{
    bodies::StrBytes,
    current_leader::{CurrentLeader, NodeEndpoint, read_endpoints, write_endpoints},
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _, no_tags},
    response_errors::error_paths,
    topics::{TopicArrays, TopicFormat, TopicRef, read_string},
};

/// The first flexible version: compact lengths and tagged fields.
const FLEXIBLE: i16 = 9;
/// The first version with topic ids (KIP-516).
pub(super) const TOPIC_IDS: i16 = 13;

fn topic_format(version: i16) -> TopicFormat {
    TopicFormat { flexible: version >= FLEXIBLE, ids: version >= TOPIC_IDS }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProduceRequest {
    pub transactional_id: Option<StrBytes>,
    /// The required acknowledgements: 0 for none and no response, 1 for the leader, -1 for the ISR.
    pub acks: i16,
    /// The timeout of the acknowledgements.
    pub timeout_ms: i32,
    /// In the order of the request.
    pub partitions: SmallVec<[ProducePartition; 4]>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducePartition {
    pub topic: TopicRef,
    pub index: i32,
    /// Record batches from the producer; a slice of the frame.
    pub records: Option<Bytes>,
}

impl ProduceRequest {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let transactional_id = reader.nullable_string(flexible)?.map(|id| read_string(body, id));
        let mut request = Self {
            transactional_id: transactional_id.transpose()?,
            acks: reader.i16()?,
            timeout_ms: reader.i32()?,
            partitions: SmallVec::new(),
        };
        let partition_min = if flexible { 6 } else { 8 };
        TopicArrays::new(body, topic_format(version)).read(&mut reader, partition_min, |topic, reader| {
            let index = reader.i32()?;
            let records = reader.nullable_bytes(flexible)?.map(|records| body.slice_ref(records));
            reader.skip_tags(flexible)?;
            request.partitions.push(ProducePartition { topic: topic.clone(), index, records });
            Ok(())
        })?;
        reader.skip_tags(flexible)?;
        Ok(request)
    }

    /// Encodes the body. Consecutive partitions of a topic are grouped. Topics need the name or id that `version` uses.
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        buffer.nullable_string(flexible, self.transactional_id.as_deref());
        buffer.put_i16(self.acks);
        buffer.put_i32(self.timeout_ms);
        let write = |buffer: &mut BytesMut, partition: &ProducePartition| {
            buffer.put_i32(partition.index);
            buffer.nullable_bytes(flexible, partition.records.as_deref());
            no_tags(buffer, flexible);
        };
        topic_format(version).write_partitions(buffer, &self.partitions, |partition| &partition.topic, write);
        no_tags(buffer, flexible);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProduceResponse {
    pub partitions: SmallVec<[ProducedPartition; 4]>,
    pub throttle_ms: i32,
    /// The endpoints of the new leaders (KIP-951, version 10).
    pub endpoints: Vec<NodeEndpoint>,
}

error_paths! { ProduceResponse, [partitions/error] }

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducedPartition {
    pub topic: TopicRef,
    pub index: i32,
    pub error: ErrorCode,
    /// The offset of the first record; -1 after an error.
    pub base_offset: Offset,
    /// The leader's timestamp for LogAppendTime, otherwise -1.
    pub append_time_ms: i64,
    /// The log start offset (version 5); -1 if it is unknown.
    pub log_start: Offset,
    /// The invalid records (KIP-467, version 8).
    pub record_errors: Vec<RecordError>,
    /// The error message (version 8).
    pub message: Option<StrBytes>,
    /// The current leader, with NOT_LEADER_OR_FOLLOWER (KIP-951, version 10).
    pub leader: Option<CurrentLeader>,
}

/// An invalid record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Counted from 0.
    pub index: i32,
    pub message: Option<StrBytes>,
}

impl ProducedPartition {
    /// A partition whose records were not appended.
    #[must_use]
    pub fn failed(topic: TopicRef, index: i32, error: ErrorCode) -> Self {
        Self {
            topic,
            index,
            error,
            base_offset: Offset(-1),
            append_time_ms: -1,
            log_start: Offset(-1),
            record_errors: Vec::new(),
            message: None,
            leader: None,
        }
    }

    fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        buffer.put_i32(self.index);
        buffer.put_i16(self.error.0);
        buffer.put_i64(self.base_offset.0);
        buffer.put_i64(self.append_time_ms);
        if version >= 5 {
            buffer.put_i64(self.log_start.0);
        }
        if version >= 8 {
            buffer.count(flexible, Some(self.record_errors.len()));
            for error in &self.record_errors {
                buffer.put_i32(error.index);
                buffer.nullable_string(flexible, error.message.as_deref());
                no_tags(buffer, flexible);
            }
            buffer.nullable_string(flexible, self.message.as_deref());
        }
        match &self.leader {
            Some(leader) if version >= 10 => {
                buffer.unsigned_varint(1);
                leader.write(buffer, 0);
            }
            _ => no_tags(buffer, flexible),
        }
    }

    fn decode(
        topic: TopicRef,
        reader: &mut Reader<'_>,
        body: &Bytes,
        version: i16,
    ) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let (index, error) = (reader.i32()?, ErrorCode(reader.i16()?));
        let mut partition = Self::failed(topic, index, error);
        partition.base_offset = Offset(reader.i64()?);
        partition.append_time_ms = reader.i64()?;
        if version >= 5 {
            partition.log_start = Offset(reader.i64()?);
        }
        if version >= 8 {
            for _ in 0..reader.nullable_count(flexible, 6)?.unwrap_or(0) {
                let index = reader.i32()?;
                let message =
                    reader.nullable_string(flexible)?.map(|text| read_string(body, text)).transpose()?;
                reader.skip_tags(flexible)?;
                partition.record_errors.push(RecordError { index, message });
            }
            partition.message =
                reader.nullable_string(flexible)?.map(|text| read_string(body, text)).transpose()?;
        }
        reader.tags(flexible, |tag, mut value| {
            if tag == 0 {
                partition.leader =
                    Some(CurrentLeader::read(&mut value)?).filter(|hint| hint.leader != NodeId::NONE);
            }
            Ok(())
        })?;
        Ok(partition)
    }
}

impl ProduceResponse {
    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        let flexible = version >= FLEXIBLE;
        let write = |buffer: &mut BytesMut, partition: &ProducedPartition| partition.encode(buffer, version);
        topic_format(version).write_partitions(buffer, &self.partitions, |partition| &partition.topic, write);
        buffer.put_i32(self.throttle_ms);
        if version >= 10 && !self.endpoints.is_empty() {
            buffer.unsigned_varint(1);
            write_endpoints(buffer, 0, &self.endpoints);
        } else {
            no_tags(buffer, flexible);
        }
    }

    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= FLEXIBLE;
        let mut reader = Reader::new(body);
        let mut response = Self::default();
        TopicArrays::new(body, topic_format(version)).read(&mut reader, 22, |topic, reader| {
            let partition = ProducedPartition::decode(topic.clone(), reader, body, version)?;
            response.partitions.push(partition);
            Ok(())
        })?;
        response.throttle_ms = reader.i32()?;
        let mut endpoints = Vec::new();
        reader.tags(flexible, |tag, mut value| {
            if tag == 0 {
                endpoints = read_endpoints(&mut value)?;
            }
            Ok(())
        })?;
        response.endpoints = endpoints;
        reader.finish()?;
        Ok(response)
    }
}
#[cfg(test)]
#[path = "produce_test.rs"]
mod tests;
