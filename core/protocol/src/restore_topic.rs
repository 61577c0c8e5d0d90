//! RestoreTopic (key 32016): Quorate's API for deleted topics that are still in the bucket.

use bytes::{Bytes, BytesMut};

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

message! {
    /// Restores a deleted topic, or lists them. It is forwarded to the active controller.
    #[non_exhaustive]
    request RestoreTopicRequest(RESTORE_TOPIC) -> RestoreTopicResponse {
        /// A name or an id. If it is empty, the topics are only listed, without their partitions.
        topic: String,
        /// If it is empty, the topic gets its former name.
        new_name: String,
        validate_only: bool,
    }
}

message! {
    #[non_exhaustive]
    response RestoreTopicResponse {
        topics: Vec<DeletedTopic>,
    }
}

message! {
    #[non_exhaustive]
    struct DeletedTopic {
        /// The name before the deletion.
        name: String,
        id: String,
        partition_count: i32,
        /// In a listing, that before the deletion.
        replication_factor: i32,
        /// The time since the deletion.
        age_ms: u64,
        /// The time until its objects are deleted.
        left_ms: u64,
        partitions: Vec<RestoredPartition>,
    }
}

message! {
    /// The records of a partition in the bucket.
    #[non_exhaustive]
    struct RestoredPartition {
        log_start: i64,
        end: i64,
        /// The time of the newest record, in ms since the Unix epoch; -1 without one.
        newest_ms: i64,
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
        let request = RestoreTopicRequest { topic: "t".into(), new_name: "n".into(), validate_only: true };
        assert_codec(&request, decode_request, &[2, b't', 2, b'n', 1]);
        let partitions = vec![RestoredPartition { log_start: 5, end: 6, newest_ms: 7 }];
        let (name, id) = ("t".into(), "i".into());
        let topic = DeletedTopic {
            name,
            id,
            partition_count: 1,
            replication_factor: 2,
            age_ms: 3,
            left_ms: 4,
            partitions,
        };
        let long = |value| [0, 0, 0, 0, 0, 0, 0, value];
        let head = [0, 0, 0, 2, 2, b't', 2, b'i', 0, 0, 0, 1, 0, 0, 0, 2];
        let fields = [&head[..], &long(3), &long(4), &[2], &long(5), &long(6), &long(7), &[0, 0]].concat();
        let response = RestoreTopicResponse { topics: vec![topic], ..Default::default() };
        assert_codec(&response, decode_response::<RestoreTopicRequest>, &fields);
    }
}
