//! ListTransactions (KIP-664, KIP-994, KIP-1152): the transactional ids that this node coordinates. Clients send it to
//! every broker.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{ListTransactionsRequest, ListTransactionsResponse, list_transactions_response, text},
    errors::ErrorCode,
    re2,
};

use crate::{
    controller::distinct,
    coordinator::transaction::request::{ListTransactions, ListedTransaction, TransactionState},
    handler::{
        handlers::{Handler, Handlers},
        internal_topic::InternalTopic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    ids::ProducerId,
    security::authorizer::{Caller, Operation, ResourceType},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::LIST_TRANSACTIONS,
    versions: 0..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the transactional id"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let mut requested: ListTransactionsRequest = request.decode()?;
    requested.state_filters = distinct(requested.state_filters, Clone::clone);
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let (broker, call) = (&handlers.broker, filters(&requested));
        let list_partition = |index| broker.call_transaction_partition(index, call.clone());
        let listed = InternalTopic::Transactions.list_led_partitions(broker, list_partition).await;
        // The pattern and the ACLs take time for each id, which must delay neither coordinators nor connections.
        let respond = move |_: &Arc<Handlers>, request: &Request| {
            let response = listed.and_then(|listed| response(&request.caller, requested, &listed));
            request.respond(
                &response
                    .unwrap_or_else(|error| ListTransactionsResponse::default().with_error_code(error.0)),
            )
        };
        handlers.on_other_thread(context, request, respond).await
    }))
}

/// Returns the filters that the coordinator applies.
fn filters(requested: &ListTransactionsRequest) -> ListTransactions {
    let states = &requested.state_filters;
    ListTransactions {
        states: (!states.is_empty())
            .then(|| states.iter().filter_map(|name| TransactionState::find(name)).collect()),
        producer_ids: Arc::new(requested.producer_id_filters.iter().map(|id| ProducerId(id.0)).collect()),
        older_than_ms: Some(requested.duration_filter).filter(|duration| *duration >= 0),
    }
}

fn response(
    caller: &Caller,
    requested: ListTransactionsRequest,
    listed: &[ListedTransaction],
) -> Result<ListTransactionsResponse, ErrorCode> {
    let pattern = requested.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(re2::compile).transpose()?;
    let is_selected = |id: &str| {
        caller.may(Operation::Describe, (ResourceType::TransactionalId, id))
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id.as_bytes()))
    };
    let states = listed.iter().filter(|listed| is_selected(&listed.transactional_id)).map(|listed| {
        list_transactions_response::TransactionState::default()
            .with_transactional_id(text(&*listed.transactional_id).into())
            .with_producer_id(listed.producer_id.0.into())
            .with_transaction_state(text(listed.state.name()))
    });
    let unknown = requested.state_filters.into_iter().filter(|name| TransactionState::find(name).is_none());
    Ok(ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown.collect())
        .with_transaction_states(states.collect()))
}
