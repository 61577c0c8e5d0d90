//! ListLogs (key 32007) and AdoptTopics (key 32008): Quorate's APIs for logs that have survived a loss of metadata. Logs and
//! commands are in the encodings of `quorate-metadata`.

use bytes::{Bytes, BytesMut};
use quorate_consensus::ids::NodeId;

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

message! {
    /// Requests the partition directories of the receiving node, strays included.
    #[non_exhaustive]
    request ListLogsRequest(LIST_LOGS) -> ListLogsResponse {
        /// Names of topics; none selects all.
        topics: Vec<String>,
    }
}

message! {
    #[non_exhaustive]
    response ListLogsResponse {
        node: NodeId,
        logs: Bytes,
    }
}

message! {
    /// Adds the topics and partitions to the metadata of which the brokers have logs.
    #[non_exhaustive]
    request AdoptTopicsRequest(ADOPT_TOPICS) -> AdoptTopicsResponse {
        /// Names or ids; none selects all.
        topics: Vec<String>,
        /// Brokers whose logs are given up if they do not respond.
        without: Vec<NodeId>,
        dry_run: bool,
        /// The adoption of one topic, from the broker to the active controller. A broker ignores that of a client.
        command: Bytes,
    }
}

message! {
    #[non_exhaustive]
    response AdoptTopicsResponse {
        /// Describes the brokers that may have further logs, and did not list them. No topic is adopted then.
        missing_brokers: Option<String>,
        topics: Vec<TopicAdoption>,
    }
}

message! {
    #[non_exhaustive]
    struct TopicAdoption {
        name: String,
        id: String,
        /// The surviving logs, and the resulting partitions.
        description: String,
        /// The reason why the topic cannot be adopted, with the remedy.
        obstacle: Option<String>,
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
        let topics = vec!["t".to_owned()];
        assert_codec(&ListLogsRequest { topics: topics.clone() }, decode_request, &[2, 2, b't']);
        let listed = ListLogsResponse { node: NodeId(3), logs: "l".into(), ..Default::default() };
        assert_codec(&listed, decode_response::<ListLogsRequest>, &[0, 0, 0, 0, 0, 0, 3, 2, b'l']);
        let request =
            AdoptTopicsRequest { topics, without: vec![NodeId(3)], dry_run: true, command: "c".into() };
        assert_codec(&request, decode_request, &[2, 2, b't', 2, 0, 0, 0, 3, 1, 2, b'c']);
        let topic =
            TopicAdoption { name: "t".into(), id: "i".into(), description: "d".into(), obstacle: None };
        let adopted = AdoptTopicsResponse { topics: vec![topic], ..Default::default() };
        let fields = [0, 0, 0, 0, 2, 2, b't', 2, b'i', 2, b'd', 0, 0];
        assert_codec(&adopted, decode_response::<AdoptTopicsRequest>, &fields);
    }
}
