//! Produce: appends records to leader replicas, then waits for the replicas that `acks` requires.

mod appended;
pub(super) mod queued;
#[cfg(test)]
mod queued_test;
mod transaction;
#[cfg(test)]
mod transaction_test;

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest, ProduceResponse, ProducedPartition},
    produced_batch::ProducedBatch,
};
use smallvec::SmallVec;

use self::{
    appended::{Appended, Target},
    queued::{QueuedBatches, Validator},
    transaction::Transaction,
};
use super::{
    handlers::{Handler, Handlers},
    partitions::{CurrentLeaders, find_topic, is_denied},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response, polled_when_woken},
    turn::TURN,
};
use crate::{
    metadata::Image,
    partition::{replica::Acks, unknown_producers::ProducingSince, wakeups},
    security::authorizer::Operation,
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::PRODUCE,
    versions: 3..=13,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Write on the topic, and on the transactional id of a transaction"),
    pipelining: Pipelining::Produce,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// Appends or defers the records that fit a turn, and queues the others. The response waits for replicas.
fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = ProduceRequest::decode(&request.body, request.version)?;
    let image = handlers.broker.image_arc();
    let checked = Transaction::of(context, &request, &requested);
    let (mut transaction, acks) = match checked.and_then(|transaction| Ok((transaction, acks(&requested)?))) {
        Ok(checked) => checked,
        Err(error) if requested.acks == 0 => return Err(close_with_error(&request, error)),
        Err(error) => return Ok(PendingResponse::Ready(refuse(&request, &image, context, requested, error))),
    };
    let mut appended = Appended::new(
        // With fewer acknowledgements, a transaction could be committed after a failover has lost its records.
        if transaction.is_some() { Acks::All } else { acks },
        *context.producing_since.get_or_init(|| ProducingSince(handlers.broker.runtime.clock.now())),
        handlers.deadline(requested.timeout_ms),
    );
    let (mut budget, mut rest, mut is_next) = (TURN, None, !queued::any(context));
    let _wakeups = wakeups::defer();
    for ProducePartition { topic, index, records } in requested.partitions {
        let records = records.unwrap_or_default();
        let Some((target, mut batch)) =
            appended.add_partition(handlers, &image, &request, (topic, index), records)
        else {
            continue;
        };
        // A small batch behind queued ones is validated too, which saves it the way through the pool.
        is_next &= !budget.is_zero() && batch.validate_within(&mut budget);
        if is_next {
            budget = budget.saturating_sub(queued::append_cost(&batch));
            append(&mut transaction, &mut appended, target, batch);
        } else {
            let new =
                || QueuedBatches::new(Validator::new(handlers, context, &request, acks), request.frame.len());
            rest.get_or_insert_with(new).push(target, batch);
        }
    }
    context.turn.spend(TURN - budget);
    let Some(mut rest) = rest else {
        return acknowledge(handlers, context, request, transaction, appended, acks);
    };
    rest.submit();
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::Appending(Box::pin(async move {
        let drained =
            rest.drain(|target, batch| append(&mut transaction, &mut appended, target, batch)).await;
        drained
            .and_then(|()| acknowledge(&handlers, &context, request, transaction, appended, acks))
            .unwrap_or_else(|reason| PendingResponse::Ready(Response::Close(reason)))
    })))
}

fn append(
    transaction: &mut Option<Box<Transaction>>,
    appended: &mut Appended,
    target: Target,
    batch: ProducedBatch,
) {
    match transaction.as_mut().filter(|transaction| transaction.includes(batch.records())) {
        Some(transaction) => transaction.append_or_defer(appended, target, batch),
        None => appended.append(target, batch),
    }
}

/// Responds to a request whose batches are appended or deferred, when they are acknowledged.
fn acknowledge(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
    transaction: Option<Box<Transaction>>,
    mut appended: Appended,
    acks: Acks,
) -> Result<PendingResponse, CloseReason> {
    // The connection of a throttled producer reads no further request.
    let pipelining = if appended.is_throttled() { Pipelining::None } else { Pipelining::Produce };
    if let Some(transaction) = transaction {
        let response =
            respond_in_transaction(handlers.clone(), context.clone(), request, transaction, appended, acks);
        return Ok(PendingResponse::pipelined(polled_when_woken(response), pipelining));
    }
    if acks == Acks::None {
        return without_response(handlers, &request, appended);
    }
    if appended.is_acknowledged() {
        let image = handlers.broker.image();
        return Ok(PendingResponse::Ready(respond(&request, &image, context, appended.partitions)));
    }
    // Waiting needs none of the frame, which is large.
    appended.detach();
    let request = request.without_body();
    let (handlers, context) = (handlers.clone(), context.clone());
    let response = async move {
        let partitions = appended.acknowledged(&handlers).await;
        respond(&request, &handlers.broker.image_arc(), &context, partitions)
    };
    Ok(PendingResponse::pipelined(polled_when_woken(response), pipelining))
}

