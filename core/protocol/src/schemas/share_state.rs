//! The APIs of the share coordinator, which only brokers send. The tagged fields are Quorate's own: see [`crate::share`].

use super::notation::schemas;
use crate::derived::structs;

schemas! {
    INITIALIZE_SHARE_GROUP_STATE = 83, versions 0..=0, flexible 0..,
    request initialize_share_group_state_request::InitializeShareGroupStateRequest {
        group_id: string,
        topics: [{ topic_id: uuid, partitions: [{ partition: int32, state_epoch: int32, start_offset: int64 }] }],
    }
    response initialize_share_group_state_response::InitializeShareGroupStateResponse {
        results: [{ topic_id: uuid, partitions: [{ partition: int32, error_code: int16, error_message: string }] }],
    }
    errors [results/partitions/error_code];

    READ_SHARE_GROUP_STATE = 84, versions 0..=0, flexible 0..,
    request read_share_group_state_request::ReadShareGroupStateRequest {
        group_id: string, topics: [{ topic_id: uuid, partitions: [{ partition: int32, leader_epoch: int32 }] }],
    }
    response read_share_group_state_response::ReadShareGroupStateResponse {
        results: [{
            topic_id: uuid,
            partitions: [{
                partition: int32, error_code: int16, error_message: string, state_epoch: int32, start_offset: int64,
                state_batches: [{ first_offset: int64, last_offset: int64, delivery_state: int8, delivery_count: int16 }],
            }],
        }],
    }
    errors [results/partitions/error_code];

    WRITE_SHARE_GROUP_STATE = 85, versions 0..=1, flexible 0..,
    derived write_share_group_state_request::WriteShareGroupStateRequest
        -> write_share_group_state_response::WriteShareGroupStateResponse
    errors [results/partitions/error_code];

    DELETE_SHARE_GROUP_STATE = 86, versions 0..=0, flexible 0..,
    request delete_share_group_state_request::DeleteShareGroupStateRequest {
        group_id: string, topics: [{ topic_id: uuid, partitions: [{ partition: int32 }] }],
    }
    response delete_share_group_state_response::DeleteShareGroupStateResponse {
        results: [{ topic_id: uuid, partitions: [{ partition: int32, error_code: int16, error_message: string }] }],
    }
    errors [results/partitions/error_code];

    READ_SHARE_GROUP_STATE_SUMMARY = 87, versions 0..=1, flexible 0..,
    derived read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest
        -> read_share_group_state_summary_response::ReadShareGroupStateSummaryResponse
    errors [results/partitions/error_code];
}

pub mod write_share_group_state_request {
    use super::structs;

    structs! {
        WriteShareGroupStateRequest { group_id: string, topics: [WriteStateData] }
        WriteStateData { topic_id: uuid, partitions: [PartitionData] }
        PartitionData {
            partition: int32, state_epoch: int32, leader_epoch: int32, start_offset: int64,
            delivery_complete_count(1..): int32 = -1, state_batches: [StateBatch],
            #[tag = 10_000] replaces: bool,
        }
        StateBatch { first_offset: int64, last_offset: int64, delivery_state: int8, delivery_count: int16 }
    }
}

pub mod write_share_group_state_response {
    use super::structs;

    structs! {
        WriteShareGroupStateResponse { results: [WriteStateResult] }
        WriteStateResult { topic_id: uuid, partitions: [PartitionResult] }
        PartitionResult { partition: int32, error_code: int16, error_message: string or null }
    }
}

pub mod read_share_group_state_summary_request {
    use super::structs;

    structs! {
        ReadShareGroupStateSummaryRequest { group_id: string, topics: [ReadStateSummaryData] }
        ReadStateSummaryData { topic_id: uuid, partitions: [PartitionData] }
        PartitionData { partition: int32, leader_epoch: int32 }
    }
}

pub mod read_share_group_state_summary_response {
    use super::structs;

    structs! {
        ReadShareGroupStateSummaryResponse { results: [ReadStateSummaryResult] }
        ReadStateSummaryResult { topic_id: uuid, partitions: [PartitionResult] }
        PartitionResult {
            partition: int32, error_code: int16, error_message: string or null, state_epoch: int32,
            leader_epoch: int32, start_offset: int64, delivery_complete_count(1..): int32 = -1,
            #[tag = 10_000] written_epoch: int32 = -1,
        }
    }
}
