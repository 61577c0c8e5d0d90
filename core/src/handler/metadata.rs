//! Metadata: the brokers, and the topics with their partitions' leaders (KIP-516 for topic ids, KIP-951 for leader
//! epochs).

use std::{cell::LazyCell, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        BrokerId, MetadataRequest, MetadataResponse, WithNulls as _, metadata_request::*,
        metadata_response::*, text, topic_name,
    },
    errors::ErrorCode,
    topics::{NAME_LENGTH_MAX, TopicRef},
};

use super::{
    authorized_operations,
    handlers::{Handler, Handlers},
    partitions::{find_named_topic, find_topic, visible_topics},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    controller::distinct,
    ids::{NodeId, TopicId, base64_id},
    metadata::{
        Image,
        configs::keys,
        image::{Endpoint, Partition, Topic},
        internal_topics::is_internal,
    },
    security::authorizer::{Allowed, Caller, Operation},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::METADATA,
    versions: 0..=13,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the topic; to create it, Create on the topic or cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

/// With more partitions in the cluster, a request for all topics is served by another thread.
const INLINE_PARTITIONS_MAX: usize = 2000;

/// The first version with the field `allow_auto_topic_creation`. Earlier versions permit it.
const AUTO_CREATION_VERSION_MIN: i16 = 4;

/// The first version that can request a topic by its id. Versions 10 and 11 have the field, but no null name in the response.
const TOPIC_ID_VERSION_MIN: i16 = 12;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: MetadataRequest = request.decode()?;
    let is_by_id = |topic: &MetadataRequestTopic| topic.name.is_none() || !topic.topic_id.is_nil();
    if request.version < TOPIC_ID_VERSION_MIN && requested.topics.iter().flatten().any(is_by_id) {
        return Ok(PendingResponse::Ready(request.respond(&invalid(&requested))));
    }
    if !wants_all(&requested, request.version) || is_small(&handlers.broker.image()) {
        return Ok(PendingResponse::Ready(respond(handlers, context, &request, requested)));
    }
    let connection = context.clone();
    let describe =
        move |handlers: &Arc<Handlers>, request: &Request| respond(handlers, &connection, request, requested);
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, describe)))
}

fn is_small(image: &Image) -> bool {
    let mut partitions = 0;
    image.topics.values().all(|topic| {
        partitions += topic.partitions.len();
        partitions <= INLINE_PARTITIONS_MAX
    })
}

fn invalid(requested: &MetadataRequest) -> MetadataResponse {
    let topics = requested.topics.iter().flatten().map(|topic| {
        unknown(topic, ErrorCode::INVALID_REQUEST).with_name(Some(topic.name.clone().unwrap_or_default()))
    });
    MetadataResponse::default().with_topics(topics.collect())
}

/// Null requests all topics; in version 0, an empty list does.
fn wants_all(requested: &MetadataRequest, version: i16) -> bool {
    requested.topics.as_ref().is_none_or(|topics| version == 0 && topics.is_empty())
}

