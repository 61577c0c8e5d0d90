//! FindCoordinator: the broker that coordinates a group, which is the leader of a partition of `__consumer_offsets`.

use std::{sync::Arc, time::Duration};

use super::coordinator::Group;
use crate::{
    coordinator::group::partition_of_group,
    handler::{
        handlers::{Handler, Handlers},
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
    metadata::{Image, internal_topics::CONSUMER_OFFSETS},
    protocol::{
        apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
        bodies::{
            FindCoordinatorRequest, FindCoordinatorResponse, find_coordinator_response::Coordinator, text,
        },
        errors::ErrorCode,
    },
    security::authorizer::{Allowed, Cluster, Operation, Resource as _, ResourceType, denial_message},
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::FIND_COORDINATOR,
    versions: 0..=6,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Describe on the group or transactional id"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

/// The first version with several keys (KIP-699).
const SEVERAL_KEYS: i16 = 4;

/// The time that the first request waits for the creation of the topic. Clients repeat it later than that.
const CREATION_WAIT_MAX: Duration = Duration::from_secs(1);

/// The types of keys. There are no coordinators for transactions and share groups yet.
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
        let is_any_allowed =
            keys.iter().any(|key| caller.may(Operation::Describe, (ResourceType::Group, &**key)));
        let image = if requested.key_type == GROUP && is_any_allowed {
            handlers.image_with_offsets_topic(&context).await
        } else {
            handlers.broker.image_arc()
        };
        let found = keys.into_iter().map(|key| {
            let missing = Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            let found = match requested.key_type {
                GROUP => caller
                    .check(Operation::Describe, Group::new(&key))
                    .and_then(|group| find(&image, &group, &context.listener)),
                TRANSACTION => {
                    caller.check(Operation::Describe, (ResourceType::TransactionalId, &*key)).and(missing)
                }
                SHARE if request.version >= SHARE_KEYS => {
                    caller.check(Operation::ClusterAction, Cluster).and(missing)
                }
                _ => Err(ErrorCode::INVALID_REQUEST),
            };
            found.unwrap_or_else(unavailable).with_key(key)
        });
        request.respond(&response(found.collect(), request.version))
    }))
}

fn find(image: &Image, group: &Allowed<Group>, listener: &str) -> Result<Coordinator, ErrorCode> {
    let unavailable = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let partition = partition_of_group(image, group.name()).and_then(|partition| image.partition(partition));
    let leader = partition.map(|partition| partition.leader);
    let broker = leader.and_then(|leader| image.brokers.get(&leader)).filter(|broker| !broker.fenced);
    let broker = broker.ok_or(unavailable)?;
    let endpoint = broker.endpoint(listener).ok_or(unavailable)?;
    Ok(Coordinator::default()
        .with_node_id(broker.node.0.into())
        .with_host(text(endpoint.host.clone()))
        .with_port(endpoint.port.into()))
}

fn unavailable(error: ErrorCode) -> Coordinator {
    let coordinator = Coordinator::default().with_node_id((-1).into()).with_port(-1).with_error_code(error.0);
    coordinator.with_error_message(Some(text(denial_message(error))))
}

fn response(mut coordinators: Vec<Coordinator>, version: i16) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    if version >= SEVERAL_KEYS {
        return response.with_coordinators(coordinators);
    }
    let Some(only) = coordinators.pop() else { return response };
    response
        .with_error_code(only.error_code)
        .with_error_message(Some(text(denial_message(ErrorCode(only.error_code)))))
        .with_node_id(only.node_id)
        .with_host(only.host)
        .with_port(only.port)
}

impl Handlers {
    /// Returns the image after the topic's creation, or the present one if that takes too long.
    async fn image_with_offsets_topic(self: &Arc<Self>, context: &ConnectionContext) -> Arc<Image> {
        let has_topic = || self.broker.image().topic(CONSUMER_OFFSETS).is_some();
        if !has_topic() && self.broker.is_image_loaded() {
            self.create_offsets_topic(context);
            let mut applied = self.broker.applied();
            let created = applied.wait_for(|_| has_topic());
            // Without the topic, the client gets a retriable error.
            let _ = self.broker.runtime.clock.timeout(CREATION_WAIT_MAX, created).await;
        }
        self.broker.image_arc()
    }
}
