//! DescribeCounts (key 32018): Quorate's API for the numbers of records. ListOffsets would list all partitions for them, and
//! activate the dormant ones.

use bytes::{Bytes, BytesMut};

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
    status::PartitionName,
};

message! {
    /// Each list has at most [`TOPICS_MAX`](super::status::TOPICS_MAX) entries.
    #[non_exhaustive]
    request DescribeCountsRequest(DESCRIBE_COUNTS) -> DescribeCountsResponse {
        /// The response omits the topics that do not exist.
        topics: Vec<String>,
        /// The response omits the partitions that the broker does not lead.
        partitions: Vec<PartitionName>,
    }
}

message! {
    #[non_exhaustive]
    response DescribeCountsResponse {
        topics: Vec<TopicCount>,
        partitions: Vec<PartitionCount>,
    }
}

message! {
    /// The sum over the partitions of a topic that the broker leads.
    #[non_exhaustive]
    struct TopicCount {
        name: String,
        /// The number of all partitions of the topic.
        partitions: u64,
        /// The number of partitions in the sum.
        counted: u64,
        /// The number of offsets from the log start offsets to the high watermarks.
        offsets: u64,
        /// See [`PartitionCount::has_gaps`].
        has_gaps: bool,
    }
}

message! {
    #[non_exhaustive]
    struct PartitionCount {
        partition: PartitionName,
        /// The start of both tiers, if the topic is tiered.
        log_start: i64,
        high_watermark: i64,
        /// The size of the leader's local log.
        bytes: u64,
        /// Some offsets may have no record for a consumer, because the log is compacted or has had transactions.
        has_gaps: bool,
    }
}

impl PartitionCount {
    /// The number of records, or with `has_gaps` its upper bound.
    #[must_use]
    pub fn offsets(&self) -> u64 {
        self.high_watermark.saturating_sub(self.log_start).max(0).cast_unsigned()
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
        let partition = PartitionName { topic: "b".into(), index: 7 };
        let request = DescribeCountsRequest { topics: vec!["a".into()], partitions: vec![partition.clone()] };
        assert_codec(&request, decode_request, &[2, 2, b'a', 2, 2, b'b', 0, 0, 0, 7, 0]);
        let topic = TopicCount { name: "a".into(), partitions: 1, counted: 2, offsets: 3, has_gaps: true };
        let one = PartitionCount { partition, log_start: 1, high_watermark: 2, bytes: 3, has_gaps: false };
        let response =
            DescribeCountsResponse { topics: vec![topic], partitions: vec![one], ..Default::default() };
        let numbers = &[1_u64, 2, 3].map(u64::to_be_bytes).concat()[..];
        let fields = [&[0, 0, 0, 2, 2, b'a'], numbers, &[1, 0, 2, 2, b'b', 0, 0, 0, 7, 0], numbers, &[0, 0]];
        assert_codec(&response, decode_response::<DescribeCountsRequest>, &fields.concat());
    }
}
