//! The APIs that describe and change topics, their replicas and their leaders.

use super::notation::schemas;

schemas! {
    METADATA = 3, versions 0..=13, flexible 9..,
    request metadata_request::MetadataRequest {
        topics: [{ topic_id(10..): uuid, name: string }],
        allow_auto_topic_creation(4..): bool, include_cluster_authorized_operations(8..=10): bool,
        include_topic_authorized_operations(8..): bool,
    }
    response metadata_response::MetadataResponse {
        throttle_time_ms(3..): int32,
        brokers: [{ node_id: int32, host: string, port: int32, rack(1..): string }],
        cluster_id(2..): string, controller_id(1..): int32,
        topics: [{
            error_code: int16, name: string, topic_id(10..): uuid, is_internal(1..): bool,
            partitions: [{
                error_code: int16, partition_index: int32, leader_id: int32, leader_epoch(7..): int32,
                replica_nodes: [int32], isr_nodes: [int32], offline_replicas(5..): [int32],
            }],
            topic_authorized_operations(8..): int32,
        }],
        cluster_authorized_operations(8..=10): int32, error_code(13..): int16,
    }
    errors [error_code, topics/error_code, topics/partitions/error_code];

    CREATE_TOPICS = 19, versions 2..=7, flexible 5..,
    request create_topics_request::CreateTopicsRequest {
        topics: [{
            name: string, num_partitions: int32, replication_factor: int16,
            assignments: [{ partition_index: int32, broker_ids: [int32] }],
            configs: [{ name: string, value: string }],
        }],
        timeout_ms: int32, validate_only: bool,
    }
    response create_topics_response::CreateTopicsResponse {
        throttle_time_ms: int32,
        topics: [{
            name: string, topic_id(7..): uuid, error_code: int16, error_message: string,
            num_partitions(5..): int32, replication_factor(5..): int16,
            configs(5..): [{
                name: string, value: string, read_only: bool, config_source: int8, is_sensitive: bool,
            }],
            #[tag = 0] topic_config_error_code: int16,
        }],
    }
    errors [topics/error_code];

    DELETE_TOPICS = 20, versions 1..=6, flexible 4..,
    request delete_topics_request::DeleteTopicsRequest {
        topics(6..): [{ name: string, topic_id: uuid }],
        topic_names(..=5): [string], timeout_ms: int32,
    }
    response delete_topics_response::DeleteTopicsResponse {
        throttle_time_ms: int32,
        responses: [{ name: string, topic_id(6..): uuid, error_code: int16, error_message(5..): string }],
    }
    errors [responses/error_code];

    CREATE_PARTITIONS = 37, versions 0..=3, flexible 2..,
    request create_partitions_request::CreatePartitionsRequest {
        topics: [{ name: string, count: int32, assignments: [{ broker_ids: [int32] }] }],
        timeout_ms: int32, validate_only: bool,
    }
    response create_partitions_response::CreatePartitionsResponse {
        throttle_time_ms: int32,
        results: [{ name: string, error_code: int16, error_message: string }],
    }
    errors [results/error_code];

    ELECT_LEADERS = 43, versions 0..=2, flexible 2..,
    request elect_leaders_request::ElectLeadersRequest {
        election_type(1..): int8,
        topic_partitions: [{ topic: string, partitions: [int32] }],
        timeout_ms: int32,
    }
    response elect_leaders_response::ElectLeadersResponse {
        throttle_time_ms: int32, error_code(1..): int16,
        replica_election_results: [{
            topic: string,
            partition_result: [{ partition_id: int32, error_code: int16, error_message: string }],
        }],
    }
    errors [error_code, replica_election_results/partition_result/error_code];

    ALTER_PARTITION_REASSIGNMENTS = 45, versions 0..=1, flexible 0..,
    request alter_partition_reassignments_request::AlterPartitionReassignmentsRequest {
        timeout_ms: int32, allow_replication_factor_change(1..): bool,
        topics: [{ name: string, partitions: [{ partition_index: int32, replicas: [int32] }] }],
    }
    response alter_partition_reassignments_response::AlterPartitionReassignmentsResponse {
        throttle_time_ms: int32, allow_replication_factor_change(1..): bool, error_code: int16,
        error_message: string,
        responses: [{
            name: string,
            partitions: [{ partition_index: int32, error_code: int16, error_message: string }],
        }],
    }
    errors [error_code, responses/partitions/error_code];

    LIST_PARTITION_REASSIGNMENTS = 46, versions 0..=0, flexible 0..,
    request list_partition_reassignments_request::ListPartitionReassignmentsRequest {
        timeout_ms: int32,
        topics: [{ name: string, partition_indexes: [int32] }],
    }
    response list_partition_reassignments_response::ListPartitionReassignmentsResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        topics: [{
            name: string,
            partitions: [{
                partition_index: int32, replicas: [int32], adding_replicas: [int32],
                removing_replicas: [int32],
            }],
        }],
    }
    errors [error_code];

    DESCRIBE_TOPIC_PARTITIONS = 75, versions 0..=0, flexible 0..,
    request describe_topic_partitions_request::DescribeTopicPartitionsRequest {
        topics: [{ name: string }],
        response_partition_limit: int32,
        cursor: { topic_name: string, partition_index: int32 } or null,
    }
    response describe_topic_partitions_response::DescribeTopicPartitionsResponse {
        throttle_time_ms: int32,
        topics: [{
            error_code: int16, name: string, topic_id: uuid, is_internal: bool,
            partitions: [{
                error_code: int16, partition_index: int32, leader_id: int32, leader_epoch: int32,
                replica_nodes: [int32], isr_nodes: [int32], eligible_leader_replicas: [int32],
                last_known_elr: [int32], offline_replicas: [int32],
            }],
            topic_authorized_operations: int32,
        }],
        next_cursor: { topic_name: string, partition_index: int32 } or null,
    }
    errors [topics/error_code, topics/partitions/error_code];
}
