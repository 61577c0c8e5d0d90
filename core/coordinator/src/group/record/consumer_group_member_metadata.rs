//! The subscription and configuration of a member of a consumer group (KIP-848).

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};

use super::fields::{RecordError, duration, milliseconds, versioned};
use crate::group::request::{InstanceId, Protocol};

const TAG_CLASSIC: u32 = 0;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroupMemberMetadata {
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
    pub regex: Option<Arc<str>>,
    pub rebalance_timeout: Duration,
    /// The assignor that the member prefers.
    pub assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMemberMetadata>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassicMemberMetadata {
    pub session_timeout: Duration,
    /// In order of preference.
    pub protocols: Vec<Protocol>,
}

impl ConsumerGroupMemberMetadata {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(0);
        buffer.nullable_string(true, self.instance.as_deref());
        buffer.nullable_string(true, self.rack.as_deref());
        buffer.nullable_string(true, Some(&self.client_id));
        buffer.nullable_string(true, Some(&self.client_host));
        buffer.count(true, Some(self.topics.len()));
        self.topics.iter().for_each(|topic| buffer.nullable_string(true, Some(topic)));
        buffer.nullable_string(true, self.regex.as_deref());
        buffer.put_i32(milliseconds(self.rebalance_timeout));
        buffer.nullable_string(true, self.assignor.as_deref());
        buffer.unsigned_varint(u32::from(self.classic.is_some()));
        if let Some(classic) = &self.classic {
            buffer.tag(TAG_CLASSIC, &classic.encode());
        }
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (_, mut reader) = versioned(value, key_type, 0)?;
        let mut member = Self {
            instance: reader.nullable_string(true)?.map(Arc::from),
            rack: reader.nullable_string(true)?.map(Arc::from),
            client_id: reader.string(true)?.into(),
            client_host: reader.string(true)?.into(),
            ..Self::default()
        };
        for _ in 0..reader.count(true, 1)? {
            member.topics.insert(reader.string(true)?.into());
        }
        member.regex = reader.nullable_string(true)?.filter(|regex| !regex.is_empty()).map(Arc::from);
        member.rebalance_timeout = duration(reader.i32()?);
        member.assignor = reader.nullable_string(true)?.map(Arc::from);
        reader.tags(true, |tag, mut field| {
            // A nullable struct begins with 1 unless it is null.
            if tag == TAG_CLASSIC && field.i8()? == 1 {
                member.classic = Some(ClassicMemberMetadata::decode(&mut field)?);
            }
            Ok(())
        })?;
        Ok(member)
    }
}

impl ClassicMemberMetadata {
    fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i8(1);
        buffer.put_i32(milliseconds(self.session_timeout));
        buffer.count(true, Some(self.protocols.len()));
        for protocol in &self.protocols {
            buffer.nullable_string(true, Some(&protocol.name));
            buffer.nullable_bytes(true, Some(&protocol.metadata));
            buffer.unsigned_varint(0);
        }
        buffer.unsigned_varint(0);
        buffer.freeze()
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let session_timeout = duration(reader.i32()?);
        let mut protocols = Vec::new();
        for _ in 0..reader.count(true, 3)? {
            let name = reader.string(true)?.into();
            let metadata = Bytes::copy_from_slice(reader.nullable_bytes(true)?.unwrap_or_default());
            reader.skip_tags(true)?;
            protocols.push(Protocol { name, metadata });
        }
        reader.skip_tags(true)?;
        Ok(Self { session_timeout, protocols })
    }
}
