//! DeleteRecords (KIP-107): deletes the oldest records of partitions.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DeleteRecordsRequest, DeleteRecordsResponse,
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
    },
    errors::ErrorCode,
};
use tokio::sync::oneshot;

use super::{
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, find_replica, is_denied},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    ids::Offset,
    metadata::{image::Topic, internal_topics},
    partition::replica::Progress,
    runtime::{Moment, watch},
    security::authorizer::{Allowed, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DELETE_RECORDS,
    versions: 0..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Delete on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// Stands for the high watermark in a request.
const HIGH_WATERMARK: i64 = -1;

/// The low watermark in a response with an error.
const NO_LOW_WATERMARK: i64 = -1;

/// The time for this node's checkpoint. As in Kafka, the timeout of the request limits only the wait for followers.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(30);

/// A deletion that the followers have to repeat.
struct Deletion {
    before: Offset,
    progress: watch::Receiver<Progress>,
    checkpoint: oneshot::Receiver<()>,
}

fn begin(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DeleteRecordsRequest = request.decode()?;
    let image = handlers.broker.image_arc();
    let mut seen = BTreeSet::new();
    let mut deletions = Vec::new();
    for topic in &requested.topics {
        let found = find_named_topic(&image, &request.caller, Operation::Delete, &topic.name);
        for partition in &topic.partitions {
            let is_first = seen.insert((topic.name.as_str(), partition.partition_index));
            deletions.push(match found {
                _ if is_denied(&found) => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
                _ if !is_first => Err(ErrorCode::INVALID_REQUEST),
                _ if internal_topics::is_internal(&topic.name) => Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
                Ok(topic) => handlers.delete_records(topic, partition.partition_index, partition.offset),
                Err(error) => Err(error),
            });
        }
    }
    let (handlers, deadline) = (handlers.clone(), handlers.deadline(requested.timeout_ms));
    Ok(PendingResponse::later(async move {
        let mut deletions = deletions.into_iter();
        let mut topics = Vec::with_capacity(requested.topics.len());
        for topic in requested.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for (partition, deletion) in topic.partitions.iter().zip(&mut deletions) {
                let result = match deletion {
                    Ok(deletion) => handlers.wait_for_followers(deletion, deadline).await,
                    Err(error) => Err(error),
                };
                let result = match result {
                    Ok(low_watermark) => (low_watermark.0, ErrorCode::NONE),
                    Err(error) => (NO_LOW_WATERMARK, error),
                };
                partitions.push(
                    DeleteRecordsPartitionResult::default()
                        .with_partition_index(partition.partition_index)
                        .with_low_watermark(result.0)
                        .with_error_code(result.1.0),
                );
            }
            topics
                .push(DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions));
        }
        request.respond(&DeleteRecordsResponse::default().with_topics(topics))
    }))
}

impl Handlers {
    /// Deletes the records of this node's replica.
    fn delete_records(&self, topic: Allowed<&Topic>, index: i32, before: i64) -> Result<Deletion, ErrorCode> {
        let replica = find_replica(&self.broker, topic, index)?;
        let before = (before != HIGH_WATERMARK).then_some(Offset(before));
        let before = replica.delete_records(before).map_err(|error| {
            tracing::debug!("{}-{index}: no records were deleted: {error}", topic.name);
            error.error_code()
        })?;
        Ok(Deletion {
            before,
            progress: replica.watch(),
            checkpoint: self.broker.request_checkpoint(&replica),
        })
    }

    /// Waits until the deletion is durable here and all live replicas have repeated it. Returns the low watermark.
    async fn wait_for_followers(&self, deletion: Deletion, deadline: Moment) -> Result<Offset, ErrorCode> {
        let Deletion { before, mut progress, checkpoint } = deletion;
        let clock = &self.broker.runtime.clock;
        let is_decided = |progress: &Progress| !progress.leads || progress.low_watermark >= before;
        let stored = clock.timeout(deadline.plus(CHECKPOINT_TIMEOUT).since(clock.now()), checkpoint).await;
        stored.map_err(|_| ErrorCode::REQUEST_TIMED_OUT)?.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let decided = async { progress.wait_for(is_decided).await.ok().map(|progress| *progress) };
        match clock.timeout(deadline.since(clock.now()), decided).await {
            Ok(Some(progress)) if progress.leads => Ok(progress.low_watermark),
            Ok(_) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Err(_) => Err(ErrorCode::REQUEST_TIMED_OUT),
        }
    }
}
