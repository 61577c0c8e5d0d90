//! Translates the errors of AddPartitionsToTxn into those that clients expect in response to their own requests.

use quorate_protocol::{
    apis::ApiKey,
    errors::ErrorCode,
    transaction::{TransactionVersion, error_for_version},
};

/// True if the coordinator has neither accepted nor refused the partition. It misses a partition that the leader has only while
/// their images differ.
pub(crate) fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::CONCURRENT_TRANSACTIONS
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::NETWORK_EXCEPTION
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::OPERATION_NOT_ATTEMPTED
    )
}

/// The error of a partition in a Produce response.
pub(crate) fn for_produce(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::CONCURRENT_TRANSACTIONS if adds_partitions(ApiKey::PRODUCE, version) => error,
        // Every client retries this error, and needs no new metadata for it.
        _ if is_retriable(error) => ErrorCode::NOT_ENOUGH_REPLICAS,
        _ => refusal(error, ApiKey::PRODUCE, version),
    }
}

/// The error of a TxnOffsetCommit request.
pub(crate) fn for_offset_commit(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::CONCURRENT_TRANSACTIONS if adds_partitions(ApiKey::TXN_OFFSET_COMMIT, version) => error,
        ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR => error,
        _ if is_retriable(error) => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        _ => refusal(error, ApiKey::TXN_OFFSET_COMMIT, version),
    }
}

/// Only such requests may get CONCURRENT_TRANSACTIONS. For an older client, such as aiokafka, the error is fatal there.
fn adds_partitions(key: ApiKey, version: i16) -> bool {
    TransactionVersion::of_request(key, version) == TransactionVersion::V2
}

fn refusal(error: ErrorCode, key: ApiKey, version: i16) -> ErrorCode {
    match error {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        _ => error_for_version(error, key, version),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_gets_an_error_that_its_clients_handle() {
        // The coordinator's error, those of Produce 10, 11 and 12, and those of TxnOffsetCommit 3, 4 and 5.
        for (error, produce, commit) in [
            (0, [0, 0, 0], [0, 0, 0]),
            (3, [19, 19, 19], [14, 14, 14]),
            (13, [19, 19, 19], [14, 14, 14]),
            (14, [19, 19, 19], [14, 14, 14]),
            (15, [19, 19, 19], [15, 15, 15]),
            (16, [19, 19, 19], [16, 16, 16]),
            (49, [49, 49, 49], [49, 49, 49]),
            (51, [19, 19, 51], [14, 14, 51]),
            (55, [19, 19, 19], [14, 14, 14]),
            (90, [47, 47, 47], [47, 47, 47]),
            (120, [48, 120, 120], [48, 120, 120]),
        ] {
            assert_eq!([10, 11, 12].map(|version| for_produce(ErrorCode(error), version).0), produce);
            assert_eq!([3, 4, 5].map(|version| for_offset_commit(ErrorCode(error), version).0), commit);
        }
    }
}
