//! The metadata of a streams group and of its members.

use std::{sync::Arc, time::Duration};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::Writer as _;

use super::fields::{begin_value, read_key_values, read_string, write_key_values, write_string};
use crate::group::{
    ids::InstanceId,
    record::fields::{RecordError, duration, milliseconds, versioned},
    request::streams::Endpoint,
    topology::KeyValues,
};

const TAG_VALIDATED_TOPOLOGY_EPOCH: u32 = 0;
const TAG_ASSIGNMENT_CONFIGS: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct StreamsGroupMetadata {
    /// The group epoch. It grows when the members or one of the other fields change.
    pub epoch: i32,
    /// A hash of the topology's topics.
    pub metadata_hash: i64,
    /// The epoch of the topology, if all its topics exist and fit together.
    pub validated_topology_epoch: Option<i32>,
    /// The configs of the assignor.
    pub assignment_configs: KeyValues,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct MemberMetadata {
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout: Duration,
    pub topology_epoch: i32,
    /// The members of a process share its state directory.
    pub process: Arc<str>,
    pub endpoint: Option<Endpoint>,
    pub client_tags: KeyValues,
}

impl StreamsGroupMetadata {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = begin_value();
        buffer.put_i32(self.epoch);
        buffer.put_i64(self.metadata_hash);
        buffer.unsigned_varint(1 + u32::from(self.validated_topology_epoch.is_some()));
        if let Some(epoch) = self.validated_topology_epoch {
            buffer.tag(TAG_VALIDATED_TOPOLOGY_EPOCH, &epoch.to_be_bytes());
        }
        let mut configs = BytesMut::new();
        write_key_values(&mut configs, &self.assignment_configs);
        buffer.tag(TAG_ASSIGNMENT_CONFIGS, &configs);
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut group = Self { epoch: reader.i32()?, metadata_hash: reader.i64()?, ..Self::default() };
        reader.tags(true, |tag, mut field| {
            match tag {
                TAG_VALIDATED_TOPOLOGY_EPOCH => {
                    group.validated_topology_epoch = Some(field.i32()?).filter(|epoch| *epoch >= 0);
                }
                TAG_ASSIGNMENT_CONFIGS => group.assignment_configs = read_key_values(&mut field)?,
                _ => {}
            }
            Ok(())
        })?;
        Ok(group)
    }
}

impl MemberMetadata {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = begin_value();
        buffer.nullable_string(true, self.instance.as_deref());
        buffer.nullable_string(true, self.rack.as_deref());
        write_string(&mut buffer, &self.client_id);
        write_string(&mut buffer, &self.client_host);
        buffer.put_i32(milliseconds(self.rebalance_timeout));
        buffer.put_i32(self.topology_epoch);
        write_string(&mut buffer, &self.process);
        // A nullable struct begins with 1 unless it is null.
        buffer.put_i8(if self.endpoint.is_some() { 1 } else { -1 });
        if let Some(endpoint) = &self.endpoint {
            write_string(&mut buffer, &endpoint.host);
            buffer.put_u16(endpoint.port);
            buffer.unsigned_varint(0);
        }
        write_key_values(&mut buffer, &self.client_tags);
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut member = Self {
            instance: reader.nullable_string(true)?.map(Arc::from),
            rack: reader.nullable_string(true)?.map(Arc::from),
            client_id: read_string(&mut reader)?,
            client_host: read_string(&mut reader)?,
            rebalance_timeout: duration(reader.i32()?),
            topology_epoch: reader.i32()?,
            process: read_string(&mut reader)?,
            ..Self::default()
        };
        if reader.i8()? == 1 {
            let host = read_string(&mut reader)?;
            member.endpoint = Some(Endpoint { host, port: reader.i16()?.cast_unsigned() });
            reader.skip_tags(true)?;
        }
        member.client_tags = read_key_values(&mut reader)?;
        reader.skip_tags(true)?;
        Ok(member)
    }
}
