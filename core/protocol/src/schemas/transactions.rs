//! The APIs of transactions. Producers without transactions also send InitProducerId, which is in `partitions`.

use super::notation::schemas;

schemas! {
    ADD_PARTITIONS_TO_TXN = 24, versions 0..=5, flexible 3..,
    request add_partitions_to_txn_request::AddPartitionsToTxnRequest {
        transactions(4..): [{
            transactional_id: string, producer_id: int64, producer_epoch: int16, verify_only: bool,
            topics: [{ name: string, partitions: [int32] }],
        }],
        transactional_id(..=3): string, producer_id(..=3): int64, producer_epoch(..=3): int16,
        topics(..=3): [{ name: string, partitions: [int32] }],
    }
    response add_partitions_to_txn_response::AddPartitionsToTxnResponse {
        throttle_time_ms: int32, error_code(4..): int16,
        transactions(4..): [{
            transactional_id: string,
            topics: [{ name: string, partitions: [{ partition_index: int32, error_code: int16 }] }],
        }],
        topics(..=3): [{ name: string, partitions: [{ partition_index: int32, error_code: int16 }] }],
    }
    errors [
        error_code,
        results_by_transaction/topic_results/results_by_partition/partition_error_code,
        results_by_topic_v3_and_below/results_by_partition/partition_error_code
    ];

    ADD_OFFSETS_TO_TXN = 25, versions 0..=4, flexible 3..,
    request add_offsets_to_txn_request::AddOffsetsToTxnRequest {
        transactional_id: string, producer_id: int64, producer_epoch: int16, group_id: string,
    }
    response add_offsets_to_txn_response::AddOffsetsToTxnResponse { throttle_time_ms: int32, error_code: int16 }
    errors [error_code];

    END_TXN = 26, versions 0..=5, flexible 3..,
    request end_txn_request::EndTxnRequest {
        transactional_id: string, producer_id: int64, producer_epoch: int16, committed: bool,
    }
    response end_txn_response::EndTxnResponse {
        throttle_time_ms: int32, error_code: int16, producer_id(5..): int64, producer_epoch(5..): int16,
    }
    errors [error_code];

    WRITE_TXN_MARKERS = 27, versions 1..=2, flexible 1..,
    request {
        markers: [{
            producer_id: int64, producer_epoch: int16, committed: bool,
            topics: [{ name: string, partitions: [int32] }],
            coordinator_epoch: int32, transaction_version(2..): int8,
        }],
    }
    response {
        markers: [{
            producer_id: int64,
            topics: [{ name: string, partitions: [{ partition_index: int32, error_code: int16 }] }],
        }],
    };

    TXN_OFFSET_COMMIT = 28, versions 0..=6, flexible 3..,
    request {
        transactional_id: string, group_id: string, producer_id: int64, producer_epoch: int16,
        generation_id(3..): int32, member_id(3..): string, group_instance_id(3..): string,
        topics: [{
            name(..=5): string, topic_id(6..): uuid,
            partitions: [{ partition_index: int32, offset: int64, leader_epoch(2..): int32, metadata: string }],
        }],
    }
    response {
        throttle_time_ms: int32,
        topics: [{
            name(..=5): string, topic_id(6..): uuid,
            partitions: [{ partition_index: int32, error_code: int16 }],
        }],
    };

    DESCRIBE_TRANSACTIONS = 65, versions 0..=0, flexible 0..,
    request describe_transactions_request::DescribeTransactionsRequest { transactional_ids: [string] }
    response describe_transactions_response::DescribeTransactionsResponse {
        throttle_time_ms: int32,
        transaction_states: [{
            error_code: int16, transactional_id: string, transaction_state: string,
            transaction_timeout_ms: int32, transaction_start_time_ms: int64, producer_id: int64,
            producer_epoch: int16, topics: [{ topic: string, partitions: [int32] }],
        }],
    }
    errors [transaction_states/error_code];

    LIST_TRANSACTIONS = 66, versions 0..=2, flexible 0..,
    request list_transactions_request::ListTransactionsRequest {
        state_filters: [string], producer_id_filters: [int64], duration_filter(1..): int64,
        transactional_id_pattern(2..): string,
    }
    response list_transactions_response::ListTransactionsResponse {
        throttle_time_ms: int32, error_code: int16, unknown_state_filters: [string],
        transaction_states: [{ transactional_id: string, producer_id: int64, transaction_state: string }],
    }
    errors [error_code];
}
