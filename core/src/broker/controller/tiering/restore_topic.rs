//! RestoreTopic (key 32016) on the active controller: lists the deleted topics in the bucket, or restores one.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    restore_topic::{DeletedTopic, RestoreTopicRequest, RestoreTopicResponse, RestoredPartition},
};

use crate::{
    broker::{
        bucket::inspection::{Inspection, Purpose},
        controller::{
            client_request::ClientRequest,
            forwarded::{Forwarded, ForwardedHandler},
            request::{ControllerResponse, not_controller},
        },
        node::NodeContext,
    },
    controller::{
        RequestError,
        tiered::{Restorable, find_restorable, plan_restore_with, removal_time_ms, restorable},
    },
    ids::{LogIndex, PartitionId},
    metadata::{Image, configs::keys, tiered::ownership::is_drill, version::MetadataVersion},
    tiered::manifest::Owner,
};

pub(in crate::broker::controller) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::RESTORE_TOPIC,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<RestoreTopicRequest>(),
};

/// A listing has the topics that were deleted last.
const LISTED_TOPICS_MAX: usize = 1000;
const LISTED_FAULTS_MAX: usize = 100;
const MANIFESTS_AT_ONCE: usize = 32;

impl Forwarded for RestoreTopicRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::TieredStorage);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let mut faults = None;
        let served = if request.topic.is_empty() {
            list(client).await
        } else {
            restore(client, request, &mut faults).await
        };
        request.respond(served.map(|(index, topics)| {
            let mut response = RestoreTopicResponse::default();
            (response.topics, response.message) = (topics, faults);
            (index, response)
        }))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        RestoreTopicResponse::failed(error.code, &error.message)
    }
}

type Served = Result<(LogIndex, Vec<DeletedTopic>), RequestError>;

async fn list(client: &ClientRequest<'_>) -> Served {
    if !client.is_active_controller().await {
        return Err(not_controller());
    }
    let node = &client.context.server.node;
    let image = node.image_arc();
    let mut topics: Vec<_> = restorable(&image).collect();
    topics.sort_by_key(|(_, prefix)| std::cmp::Reverse(prefix.since_ms.unwrap_or(i64::MAX)));
    Ok((image.index, topics.iter().take(LISTED_TOPICS_MAX).map(|topic| describe(node, topic)).collect()))
}

/// `faults` gets a line for each one in the bucket.
async fn restore(
    client: &ClientRequest<'_>,
    request: &RestoreTopicRequest,
    faults: &mut Option<String>,
) -> Served {
    let (node, image) = (&client.context.server.node, &client.context.image);
    let found = match find_restorable(image, &request.topic) {
        Ok(found) => found,
        // An earlier attempt may have restored the topic.
        Err(error) => return client.apply_command(0, Err(error)).await.map(|(index, _)| (index, Vec::new())),
    };
    let mut topic = describe(node, &found);
    let left = client.deadline.since(node.runtime.clock.now());
    let inspected = node
        .runtime
        .clock
        .timeout(left, inspect(node, &found, topic.partition_count, !request.validate_only))
        .await;
    let partitions = inspected.map_err(|_| unreadable("it has not responded in time"))??;
    let heads = Vec::from_iter(partitions.iter().map(|one| (one.offsets.end, one.leader_epoch)));
    topic.partitions = partitions.iter().map(partition).collect();
    let found_faults =
        partitions.iter().flat_map(|one| one.faults.iter().map(|fault| (one.owner.partition.index, fault)));
    let lines =
        found_faults.take(LISTED_FAULTS_MAX).map(|(index, fault)| format!("partition {index}: {fault}"));
    *faults = lines.reduce(|text, line| text + "\n" + &line);

    let name = if request.new_name.is_empty() { &topic.name } else { &request.new_name };
    let plan =
        |image: &Image| plan_restore_with(&client.topics(image), &mut client.placer(), &found, name, &heads);
    let planned = plan(&node.image_arc());
    let (index, replicas) = if request.validate_only {
        (image.index, Some(planned?.0))
    } else {
        client.apply(0, planned, plan).await?
    };
    topic.replication_factor =
        replicas.and_then(|count| count.try_into().ok()).unwrap_or(topic.replication_factor);
    Ok((index, vec![topic]))
}

/// Compares the manifest of each partition with its segments, and `repairs` it. A drill only reads, and never owns the bucket.
async fn inspect(
    node: &NodeContext,
    ((topic, tiered_epoch), prefix): &Restorable,
    count: i32,
    repairs: bool,
) -> Result<Vec<Inspection>, RequestError> {
    let unset = || unreadable(format!("the active controller lacks {}", keys::QUORATE_TIERED_URL.name));
    let bucket = node.bucket().ok_or_else(unset)?;
    let is_drill = is_drill(&node.image());
    if !(is_drill && bucket.is_readable()) {
        bucket.check().map_err(unreadable)?;
    }
    let cluster = node.image().bootstrap.map(|bootstrap| bootstrap.cluster).unwrap_or_default();
    let inspections = stream::iter(0..count).map(|index| async move {
        let owner = Owner::new(cluster, PartitionId { topic: *topic, index }, *tiered_epoch);
        let failed = |error| unreadable(format!("partition {index}: {error}"));
        let found =
            Inspection::of(bucket, owner, &prefix.name, Purpose::Restore, node.runtime.clock.wall_ms())
                .await
                .map_err(failed)?;
        if repairs && !is_drill {
            found.repair(bucket, &node.runtime).await.map_err(failed)?;
            found
                .faults
                .iter()
                .for_each(|fault| tracing::warn!("restoring {}-{index}: {fault}", prefix.name));
        }
        Ok(found)
    });
    inspections.buffered(MANIFESTS_AT_ONCE).try_collect().await
}

fn unreadable(reason: impl std::fmt::Display) -> RequestError {
    RequestError::new(ErrorCode::KAFKA_STORAGE_ERROR, format!("The bucket cannot be read: {reason}"))
}

fn describe(node: &NodeContext, ((id, _), prefix): &Restorable) -> DeletedTopic {
    let (mut topic, now_ms) = (DeletedTopic::default(), node.runtime.clock.wall_ms());
    let mut dated = (**prefix).clone();
    let since_ms = *dated.since_ms.get_or_insert(now_ms);
    let removal_ms = node.settings(|values| removal_time_ms(&dated, values)).unwrap_or(now_ms);
    (topic.name, topic.id) = (prefix.name.to_string(), id.to_string());
    topic.age_ms = now_ms.saturating_sub(since_ms).try_into().unwrap_or(0);
    topic.left_ms = removal_ms.saturating_sub(now_ms).try_into().unwrap_or(0);
    if let Some(deleted) = &prefix.deleted {
        topic.partition_count = deleted.partitions.try_into().unwrap_or(i32::MAX);
        topic.replication_factor = deleted.replication_factor.try_into().unwrap_or(i32::MAX);
    }
    topic
}

fn partition(found: &Inspection) -> RestoredPartition {
    let mut partition = RestoredPartition::default();
    (partition.log_start, partition.end) = (found.offsets.start.0, found.offsets.end.0);
    partition.newest_ms = found.newest_ms.unwrap_or(-1);
    partition
}
