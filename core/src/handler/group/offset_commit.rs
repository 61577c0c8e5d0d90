//! OffsetCommit: stores the positions of a group's consumers.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse},
};

use super::{coordinator::Group, member};
use crate::{
    coordinator::group::{
        offsets::OffsetAndMetadata,
        request::{CommitOffsets, OffsetCommit},
    },
    handler::{
        handlers::{Handler, Handlers},
        partitions::find_topic,
        request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
    },
    ids::BrokerEpoch,
    metadata::image::Topic,
    runtime::Moment,
    security::authorizer::{Allowed, Caller, Operation},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::OFFSET_COMMIT,
    versions: 2..=10,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group and the topic"),
    pipelining: Pipelining::OffsetCommit,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with errors for unknown groups and stale member epochs (KIP-848).
const GROUP_ID_NOT_FOUND: i16 = 9;

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = OffsetCommitRequest::decode(&request.body, request.version)?;
    let group = match request.caller.check(Operation::Read, Group::new(&requested.group)) {
        Ok(group) => group,
        Err(error) => return Ok(PendingResponse::Ready(encode(&request, &denied(requested, error)))),
    };
    let has_new_errors = request.version >= GROUP_ID_NOT_FOUND;
    let (commit, response) = select_offsets(handlers, &request.caller, &group, requested, has_new_errors);
    if commit.offsets.is_empty() {
        return Ok(PendingResponse::Ready(encode(&request, &response)));
    }
    let waiting =
        Waiting { received: handlers.broker.runtime.clock.now(), count: commit.offsets.len(), request };
    let handlers = handlers.clone();
    Ok(match handlers.reserve_group_call(&group) {
        // The commits of a connection keep their order while several wait.
        Some(call) => {
            let results = call.begin(commit);
            let response = async move { waiting.respond(&handlers, response, results.await) };
            PendingResponse::pipelined(response, Pipelining::OffsetCommit)
        }
        // The coordinator loads its partition, or has a full queue.
        None => PendingResponse::later(async move {
            let results = handlers.call_group(&group, commit).await;
            waiting.respond(&handlers, response, results)
        }),
    })
}

/// Returns the commit of the partitions that exist and that the caller may read, and a response with the errors of the others.
pub(super) fn select_offsets(
    handlers: &Handlers,
    caller: &Caller,
    group: &Allowed<Group>,
    requested: OffsetCommitRequest,
    supports_group_id_not_found: bool,
) -> (CommitOffsets, OffsetCommitResponse) {
    let image = handlers.broker.image_arc();
    let wall_ms = handlers.broker.runtime.clock.wall_ms();
    let expire_time_ms =
        (requested.retention_ms >= 0).then(|| wall_ms.saturating_add(requested.retention_ms));
    let mut commit = CommitOffsets {
        group: group.id(),
        identity: member::identity(&requested.member, requested.instance.as_ref()),
        generation: requested.generation,
        supports_group_id_not_found,
        offsets: Vec::new(),
    };
    let mut response = OffsetCommitResponse::default();
    for (topic, partitions) in requested.topics.into_iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let found = find_topic(&image, caller, Operation::Read, &topic);
        // The error of partitions that exist comes from the coordinator.
        let error = |index| match found {
            Ok(topic) if topic.partition(index).is_some() => ErrorCode::NONE,
            Ok(_) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            // The client must look for a coordinator whose metadata is current.
            Err(_) if handlers.broker.broker_epoch() == BrokerEpoch::NONE => ErrorCode::NOT_COORDINATOR,
            Err(error) => error,
        };
        let results = partitions.iter().map(|one| (one.index, error(one.index))).collect();
        if let Ok(found) = found {
            let existing = partitions.into_iter().filter(|one| found.partition(one.index).is_some());
            commit.offsets.extend(existing.map(|one| offset_commit(&found, one, wall_ms, expire_time_ms)));
        }
        response.topics.push((topic, results));
    }
    // The record of each offset repeats the group id, which may have 32 KiB.
    if commit.group.len().saturating_mul(commit.offsets.len()) > handlers.limits.request_bytes {
        set_results(&mut response, vec![ErrorCode::INVALID_COMMIT_OFFSET_SIZE; commit.offsets.len()]);
        commit.offsets.clear();
    }
    (commit, response)
}

pub(super) fn denied(requested: OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    let mut response = OffsetCommitResponse::default();
    for (topic, partitions) in requested.topics {
        response.topics.push((topic, partitions.iter().map(|one| (one.index, error)).collect()));
    }
    response
}

fn encode(request: &Request, response: &OffsetCommitResponse) -> Response {
    request.respond_raw(response, |buffer| response.encode(buffer, request.version))
}

/// A request whose offsets were sent to the coordinator.
struct Waiting {
    request: Request,
    received: Moment,
    /// The number of offsets.
    count: usize,
}

impl Waiting {
    fn respond(
        self,
        handlers: &Handlers,
        mut response: OffsetCommitResponse,
        results: Result<Vec<ErrorCode>, ErrorCode>,
    ) -> Response {
        let Self { request, received, count } = self;
        if results.is_ok() {
            let latency = handlers.broker.runtime.clock.now().since(received);
            handlers.broker.group_counters().offsets_committed(count, latency);
        }
        set_results(&mut response, results.unwrap_or_else(|error| vec![error; count]));
        encode(&request, &response)
    }
}

fn offset_commit(
    topic: &Topic,
    partition: OffsetCommitPartition,
    commit_time_ms: i64,
    expire_time_ms: Option<i64>,
) -> OffsetCommit {
    let value = OffsetAndMetadata {
        offset: partition.offset,
        leader_epoch: partition.leader_epoch,
        metadata: partition.metadata.as_deref().unwrap_or_default().into(),
        commit_time_ms,
        expire_time_ms,
    };
    OffsetCommit { topic: topic.name.clone(), topic_id: topic.id, partition: partition.index, value }
}

/// Sets the coordinator's results for the partitions that were sent to it.
pub(super) fn set_results(response: &mut OffsetCommitResponse, results: Vec<ErrorCode>) {
    let partitions = response.topics.iter_mut().flat_map(|(_, partitions)| partitions);
    let sent = partitions.filter(|(_, error)| error.is_none());
    sent.zip(results).for_each(|((_, error), result)| *error = result);
}
