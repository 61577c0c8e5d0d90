//! Sends requests to the coordinator of a transactional id. Handlers reach one only through this module, and so only through
//! a check of their caller.

use std::{sync::atomic::Ordering, time::Duration};

use quorate_protocol::{
    batch::{NO_PRODUCER, NO_PRODUCER_EPOCH},
    bodies::{self, TransactionalId},
    errors::ErrorCode,
    transaction::error_for_version,
};

use crate::{
    coordinator::{
        Call,
        transaction::{TransactionShard, UNCONFIRMED_CONNECTION, request::Producer},
    },
    handler::{
        handlers::Handlers,
        request::{ConnectionContext, Request},
    },
    ids::ProducerId,
    metadata::version,
    security::authorizer::Allowed,
};

/// A client closes a connection that it abandons, and the end of the connection follows a delayed request within this time.
const CLOSE_DELAY_MAX: Duration = Duration::from_millis(500);

impl Handlers {
    /// As [`Self::call_transaction`], for a request that the coordinator may take for a late one by its `connection`.
    pub(super) async fn call_transaction_from<C: Call<TransactionShard> + Clone>(
        &self,
        connection: &ConnectionContext,
        id: Allowed<&TransactionalId>,
        call: C,
    ) -> Result<C::Response, ErrorCode> {
        let checked = TransactionalId::clone(&id);
        let mut result = self.call_transaction(id, call.clone()).await;
        while result.as_ref().err() == Some(&UNCONFIRMED_CONNECTION) {
            self.broker.runtime.clock.sleep(CLOSE_DELAY_MAX).await;
            if connection.is_closed.load(Ordering::Relaxed) {
                return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
            }
            result = self.broker.call_transaction(checked.as_str(), call.clone()).await;
        }
        result
    }

    pub(super) async fn call_transaction<C: Call<TransactionShard>>(
        &self,
        id: Allowed<&TransactionalId>,
        call: C,
    ) -> Result<C::Response, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if !version::has_transactions(&self.broker.image()) {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        self.broker.call_transaction(id.as_str(), call).await
    }
}

/// The producer in a response with an error.
pub(super) const UNKNOWN_PRODUCER: Producer = Producer { id: NO_PRODUCER, epoch: NO_PRODUCER_EPOCH };

pub(super) fn producer(id: bodies::ProducerId, epoch: i16) -> Producer {
    Producer { id: ProducerId(id.0), epoch }
}

/// Returns the code of a result in the version of its request.
pub(super) fn error_code<T>(request: &Request, result: &Result<T, ErrorCode>) -> i16 {
    result
        .as_ref()
        .err()
        .map_or(ErrorCode::NONE, |error| error_for_version(*error, request.api.key, request.version))
        .0
}
