//! The state of a classic group after a rebalance.

use std::{sync::Arc, time::Duration};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::primitives::{Malformed, Reader, Writer as _};

use super::fields::{RecordError, duration, milliseconds, versioned, write_text};
use crate::group::request::{InstanceId, MemberId};

/// The version that Kafka writes.
const WRITTEN: i16 = 3;
/// The newest version, and the first flexible one.
const VERSION_MAX: i16 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupMetadata {
    /// Empty for a group without members.
    pub protocol_type: Arc<str>,
    pub generation: i32,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<MemberId>,
    /// The time at which the group became stable or empty, in ms since the Unix epoch; -1 before Kafka 2.1.
    pub state_time_ms: i64,
    /// In order of their ids.
    pub members: Vec<GroupMetadataMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupMetadataMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout: Duration,
    pub session_timeout: Duration,
    /// The member's metadata for the group's protocol.
    pub subscription: Bytes,
    pub assignment: Bytes,
}

impl GroupMetadata {
    pub(super) fn encode(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        buffer.put_i16(WRITTEN);
        write_text(&mut buffer, &self.protocol_type);
        buffer.put_i32(self.generation);
        buffer.nullable_string(false, self.protocol.as_deref());
        buffer.nullable_string(false, self.leader.as_deref());
        buffer.put_i64(self.state_time_ms);
        buffer.count(false, Some(self.members.len()));
        for member in &self.members {
            write_text(&mut buffer, &member.member);
            buffer.nullable_string(false, member.instance.as_deref());
            write_text(&mut buffer, &member.client_id);
            write_text(&mut buffer, &member.client_host);
            buffer.put_i32(milliseconds(member.rebalance_timeout));
            buffer.put_i32(milliseconds(member.session_timeout));
            buffer.nullable_bytes(false, Some(&member.subscription));
            buffer.nullable_bytes(false, Some(&member.assignment));
        }
        buffer.freeze()
    }

    pub(super) fn decode(value: &Bytes, key_type: i16) -> Result<Self, RecordError> {
        let (version, mut reader) = versioned(value, key_type, VERSION_MAX)?;
        let flexible = version >= VERSION_MAX;
        let mut group = Self {
            protocol_type: reader.string(flexible)?.into(),
            generation: reader.i32()?,
            protocol: reader.nullable_string(flexible)?.map(Arc::from),
            leader: reader.nullable_string(flexible)?.map(Arc::from),
            state_time_ms: if version >= 2 { reader.i64()? } else { -1 },
            members: Vec::new(),
        };
        for _ in 0..reader.count(flexible, 8)? {
            group.members.push(GroupMetadataMember::decode(&mut reader, version)?);
        }
        reader.skip_tags(flexible)?;
        group.members.sort_by(|a, b| a.member.cmp(&b.member));
        Ok(group)
    }
}

impl GroupMetadataMember {
    fn decode(reader: &mut Reader<'_>, version: i16) -> Result<Self, Malformed> {
        let flexible = version >= VERSION_MAX;
        let member = reader.string(flexible)?.into();
        let instance = if version >= 3 { reader.nullable_string(flexible)?.map(Arc::from) } else { None };
        let client_id = reader.string(flexible)?.into();
        let client_host = reader.string(flexible)?.into();
        let rebalance_timeout_ms = if version >= 1 { Some(reader.i32()?) } else { None };
        let session_timeout_ms = reader.i32()?;
        let mut bytes = || Ok(Bytes::copy_from_slice(reader.nullable_bytes(flexible)?.unwrap_or_default()));
        let (subscription, assignment) = (bytes()?, bytes()?);
        reader.skip_tags(flexible)?;
        Ok(Self {
            member,
            instance,
            client_id,
            client_host,
            rebalance_timeout: duration(rebalance_timeout_ms.unwrap_or(session_timeout_ms)),
            session_timeout: duration(session_timeout_ms),
            subscription,
            assignment,
        })
    }
}
