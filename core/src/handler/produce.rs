//! Produce: appends records to leader replicas, then waits for the replicas that `acks` requires.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, future::join_all, stream::FuturesUnordered};
use smallvec::SmallVec;

use super::{
    handlers::{Handler, Handlers},
    partitions::{CurrentLeaders, find_replica, find_topic, is_denied},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    ids::Offset,
    metadata::{Image, internal_topics::is_internal},
    partition::{
        replica::{AckError, Acks, AppendedBatch, ProduceError, Replica},
        unknown_producers::ProducingSince,
    },
    protocol::{
        apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
        batch::{BatchHeader, Batches},
        bodies::{StrBytes, text},
        compression::Codec,
        errors::ErrorCode,
        produce::{ProducePartition, ProduceRequest, ProduceResponse, ProducedPartition, RecordError},
        topics::TopicRef,
    },
    runtime::Moment,
    security::authorizer::{Caller, Operation, ResourceType},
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

/// The first version that permits zstd (KIP-110).
const ZSTD_VERSION_MIN: i16 = 7;

/// A batch in this node's log that has too few acknowledgements.
struct Unacknowledged {
    /// The partition's position in the response.
    at: usize,
    replica: Arc<Replica>,
    written: AppendedBatch,
}

/// The response so far, and the batches that wait for acknowledgements.
struct Appended {
    partitions: SmallVec<[ProducedPartition; 4]>,
    waiting: SmallVec<[Unacknowledged; 4]>,
    acks: Acks,
    connection: ProducingSince,
    deadline: Moment,
}

/// Appends the records before it returns, so that requests are appended in order. The response waits for replicas.
fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = ProduceRequest::decode(&request.body, request.version)?;
    let image = handlers.broker.image_arc();
    let acks = match check_transaction(&request.caller, &requested).and_then(|()| acks(&requested)) {
        Ok(acks) => acks,
        Err(error) if requested.acks == 0 => return Err(close_with_error(&request, error)),
        Err(error) => {
            let refused =
                requested.partitions.into_iter().map(|ProducePartition { topic, index, .. }| {
                    let is_denied = error != ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                        && is_denied(&find_topic(&image, &request.caller, Operation::Write, &topic));
                    ProducedPartition::failed(
                        topic,
                        index,
                        if is_denied { ErrorCode::TOPIC_AUTHORIZATION_FAILED } else { error },
                    )
                });
            return Ok(PendingResponse::Ready(respond(&request, &image, context, refused.collect())));
        }
    };
    let mut appended = Appended {
        partitions: SmallVec::new(),
        waiting: SmallVec::new(),
        acks,
        connection: *context
            .producing_since
            .get_or_init(|| ProducingSince(handlers.broker.runtime.clock.now())),
        deadline: handlers.deadline(requested.timeout_ms),
    };
    for partition in requested.partitions {
        appended.append(handlers, &image, partition, &request);
    }
    if acks == Acks::None {
        return without_response(handlers, &request, appended);
    }
    if appended.waiting.is_empty() {
        return Ok(PendingResponse::Ready(respond(&request, &image, context, appended.partitions)));
    }
    // Waiting needs none of the frame, which is large.
    appended.detach();
    let request = request.without_body();
    let (handlers, context) = (handlers.clone(), context.clone());
    // The connection of a throttled producer reads no further request.
    let is_throttled = appended.waiting.iter().any(|batch| batch.written.is_throttled);
    let pipelining = if is_throttled { Pipelining::None } else { Pipelining::Produce };
    let response = async move {
        let partitions = appended.acknowledged(&handlers).await;
        respond(&request, &handlers.broker.image_arc(), &context, partitions)
    };
    // The connection polls all its requests at each event. In a set, this one is polled only when it was woken.
    let mut response = FuturesUnordered::from_iter([response]);
    Ok(PendingResponse::pipelined(async move { response.select_next_some().await }, pipelining))
}

