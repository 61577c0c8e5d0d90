//! The APIs between nodes, and Quorate's own.

use super::notation::schemas;

schemas! {
    ALTER_PARTITION = 56, versions 2..=3, flexible 0..,
    request alter_partition_request::AlterPartitionRequest {
        broker_id: int32, broker_epoch: int64,
        topics: [{
            topic_id: uuid,
            partitions: [{
                partition_index: int32, leader_epoch: int32, new_isr(..=2): [int32],
                new_isr_with_epochs(3..): [{ broker_id: int32, broker_epoch: int64 }],
                leader_recovery_state: int8, partition_epoch: int32,
            }],
        }],
    }
    response alter_partition_response::AlterPartitionResponse {
        throttle_time_ms: int32, error_code: int16,
        topics: [{
            topic_id: uuid,
            partitions: [{
                partition_index: int32, error_code: int16, leader_id: int32, leader_epoch: int32,
                isr: [int32], leader_recovery_state: int8, partition_epoch: int32,
            }],
        }],
    }
    errors [error_code, topics/partitions/error_code];

    ENVELOPE = 58, versions 0..=0, flexible 0..,
    request envelope_request::EnvelopeRequest {
        request_data: bytes, request_principal: bytes, client_host_address: bytes,
    }
    response envelope_response::EnvelopeResponse { response_data: bytes, error_code: int16 }
    errors [error_code];

    BROKER_REGISTRATION = 62, versions 0..=4, flexible 0..,
    request broker_registration_request::BrokerRegistrationRequest {
        broker_id: int32, cluster_id: string, incarnation_id: uuid,
        listeners: [{ name: string, host: string, port: uint16, security_protocol: int16 }],
        features: [{ name: string, min_supported_version: int16, max_supported_version: int16 }],
        rack: string, is_migrating_zk_broker(1..): bool, log_dirs(2..): [uuid],
        previous_broker_epoch(3..): int64,
    }
    response broker_registration_response::BrokerRegistrationResponse {
        throttle_time_ms: int32, error_code: int16, broker_epoch: int64,
    }
    errors [error_code];

    BROKER_HEARTBEAT = 63, versions 0..=1, flexible 0..,
    request broker_heartbeat_request::BrokerHeartbeatRequest {
        broker_id: int32, broker_epoch: int64, current_metadata_offset: int64, want_fence: bool,
        want_shut_down: bool,
        #[tag = 0] offline_log_dirs(1..): [uuid],
    }
    response broker_heartbeat_response::BrokerHeartbeatResponse {
        throttle_time_ms: int32, error_code: int16, is_caught_up: bool, is_fenced: bool,
        should_shut_down: bool,
    }
    errors [error_code];

    ALLOCATE_PRODUCER_IDS = 67, versions 0..=0, flexible 0..,
    request allocate_producer_ids_request::AllocateProducerIdsRequest {
        broker_id: int32, broker_epoch: int64,
    }
    response allocate_producer_ids_response::AllocateProducerIdsResponse {
        throttle_time_ms: int32, error_code: int16, producer_id_start: int64, producer_id_len: int32,
    }
    errors [error_code];

    HELLO = 32000, versions 0..=0, flexible 0..;

    OBSERVE = 32001, versions 0..=0, flexible 0..;

    DESCRIBE_GENERATION = 32002, versions 0..=0, flexible 0..,
    request {}
    response { error_code: int16, error_message: string, report: bytes };

    FETCH_IMAGE = 32003, versions 0..=0, flexible 0..,
    request {}
    response { error_code: int16, error_message: string, index: int64, image: bytes };

    BACKUP_IMAGE = 32004, versions 0..=0, flexible 0..,
    request {}
    response { error_code: int16, error_message: string, index: int64, image: bytes };

    SWITCH_BACKEND = 32005, versions 0..=0, flexible 0..,
    request { action: int8, backend: string, nodes: [int32], timeout_ms: int32 }
    response { error_code: int16, error_message: string, generation: int64 };

    DESCRIBE_STATUS = 32006, versions 0..=0, flexible 0..,
    request {
        include_node: bool,
        search: { text: string, include_internal: bool, skip: int64, limit: int64 },
        usage_of: [string],
        sizes_of: [{ topic: string, index: int32 }],
    }
    response {
        error_code: int16, error_message: string, node: bytes,
        found: {
            matches: int64,
            topics: [{
                name: string, partitions: int64, replication_factor: int64, offline: int64,
                under_replicated: int64,
            }],
        },
        usage: [{
            name: string, leader_bytes: int64, replica_bytes: int64, produced_records: int64,
            produced_bytes: int64, fetched_bytes: int64,
        }],
        sizes: [{ partition: { topic: string, index: int32 }, bytes: int64 }],
    };

    LIST_LOGS = 32007, versions 0..=0, flexible 0..,
    request { topics: [string] }
    response { error_code: int16, error_message: string, node: int32, logs: bytes };

    ADOPT_TOPICS = 32008, versions 0..=0, flexible 0..,
    request { topics: [string], without: [int32], dry_run: bool, command: bytes }
    response {
        error_code: int16, error_message: string, missing_brokers: string,
        topics: [{ name: string, id: string, description: string, obstacle: string }],
    };

    DESCRIBE_MIRRORS = 32009, versions 0..=0, flexible 0..,
    request { mirror: string, imports_offsets: bool }
    response { error_code: int16, error_message: string, report: bytes };

    CHECK_MIRROR = 32010, versions 0..=0, flexible 0..,
    request { spec: bytes, includes_topics: bool }
    response { error_code: int16, error_message: string, report: bytes };

    ALTER_MIRROR = 32011, versions 0..=0, flexible 0..,
    request { request: bytes }
    response { error_code: int16, error_message: string, index: int64 };

    REPORT_MIRROR = 32012, versions 0..=0, flexible 0..,
    request { events: bytes }
    response { error_code: int16, error_message: string };

    IMPORT_USERS = 32013, versions 0..=0, flexible 0..,
    request { users: bytes, replaces: bool }
    response { error_code: int16, error_message: string, kept: [string] };

    ACCEPT_LOSS = 32014, versions 0..=0, flexible 0..,
    request { node: int32, loss: bytes }
    response { error_code: int16, error_message: string, loss: bytes, count: int64, partitions: [string] };

    DESCRIBE_TIERS = 32015, versions 0..=0, flexible 0..,
    request { include_node: bool, topics: [string], partitions: [{ topic: string, index: int32 }] }
    response {
        error_code: int16, error_message: string,
        node: {
            has_bucket: bool, bucket_problem: string,
            usage: {
                partitions: int64, local_bytes: int64, remote_bytes: int64, remote_segments: int64,
                lag_bytes: int64, lag_ms: int64, stopped: int64, problem: string,
            },
            topics: int64, restoring: [string], backup_age_ms: int64, backup_problem: string,
        },
        topics: [{
            name: string,
            usage: {
                partitions: int64, local_bytes: int64, remote_bytes: int64, remote_segments: int64,
                lag_bytes: int64, lag_ms: int64, stopped: int64, problem: string,
            },
            is_restoring: bool,
        }],
        partitions: [{
            partition: { topic: string, index: int32 }, log_start: int64, local_start: int64,
            tiered_end: int64,
            usage: {
                partitions: int64, local_bytes: int64, remote_bytes: int64, remote_segments: int64,
                lag_bytes: int64, lag_ms: int64, stopped: int64, problem: string,
            },
        }],
    };

    RESTORE_TOPIC = 32016, versions 0..=0, flexible 0..,
    request { topic: string, new_name: string, validate_only: bool }
    response {
        error_code: int16, error_message: string,
        topics: [{
            name: string, id: string, partition_count: int32, replication_factor: int32, age_ms: int64,
            left_ms: int64, partitions: [{ log_start: int64, end: int64, newest_ms: int64 }],
        }],
    };

    DESCRIBE_HISTORY = 32017, versions 0..=0, flexible 0..,
    request { include_node: bool, topic: string, group: string }
    response {
        error_code: int16, error_message: string, node: bytes, topic: bytes,
        lags: [{ topic: string, samples: bytes }],
    };

    DESCRIBE_COUNTS = 32018, versions 0..=0, flexible 0..,
    request { topics: [string], partitions: [{ topic: string, index: int32 }] }
    response {
        error_code: int16, error_message: string,
        topics: [{ name: string, partitions: int64, counted: int64, offsets: int64, has_gaps: bool }],
        partitions: [{
            partition: { topic: string, index: int32 }, log_start: int64, high_watermark: int64, bytes: int64,
            has_gaps: bool,
        }],
    };
}
