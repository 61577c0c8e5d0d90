//! ListOffsets (KIP-79, KIP-207, KIP-734): start and end offsets of partitions, and offsets by timestamp.

use std::{collections::BTreeSet, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        ListOffsetsRequest, ListOffsetsResponse,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        list_offsets_response::*,
    },
    errors::ErrorCode,
};

use super::{
    fetch_session::replica_selector::DEBUGGING_REPLICA,
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, find_replica, is_denied},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    broker::ColdRead,
    controller::duplicates,
    ids::LeaderEpoch,
    log::PrefetchTarget,
    metadata::image::Topic,
    partition::replica::{FoundOffset, Isolation, OffsetSpec},
    security::authorizer::{Allowed, Caller, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::LIST_OFFSETS,
    versions: 1..=11,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// Kafka's special timestamps: the end of the log, its start, the record with the largest timestamp, the first offset
/// in local storage, the last one in tiered storage, and the first one that waits for its upload.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The newest version with its own schema. Version 11 adds only a special timestamp (KIP-1023).
const SCHEMA_MAX: i16 = 10;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ListOffsetsRequest = request.decode_up_to(SCHEMA_MAX)?;
    let mut partitions = requested.topics.iter().flat_map(|topic| &topic.partitions);
    // A search by timestamp reads a batch and may decompress it, which takes longer than a turn.
    if !partitions.any(|partition| partition.timestamp >= 0 || partition.timestamp == MAX_TIMESTAMP) {
        return Ok(PendingResponse::Ready(respond(handlers, &request, &requested)));
    }
    let cold = cold_reads(handlers, &request.caller.unaudited(), &requested);
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        handlers.broker.prefetch(cold, usize::MAX).await;
        let list = move |handlers: &Arc<Handlers>, request: &Request| respond(handlers, request, &requested);
        handlers.on_other_thread(context, request, list).await
    }))
}

/// Returns the searches by timestamp in logs whose batches may not be in the page cache.
fn cold_reads(handlers: &Handlers, caller: &Caller, requested: &ListOffsetsRequest) -> Vec<ColdRead> {
    let image = handlers.broker.image();
    let cold_read = |topic: &ListOffsetsTopic, partition: &ListOffsetsPartition| {
        let target = match partition.timestamp {
            MAX_TIMESTAMP => PrefetchTarget::MaxTimestampOfLog,
            time if time >= 0 => PrefetchTarget::Timestamp(time),
            _ => return None,
        };
        let topic = find_named_topic(&image, caller, Operation::Describe, &topic.name).ok()?;
        let replica = find_replica(&handlers.broker, topic, partition.partition_index).ok()?;
        let progress = replica.progress();
        (progress.log_start < progress.cached_start).then_some((replica, target))
    };
    let topics = requested.topics.iter();
    topics
        .flat_map(|topic| topic.partitions.iter().filter_map(|partition| cold_read(topic, partition)))
        .collect()
}

fn respond(handlers: &Handlers, request: &Request, requested: &ListOffsetsRequest) -> Response {
    let image = handlers.broker.image_arc();
    let is_consumer = requested.replica_id.0 != DEBUGGING_REPLICA.0;
    let lister = Lister {
        handlers,
        isolation: is_consumer.then_some(Isolation::from_level(requested.isolation_level)),
        version: request.version,
    };
    let repeated = duplicates(requested.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.partition_index))
    }));
    let mut seen = BTreeSet::new();
    let topics = requested.topics.iter().filter(|topic| !topic.partitions.is_empty()).map(|topic| {
        let allowed = find_named_topic(&image, &request.caller, Operation::Describe, &topic.name);
        let key = |partition: &ListOffsetsPartition| (topic.name.as_str(), partition.partition_index);
        let partitions =
            topic.partitions.iter().filter(|partition| seen.insert(key(partition))).map(|partition| {
                let twice = repeated.contains(&key(partition));
                let found = if is_denied(&allowed) {
                    Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
                } else if twice {
                    Err(ErrorCode::INVALID_REQUEST)
                } else {
                    lister.find(allowed, partition)
                };
                lister.response(partition.partition_index, found)
            });
        let partitions = partitions.collect();
        ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
    });
    let response = ListOffsetsResponse::default().with_topics(topics.collect());
    request.respond_up_to(&response, SCHEMA_MAX)
}

struct Lister<'a> {
    handlers: &'a Handlers,
    /// `None` for a tool that compares replicas.
    isolation: Option<Isolation>,
    version: i16,
}

impl Lister<'_> {
    fn find(
        &self,
        topic: Result<Allowed<&Topic>, ErrorCode>,
        partition: &ListOffsetsPartition,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        let wanted = match partition.timestamp {
            LATEST => Some(OffsetSpec::Latest),
            EARLIEST => Some(OffsetSpec::Earliest),
            MAX_TIMESTAMP if self.version >= 7 => Some(OffsetSpec::MaxTimestamp),
            EARLIEST_LOCAL if self.version >= 8 => Some(OffsetSpec::Earliest),
            // There is no tiered storage.
            LATEST_TIERED if self.version >= 9 => None,
            EARLIEST_PENDING_UPLOAD if self.version >= 11 => None,
            time if time >= 0 => Some(OffsetSpec::ForTimestamp(time)),
            _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
        };
        let replica = find_replica(&self.handlers.broker, topic?, partition.partition_index)?;
        let Some(wanted) = wanted else { return Ok(None) };
        // Versions before 4 have no epoch; the codec sets -1.
        let epoch = LeaderEpoch(partition.current_leader_epoch);
        replica.list_offset_with(wanted, epoch, self.isolation).map_err(|error| {
            tracing::debug!("no offset is listed: {error}");
            error.error_code()
        })
    }

    fn response(
        &self,
        index: i32,
        found: Result<Option<FoundOffset>, ErrorCode>,
    ) -> ListOffsetsPartitionResponse {
        let response = ListOffsetsPartitionResponse::default().with_partition_index(index);
        match found {
            Ok(Some(found)) => {
                let response = response.with_offset(found.offset.0).with_timestamp(found.timestamp);
                if self.version >= 4 { response.with_leader_epoch(found.leader_epoch.0) } else { response }
            }
            Ok(None) => response,
            // Earlier versions do not distinguish this error (KIP-207).
            Err(ErrorCode::OFFSET_NOT_AVAILABLE) if self.version < 5 => {
                response.with_error_code(ErrorCode::LEADER_NOT_AVAILABLE.0)
            }
            Err(error) => response.with_error_code(error.0),
        }
    }
}
