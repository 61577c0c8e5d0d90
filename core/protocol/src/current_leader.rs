//! Leader discovery in Produce and Fetch responses (KIP-951), which saves clients a Metadata request.

use bytes::{BufMut as _, BytesMut};
use quorate_consensus::ids::{LeaderEpoch, NodeId};

use super::primitives::{Malformed, Reader, Writer as _};

/// The `CurrentLeader` field of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentLeader {
    /// [`NodeId::NONE`] while the partition has no leader.
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEndpoint {
    pub node: NodeId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
}

impl CurrentLeader {
    /// Appends it as tagged field `tag`.
    pub(super) fn write(self, buffer: &mut BytesMut, tag: u32) {
        let mut bytes = [0; 9];
        let mut into = &mut bytes[..];
        into.put_i32(self.leader.0);
        into.put_i32(self.epoch.0);
        buffer.tag(tag, &bytes);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let hint = Self { leader: NodeId(reader.i32()?), epoch: LeaderEpoch(reader.i32()?) };
        reader.skip_tags(true)?;
        reader.finish().map_err(|_| Malformed::TagLength)?;
        Ok(hint)
    }
}

/// Appends `NodeEndpoints` as tagged field `tag`.
pub(super) fn write_endpoints(buffer: &mut BytesMut, tag: u32, endpoints: &[NodeEndpoint]) {
    let mut bytes = BytesMut::new();
    bytes.count(true, Some(endpoints.len()));
    for endpoint in endpoints {
        bytes.put_i32(endpoint.node.0);
        bytes.nullable_string(true, Some(&endpoint.host));
        bytes.put_i32(i32::from(endpoint.port));
        bytes.nullable_string(true, endpoint.rack.as_deref());
        bytes.put_u8(0);
    }
    buffer.tag(tag, &bytes);
}

pub(super) fn read_endpoints(reader: &mut Reader<'_>) -> Result<Vec<NodeEndpoint>, Malformed> {
    let mut endpoints = Vec::new();
    for _ in 0..reader.count(true, 11)? {
        let node = NodeId(reader.i32()?);
        let host = reader.string(true)?.to_owned();
        let port = u16::try_from(reader.i32()?).map_err(|_| Malformed::Value)?;
        let rack = reader.nullable_string(true)?.map(str::to_owned);
        reader.skip_tags(true)?;
        endpoints.push(NodeEndpoint { node, host, port, rack });
    }
    reader.finish().map_err(|_| Malformed::TagLength)?;
    Ok(endpoints)
}
