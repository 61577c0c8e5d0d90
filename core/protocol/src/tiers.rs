//! DescribeTiers (key 32015): Quorate's API for the sizes, the offsets and the upload lag of tiered topics. Each broker reports
//! the partitions that it leads.

use bytes::{Bytes, BytesMut};

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
    status::PartitionName,
};

message! {
    /// Each list has at most [`TOPICS_MAX`](super::status::TOPICS_MAX) elements.
    #[non_exhaustive]
    request DescribeTiersRequest(DESCRIBE_TIERS) -> DescribeTiersResponse {
        include_node: bool,
        /// The response omits the topics that do not exist or are not tiered.
        topics: Vec<String>,
        /// The response also omits the partitions that the broker does not lead.
        partitions: Vec<PartitionName>,
        0 => {
            /// Requests [`TopicTiers::disable_conflict`].
            checks_disabling: bool
        },
    }
}

message! {
    #[non_exhaustive]
    response DescribeTiersResponse {
        node: NodeTiers,
        topics: Vec<TopicTiers>,
        partitions: Vec<PartitionTiers>,
    }
}

message! {
    /// The sizes and the upload lag of one partition, or their sums.
    #[non_exhaustive]
    struct TierUsage {
        partitions: u64,
        /// Of the leaders' logs.
        local_bytes: u64,
        remote_bytes: u64,
        remote_segments: u64,
        /// The size of the closed segments that wait for their upload.
        lag_bytes: u64,
        /// The longest wait of such a segment.
        lag_ms: u64,
        /// The number of partitions with a problem.
        stopped: u64,
        /// The problem of the first one.
        problem: Option<String>,
    }
}

message! {
    #[non_exhaustive]
    struct NodeTiers {
        has_bucket: bool,
        bucket_problem: Option<String>,
        usage: TierUsage,
        /// The number of tiered topics in the cluster.
        topics: u64,
        /// The first restored topics whose group offsets are not imported yet.
        restoring: Vec<String>,
        /// The time since the backups that this node writes were last current, or -1 if it writes none.
        backup_age_ms: i64,
        backup_problem: Option<String>,
        0 => {
            /// Describes another cluster that runs with the bucket of this one.
            rival: Option<String>
        },
        1 => {
            /// The cluster only reads the bucket.
            is_drill: bool
        },
        2 => {
            /// The first compacted topics that a restore would bring back empty.
            without_backup: Vec<String>
        },
    }
}

message! {
    #[non_exhaustive]
    struct TopicTiers {
        name: String,
        usage: TierUsage,
        /// The topic is restored, and its group offsets are not imported yet.
        is_restoring: bool,
        0 => {
            /// The reason why `remote.storage.enable=false` would delete records within the local retention.
            disable_conflict: Option<String>
        },
    }
}

message! {
    #[non_exhaustive]
    struct PartitionTiers {
        partition: PartitionName,
        log_start: i64,
        local_start: i64,
        /// The first offset that is not uploaded, or -1 until the leader has read the manifest.
        tiered_end: i64,
        usage: TierUsage,
    }
}

impl TierUsage {
    /// Adds the usage of other partitions.
    pub fn include(&mut self, other: &Self) {
        self.partitions = self.partitions.saturating_add(other.partitions);
        self.local_bytes = self.local_bytes.saturating_add(other.local_bytes);
        self.remote_bytes = self.remote_bytes.saturating_add(other.remote_bytes);
        self.remote_segments = self.remote_segments.saturating_add(other.remote_segments);
        self.lag_bytes = self.lag_bytes.saturating_add(other.lag_bytes);
        self.lag_ms = self.lag_ms.max(other.lag_ms);
        self.stopped = self.stopped.saturating_add(other.stopped);
        if self.problem.is_none() {
            self.problem.clone_from(&other.problem);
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

    fn numbers(values: &[i64]) -> Vec<u8> {
        values.iter().flat_map(|value| value.to_be_bytes()).collect()
    }

    fn usage() -> TierUsage {
        TierUsage {
            partitions: 1,
            local_bytes: 2,
            remote_bytes: 3,
            remote_segments: 4,
            lag_bytes: 5,
            lag_ms: 6,
            stopped: 7,
            problem: Some("p".into()),
        }
    }

    #[test]
    fn the_messages_keep_their_encoding() {
        let partition = PartitionName { topic: "c".into(), index: 7 };
        let name = [2, b'c', 0, 0, 0, 7, 0];
        let partitions = vec![partition.clone()];
        let request = DescribeTiersRequest {
            include_node: true,
            topics: vec!["b".into()],
            partitions,
            checks_disabling: false,
        };
        assert_codec(&request, decode_request, &[&[1, 2, 2, b'b', 2][..], &name].concat());

        let node = NodeTiers {
            has_bucket: true,
            usage: usage(),
            topics: 8,
            restoring: vec!["r".into()],
            backup_age_ms: -1,
            ..NodeTiers::default()
        };
        let topics =
            vec![TopicTiers { name: "b".into(), usage: usage(), is_restoring: true, disable_conflict: None }];
        let partitions =
            vec![PartitionTiers { partition, log_start: 1, local_start: 2, tiered_end: -1, usage: usage() }];
        let response = DescribeTiersResponse { node, topics, partitions, ..Default::default() };
        let usage = [numbers(&[1, 2, 3, 4, 5, 6, 7]), vec![2, b'p', 0]].concat();
        let fields = [
            vec![0, 0, 0],
            [&[1, 0][..], &usage, &numbers(&[8]), &[2, 2, b'r'], &numbers(&[-1]), &[0, 0]].concat(),
            [&[2, 2, b'b'][..], &usage, &[1, 0]].concat(),
            [&[2][..], &name, &numbers(&[1, 2, -1]), &usage, &[0]].concat(),
        ];
        assert_codec(&response, decode_response::<DescribeTiersRequest>, &fields.concat());
    }

    #[test]
    fn later_fields_are_tagged() {
        let node = NodeTiers { is_drill: true, without_backup: vec!["c".into()], ..NodeTiers::default() };
        let response = DescribeTiersResponse { node, ..Default::default() };
        let tags = [2, 1, 1, 1, 2, 3, 2, 2, b'c'];
        let fields = [
            &[0; 5][..],
            &numbers(&[0; 7]),
            &[0, 0],
            &numbers(&[0]),
            &[1],
            &numbers(&[0]),
            &[0],
            &tags,
            &[1, 1],
        ];
        assert_codec(&response, decode_response::<DescribeTiersRequest>, &fields.concat());
    }

    #[test]
    fn a_sum_has_the_longest_lag_and_the_first_problem() {
        let mut sum = TierUsage::default();
        sum.include(&usage());
        sum.include(&TierUsage { lag_ms: 2, problem: Some("q".into()), ..usage() });
        assert_eq!(
            (sum.remote_bytes, sum.stopped, sum.lag_ms, sum.problem.as_deref()),
            (6, 14, 6, Some("p"))
        );
    }
}
