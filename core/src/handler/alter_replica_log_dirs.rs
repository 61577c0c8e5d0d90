//! AlterReplicaLogDirs (KIP-113): requests moves of this node's replicas between its log directories.

use std::{collections::BTreeMap, path::Path};

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
        alter_replica_log_dirs_response::*,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, Request, Response},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::ALTER_REPLICA_LOG_DIRS,
    versions: 1..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Immediate(handle), denied),
};

fn handle(handlers: &Handlers, _: &ConnectionContext, request: &Request) -> Result<Response, CloseReason> {
    respond(request, |topic, index, path| handlers.broker.alter_replica_log_dir(topic, index, path))
}

fn respond(
    request: &Request,
    alter: impl Fn(&str, i32, &Path) -> Result<(), ErrorCode>,
) -> Result<Response, CloseReason> {
    let requested: AlterReplicaLogDirsRequest = request.decode()?;
    // As in Kafka, the last directory of a repeated partition counts.
    let mut topics: BTreeMap<&TopicName, BTreeMap<i32, &Path>> = BTreeMap::new();
    for dir in &requested.dirs {
        for topic in dir.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let partitions = topic.partitions.iter().map(|index| (*index, Path::new(dir.path.as_str())));
            topics.entry(&topic.name).or_default().extend(partitions);
        }
    }
    let results = topics.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, path)| {
            let error = alter(topic, index, path).err();
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(error.unwrap_or(ErrorCode::NONE).0)
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.clone())
            .with_partitions(partitions.collect())
    });
    Ok(request.respond(&AlterReplicaLogDirsResponse::default().with_results(results.collect())))
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    respond(request, |_, _, _| Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED))
}