fn respond(
    handlers: &Arc<Handlers>,
    context: &ConnectionContext,
    request: &Request,
    requested: MetadataRequest,
) -> Response {
    let image = handlers.broker.image_arc();
    let (version, caller) = (request.version, &request.caller);
    let describer = TopicDescriber {
        caller,
        image: &image,
        listener: &context.listener,
        version,
        operations: requested.include_topic_authorized_operations,
    };
    let mut response = frame(handlers, context, &image);
    if (8..=10).contains(&version) {
        response.cluster_authorized_operations =
            authorized_operations::cluster(caller, requested.include_cluster_authorized_operations);
    }
    if wants_all(&requested, version) {
        response.topics = visible_topics(&image, caller, "").map(|topic| describer.topic(topic)).collect();
        return request.respond(&response);
    }
    let is_enabled = || handlers.broker.settings(|values| values.is(keys::AUTO_CREATE_TOPICS_ENABLE, true));
    let may_create = requested.allow_auto_topic_creation || version < AUTO_CREATION_VERSION_MIN;
    let creates = LazyCell::new(|| may_create && is_enabled());
    let mut missing = Vec::new();
    let key = |topic: &MetadataRequestTopic| {
        (topic.topic_id, topic.name.clone().filter(|_| topic.topic_id.is_nil()))
    };
    for topic in distinct(requested.topics.unwrap_or_default(), key) {
        let name = topic.name.as_ref().filter(|_| topic.topic_id.is_nil());
        response.topics.push(match (describer.find(&topic), name) {
            (Ok(topic), _) => describer.topic(topic),
            (Err(error @ ErrorCode::TOPIC_AUTHORIZATION_FAILED), _) => {
                unknown(&topic, error).with_name(name.cloned()).with_is_internal(false)
            }
            (Err(error), None) => unknown(&topic, error),
            (Err(error), Some(name)) => {
                match creates.then(|| caller.check_or_cluster(Operation::Create, name.clone())).transpose() {
                    Ok(created) => {
                        missing.extend(created.filter(|_| error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
                        let operations = authorized_operations::of(caller, name, describer.operations);
                        unknown(&topic, error).with_topic_authorized_operations(operations)
                    }
                    Err(denied) => unknown(&topic, denied),
                }
            }
        });
    }
    if !missing.is_empty() {
        handlers.create_missing(context, &missing);
    }
    request.respond(&response)
}

/// The response without topics.
fn frame(handlers: &Handlers, context: &ConnectionContext, image: &Image) -> MetadataResponse {
    let brokers = reachable(handlers, image, &context.listener, false);
    let controller = admin_target(handlers, &brokers);
    let brokers = brokers.into_iter().map(|broker| {
        MetadataResponseBroker::default()
            .with_node_id(broker.node.0.into())
            .with_host(text(broker.host))
            .with_port(i32::from(broker.port))
            .with_rack(broker.rack.map(text))
    });
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(image.bootstrap.map(|bootstrap| text(base64_id(bootstrap.cluster))))
        .with_controller_id(controller.0.into())
}

/// A broker and its endpoint for the client.
pub(super) struct Reachable {
    pub(super) node: NodeId,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) rack: Option<String>,
    pub(super) fenced: bool,
}

/// Returns the brokers with a listener of this name. This broker is added if there is none, because a client needs a
/// broker for its next request.
pub(super) fn reachable(handlers: &Handlers, image: &Image, listener: &str, fenced: bool) -> Vec<Reachable> {
    let to_reachable = |node, endpoint: &Endpoint, rack: Option<&String>, fenced| Reachable {
        node,
        host: endpoint.host.clone(),
        port: endpoint.port,
        rack: rack.cloned(),
        fenced,
    };
    let registered = image.brokers.values().filter(|broker| fenced || !broker.fenced);
    let mut brokers: Vec<Reachable> = registered
        .filter_map(|broker| {
            Some(to_reachable(broker.node, broker.endpoint(listener)?, broker.rack.as_ref(), broker.fenced))
        })
        .collect();
    if brokers.is_empty() {
        let bound = handlers.broker.bound();
        let own = bound.and_then(|bound| bound.endpoints.iter().find(|own| own.listener == listener));
        let rack = handlers.broker.config.rack.as_ref();
        brokers.extend(own.map(|own| to_reachable(handlers.broker.node(), own, rack, false)));
    }
    brokers
}

/// The node to which clients send admin requests: any broker, since each forwards them. This one is preferred once it has
/// joined. Until then it has no producer ids, which kafkajs requests here, and its image may list stopped brokers as running.
pub(super) fn admin_target(handlers: &Handlers, brokers: &[Reachable]) -> NodeId {
    let own = handlers.broker.node();
    let mut live: Vec<NodeId> =
        brokers.iter().filter(|broker| !broker.fenced).map(|broker| broker.node).collect();
    if live.contains(&own) && (handlers.broker.was_unfenced() || live.len() == 1) {
        return own;
    }
    live.retain(|node| *node != own);
    let index = handlers.broker.runtime.rng.below(live.len() as u64);
    usize::try_from(index).ok().and_then(|index| live.get(index).copied()).unwrap_or(NodeId::NONE)
}

/// The response for a topic with an error.
fn unknown(requested: &MetadataRequestTopic, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic::with_nulls()
        .with_error_code(error.0)
        .with_name(requested.name.clone())
        .with_topic_id(requested.topic_id)
        .with_is_internal(requested.name.as_ref().is_some_and(|name| is_internal(name)))
}

/// True for a valid topic name.
pub(super) fn is_topic_name(name: &str) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    !name.is_empty()
        && name.len() <= NAME_LENGTH_MAX
        && name != "."
        && name != ".."
        && name.chars().all(legal)
}

