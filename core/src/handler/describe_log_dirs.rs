//! DescribeLogDirs (KIP-113, KIP-827, KIP-1066): the log directories of this node with the sizes of their replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeLogDirsRequest, DescribeLogDirsResponse, describe_log_dirs_response::*, text, topic_name,
    },
    errors::ErrorCode,
    newer_bodies,
    tags::TAG_LOAD,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::log::Unusable;
use crate::metadata::{configs::keys::CORDONED_LOG_DIRS, cordon};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_LOG_DIRS,
    versions: 1..=5,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Deferred(begin), denied),
};

/// The size of a volume that is unknown.
const UNKNOWN_BYTES: i64 = -1;

/// The newest version of the generated codec. Version 5 changed the response only.
const GENERATED_MAX: i16 = 4;

/// Every request visits all replicas of the node.
fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeLogDirsRequest = request.decode_up_to(GENERATED_MAX)?;
    let describe = move |handlers: &Arc<Handlers>, request: &Request| respond(handlers, request, &requested);
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, describe)))
}

fn respond(handlers: &Handlers, request: &Request, requested: &DescribeLogDirsRequest) -> Response {
    let mut named: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in requested.topics.iter().flatten() {
        named.entry(&topic.topic).or_default().extend(&topic.partitions);
    }
    let is_requested = |name: &str, index: i32| {
        requested.topics.is_none() || named.get(name).is_some_and(|indexes| indexes.contains(&index))
    };
    let mut directories: BTreeMap<PathBuf, BTreeMap<Arc<str>, Vec<DescribeLogDirsPartition>>> =
        handlers.broker.log_dirs().into_iter().map(|path| (path, BTreeMap::new())).collect();
    let offline = BTreeSet::from_iter(handlers.broker.offline_directories().map(|(dir, _)| dir.to_owned()));
    let futures = handlers.broker.partitions.moves.future_replicas();
    let running = handlers.broker.partitions.list_replicas(&handlers.broker, |topic, index, directory| {
        if let Some(topics) = directories.get_mut(directory).filter(|_| is_requested(topic, index)) {
            let empty = DescribeLogDirsPartition::default().with_partition_index(index);
            topics.entry(topic.clone()).or_default().push(empty);
        }
    });
    let mut running: BTreeMap<_, _> =
        running.into_iter().map(|replica| (replica.partition, replica)).collect();
    for future in futures {
        // A replica is closed at the end of its move.
        let replica = running.entry(future.current.partition).or_insert_with(|| future.current.clone());
        if Arc::ptr_eq(replica, &future.current) && is_requested(&replica.topic, replica.partition.index) {
            let partition = DescribeLogDirsPartition::default()
                .with_partition_index(replica.partition.index)
                .with_partition_size(saturated(future.size_bytes))
                .with_offset_lag((replica.progress().log_end.0 - future.end.0).max(0))
                .with_is_future_key(true);
            let topics = directories.entry(future.directory).or_default();
            topics.entry(replica.topic.clone()).or_default().push(partition);
        }
    }
    for replica in running.values().filter(|replica| is_requested(&replica.topic, replica.partition.index)) {
        let described = replica.inspect_log(|log, _| {
            // The directory of a log that was not opened is unknown while one is offline.
            let is_known = offline.is_empty() || !matches!(log.unusable(), Some(Unusable::Unopened(_)));
            is_known.then(|| (log.dir().parent().map(PathBuf::from).unwrap_or_default(), log.size_bytes()))
        });
        // A log that is being truncated is left out, as one that is being loaded.
        let Ok(Some((directory, size))) = described else { continue };
        let progress = replica.progress();
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(replica.partition.index)
            .with_partition_size(saturated(size))
            .with_offset_lag((progress.high_watermark.0 - progress.log_end.0).max(0));
        let topics = directories.entry(directory).or_default();
        topics.entry(replica.topic.clone()).or_default().push(partition);
    }
    directories.extend(offline.iter().map(|dir| (dir.clone(), BTreeMap::new())));
    let results = directories.into_iter().map(|(path, topics)| {
        let disk = &handlers.broker.runtime.disk;
        let space =
            (!offline.contains(&path)).then(|| (disk.total_bytes(&path).ok(), disk.free_bytes(&path).ok()));
        let (total, free) = space.unwrap_or_default();
        let error = if free.is_some() { ErrorCode::NONE } else { ErrorCode::KAFKA_STORAGE_ERROR };
        let topics = topics.into_iter().map(|(name, mut partitions)| {
            partitions.sort_by_key(|partition| partition.partition_index);
            DescribeLogDirsTopic::default().with_name(topic_name(&*name)).with_partitions(partitions)
        });
        let result = DescribeLogDirsResult::default()
            .with_error_code(error.0)
            .with_log_dir(text(path.display().to_string()))
            .with_topics(topics.collect());
        if request.version < 4 {
            return result;
        }
        result
            .with_total_bytes(total.map_or(UNKNOWN_BYTES, saturated))
            .with_usable_bytes(free.map_or(UNKNOWN_BYTES, saturated))
    });
    encode(handlers, request, requested, results.collect())
}

fn encode(
    handlers: &Handlers,
    request: &Request,
    requested: &DescribeLogDirsRequest,
    results: Vec<DescribeLogDirsResult>,
) -> Response {
    let load = requested
        .unknown_tagged_fields
        .get(&TAG_LOAD)
        .and_then(|_| Some((TAG_LOAD, handlers.broker.load_report()?)));
    let response = &DescribeLogDirsResponse::default()
        .with_results(results)
        .with_unknown_tagged_fields(load.into_iter().collect());
    if request.version <= GENERATED_MAX {
        return request.respond(response);
    }
    let cordoned = handlers.broker.value(CORDONED_LOG_DIRS);
    let is_cordoned = |path: &str| cordon::includes(&cordoned, Path::new(path));
    request.respond_raw(response, |buffer| {
        newer_bodies::encode_describe_log_dirs_v5_with(buffer, response, &is_cordoned);
    })
}

fn saturated(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    // Older versions have no error code.
    let error = if request.version >= 3 { ErrorCode::CLUSTER_AUTHORIZATION_FAILED } else { ErrorCode::NONE };
    // Without directories, all later versions have the same fields.
    Ok(request.respond_up_to(&DescribeLogDirsResponse::default().with_error_code(error.0), GENERATED_MAX))
}
