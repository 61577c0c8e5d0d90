//! The APIs of groups and their offsets.

use super::notation::schemas;

schemas! {
    OFFSET_COMMIT = 8, versions 2..=10, flexible 8..;

    OFFSET_FETCH = 9, versions 1..=10, flexible 6..;

    FIND_COORDINATOR = 10, versions 0..=6, flexible 3..,
    request find_coordinator_request::FindCoordinatorRequest {
        key(..=3): string, key_type(1..): int8, coordinator_keys(4..): [string],
    }
    response find_coordinator_response::FindCoordinatorResponse {
        throttle_time_ms(1..): int32, error_code(..=3): int16, error_message(1..=3): string,
        node_id(..=3): int32, host(..=3): string, port(..=3): int32,
        coordinators(4..): [{
            key: string, node_id: int32, host: string, port: int32, error_code: int16, error_message: string,
        }],
    }
    errors [error_code, coordinators/error_code];

    JOIN_GROUP = 11, versions 0..=9, flexible 6..,
    request join_group_request::JoinGroupRequest {
        group_id: string, session_timeout_ms: int32, rebalance_timeout_ms(1..): int32, member_id: string,
        group_instance_id(5..): string, protocol_type: string,
        protocols: [{ name: string, metadata: bytes }],
        reason(8..): string,
    }
    response join_group_response::JoinGroupResponse {
        throttle_time_ms(2..): int32, error_code: int16, generation_id: int32, protocol_type(7..): string,
        protocol_name: string, leader: string, skip_assignment(9..): bool, member_id: string,
        members: [{ member_id: string, group_instance_id(5..): string, metadata: bytes }],
    }
    errors [error_code];

    HEARTBEAT = 12, versions 0..=4, flexible 4..,
    request heartbeat_request::HeartbeatRequest {
        group_id: string, generation_id: int32, member_id: string, group_instance_id(3..): string,
    }
    response heartbeat_response::HeartbeatResponse { throttle_time_ms(1..): int32, error_code: int16 }
    errors [error_code];

    LEAVE_GROUP = 13, versions 0..=5, flexible 4..,
    request leave_group_request::LeaveGroupRequest {
        group_id: string, member_id(..=2): string,
        members(3..): [{ member_id: string, group_instance_id: string, reason(5..): string }],
    }
    response leave_group_response::LeaveGroupResponse {
        throttle_time_ms(1..): int32, error_code: int16,
        members(3..): [{ member_id: string, group_instance_id: string, error_code: int16 }],
    }
    errors [error_code, members/error_code];

    SYNC_GROUP = 14, versions 0..=5, flexible 4..,
    request sync_group_request::SyncGroupRequest {
        group_id: string, generation_id: int32, member_id: string, group_instance_id(3..): string,
        protocol_type(5..): string, protocol_name(5..): string,
        assignments: [{ member_id: string, assignment: bytes }],
    }
    response sync_group_response::SyncGroupResponse {
        throttle_time_ms(1..): int32, error_code: int16, protocol_type(5..): string,
        protocol_name(5..): string, assignment: bytes,
    }
    errors [error_code];

    DESCRIBE_GROUPS = 15, versions 0..=6, flexible 5..,
    request describe_groups_request::DescribeGroupsRequest {
        groups: [string], include_authorized_operations(3..): bool,
    }
    response describe_groups_response::DescribeGroupsResponse {
        throttle_time_ms(1..): int32,
        groups: [{
            error_code: int16, error_message(6..): string, group_id: string, group_state: string,
            protocol_type: string, protocol_data: string,
            members: [{
                member_id: string, group_instance_id(4..): string, client_id: string, client_host: string,
                member_metadata: bytes, member_assignment: bytes,
            }],
            authorized_operations(3..): int32,
        }],
    }
    errors [groups/error_code];

    LIST_GROUPS = 16, versions 0..=5, flexible 3..,
    request list_groups_request::ListGroupsRequest {
        states_filter(4..): [string], types_filter(5..): [string],
    }
    response list_groups_response::ListGroupsResponse {
        throttle_time_ms(1..): int32, error_code: int16,
        groups: [{
            group_id: string, protocol_type: string, group_state(4..): string, group_type(5..): string,
        }],
    }
    errors [error_code];

    DELETE_GROUPS = 42, versions 0..=3, flexible 2..,
    request delete_groups_request::DeleteGroupsRequest { groups_names: [string] }
    response delete_groups_response::DeleteGroupsResponse {
        throttle_time_ms: int32,
        results: [{ group_id: string, error_code: int16, error_message(3..): string }],
    }
    errors [results/error_code];

    OFFSET_DELETE = 47, versions 0..=0,
    request offset_delete_request::OffsetDeleteRequest {
        group_id: string,
        topics: [{ name: string, partitions: [{ partition_index: int32 }] }],
    }
    response offset_delete_response::OffsetDeleteResponse {
        error_code: int16, throttle_time_ms: int32,
        topics: [{ name: string, partitions: [{ partition_index: int32, error_code: int16 }] }],
    }
    errors [error_code, topics/partitions/error_code];

    CONSUMER_GROUP_HEARTBEAT = 68, versions 0..=1, flexible 0..,
    request consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest {
        group_id: string, member_id: string, member_epoch: int32, instance_id: string, rack_id: string,
        rebalance_timeout_ms: int32, subscribed_topic_names: [string], subscribed_topic_regex(1..): string,
        server_assignor: string,
        topic_partitions: [{ topic_id: uuid, partitions: [int32] }],
    }
    response consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string, member_id: string,
        member_epoch: int32, heartbeat_interval_ms: int32,
        assignment: { topic_partitions: [{ topic_id: uuid, partitions: [int32] }] } or null,
    }
    errors [error_code];

    CONSUMER_GROUP_DESCRIBE = 69, versions 0..=1, flexible 0..,
    request consumer_group_describe_request::ConsumerGroupDescribeRequest {
        group_ids: [string], include_authorized_operations: bool,
    }
    response consumer_group_describe_response::ConsumerGroupDescribeResponse {
        throttle_time_ms: int32,
        groups: [{
            error_code: int16, error_message: string, group_id: string, group_state: string,
            group_epoch: int32, assignment_epoch: int32, assignor_name: string,
            members: [{
                member_id: string, instance_id: string, rack_id: string, member_epoch: int32,
                client_id: string, client_host: string, subscribed_topic_names: [string],
                subscribed_topic_regex: string,
                assignment: {
                    topic_partitions: [{ topic_id: uuid, topic_name: string, partitions: [int32] }],
                },
                target_assignment: {
                    topic_partitions: [{ topic_id: uuid, topic_name: string, partitions: [int32] }],
                },
                member_type(1..): int8,
            }],
            authorized_operations: int32,
        }],
    }
    errors [groups/error_code];
}
