//! Requests between the brokers of a cluster, with API keys that Kafka does not use.

use bytes::{BufMut as _, BytesMut};
use quorate_consensus::ids::{BrokerEpoch, DirectoryId, NodeId};
use uuid::Uuid;

use super::{
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _},
    response_errors::error_paths,
};

/// The first request of every connection between brokers (key 32000): identifies the sender and the purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloRequest {
    /// The cluster id; zero if the sender does not know it yet.
    pub cluster: Uuid,
    pub node: NodeId,
    /// The id of the sender's first log directory.
    pub directory: DirectoryId,
    /// Identifies the sender's process: a new id after every start.
    pub incarnation: Uuid,
    /// -1 before the registration.
    pub broker_epoch: BrokerEpoch,
    pub purpose: ConnectionPurpose,
}

/// The purpose of a connection between brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionPurpose {
    Replication,
    Controller,
    /// Observers that read the metadata log.
    Observe,
    /// Requests between transaction coordinators and the leaders of partitions. Responses come in any order.
    Transactions,
}

/// The response to a [`HelloRequest`]: identifies the receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloResponse {
    /// The receiver closes the connection after an error.
    pub error: ErrorCode,
    pub message: Option<String>,
    /// The cluster id; zero if the receiver does not know it yet.
    pub cluster: Uuid,
    pub node: NodeId,
    /// Identifies the receiver's process.
    pub incarnation: Uuid,
}

error_paths! { HelloResponse, [error] }

impl HelloRequest {
    pub fn encode(&self, buffer: &mut BytesMut) {
        buffer.uuid(self.cluster);
        buffer.put_i32(self.node.0);
        buffer.uuid(self.directory.0);
        buffer.uuid(self.incarnation);
        buffer.put_i64(self.broker_epoch.0);
        buffer.put_i8(match self.purpose {
            ConnectionPurpose::Replication => 0,
            ConnectionPurpose::Controller => 1,
            ConnectionPurpose::Observe => 2,
            ConnectionPurpose::Transactions => 3,
        });
        buffer.put_u8(0);
    }

    pub fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body);
        let hello = Self {
            cluster: reader.uuid()?,
            node: NodeId(reader.i32()?),
            directory: DirectoryId(reader.uuid()?),
            incarnation: reader.uuid()?,
            broker_epoch: BrokerEpoch(reader.i64()?),
            purpose: match reader.i8()? {
                0 => ConnectionPurpose::Replication,
                1 => ConnectionPurpose::Controller,
                2 => ConnectionPurpose::Observe,
                3 => ConnectionPurpose::Transactions,
                _ => return Err(Malformed::Value),
            },
        };
        reader.skip_tags(true)?;
        reader.finish()?;
        Ok(hello)
    }
}

impl HelloResponse {
    pub fn encode(&self, buffer: &mut BytesMut) {
        buffer.put_i16(self.error.0);
        buffer.nullable_string(true, self.message.as_deref());
        buffer.uuid(self.cluster);
        buffer.put_i32(self.node.0);
        buffer.uuid(self.incarnation);
        buffer.put_u8(0);
    }

    pub fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body);
        let hello = Self {
            error: ErrorCode(reader.i16()?),
            message: reader.nullable_string(true)?.map(str::to_owned),
            cluster: reader.uuid()?,
            node: NodeId(reader.i32()?),
            incarnation: reader.uuid()?,
        };
        reader.skip_tags(true)?;
        reader.finish()?;
        Ok(hello)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hello_messages_are_decoded_and_truncated_ones_rejected() {
        let request = HelloRequest {
            cluster: Uuid::from_bytes([1; 16]),
            node: NodeId(0),
            directory: DirectoryId(Uuid::from_bytes([2; 16])),
            incarnation: Uuid::from_bytes([3; 16]),
            broker_epoch: BrokerEpoch::NONE,
            purpose: ConnectionPurpose::Controller,
        };
        let response = HelloResponse {
            error: ErrorCode::INCONSISTENT_CLUSTER_ID,
            message: Some("another cluster".to_owned()),
            cluster: Uuid::nil(),
            node: NodeId(7),
            incarnation: Uuid::from_bytes([4; 16]),
        };
        let (mut one, mut two) = (BytesMut::new(), BytesMut::new());
        request.encode(&mut one);
        response.encode(&mut two);
        assert_eq!(HelloRequest::decode(&one), Ok(request));
        assert_eq!(HelloResponse::decode(&two), Ok(response));
        assert!((0..one.len()).all(|cut| HelloRequest::decode(&one[..cut]).is_err()));
        assert!((0..two.len()).all(|cut| HelloResponse::decode(&two[..cut]).is_err()));
    }
}