/// Describes topics in a version of the response, with the endpoints of a listener.
struct TopicDescriber<'a> {
    caller: &'a Caller,
    image: &'a Image,
    listener: &'a str,
    version: i16,
    operations: bool,
}

impl<'a> TopicDescriber<'a> {
    fn find(&self, requested: &MetadataRequestTopic) -> Result<Allowed<&'a Topic>, ErrorCode> {
        if !requested.topic_id.is_nil() {
            let id = TopicRef::Id(TopicId(requested.topic_id));
            return find_topic(self.image, self.caller, Operation::Describe, &id);
        }
        let Some(name) = &requested.name else { return Err(ErrorCode::UNKNOWN_TOPIC_ID) };
        match find_named_topic(self.image, self.caller, Operation::Describe, name) {
            Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) if !is_topic_name(name) => {
                Err(ErrorCode::INVALID_TOPIC_EXCEPTION)
            }
            found => found,
        }
    }

    fn topic(&self, topic: Allowed<&Topic>) -> MetadataResponseTopic {
        let partitions =
            topic.partitions.iter().zip(0..).map(|(partition, index)| self.partition(partition, index));
        let mut described = MetadataResponseTopic::with_nulls()
            .with_name(Some(topic_name(topic.name.to_string())))
            .with_is_internal(is_internal(&topic.name))
            .with_partitions(partitions.collect());
        if self.version >= 10 {
            described.topic_id = topic.id.0;
        }
        if self.version >= 8 {
            described.topic_authorized_operations =
                authorized_operations::of(self.caller, *topic, self.operations);
        }
        described
    }

    fn partition(&self, partition: &Partition, index: i32) -> MetadataResponsePartition {
        let described = MetadataResponsePartition::default().with_partition_index(index);
        let described = match self.leader(partition) {
            Ok(leader) => described.with_leader_id(leader.0.into()),
            Err(error) => described.with_leader_id(NodeId::NONE.0.into()).with_error_code(error.0),
        };
        let alive = |node: &NodeId| self.image.brokers.get(node).is_some_and(|broker| !broker.fenced);
        // Version 0 has no field for offline replicas.
        let listed = |nodes: &[NodeId]| -> Vec<BrokerId> {
            nodes.iter().filter(|node| self.version > 0 || alive(node)).map(|node| node.0.into()).collect()
        };
        let mut described =
            described.with_replica_nodes(listed(&partition.replicas)).with_isr_nodes(listed(&partition.isr));
        if self.version >= 5 {
            let gone = partition.replicas.iter().filter(|node| !alive(node));
            described.offline_replicas = gone.map(|node| node.0.into()).collect();
        }
        if self.version >= 7 {
            described.leader_epoch = partition.leader_epoch.0;
        }
        described
    }

    fn leader(&self, partition: &Partition) -> Result<NodeId, ErrorCode> {
        let broker = self.image.brokers.get(&partition.leader).filter(|broker| !broker.fenced);
        let broker = broker.ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
        match broker.endpoint(self.listener) {
            Some(_) => Ok(partition.leader),
            // Earlier versions do not distinguish this error (KIP-302).
            None if self.version >= 6 => Err(ErrorCode::LISTENER_NOT_FOUND),
            None => Err(ErrorCode::LEADER_NOT_AVAILABLE),
        }
    }
}
