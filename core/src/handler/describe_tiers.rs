//! DescribeTiers (key 32015): the sizes, offsets and problems of the tiered partitions that this broker leads.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    status::{PartitionName, TOPICS_MAX},
    tiers::{self, DescribeTiersRequest, DescribeTiersResponse, NodeTiers, TierUsage, TopicTiers},
};

use super::{
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, visible_topics},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    broker::{Broker, PartitionTiers},
    controller::distinct,
    ids::TopicId,
    metadata::{
        image::Topic,
        internal_topics::is_internal,
        tiered::{is_backed_up, ownership::is_drill},
    },
    partition::settings::Settings,
    security::authorizer::{Caller, Cluster, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_TIERS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the cluster for the node, and on each topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

/// Limits each list of topics in the part about the node.
const NAMES_MAX: usize = 20;

/// Describes the bucket, the uploads and the backups of a node, without the restored topics. It visits all tiered replicas.
#[must_use]
pub fn node_tiers(broker: &Broker) -> NodeTiers {
    let (image, backups, mut node) = (broker.image_arc(), broker.backup_status(), NodeTiers::default());
    node.has_bucket = broker.bucket().is_some();
    node.bucket_problem = broker.bucket_problem();
    node.usage = sum(broker.tiering_status().iter().filter(|partition| partition.leads));
    node.topics = image.tiered.enabled().count() as u64;
    let age = backups.metadata_age.max(backups.offsets_age).max(backups.topics_age);
    node.backup_age_ms = age.map_or(-1, |age| i64::try_from(millis(age)).unwrap_or(i64::MAX));
    node.backup_problem = backups.problem;
    (node.rival, node.is_drill) = (broker.bucket().and_then(|bucket| bucket.rival()), is_drill(&image));
    node
}

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeTiersRequest = request.decode()?;
    if requested.topics.len().max(requested.partitions.len()) > TOPICS_MAX {
        let message = format!("a request describes at most {TOPICS_MAX} topics or partitions");
        return Ok(request.ready(&DescribeTiersResponse::failed(ErrorCode::INVALID_REQUEST, message)));
    }
    let respond = move |handlers: &Arc<Handlers>, request: &Request| {
        let described = describe(&handlers.broker, &request.caller, requested);
        request.respond(&described.unwrap_or_else(|error| DescribeTiersResponse::failed(error, "")))
    };
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

fn describe(
    broker: &Broker,
    caller: &Caller,
    requested: DescribeTiersRequest,
) -> Result<DescribeTiersResponse, ErrorCode> {
    let (image, mut response) = (broker.image_arc(), DescribeTiersResponse::default());
    if requested.include_node {
        caller.check(Operation::Describe, Cluster)?;
        response.node = node_tiers(broker);
        if response.node.has_bucket {
            let is_compacted =
                |topic: &Topic| Settings::of(&image, topic, broker.id(), &broker.config.file).compacted;
            let topics = visible_topics(&image, caller, "").filter(|topic| {
                !is_internal(&topic.name) && !is_backed_up(&image, topic) && is_compacted(topic)
            });
            response.node.without_backup =
                topics.take(NAMES_MAX).map(|topic| topic.name.to_string()).collect();
        }
        if !image.tiered.restores.is_empty() {
            let restoring = visible_topics(&image, caller, "")
                .filter(|topic| image.tiered.restores.contains_key(&topic.id));
            response.node.restoring = restoring.take(NAMES_MAX).map(|topic| topic.name.to_string()).collect();
        }
    }
    let find_tiered = |name: &str| match find_named_topic(&image, caller, Operation::Describe, name) {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        found => found.map(|topic| image.tiered.epoch(topic.id).map(|_| topic.id)),
    };
    let mut led = None;
    for name in distinct(requested.topics, String::clone) {
        let Some(id) = find_tiered(&name)? else { continue };
        let partitions = led.get_or_insert_with(|| led_partitions(broker)).range((id, 0)..=(id, i32::MAX));
        let mut topic = TopicTiers::default();
        topic.usage = sum(partitions.map(|(_, partition)| partition));
        (topic.name, topic.is_restoring) = (name, image.tiered.restores.contains_key(&id));
        topic.disable_conflict =
            requested.checks_disabling.then(|| broker.disable_conflict(&image, id)).flatten();
        response.topics.push(topic);
    }
    for name in requested.partitions {
        let Some(id) = find_tiered(&name.topic)? else { continue };
        let found = led.get_or_insert_with(|| led_partitions(broker)).get(&(id, name.index));
        response.partitions.extend(found.map(|partition| details(name, partition)));
    }
    Ok(response)
}

fn led_partitions(broker: &Broker) -> BTreeMap<(TopicId, i32), PartitionTiers> {
    let led = broker.tiering_status().into_iter().filter(|one| one.leads);
    led.map(|one| ((one.partition.topic, one.partition.index), one)).collect()
}

fn details(name: PartitionName, partition: &PartitionTiers) -> tiers::PartitionTiers {
    let mut details = tiers::PartitionTiers::default();
    (details.partition, details.usage) = (name, usage(partition));
    (details.log_start, details.local_start) = (partition.log_start.0, partition.local_start.0);
    let is_all_local = partition.local_start <= partition.log_start;
    details.tiered_end =
        partition.tiered_end.or(is_all_local.then_some(partition.log_start)).map_or(-1, |end| end.0);
    details
}

/// The problem of a sum begins with the name of its partition.
fn sum<'a>(partitions: impl Iterator<Item = &'a PartitionTiers>) -> TierUsage {
    let mut sum = TierUsage::default();
    for partition in partitions {
        let (mut usage, topic, index) = (usage(partition), &partition.topic, partition.partition.index);
        usage.problem = usage.problem.map(|problem| format!("{topic}-{index}: {problem}"));
        sum.include(&usage);
    }
    sum
}

fn usage(partition: &PartitionTiers) -> TierUsage {
    let mut usage = TierUsage::default();
    (usage.partitions, usage.local_bytes) = (1, partition.local_bytes);
    (usage.remote_bytes, usage.remote_segments) = (partition.remote_bytes, partition.remote_segments as u64);
    (usage.lag_bytes, usage.lag_ms) = (partition.lag_bytes, millis(partition.lag));
    (usage.stopped, usage.problem) = (partition.problem.is_some().into(), partition.problem.clone());
    usage
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