async fn respond_in_transaction(
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    request: Request,
    transaction: Box<Transaction>,
    mut appended: Appended,
    acks: Acks,
) -> Response {
    if transaction.has_deferred() {
        let validator = Validator::new(&handlers, &context, &request, acks);
        transaction.append_deferred(&handlers.broker, &validator, &mut appended).await;
    }
    appended.detach();
    let request = request.without_body();
    let partitions = appended.acknowledged(&handlers).await;
    if acks == Acks::None {
        return close_on_error(&request, &partitions).map_or_else(Response::Close, |()| Response::Nothing);
    }
    respond(&request, &handlers.broker.image_arc(), &context, partitions)
}

/// Rejects a whole request.
fn refuse(
    request: &Request,
    image: &Image,
    context: &ConnectionContext,
    requested: ProduceRequest,
    error: ErrorCode,
) -> Response {
    let refused = requested.partitions.into_iter().map(|ProducePartition { topic, index, .. }| {
        let is_denied = error != ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            && is_denied(&find_topic(image, &request.caller, Operation::Write, &topic));
        let error = if is_denied { ErrorCode::TOPIC_AUTHORIZATION_FAILED } else { error };
        let message = (error == ErrorCode::INVALID_PRODUCER_ID_MAPPING)
            .then(|| "the transactional batches of a request must have one producer id and epoch".into());
        ProducedPartition { message, ..ProducedPartition::failed(topic, index, error) }
    });
    respond(request, image, context, refused.collect())
}

/// Decodes `acks`. An error rejects the whole request.
fn acks(requested: &ProduceRequest) -> Result<Acks, ErrorCode> {
    if has_duplicates(&requested.partitions) {
        // Clients look up results by partition, so a partition that is named twice would have one result for two
        // batches. Kafka drops all batches but the last and reports success.
        return Err(ErrorCode::INVALID_REQUEST);
    }
    match requested.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        _ => Err(ErrorCode::INVALID_REQUIRED_ACKS),
    }
}

fn has_duplicates(partitions: &[ProducePartition]) -> bool {
    if partitions.len() < 2 {
        return false;
    }
    let mut places: SmallVec<[_; 16]> =
        partitions.iter().map(|partition| (&partition.topic, partition.index)).collect();
    places.sort_unstable();
    places.windows(2).any(|pair| matches!(pair, [one, next] if one == next))
}

/// With acks=0, closing the connection is the only way to report an error.
fn close_with_error(request: &Request, error: ErrorCode) -> CloseReason {
    request.timer.count_errors(&error);
    CloseReason(format!("a Produce with acks=0 failed: {error}"))
}

fn close_on_error(request: &Request, partitions: &[ProducedPartition]) -> Result<(), CloseReason> {
    let failed = partitions.iter().find(|partition| !partition.error.is_none());
    failed.map_or(Ok(()), |failed| Err(close_with_error(request, failed.error)))
}

fn without_response(
    handlers: &Arc<Handlers>,
    request: &Request,
    mut appended: Appended,
) -> Result<PendingResponse, CloseReason> {
    close_on_error(request, &appended.partitions)?;
    if appended.is_acknowledged() {
        return Ok(PendingResponse::Ready(Response::Nothing));
    }
    // A batch is throttled: the connection reads no further request until it is synced.
    appended.detach();
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        appended.acknowledged(&handlers).await;
        Response::Nothing
    }))
}

fn respond(
    request: &Request,
    image: &Image,
    context: &ConnectionContext,
    mut partitions: SmallVec<[ProducedPartition; 4]>,
) -> Response {
    let mut current_leaders = CurrentLeaders::new(image, &context.listener);
    for partition in &mut partitions {
        partition.leader = current_leaders.for_error(&partition.topic, partition.index, partition.error);
    }
    let response =
        ProduceResponse { partitions, throttle_ms: 0, endpoints: current_leaders.into_endpoints() };
    request.respond_raw(&response, |buffer| response.encode(buffer, request.version))
}

#[cfg(test)]
#[path = "produce_test.rs"]
mod tests;
