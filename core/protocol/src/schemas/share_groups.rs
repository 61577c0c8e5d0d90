//! The APIs of share groups that the group coordinator serves (KIP-932).

use super::notation::schemas;
use crate::derived::structs;

schemas! {
    SHARE_GROUP_HEARTBEAT = 76, versions 1..=1, flexible 0..,
    request share_group_heartbeat_request::ShareGroupHeartbeatRequest {
        group_id: string, member_id: string, member_epoch: int32, rack_id: string, subscribed_topic_names: [string],
    }
    response share_group_heartbeat_response::ShareGroupHeartbeatResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string, member_id: string, member_epoch: int32,
        heartbeat_interval_ms: int32,
        assignment: { topic_partitions: [{ topic_id: uuid, partitions: [int32] }] } or null,
    }
    errors [error_code];

    SHARE_GROUP_DESCRIBE = 77, versions 1..=1, flexible 0..,
    request share_group_describe_request::ShareGroupDescribeRequest {
        group_ids: [string], include_authorized_operations: bool,
    }
    response share_group_describe_response::ShareGroupDescribeResponse {
        throttle_time_ms: int32,
        groups: [{
            error_code: int16, error_message: string, group_id: string, group_state: string,
            group_epoch: int32, assignment_epoch: int32, assignor_name: string,
            members: [{
                member_id: string, rack_id: string, member_epoch: int32, client_id: string, client_host: string,
                subscribed_topic_names: [string],
                assignment: {
                    topic_partitions: [{ topic_id: uuid, topic_name: string, partitions: [int32] }],
                },
            }],
            authorized_operations: int32,
        }],
    }
    errors [groups/error_code];

    DESCRIBE_SHARE_GROUP_OFFSETS = 90, versions 0..=1, flexible 0..,
    derived describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest
        -> describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse
    errors [groups/error_code, groups/topics/partitions/error_code];

    ALTER_SHARE_GROUP_OFFSETS = 91, versions 0..=0, flexible 0..,
    request alter_share_group_offsets_request::AlterShareGroupOffsetsRequest {
        group_id: string,
        topics: [{ topic_name: string, partitions: [{ partition_index: int32, start_offset: int64 }] }],
    }
    response alter_share_group_offsets_response::AlterShareGroupOffsetsResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        responses: [{
            topic_name: string, topic_id: uuid,
            partitions: [{ partition_index: int32, error_code: int16, error_message: string }],
        }],
    }
    errors [error_code, responses/partitions/error_code];

    DELETE_SHARE_GROUP_OFFSETS = 92, versions 0..=0, flexible 0..,
    request delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest {
        group_id: string, topics: [{ topic_name: string }],
    }
    response delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        responses: [{ topic_name: string, topic_id: uuid, error_code: int16, error_message: string }],
    }
    errors [error_code, responses/error_code];
}

pub mod describe_share_group_offsets_request {
    use super::structs;

    structs! {
        DescribeShareGroupOffsetsRequest { groups: [DescribeShareGroupOffsetsRequestGroup] }
        DescribeShareGroupOffsetsRequestGroup {
            group_id: string, topics: [DescribeShareGroupOffsetsRequestTopic] or null,
        }
        DescribeShareGroupOffsetsRequestTopic { topic_name: string, partitions: [int32] }
    }
}

pub mod describe_share_group_offsets_response {
    use super::structs;

    structs! {
        DescribeShareGroupOffsetsResponse { throttle_time_ms: int32, groups: [DescribeShareGroupOffsetsResponseGroup] }
        DescribeShareGroupOffsetsResponseGroup {
            group_id: string, topics: [DescribeShareGroupOffsetsResponseTopic],
            error_code: int16, error_message: string or null,
        }
        DescribeShareGroupOffsetsResponseTopic {
            topic_name: string, topic_id: uuid, partitions: [DescribeShareGroupOffsetsResponsePartition],
        }
        DescribeShareGroupOffsetsResponsePartition {
            partition_index: int32, start_offset: int64, leader_epoch: int32, lag(1..): int64 = -1,
            error_code: int16, error_message: string or null,
        }
    }
}
