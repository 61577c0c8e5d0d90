//! DescribeStatus (key 32006): Quorate's API for views that refresh every few seconds. Kafka's APIs lack this data, or list
//! all partitions to provide it.

use bytes::{Bytes, BytesMut};

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

/// Limits each list of topics or partitions, and so a response to about 1 MB.
pub const TOPICS_MAX: usize = 1000;

message! {
    /// Selects parts of the receiving broker's status. The default selects none.
    request DescribeStatusRequest(DESCRIBE_STATUS) -> DescribeStatusResponse {
        include_node: bool,
        search: TopicSearch,
        /// Names of topics. The response omits those that do not exist.
        usage_of: Vec<String>,
        /// The response omits the partitions of which the broker has no open replica.
        sizes_of: Vec<PartitionName>,
    }
}

message! {
    response DescribeStatusResponse {
        /// The health and the counters of the node, in the encoding of the process that runs it.
        node: Bytes,
        found: TopicList,
        usage: Vec<TopicUsage>,
        sizes: Vec<ReplicaSize>,
    }
}

message! {
    /// Selects a page of the topics that the client may describe, in the order of their names.
    struct TopicSearch {
        /// A part of the name, in any case.
        text: String,
        include_internal: bool,
        skip: u64,
        /// 0 omits the search.
        limit: u64,
    }
}

message! {
    struct TopicList {
        /// The number of topics on all pages.
        matches: u64,
        topics: Vec<TopicSummary>,
    }
}

message! {
    struct TopicSummary {
        name: String,
        partitions: u64,
        /// That of the first partition.
        replication_factor: u64,
        /// The number of partitions without a leader.
        offline: u64,
        /// The number of partitions with a leader, and an ISR below the replication factor.
        under_replicated: u64,
    }
}

message! {
    /// The sizes of a topic's replicas on one broker, and their traffic since they were opened.
    struct TopicUsage {
        name: String,
        leader_bytes: u64,
        /// The size of leaders and followers.
        replica_bytes: u64,
        produced_records: u64,
        produced_bytes: u64,
        /// Without the fetches of followers.
        fetched_bytes: u64,
    }
}

message! {
    struct PartitionName {
        topic: String,
        index: i32,
    }
}

message! {
    struct ReplicaSize {
        partition: PartitionName,
        bytes: u64,
    }
}

impl TopicSearch {
    /// Returns the test for the name of a topic.
    pub fn matcher(&self, is_internal: fn(&str) -> bool) -> impl Fn(&str) -> bool {
        let text = self.text.to_ascii_lowercase();
        move |name: &str| {
            (self.include_internal || !is_internal(name))
                && (text.is_empty() || name.to_ascii_lowercase().contains(&text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        bodies::{decode_request, decode_response},
        own_bodies::tests::assert_codec,
    };

    fn numbers(values: &[u64]) -> Vec<u8> {
        values.iter().flat_map(|value| value.to_be_bytes()).collect()
    }

    #[test]
    fn the_request_keeps_its_encoding() {
        let search = TopicSearch { text: "a".into(), include_internal: false, skip: 3, limit: 4 };
        let sizes_of = vec![PartitionName { topic: "c".into(), index: 7 }];
        let request =
            DescribeStatusRequest { include_node: true, search, usage_of: vec!["b".into()], sizes_of };
        let fields =
            [vec![1, 2, b'a', 0], numbers(&[3, 4]), vec![0, 2, 2, b'b'], vec![2, 2, b'c', 0, 0, 0, 7, 0]];
        assert_codec(&request, decode_request, &fields.concat());
    }

    #[test]
    fn the_response_keeps_its_encoding() {
        let topic = TopicSummary {
            name: "a".into(),
            partitions: 1,
            replication_factor: 2,
            offline: 3,
            under_replicated: 4,
        };
        let usage = TopicUsage {
            name: "b".into(),
            leader_bytes: 1,
            replica_bytes: 2,
            produced_records: 3,
            produced_bytes: 4,
            fetched_bytes: 5,
        };
        let found = TopicList { matches: 9, topics: vec![topic] };
        let sizes = vec![ReplicaSize { partition: PartitionName { topic: "c".into(), index: 7 }, bytes: 8 }];
        let response = DescribeStatusResponse {
            node: "n".into(),
            found,
            usage: vec![usage],
            sizes,
            ..Default::default()
        };
        let fields = [
            vec![0, 0, 0, 2, b'n'],
            [numbers(&[9]), vec![2, 2, b'a'], numbers(&[1, 2, 3, 4]), vec![0, 0]].concat(),
            [vec![2, 2, b'b'], numbers(&[1, 2, 3, 4, 5]), vec![0]].concat(),
            [vec![2, 2, b'c', 0, 0, 0, 7, 0], numbers(&[8]), vec![0]].concat(),
        ];
        assert_codec(&response, decode_response::<DescribeStatusRequest>, &fields.concat());
    }
}
