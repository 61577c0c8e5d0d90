//! ListOffsets (KIP-79, KIP-207, KIP-734): start and end offsets of partitions, and offsets by timestamp.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{join, join_all};
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    batch::NO_TIMESTAMP,
    bodies::{
        ListOffsetsRequest, ListOffsetsResponse, list_offsets_request::ListOffsetsPartition,
        list_offsets_response::*,
    },
    errors::ErrorCode,
};

use super::{
    fetch_session::replica_selector::DEBUGGING_REPLICA,
    handlers::{Handler, Handlers, WAIT_MAX},
    partitions::{find_named_topic, find_replica, is_denied},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    broker::{Broker, ColdRead, remote_reads::if_visible},
    controller::duplicates,
    ids::{LeaderEpoch, Offset, PartitionId},
    log::PrefetchTarget,
    metadata::{configs::keys, image::Topic},
    partition::replica::{FoundOffset, Isolation, OffsetSpec, Replica},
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

type Listed = Result<Option<FoundOffset>, ErrorCode>;

/// A search by timestamp in a tiered partition.
type TieredSearch = (Arc<Replica>, OffsetSpec, LeaderEpoch);

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: ListOffsetsRequest = request.decode_up_to(SCHEMA_MAX)?;
    let mut partitions = requested.topics.iter().flat_map(|topic| &topic.partitions);
    // A search by timestamp reads a batch and may decompress it, which takes longer than a turn.
    if !partitions.any(|partition| partition.timestamp >= 0 || partition.timestamp == MAX_TIMESTAMP) {
        return Ok(PendingResponse::Ready(respond(handlers, &request, &requested, &BTreeMap::new())));
    }
    let (cold, tiered) = searches(&handlers.broker, &request.caller.unaudited(), &requested);
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let broker = &handlers.broker;
        let (_, searched) =
            join(broker.prefetch(cold, usize::MAX), search_tiered(broker, &requested, tiered)).await;
        let list = move |handlers: &Arc<Handlers>, request: &Request| {
            respond(handlers, request, &requested, &searched)
        };
        handlers.on_other_thread(context, request, list).await
    }))
}

/// Returns the searches by timestamp in logs whose batches may not be in the page cache, and those in tiered partitions.
fn searches(
    broker: &Broker,
    caller: &Caller,
    requested: &ListOffsetsRequest,
) -> (Vec<ColdRead>, BTreeMap<PartitionId, TieredSearch>) {
    let (image, mut cold, mut tiered) = (broker.image(), Vec::new(), BTreeMap::new());
    let partitions =
        requested.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    for (topic, partition) in partitions {
        let (wanted, target) = match partition.timestamp {
            MAX_TIMESTAMP => (OffsetSpec::MaxTimestamp, PrefetchTarget::MaxTimestampOfLog),
            time if time >= 0 => (OffsetSpec::ForTimestamp(time), PrefetchTarget::Timestamp(time)),
            _ => continue,
        };
        let topic = find_named_topic(&image, caller, Operation::Describe, &topic.name);
        let Ok(replica) = topic.and_then(|topic| find_replica(broker, topic, partition.partition_index))
        else {
            continue;
        };
        let progress = replica.progress();
        if replica.tiering().is_enabled() {
            tiered.insert(replica.partition, (replica, wanted, LeaderEpoch(partition.current_leader_epoch)));
        } else if progress.log_start < progress.cached_start {
            cold.push((replica, target));
        }
    }
    (cold, tiered)
}

