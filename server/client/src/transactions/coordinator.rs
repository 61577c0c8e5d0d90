//! Requests to the coordinator of one transactional id.

use quorate_protocol::{
    bodies::{
        DescribeTransactionsRequest, InitProducerIdRequest, TransactionalId,
        describe_transactions_response::TransactionState, text,
    },
    errors::ErrorCode,
};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, CoordinatorKey},
};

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

/// Aborts the ongoing transaction of an id in all its partitions, and fences its producer, as the start of another one does.
/// After a timeout or an EndTxn, the producer could continue with its next transaction.
pub async fn try_abort(cluster: &mut ClusterClient, id: &str) -> Result<(), Error> {
    let key = CoordinatorKey::Transaction(id);
    let described = cluster.with_retries(async |cluster| describe(cluster, id).await).await?;
    match described.transaction_state.as_str() {
        "Ongoing" => {}
        state @ ("PrepareCommit" | "PrepareAbort") => {
            return Err(format!(
                "{key} is in the state {state}, and ends when all its partitions accept records; 'quorate doctor' checks them"
            ).into());
        }
        state => return Err(format!("{key} has no ongoing transaction: its state is {state}").into()),
    }
    let mut request = InitProducerIdRequest::default()
        .with_transactional_id(Some(described.transactional_id))
        .with_transaction_timeout_ms(described.transaction_timeout_ms);
    let fenced = cluster.with_retries(async |cluster| {
        let error = ErrorCode(key.call(cluster, &request).await?.error_code);
        match error {
            // `transaction.max.timeout.ms` was lowered. No transaction will use this timeout.
            ErrorCode::INVALID_TRANSACTION_TIMEOUT => {
                request.transaction_timeout_ms = 1;
                Err(AttemptError::Retriable(format!("{key}: {error}")))
            }
            // The coordinator waits for markers.
            ErrorCode::CONCURRENT_TRANSACTIONS => {
                match describe(cluster, id).await?.transaction_state.as_str() {
                    "PrepareAbort" => Ok(()),
                    "PrepareCommit" | "CompleteCommit" => {
                        Err(AttemptError::Fatal(format!("{key}: the transaction has ended meanwhile")))
                    }
                    _ => Err(AttemptError::Retriable(format!("{key}: {error}"))),
                }
            }
            _ => key.check(error, None),
        }
    });
    fenced.await
}
