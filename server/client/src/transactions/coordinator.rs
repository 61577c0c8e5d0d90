//! Requests to the coordinator of one transactional id.

use quorate_protocol::{
    bodies::{
        DescribeTransactionsRequest, EndTxnRequest, TransactionalId,
        describe_transactions_response::TransactionState, text,
    },
    errors::ErrorCode,
};

use crate::cluster::{AttemptError, ClusterClient, CoordinatorKey};

/// Describes the ongoing or last transaction of an id. An unknown id is an error.
pub async fn describe(cluster: &mut ClusterClient, id: &str) -> Result<TransactionState, AttemptError> {
    let key = CoordinatorKey::Transaction(id);
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(text(id))]);
    let described = key.call(cluster, &request).await?.transaction_states.pop();
    let described =
        described.ok_or_else(|| AttemptError::Fatal(format!("{key}: missing in the response")))?;
    key.check(ErrorCode(described.error_code), None)?;
    Ok(described)
}

/// Aborts the ongoing transaction of an id in all its partitions, as a timeout does: the epoch is bumped, so that the producer
/// cannot commit a part of it.
pub async fn abort(cluster: &mut ClusterClient, id: &str) -> Result<(), String> {
    let key = CoordinatorKey::Transaction(id);
    let described = cluster.retry(async |cluster| describe(cluster, id).await).await?;
    match described.transaction_state.as_str() {
        "Ongoing" => {}
        state @ ("PrepareCommit" | "PrepareAbort") => {
            return Err(format!(
                "{key} is in the state {state}, and ends when all its partitions accept records; 'quorate doctor' checks them"
            ));
        }
        state => return Err(format!("{key} has no ongoing transaction: its state is {state}")),
    }
    // Every attempt has the same epoch, so that a retry does not abort the next transaction.
    let request = EndTxnRequest::default()
        .with_transactional_id(described.transactional_id)
        .with_producer_id(described.producer_id)
        .with_producer_epoch(described.producer_epoch)
        .with_committed(false);
    let aborted =
        cluster.retry(async |cluster| match ErrorCode(key.call(cluster, &request).await?.error_code) {
            ErrorCode::PRODUCER_FENCED
            | ErrorCode::INVALID_TXN_STATE
            | ErrorCode::INVALID_PRODUCER_ID_MAPPING => {
                Err(AttemptError::Fatal(format!("{key}: the transaction has ended meanwhile")))
            }
            error => key.check(error, None),
        });
    aborted.await
}