/// Runs the searches at the same time, each until the request's timeout (KIP-1075).
async fn search_tiered(
    broker: &Broker,
    requested: &ListOffsetsRequest,
    searches: BTreeMap<PartitionId, TieredSearch>,
) -> BTreeMap<PartitionId, Listed> {
    let Some(reads) = broker.remote_reads().filter(|_| !searches.is_empty()) else { return BTreeMap::new() };
    let timeout = match u64::try_from(requested.timeout_ms) {
        Ok(timeout_ms @ 1..) => Duration::from_millis(timeout_ms),
        _ => broker.value(keys::REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS),
    };
    let mut running = Vec::new();
    for (partition, (replica, wanted, epoch)) in searches {
        running.push(async move {
            let search = reads.search(&replica, wanted, epoch, isolation(requested));
            let listed = broker.runtime.clock.timeout(timeout.min(WAIT_MAX), search).await;
            (partition, listed.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)))
        });
    }
    join_all(running).await.into_iter().collect()
}

/// `None` for a tool that compares replicas.
fn isolation(requested: &ListOffsetsRequest) -> Option<Isolation> {
    (requested.replica_id.0 != DEBUGGING_REPLICA.0)
        .then_some(Isolation::from_level(requested.isolation_level))
}

fn respond(
    handlers: &Handlers,
    request: &Request,
    requested: &ListOffsetsRequest,
    searched: &BTreeMap<PartitionId, Listed>,
) -> Response {
    let image = handlers.broker.image_arc();
    let lister = Lister { handlers, isolation: isolation(requested), version: request.version, searched };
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
    /// The results of the searches in tiered partitions.
    searched: &'a BTreeMap<PartitionId, Listed>,
}

impl Lister<'_> {
    fn find(&self, topic: Result<Allowed<&Topic>, ErrorCode>, partition: &ListOffsetsPartition) -> Listed {
        let wanted = match partition.timestamp {
            LATEST => OffsetSpec::Latest,
            EARLIEST => OffsetSpec::Earliest,
            MAX_TIMESTAMP if self.version >= 7 => OffsetSpec::MaxTimestamp,
            EARLIEST_LOCAL if self.version >= 8 => OffsetSpec::Earliest,
            LATEST_TIERED if self.version >= 9 => OffsetSpec::Earliest,
            EARLIEST_PENDING_UPLOAD if self.version >= 11 => OffsetSpec::Earliest,
            time if time >= 0 => OffsetSpec::ForTimestamp(time),
            _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
        };
        let replica = find_replica(&self.handlers.broker, topic?, partition.partition_index)?;
        if let Some(listed) = self.searched.get(&replica.partition) {
            return *listed;
        }
        // Versions before 4 have no epoch; the codec sets -1.
        let epoch = LeaderEpoch(partition.current_leader_epoch);
        let found = replica.list_offset_with(wanted, epoch, self.isolation).map_err(|error| {
            tracing::debug!("no offset is listed: {error}");
            error.error_code()
        })?;
        let at = |offset: Offset| FoundOffset {
            offset,
            timestamp: NO_TIMESTAMP,
            leader_epoch: replica.tiering().leader_epoch_of(offset),
        };
        let boundary = match partition.timestamp {
            LATEST | EARLIEST => return Ok(found),
            EARLIEST_LOCAL => {
                return Ok(replica
                    .tiering()
                    .describe()
                    .map(|tiers| at(tiers.local_start.max(tiers.log_start)))
                    .or(found));
            }
            LATEST_TIERED => replica.tiering().describe().and_then(|tiers| Some(tiers.tiered_end?.plus(-1))),
            EARLIEST_PENDING_UPLOAD => {
                replica.tiering().describe().and_then(|tiers| match tiers.tiered_end {
                    Some(end) => Some(end.max(tiers.log_start)),
                    None => (tiers.local_start <= tiers.log_start).then_some(tiers.log_start),
                })
            }
            // The replica was loaded or tiered after the searches began, so this one may have missed records.
            _ if replica
                .tiering()
                .local_start()
                .is_some_and(|start| replica.progress().log_start < start) =>
            {
                return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
            }
            _ => return Ok(found),
        };
        boundary.map_or(Ok(None), |offset| if_visible(&replica, at(offset), epoch, self.isolation))
    }

    fn response(&self, index: i32, found: Listed) -> ListOffsetsPartitionResponse {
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