/// The batches decide whether a request is transactional, because a client can omit the id (CVE-2018-17196).
fn check_transaction(caller: &Caller, requested: &ProduceRequest) -> Result<(), ErrorCode> {
    let is_transactional = |partition: &ProducePartition| {
        let mut batches = Batches::of(partition.records.as_deref().unwrap_or_default()).map_while(Result::ok);
        batches.any(|batch| batch.header().attributes.is_transactional())
    };
    if caller.is_unrestricted() || !requested.partitions.iter().any(is_transactional) {
        return Ok(());
    }
    let id = requested.transactional_id.as_deref().ok_or(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)?;
    caller.check(Operation::Write, (ResourceType::TransactionalId, id)).map(|_| ())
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

fn without_response(
    handlers: &Arc<Handlers>,
    request: &Request,
    mut appended: Appended,
) -> Result<PendingResponse, CloseReason> {
    if let Some(failed) = appended.partitions.iter().find(|partition| !partition.error.is_none()) {
        return Err(close_with_error(request, failed.error));
    }
    if appended.waiting.is_empty() {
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

impl Appended {
    fn append(&mut self, handlers: &Handlers, image: &Image, partition: ProducePartition, request: &Request) {
        let ProducePartition { topic, index, records } = partition;
        let at = self.partitions.len();
        let found = find_topic(image, &request.caller, Operation::Write, &topic);
        let replica = match found.and_then(|topic| find_replica(&handlers.broker, topic, index)) {
            Ok(replica) => replica,
            Err(error) => return self.partitions.push(ProducedPartition::failed(topic, index, error)),
        };
        // Coordinators alone write their records: a client's would change the state of groups.
        if is_internal(&replica.topic) {
            let mut failed = ProducedPartition::failed(topic, index, ErrorCode::INVALID_TOPIC_EXCEPTION);
            failed.message = Some(text("clients cannot write to internal topics"));
            return self.partitions.push(failed);
        }
        let records = records.as_deref().unwrap_or_default();
        if request.version < ZSTD_VERSION_MIN
            && BatchHeader::parse(records).is_ok_and(|header| header.codec() == Some(Codec::Zstd))
        {
            let error = ErrorCode::UNSUPPORTED_COMPRESSION_TYPE;
            return self.partitions.push(ProducedPartition::failed(topic, index, error));
        }
        let mut result = ProducedPartition::failed(topic, index, ErrorCode::NONE);
        match replica.append_from(self.connection, records, self.acks) {
            Ok(written) => {
                set_written(&mut result, &written);
                match replica.acknowledged(&written, self.acks).now_or_never() {
                    Some(Ok(())) => {}
                    Some(Err(error)) => set_unacknowledged(&mut result, error.error_code()),
                    None => self.waiting.push(Unacknowledged { at, replica, written }),
                }
            }
            Err(error) => set_rejected(&mut result, &error, &replica),
        }
        self.partitions.push(result);
    }

    /// Copies the topic names, which are slices of the frame, so that the frame can be freed.
    fn detach(&mut self) {
        for partition in &mut self.partitions {
            if let TopicRef::Name(name) = &mut partition.topic {
                *name = StrBytes::from_string(name.to_string());
            }
        }
    }

    async fn acknowledged(mut self, handlers: &Handlers) -> SmallVec<[ProducedPartition; 4]> {
        let clock = &handlers.broker.runtime.clock;
        let left: Duration = self.deadline.since(clock.now());
        // Together, because a partition may change its leader after its acknowledgement, while another one still waits.
        let acknowledgements = self.waiting.iter().map(|Unacknowledged { replica, written, .. }| {
            clock.timeout(left, replica.acknowledged(written, self.acks))
        });
        for (acknowledged, waiting) in join_all(acknowledgements).await.into_iter().zip(&self.waiting) {
            let error = match acknowledged {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => AckError::error_code(error),
                Err(_) => ErrorCode::REQUEST_TIMED_OUT,
            };
            if let Some(result) = self.partitions.get_mut(waiting.at) {
                set_unacknowledged(result, error);
            }
        }
        self.partitions
    }
}

fn set_written(result: &mut ProducedPartition, written: &AppendedBatch) {
    result.base_offset = written.base_offset;
    result.append_time_ms = written.append_time_ms.unwrap_or(-1);
    result.log_start = written.log_start;
}

fn set_unacknowledged(result: &mut ProducedPartition, error: ErrorCode) {
    result.error = error;
    result.base_offset = Offset(-1);
    result.append_time_ms = -1;
}

fn set_rejected(result: &mut ProducedPartition, error: &ProduceError, replica: &Replica) {
    result.error = error.error_code();
    // By this offset a producer detects that its earlier batches were deleted, and not lost.
    if let ProduceError::Sequence(_) = error {
        result.log_start = replica.progress().log_start;
    }
    if let ProduceError::UnknownProducer = error {
        result.message = Some(text(error.to_string()));
    }
    // Other errors have no message, as in Kafka.
    if let ProduceError::Invalid(invalid) = error {
        result.message = Some(text(invalid.to_string()));
        let faults = invalid.invalid_records().iter();
        result.record_errors = faults
            .map(|fault| RecordError { index: fault.index, message: Some(text(fault.rule.to_string())) })
            .collect();
    }
    if let ProduceError::Storage(storage) = error {
        tracing::warn!("a batch was not appended: {storage}");
    }
}

#[cfg(test)]
#[path = "produce_test.rs"]
mod tests;
