//! FindCoordinator: the broker that coordinates a group, a transactional id or a share-partition. It leads a partition of an
//! internal topic.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{FindCoordinatorRequest, FindCoordinatorResponse, find_coordinator_response::Coordinator, text},
    errors::ErrorCode,
    share::SharePartitionId,
};

use super::{
    handlers::{Handler, Handlers},
    internal_topic::InternalTopic,
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    coordinator::{
        group::partition_of_group, share::partition_of_share, transaction::partition_of_transaction,
    },
    ids::{PartitionId, TopicId, parse_base64_id},
    metadata::{
        Image,
        version::{self, MetadataVersion},
    },
    security::authorizer::{Cluster, Operation, ResourceType, denial_message},
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::FIND_COORDINATOR,
    versions: 0..=6,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources(
        "Describe on the group or transactional id; ClusterAction on the cluster for a share-partition",
    ),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with several keys (KIP-699).
const SEVERAL_KEYS: i16 = 4;

/// The types of keys.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The first version with keys of share groups (KIP-932).
const SHARE_KEYS: i16 = 6;

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: FindCoordinatorRequest = request.decode()?;
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::later(async move {
        let keys =
            if request.version < SEVERAL_KEYS { vec![requested.key] } else { requested.coordinator_keys };
        let caller = &request.caller;
        let coordinated = match requested.key_type {
            GROUP => Some((InternalTopic::Offsets, ResourceType::Group)),
            TRANSACTION => Some((InternalTopic::Transactions, ResourceType::TransactionalId)),
            _ => None,
        };
        let is_any_allowed = |kind| keys.iter().any(|key| caller.may(Operation::Describe, (kind, &**key)));
        let allowed = coordinated.filter(|(_, kind)| is_any_allowed(*kind)).map(|(topic, _)| topic);
        let is_share = requested.key_type == SHARE && request.version >= SHARE_KEYS;
        let is_share_allowed = is_share
            && caller.may(Operation::ClusterAction, Cluster)
            && keys.iter().any(|key| parse_share_key(key).is_some());
        let allowed = allowed.or(is_share_allowed.then_some(InternalTopic::ShareState));
        let image = match allowed {
            Some(topic) => handlers.image_with(topic, &context).await,
            None => handlers.broker.image_arc(),
        };
        let upgrade = match allowed {
            Some(InternalTopic::Transactions) if handlers.broker.is_image_loaded() => {
                report_pending_upgrade(&image)
            }
            _ => None,
        };
        let found = keys.into_iter().map(|key| {
            let found = match coordinated {
                Some((topic, kind)) => caller
                    .check(Operation::Describe, (kind, &*key))
                    .and_then(|_| find(&image, topic, &key, &context.listener)),
                None if is_share => caller
                    .check(Operation::ClusterAction, Cluster)
                    .and_then(|_| find(&image, InternalTopic::ShareState, &key, &context.listener)),
                None => Err(ErrorCode::INVALID_REQUEST),
            };
            found.unwrap_or_else(|error| unavailable(error, upgrade.as_deref())).with_key(key)
        });
        request.respond(&response(found.collect(), request.version))
    }))
}

fn find(image: &Image, topic: InternalTopic, key: &str, listener: &str) -> Result<Coordinator, ErrorCode> {
    let unavailable = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let partition = match topic {
        InternalTopic::Offsets => partition_of_group(image, key),
        InternalTopic::Transactions => partition_of_transaction(image, key),
        InternalTopic::ShareState => {
            partition_of_share(image, &parse_share_key(key).ok_or(ErrorCode::INVALID_REQUEST)?)
        }
    };
    let partition =
        partition.filter(|_| topic.is_enabled(image)).and_then(|partition| image.partition(partition));
    let leader = partition.map(|partition| partition.leader);
    let broker = leader.and_then(|leader| image.brokers.get(&leader)).filter(|broker| !broker.fenced);
    let broker = broker.ok_or(unavailable)?;
    let endpoint = broker.endpoint(listener).ok_or(unavailable)?;
    Ok(Coordinator::default()
        .with_node_id(broker.node.0.into())
        .with_host(text(endpoint.host.clone()))
        .with_port(endpoint.port.into()))
}

/// Parses `group:topicId:partition`. The group may contain colons.
fn parse_share_key(key: &str) -> Option<SharePartitionId> {
    let mut parts = key.rsplitn(3, ':');
    let (index, topic) = (parts.next()?.parse().ok()?, parts.next()?);
    let topic = TopicId(parse_base64_id(topic.strip_suffix("==").unwrap_or(topic))?);
    let group = parts.next().filter(|group| !group.trim().is_empty())?;
    Some(SharePartitionId::new(group.into(), PartitionId { topic, index }))
}

/// Logs and returns the reason why a cluster with nodes of an earlier release has no transaction coordinator. Producers retry
/// without a message of their own.
fn report_pending_upgrade(image: &Image) -> Option<String> {
    let (finalized, required) = (version::of(image).level(), MetadataVersion::Transactions.level());
    (finalized < required).then(|| {
        let reason = format!("a transaction requires metadata version {required}, and the cluster has {finalized}: upgrade all nodes, then run 'quorate feature upgrade'");
        tracing::warn!("transactions are not available: {reason}");
        reason
    })
}

fn unavailable(error: ErrorCode, reason: Option<&str>) -> Coordinator {
    let reason = reason.filter(|_| error == ErrorCode::COORDINATOR_NOT_AVAILABLE);
    let coordinator = Coordinator::default().with_node_id((-1).into()).with_port(-1).with_error_code(error.0);
    coordinator.with_error_message(Some(text(reason.unwrap_or(denial_message(error)))))
}

fn response(mut coordinators: Vec<Coordinator>, version: i16) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    if version >= SEVERAL_KEYS {
        return response.with_coordinators(coordinators);
    }
    let Some(only) = coordinators.pop() else { return response };
    let message =
        if only.error_code == 0 { Some(text(denial_message(ErrorCode::NONE))) } else { only.error_message };
    response
        .with_error_code(only.error_code)
        .with_error_message(message)
        .with_node_id(only.node_id)
        .with_host(only.host)
        .with_port(only.port)
}
