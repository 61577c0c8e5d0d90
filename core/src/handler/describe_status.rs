//! DescribeStatus (key 32006): the status of this node, a page of the topics, and the usage of topics and replicas.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    status::{
        DescribeStatusRequest, DescribeStatusResponse, ReplicaSize, TOPICS_MAX, TopicList, TopicSearch,
        TopicSummary, TopicUsage,
    },
};

use super::{
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, replica_size, visible_topics},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    broker::Broker,
    controller::distinct,
    metadata::{Image, image::Topic, internal_topics::is_internal},
    security::authorizer::{Allowed, Caller, Cluster, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_STATUS,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the cluster for the node, and on each topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

/// A search visits all topics, and the status of the node calls its disks.
fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeStatusRequest = request.decode()?;
    if requested.usage_of.len().max(requested.sizes_of.len()) > TOPICS_MAX
        || requested.search.limit > TOPICS_MAX as u64
    {
        let message = format!("a request describes at most {TOPICS_MAX} topics or partitions");
        return Ok(request.ready(&DescribeStatusResponse::failed(ErrorCode::INVALID_REQUEST, message)));
    }
    let respond = move |handlers: &Arc<Handlers>, request: &Request| {
        let described = describe(handlers, &request.caller, requested);
        request.respond(
            &described.unwrap_or_else(|error| DescribeStatusResponse { error, ..Default::default() }),
        )
    };
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

fn describe(
    handlers: &Handlers,
    caller: &Caller,
    requested: DescribeStatusRequest,
) -> Result<DescribeStatusResponse, ErrorCode> {
    let (image, mut response) = (handlers.broker.image_arc(), DescribeStatusResponse::default());
    if requested.include_node {
        caller.check(Operation::Describe, Cluster)?;
        let encoded = handlers.node_status.get().and_then(|encode| encode());
        response.node = encoded.ok_or(ErrorCode::BROKER_NOT_AVAILABLE)?;
    }
    if requested.search.limit > 0 {
        response.found = search(&image, caller, &requested.search);
    }
    let find = |name: &str| match find_named_topic(&image, caller, Operation::Describe, name) {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        found => found.map(Some),
    };
    for name in distinct(requested.usage_of, String::clone) {
        response.usage.extend(find(&name)?.map(|topic| usage(&handlers.broker, topic)));
    }
    for partition in requested.sizes_of {
        let size =
            find(&partition.topic)?.and_then(|topic| replica_size(&handlers.broker, topic, partition.index));
        response.sizes.extend(size.map(|bytes| ReplicaSize { partition, bytes }));
    }
    Ok(response)
}

fn search(image: &Image, caller: &Caller, search: &TopicSearch) -> TopicList {
    let (is_match, page) =
        (search.matcher(is_internal), search.skip..search.skip.saturating_add(search.limit));
    let mut found = TopicList::default();
    for topic in visible_topics(image, caller, "").filter(|topic| is_match(&topic.name)) {
        if page.contains(&found.matches) {
            found.topics.push(summary(topic));
        }
        found.matches += 1;
    }
    found
}

fn summary(topic: Allowed<&Topic>) -> TopicSummary {
    let mut summary = TopicSummary {
        name: topic.name.to_string(),
        partitions: topic.partitions.len() as u64,
        replication_factor: topic.partition(0).map_or(0, |first| first.replication_factor() as u64),
        ..TopicSummary::default()
    };
    for partition in &topic.partitions {
        if !partition.has_leader() {
            summary.offline += 1;
        } else if partition.isr.len() < partition.replication_factor() {
            summary.under_replicated += 1;
        }
    }
    summary
}

fn usage(broker: &Broker, topic: Allowed<&Topic>) -> TopicUsage {
    let (replicas, traffic) = broker.partitions.of_topic(topic.id);
    let mut usage = TopicUsage {
        name: topic.name.to_string(),
        produced_records: traffic.produced_records,
        produced_bytes: traffic.produced_bytes,
        fetched_bytes: traffic.fetched_bytes,
        ..TopicUsage::default()
    };
    for replica in replicas {
        // A log that is being truncated is left out, as one that is being loaded.
        let size = replica.inspect_log(|log, _| log.size_bytes()).unwrap_or(0);
        usage.replica_bytes += size;
        if replica.progress().leads {
            usage.leader_bytes += size;
        }
    }
    usage
}
