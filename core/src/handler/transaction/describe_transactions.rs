//! DescribeTransactions (KIP-664): the producer, state and partitions of transactional ids.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId,
        describe_transactions_response::{TopicData, TransactionState},
        text, topic_name,
    },
    errors::ErrorCode,
    unfinished_transactions::UnfinishedQuery,
};

use crate::{
    controller::distinct,
    coordinator::transaction::request::{DescribeTransaction, DescribedTransaction, ListTransactions},
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    security::authorizer::{Caller, Cluster, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_TRANSACTIONS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources(
        "Describe on the transactional id; topics without Describe are omitted",
    ),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeTransactionsRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        if let Some(query) = UnfinishedQuery::of(&requested) {
            let states = unfinished(&handlers, &request.caller, query).await;
            return request.respond(&UnfinishedQuery::response(states));
        }
        let mut states = Vec::new();
        for id in distinct(requested.transactional_ids, Clone::clone) {
            let described = describe(&handlers, &request.caller, &id).await;
            let state =
                described.unwrap_or_else(|error| TransactionState::default().with_error_code(error.0));
            states.push(state.with_transactional_id(id));
        }
        request.respond(&DescribeTransactionsResponse::default().with_transaction_states(states))
    }))
}

async fn describe(
    handlers: &Handlers,
    caller: &Caller,
    id: &TransactionalId,
) -> Result<TransactionState, ErrorCode> {
    let id = caller.check(Operation::Describe, id)?;
    let call = DescribeTransaction { transactional_id: id.as_str().into() };
    let mut state = state(handlers.call_transaction(id, call).await?);
    state.topics.retain(|topic| caller.may(Operation::Describe, &topic.topic));
    Ok(state)
}

/// Serves a broker or an operator, which aborts what the result lacks. So no ACL filters it, and it has only producer ids and
/// partitions: Describe on the cluster shows the names of all topics anyway. Finished transactions have no partitions.
async fn unfinished(
    handlers: &Handlers,
    caller: &Caller,
    UnfinishedQuery { index, producers }: UnfinishedQuery,
) -> Result<Vec<TransactionState>, ErrorCode> {
    let is_broker = caller.may(Operation::ClusterAction, Cluster);
    caller.check(if is_broker { Operation::ClusterAction } else { Operation::Describe }, Cluster)?;
    let list = ListTransactions { producer_ids: Arc::new(producers), ..ListTransactions::default() };
    let mut states = Vec::new();
    for listed in handlers.broker.call_transaction_partition(index, list).await? {
        let call = DescribeTransaction { transactional_id: listed.transactional_id };
        let found = state(handlers.broker.call_transaction_partition(index, call).await?);
        states
            .push(TransactionState::default().with_producer_id(found.producer_id).with_topics(found.topics));
    }
    Ok(states)
}

fn state(described: DescribedTransaction) -> TransactionState {
    let topics = described
        .partitions
        .into_iter()
        .map(|(name, indexes)| TopicData::default().with_topic(topic_name(&*name)).with_partitions(indexes));
    TransactionState::default()
        .with_transaction_state(text(described.state.name()))
        .with_transaction_timeout_ms(described.timeout_ms)
        .with_transaction_start_time_ms(described.start_time_ms)
        .with_producer_id(described.producer.id.0.into())
        .with_producer_epoch(described.producer.epoch)
        .with_topics(topics.collect())
}
