//! AcceptLoss (key 32014): admits a broker that waits with `quorate.log.loss.action=wait`.
//!
//! Such a broker repeats its registration. The active controller keeps the acceptance in memory, and applies it to the next
//! attempt of the same process. So an acceptance never outlives that process, and never meets a disk that has returned.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use quorate_consensus::Chain;
use quorate_protocol::{
    accept_loss::{AcceptLossRequest, AcceptLossResponse},
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
};
use uuid::Uuid;

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, RequestContext},
};
use crate::{
    controller::{MissingDirectories, RegistrationPlan, RequestError, plan_registration},
    ids::{Epoch, LogIndex, NodeId},
    metadata::{Image, Rejection, apply::validate},
    runtime::Moment,
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ACCEPT_LOSS,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AcceptLossRequest>(),
};

const LISTED_PARTITIONS_MAX: usize = 100;
/// A waiting broker repeats its registration several times within this time.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Has at most the registered brokers.
pub(super) type WaitingBrokers = BTreeMap<NodeId, WaitingBroker>;

pub(super) struct WaitingBroker {
    incarnation: Uuid,
    last_attempt: Moment,
    /// See [`loss_id`].
    accepted: Option<Bytes>,
}

impl Forwarded for AcceptLossRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        request.respond(match request.loss.is_empty() {
            true => describe(client.context, request.node),
            false => accept(client, request).await,
        })
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        AcceptLossResponse::failed(error.code, &error.message)
    }
}

/// Records a broker that `waits` after a rejection, and adds an accepted loss to its plan.
///
/// # Errors
/// The broker has to wait. Its attempts add no entry to the metadata log.
pub(super) fn admit(
    context: &RequestContext<'_>,
    plan: &mut RegistrationPlan,
    waits: bool,
) -> Result<(), RequestError> {
    let (image, node, incarnation) = (&context.image, plan.node, plan.incarnation);
    let earlier = context.controller.waiting_brokers.lock().remove(&node);
    let mut registered = image.brokers.get(&node).into_iter().flat_map(|broker| &broker.directories);
    if !waits || registered.any(|directory| plan.directories.contains(directory)) {
        return Ok(());
    }
    let Err(rejection @ Rejection::DirectoryMissing { .. }) =
        validate(image, &plan_registration(image, plan)?)
    else {
        return Ok(());
    };
    let accepted = earlier.and_then(|earlier| earlier.accepted);
    let accepted = accepted.filter(|accepted| *accepted == loss_id(image, node, incarnation));
    let (is_accepted, last_attempt) = (accepted.is_some(), context.server.node.runtime.clock.now());
    context
        .controller
        .waiting_brokers
        .lock()
        .insert(node, WaitingBroker { incarnation, last_attempt, accepted });
    if !is_accepted {
        return Err(rejection.into());
    }
    plan.missing_directories = MissingDirectories::Lost { intact: Vec::new() };
    Ok(())
}

type Served = Result<(LogIndex, AcceptLossResponse), RequestError>;

fn describe(context: &RequestContext<'_>, node: NodeId) -> Served {
    let (image, now) = (&context.image, context.server.node.runtime.clock.now());
    let waiting = context.controller.waiting_brokers.lock().get(&node).and_then(|waiting| {
        (now.since(waiting.last_attempt) < REGISTRATION_TIMEOUT).then_some(waiting.incarnation)
    });
    let Some(incarnation) =
        waiting.filter(|incarnation| !has_registered(image, node, incarnation.as_bytes()))
    else {
        let message = format!(
            "Broker {node} does not wait for the acceptance of a loss. It waits if it runs with \
             quorate.log.loss.action=wait, and has lost the last complete replica of a partition. On a stopped node, run \
             'quorate log-dirs accept-loss FILE'."
        );
        return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
    };
    let mut response = AcceptLossResponse::default();
    response.loss = loss_id(image, node, incarnation);
    response.count = image.dependent_on(node).count() as u64;
    response.partitions =
        image.dependent_on(node).take(LISTED_PARTITIONS_MAX).map(|(_, name)| name).collect();
    Ok((image.index, response))
}

/// Returns when the broker has registered.
async fn accept(client: &ClientRequest<'_>, request: &AcceptLossRequest) -> Served {
    let (RequestContext { server, controller, image }, node) = (client.context, request.node);
    if client.is_retry() && has_registered(image, node, &request.loss) {
        return Ok((image.index, AcceptLossResponse::default()));
    }
    let (_, described) = describe(client.context, node)?;
    if described.loss != request.loss {
        let message = format!("Broker {node} has restarted, or its loss has changed: repeat the command.");
        return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
    }
    let set_accepted = |accepted| {
        controller.waiting_brokers.lock().entry(node).and_modify(|waiting| waiting.accepted = accepted);
    };
    set_accepted(Some(described.loss));
    client.audit_change(&format!("accepted the loss of {} partitions of broker {node}", described.count));
    let mut applied = server.node.applied();
    let registered = applied.wait_for(|_| has_registered(&server.node.image(), node, &request.loss));
    let is_registered =
        matches!(server.node.runtime.clock.timeout(REGISTRATION_TIMEOUT, registered).await, Ok(Ok(_)));
    set_accepted(None);
    if !is_registered {
        let message =
            format!("Broker {node} has not registered in time: repeat the command if it still waits.");
        return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
    }
    Ok((server.node.image().index, AcceptLossResponse::default()))
}

/// Returns the incarnation id of the waiting process, followed by a hash of the partitions that depend on its broker.
fn loss_id(image: &Image, node: NodeId, incarnation: Uuid) -> Bytes {
    let hash = image.dependent_on(node).fold(Chain::default(), |hash, (partition, _)| {
        hash.link(Epoch(partition.index.unsigned_abs().into()), partition.topic.0.as_bytes())
    });
    [*incarnation.as_bytes(), hash.0].concat().into()
}

/// `id` begins with the incarnation id of a process.
fn has_registered(image: &Image, node: NodeId, id: &[u8]) -> bool {
    image.brokers.get(&node).is_some_and(|broker| id.starts_with(broker.incarnation.as_bytes()))
}
