//! The APIs with which the members of share groups get and acknowledge records (KIP-932).

use super::notation::schemas;
use crate::{
    derived::{self, structs},
    outgoing::{OutgoingFrame, TransferableRecords},
};

schemas! {
    SHARE_FETCH = 78, versions 1..=2, flexible 0..,
    derived share_fetch_request::ShareFetchRequest -> share_fetch_response::ShareFetchResponse
    errors [error_code, responses/partitions/error_code];

    SHARE_ACKNOWLEDGE = 79, versions 1..=2, flexible 0..,
    derived share_acknowledge_request::ShareAcknowledgeRequest -> share_acknowledge_response::ShareAcknowledgeResponse
    errors [error_code, responses/partitions/error_code];
}

impl share_fetch_response::ShareFetchResponse {
    /// Appends the body, with records that stay in their files. `records` has those of each partition, in their order.
    pub fn encode_with_records(
        &self,
        records: Vec<TransferableRecords>,
        frame: &mut OutgoingFrame,
        version: i16,
    ) {
        derived::encode_with_records(self, &mut records.into_iter(), frame, version);
    }
}

pub mod share_fetch_request {
    use super::structs;

    structs! {
        ShareFetchRequest {
            group_id: string or null, member_id: string or null, share_session_epoch: int32,
            max_wait_ms: int32, min_bytes: int32, max_bytes: int32 = i32::MAX, max_records: int32, batch_size: int32,
            share_acquire_mode(2..): int8, is_renew_ack(2..): bool,
            topics: [FetchTopic], forgotten_topics_data: [ForgottenTopic],
        }
        FetchTopic { topic_id: uuid, partitions: [FetchPartition] }
        FetchPartition { partition_index: int32, acknowledgement_batches: [AcknowledgementBatch] }
        AcknowledgementBatch { first_offset: int64, last_offset: int64, acknowledge_types: [int8] }
        ForgottenTopic { topic_id: uuid, partitions: [int32] }
    }
}

pub mod share_fetch_response {
    use super::structs;

    structs! {
        ShareFetchResponse {
            throttle_time_ms: int32, error_code: int16, error_message: string or null,
            acquisition_lock_timeout_ms: int32, responses: [ShareFetchableTopicResponse], node_endpoints: [NodeEndpoint],
        }
        ShareFetchableTopicResponse { topic_id: uuid, partitions: [PartitionData] }
        PartitionData {
            partition_index: int32, error_code: int16, error_message: string or null,
            acknowledge_error_code: int16, acknowledge_error_message: string or null,
            current_leader: LeaderIdAndEpoch, records: bytes, acquired_records: [AcquiredRecords],
        }
        LeaderIdAndEpoch { leader_id: int32, leader_epoch: int32 }
        AcquiredRecords { first_offset: int64, last_offset: int64, delivery_count: int16 }
        NodeEndpoint { node_id: int32, host: string, port: int32, rack: string or null }
    }
}

pub mod share_acknowledge_request {
    pub use super::share_fetch_request::{
        AcknowledgementBatch, FetchPartition as AcknowledgePartition, FetchTopic as AcknowledgeTopic,
    };
    use super::structs;

    structs! {
        ShareAcknowledgeRequest {
            group_id: string or null, member_id: string or null, share_session_epoch: int32,
            is_renew_ack(2..): bool, topics: [AcknowledgeTopic],
        }
    }
}

pub mod share_acknowledge_response {
    pub use super::share_fetch_response::{LeaderIdAndEpoch, NodeEndpoint};
    use super::structs;

    structs! {
        ShareAcknowledgeResponse {
            throttle_time_ms: int32, error_code: int16, error_message: string or null,
            acquisition_lock_timeout_ms(2..): int32, responses: [ShareAcknowledgeTopicResponse],
            node_endpoints: [NodeEndpoint],
        }
        ShareAcknowledgeTopicResponse { topic_id: uuid, partitions: [PartitionData] }
        PartitionData {
            partition_index: int32, error_code: int16, error_message: string or null, current_leader: LeaderIdAndEpoch,
        }
    }
}
