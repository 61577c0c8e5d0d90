//! AcceptLoss (key 32014): Quorate's API for a broker that waits because its lost logs were the last complete replicas.

use bytes::{Bytes, BytesMut};
use quorate_consensus::ids::NodeId;

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

message! {
    /// Describes the loss of a waiting broker, or accepts it.
    #[non_exhaustive]
    request AcceptLossRequest(ACCEPT_LOSS) -> AcceptLossResponse {
        node: NodeId,
        /// The id of the loss to accept, from an earlier response. If it is empty, the loss is only described.
        loss: Bytes,
    }
}

message! {
    #[non_exhaustive]
    response AcceptLossResponse {
        /// Identifies the waiting process and its lost partitions.
        loss: Bytes,
        /// The number of partitions without another complete replica.
        count: u64,
        /// The first of them, as `topic-index`.
        partitions: Vec<String>,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        bodies::{decode_request, decode_response},
        own_bodies::tests::assert_codec,
    };

    #[test]
    fn the_messages_keep_their_encoding() {
        let request = AcceptLossRequest { node: NodeId(3), loss: "l".into() };
        assert_codec(&request, decode_request, &[0, 0, 0, 3, 2, b'l']);
        let lost = AcceptLossResponse {
            loss: "l".into(),
            count: 7,
            partitions: vec!["p".into()],
            ..Default::default()
        };
        let fields = [0, 0, 0, 2, b'l', 0, 0, 0, 0, 0, 0, 0, 7, 2, 2, b'p'];
        assert_codec(&lost, decode_response::<AcceptLossRequest>, &fields);
    }
}
