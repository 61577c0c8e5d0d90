//! DescribeHistory (key 32017): Quorate's API for the traffic and the lags that a broker has sampled in the last minutes.
//!
//! The samples are in the encoding of the process that runs the node, as its status in DescribeStatus.

use bytes::{Bytes, BytesMut};

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

message! {
    /// The default selects nothing.
    #[non_exhaustive]
    request DescribeHistoryRequest(DESCRIBE_HISTORY) -> DescribeHistoryResponse {
        include_node: bool,
        topic: Option<String>,
        group: Option<String>,
    }
}

message! {
    #[non_exhaustive]
    response DescribeHistoryResponse {
        /// The traffic and the latencies of the node.
        node: Bytes,
        /// The traffic of the topic's replicas on the node. Empty if the topic does not exist.
        topic: Bytes,
        /// Omits the topics that the client may not describe.
        lags: Vec<TopicLags>,
    }
}

message! {
    /// The lag of the group in one topic.
    #[non_exhaustive]
    struct TopicLags {
        topic: String,
        samples: Bytes,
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
        let request = DescribeHistoryRequest { include_node: true, topic: None, group: Some("g".into()) };
        assert_codec(&request, decode_request, &[1, 0, 2, b'g']);
        let lags = vec![TopicLags { topic: "a".into(), samples: "s".into() }];
        let response =
            DescribeHistoryResponse { node: "n".into(), topic: "t".into(), lags, ..Default::default() };
        let fields = [0, 0, 0, 2, b'n', 2, b't', 2, 2, b'a', 2, b's', 0];
        assert_codec(&response, decode_response::<DescribeHistoryRequest>, &fields);
    }
}
