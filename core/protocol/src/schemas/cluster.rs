//! The APIs that describe and change the nodes and features of a cluster.

use super::notation::schemas;

schemas! {
    API_VERSIONS = 18, versions 0..=5, flexible 3..,
    request api_versions_request::ApiVersionsRequest {
        client_software_name(3..): string, client_software_version(3..): string,
    }
    response api_versions_response::ApiVersionsResponse {
        error_code: int16,
        api_keys: [{ api_key: int16, min_version: int16, max_version: int16 }],
        throttle_time_ms(1..): int32,
        #[tag = 0] supported_features: [{ name: string, min_version: int16, max_version: int16 }],
        #[tag = 1] finalized_features_epoch: int64,
        #[tag = 2] finalized_features: [{ name: string, max_version_level: int16, min_version_level: int16 }],
        #[tag = 3] zk_migration_ready: bool,
    }
    errors [error_code];

    DESCRIBE_QUORUM = 55, versions 0..=2, flexible 0..,
    request describe_quorum_request::DescribeQuorumRequest {
        topics: [{ topic_name: string, partitions: [{ partition_index: int32 }] }],
    }
    response describe_quorum_response::DescribeQuorumResponse {
        error_code: int16, error_message(2..): string,
        topics: [{
            topic_name: string,
            partitions: [{
                partition_index: int32, error_code: int16, error_message(2..): string, leader_id: int32,
                leader_epoch: int32, high_watermark: int64,
                current_voters: [{
                    replica_id: int32, replica_directory_id(2..): uuid, log_end_offset: int64,
                    last_fetch_timestamp(1..): int64, last_caught_up_timestamp(1..): int64,
                }],
                observers: [{
                    replica_id: int32, replica_directory_id(2..): uuid, log_end_offset: int64,
                    last_fetch_timestamp(1..): int64, last_caught_up_timestamp(1..): int64,
                }],
            }],
        }],
        nodes(2..): [{ node_id: int32, listeners: [{ name: string, host: string, port: uint16 }] }],
    }
    errors [error_code, topics/partitions/error_code];

    UPDATE_FEATURES = 57, versions 0..=2, flexible 0..,
    request update_features_request::UpdateFeaturesRequest {
        timeout_ms: int32,
        feature_updates: [{
            feature: string, max_version_level: int16, allow_downgrade(..=0): bool, upgrade_type(1..): int8,
        }],
        validate_only(1..): bool,
    }
    response update_features_response::UpdateFeaturesResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        results(..=1): [{ feature: string, error_code: int16, error_message: string }],
    }
    errors [error_code, results/error_code];

    DESCRIBE_CLUSTER = 60, versions 0..=2, flexible 0..,
    request describe_cluster_request::DescribeClusterRequest {
        include_cluster_authorized_operations: bool, endpoint_type(1..): int8,
        include_fenced_brokers(2..): bool,
    }
    response describe_cluster_response::DescribeClusterResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string, endpoint_type(1..): int8,
        cluster_id: string, controller_id: int32,
        brokers: [{ broker_id: int32, host: string, port: int32, rack: string, is_fenced(2..): bool }],
        cluster_authorized_operations: int32,
    }
    errors [error_code];

    UNREGISTER_BROKER = 64, versions 0..=0, flexible 0..,
    request unregister_broker_request::UnregisterBrokerRequest { broker_id: int32 }
    response unregister_broker_response::UnregisterBrokerResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
    }
    errors [error_code];

    ADD_RAFT_VOTER = 80, versions 0..=1, flexible 0..,
    request add_raft_voter_request::AddRaftVoterRequest {
        cluster_id: string, timeout_ms: int32, voter_id: int32, voter_directory_id: uuid,
        listeners: [{ name: string, host: string, port: uint16 }],
        ack_when_committed(1..): bool,
    }
    response add_raft_voter_response::AddRaftVoterResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
    }
    errors [error_code];

    REMOVE_RAFT_VOTER = 81, versions 0..=0, flexible 0..,
    request remove_raft_voter_request::RemoveRaftVoterRequest {
        cluster_id: string, voter_id: int32, voter_directory_id: uuid,
    }
    response remove_raft_voter_response::RemoveRaftVoterResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
    }
    errors [error_code];

    UNREGISTER_CONTROLLER = 94, versions 0..=0, flexible 0..,
    request { controller_id: int32 }
    response { throttle_time_ms: int32, error_code: int16, error_message: string };
}
