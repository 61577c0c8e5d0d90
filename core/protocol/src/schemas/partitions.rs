//! The APIs that write, read and describe the logs of partitions.

use super::notation::schemas;

schemas! {
    PRODUCE = 0, versions 3..=13, flexible 9..;

    FETCH = 1, versions 4..=18, flexible 12..;

    LIST_OFFSETS = 2, versions 1..=11, flexible 6..,
    request list_offsets_request::ListOffsetsRequest {
        replica_id: int32, isolation_level(2..): int8,
        topics: [{
            name: string,
            partitions: [{ partition_index: int32, current_leader_epoch(4..): int32, timestamp: int64 }],
        }],
        timeout_ms(10..): int32,
    }
    response list_offsets_response::ListOffsetsResponse {
        throttle_time_ms(2..): int32,
        topics: [{
            name: string,
            partitions: [{
                partition_index: int32, error_code: int16, timestamp: int64, offset: int64,
                leader_epoch(4..): int32,
            }],
        }],
    }
    errors [topics/partitions/error_code];

    DELETE_RECORDS = 21, versions 0..=2, flexible 2..,
    request delete_records_request::DeleteRecordsRequest {
        topics: [{ name: string, partitions: [{ partition_index: int32, offset: int64 }] }],
        timeout_ms: int32,
    }
    response delete_records_response::DeleteRecordsResponse {
        throttle_time_ms: int32,
        topics: [{
            name: string,
            partitions: [{ partition_index: int32, low_watermark: int64, error_code: int16 }],
        }],
    }
    errors [topics/partitions/error_code];

    INIT_PRODUCER_ID = 22, versions 0..=5, flexible 2..,
    request init_producer_id_request::InitProducerIdRequest {
        transactional_id: string, transaction_timeout_ms: int32, producer_id(3..): int64,
        producer_epoch(3..): int16,
    }
    response init_producer_id_response::InitProducerIdResponse {
        throttle_time_ms: int32, error_code: int16, producer_id: int64, producer_epoch: int16,
    }
    errors [error_code];

    OFFSET_FOR_LEADER_EPOCH = 23, versions 2..=4, flexible 4..,
    request offset_for_leader_epoch_request::OffsetForLeaderEpochRequest {
        replica_id(3..): int32,
        topics: [{
            topic: string,
            partitions: [{ partition: int32, current_leader_epoch: int32, leader_epoch: int32 }],
        }],
    }
    response offset_for_leader_epoch_response::OffsetForLeaderEpochResponse {
        throttle_time_ms: int32,
        topics: [{
            topic: string,
            partitions: [{ error_code: int16, partition: int32, leader_epoch: int32, end_offset: int64 }],
        }],
    }
    errors [topics/partitions/error_code];

    ALTER_REPLICA_LOG_DIRS = 34, versions 1..=2, flexible 2..,
    request alter_replica_log_dirs_request::AlterReplicaLogDirsRequest {
        dirs: [{ path: string, topics: [{ name: string, partitions: [int32] }] }],
    }
    response alter_replica_log_dirs_response::AlterReplicaLogDirsResponse {
        throttle_time_ms: int32,
        results: [{ topic_name: string, partitions: [{ partition_index: int32, error_code: int16 }] }],
    }
    errors [results/partitions/error_code];

    DESCRIBE_LOG_DIRS = 35, versions 1..=5, flexible 2..,
    request describe_log_dirs_request::DescribeLogDirsRequest {
        topics: [{ topic: string, partitions: [int32] }],
    }
    response describe_log_dirs_response::DescribeLogDirsResponse {
        throttle_time_ms: int32, error_code(3..): int16,
        results: [{
            error_code: int16, log_dir: string,
            topics: [{
                name: string,
                partitions: [{
                    partition_index: int32, partition_size: int64, offset_lag: int64, is_future_key: bool,
                }],
            }],
            total_bytes(4..): int64, usable_bytes(4..): int64, is_cordoned(5..): bool,
        }],
    }
    errors [error_code, results/error_code];

    DESCRIBE_PRODUCERS = 61, versions 0..=0, flexible 0..,
    request describe_producers_request::DescribeProducersRequest {
        topics: [{ name: string, partition_indexes: [int32] }],
    }
    response describe_producers_response::DescribeProducersResponse {
        throttle_time_ms: int32,
        topics: [{
            name: string,
            partitions: [{
                partition_index: int32, error_code: int16, error_message: string,
                active_producers: [{
                    producer_id: int64, producer_epoch: int32, last_sequence: int32, last_timestamp: int64,
                    coordinator_epoch: int32, current_txn_start_offset: int64,
                }],
            }],
        }],
    }
    errors [topics/partitions/error_code];
}
