//! WriteTxnMarkers, versions 1 and 2, which are flexible. It has an own codec for the transaction version (KIP-1228).

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::{BrokerEpoch, LeaderEpoch, PartitionId, ProducerId, TopicId};

use super::{
    apis::ApiKey,
    bodies::{self, StrBytes},
    errors::ErrorCode,
    newer_bodies::structs,
    primitives::{Malformed, Reader, Writer as _, no_tags},
    response_errors::error_paths,
    topics::read_string,
    transaction::{Marker, TransactionResult, TransactionVersion},
};

/// The first version with the transaction version of a marker.
const TRANSACTION_VERSIONS: i16 = 2;

/// Quorate's own field, far above Kafka's tags.
const TAG_FENCE: u32 = 10_000;

/// The names of topics, with the partitions of each.
pub type Topics<P> = Vec<(StrBytes, Vec<P>)>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteTxnMarkersRequest {
    pub markers: Vec<(Marker, Topics<i32>)>,
    pub fence: Option<MarkerFence>,
}

/// The state of a broker when it sent a request, by which the receiver recognizes a delayed one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkerFence {
    /// The sender's registration, and the number of attempts that it has abandoned.
    pub generation: (BrokerEpoch, i64),
    pub leader_epochs: BTreeMap<PartitionId, LeaderEpoch>,
}

impl MarkerFence {
    fn decode(mut reader: Reader<'_>) -> Result<Self, Malformed> {
        let generation = (BrokerEpoch(reader.i64()?), reader.i64()?);
        let leader_epochs = (0..reader.count(true, 1)?).map(|_| {
            let partition = PartitionId { topic: TopicId(reader.uuid()?), index: reader.i32()? };
            Ok((partition, LeaderEpoch(reader.i32()?)))
        });
        Ok(Self { generation, leader_epochs: leader_epochs.collect::<Result<_, Malformed>>()? })
    }

    fn encode(&self) -> BytesMut {
        let (mut buffer, (broker_epoch, abandoned)) = (BytesMut::new(), self.generation);
        buffer.put_i64(broker_epoch.0);
        buffer.put_i64(abandoned);
        buffer.count(true, Some(self.leader_epochs.len()));
        for (partition, epoch) in &self.leader_epochs {
            buffer.uuid(partition.topic.0);
            buffer.put_i32(partition.index);
            buffer.put_i32(epoch.0);
        }
        buffer
    }
}

impl WriteTxnMarkersRequest {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        bodies::check_request(ApiKey::WRITE_TXN_MARKERS, body, version)?;
        let mut reader = Reader::new(body);
        let markers = read_structs(&mut reader, |reader| {
            let (producer, producer_epoch) = (ProducerId(reader.i64()?), reader.i16()?);
            let result = TransactionResult::from_committed(reader.bool()?);
            let topics = read_structs(reader, |reader| {
                let name = read_string(body, reader.string(true)?)?;
                let partitions = (0..reader.count(true, 4)?).map(|_| reader.i32());
                Ok((name, partitions.collect::<Result<_, _>>()?))
            })?;
            let coordinator_epoch = reader.i32()?;
            let level = if version >= TRANSACTION_VERSIONS { reader.i8()? } else { 0 };
            let version = TransactionVersion::from_level(level.into());
            Ok((Marker { producer, producer_epoch, coordinator_epoch, result, version }, topics))
        })?;
        let mut fence = None;
        reader.tags(true, |tag, field| {
            if tag == TAG_FENCE {
                fence = Some(MarkerFence::decode(field)?);
            }
            Ok(())
        })?;
        Ok(Self { markers, fence })
    }

    pub fn encode(&self, buffer: &mut BytesMut, version: i16) {
        structs(buffer, &self.markers, |buffer, (marker, topics)| {
            buffer.put_i64(marker.producer.0);
            buffer.put_i16(marker.producer_epoch);
            buffer.bool(marker.result.is_commit());
            structs(buffer, topics, |buffer, (name, partitions)| {
                buffer.nullable_string(true, Some(name));
                buffer.count(true, Some(partitions.len()));
                partitions.iter().for_each(|index| buffer.put_i32(*index));
            });
            buffer.put_i32(marker.coordinator_epoch);
            if version >= TRANSACTION_VERSIONS {
                buffer.put_i8(marker.version as i8);
            }
        });
        buffer.unsigned_varint(self.fence.is_some().into());
        if let Some(fence) = &self.fence {
            buffer.tag(TAG_FENCE, &fence.encode());
        }
    }
}

/// An error code for each partition of each producer. Both versions have the same encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteTxnMarkersResponse {
    pub markers: Vec<(ProducerId, Topics<(i32, ErrorCode)>)>,
}

error_paths! { WriteTxnMarkersResponse, [markers/1/1/1] }

impl WriteTxnMarkersResponse {
    pub fn decode(body: &Bytes, version: i16) -> Result<Self, Malformed> {
        bodies::check_response(ApiKey::WRITE_TXN_MARKERS, body, version)?;
        let markers = read_structs(&mut Reader::new(body), |reader| {
            let producer = ProducerId(reader.i64()?);
            let topics = read_structs(reader, |reader| {
                let name = read_string(body, reader.string(true)?)?;
                Ok((name, read_structs(reader, |reader| Ok((reader.i32()?, ErrorCode(reader.i16()?))))?))
            })?;
            Ok((producer, topics))
        })?;
        Ok(Self { markers })
    }

    pub fn encode(&self, buffer: &mut BytesMut, _version: i16) {
        structs(buffer, &self.markers, |buffer, (producer, topics)| {
            buffer.put_i64(producer.0);
            structs(buffer, topics, |buffer, (name, partitions)| {
                buffer.nullable_string(true, Some(name));
                structs(buffer, partitions, |buffer, (index, error)| {
                    buffer.put_i32(*index);
                    buffer.put_i16(error.0);
                });
            });
        });
        no_tags(buffer, true);
    }
}

/// Reads an array, whose length the check against the schema has limited.
fn read_structs<'a, T>(
    reader: &mut Reader<'a>,
    decode: impl Fn(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let elements = (0..reader.count(true, 1)?).map(|_| {
        let element = decode(reader)?;
        reader.skip_tags(true)?;
        Ok(element)
    });
    elements.collect()
}
