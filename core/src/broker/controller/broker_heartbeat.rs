//! BrokerHeartbeat (KIP-631): renews a broker's session, and fences, unfences or shuts the broker down.

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
    errors::ErrorCode,
};

use super::{
    broker_request::{BrokerRequest, BrokerRequestHandler},
    request::{ControllerResponse, Peer, RequestContext, ServeError, not_sender},
};
use crate::{
    controller::Heartbeat,
    ids::{BrokerEpoch, LogIndex, NodeId},
    metadata::command::ReplicaBitmap,
};

pub(super) const API: Declaration<BrokerRequestHandler> = Declaration {
    key: ApiKey::BROKER_HEARTBEAT,
    versions: 0..=1,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::Controller,
    startup: StartupWait::None,
    handler: BrokerRequestHandler::of::<BrokerHeartbeatRequest>(),
};

/// Tagged field: a log directory of the broker is full. It has the [`ReplicaBitmap`] of the replicas in such directories, or no
/// content if that concerns all.
pub(crate) const TAG_DISK_FULL: i32 = 10_000;
/// Tagged field without content: see [`Heartbeat::delays_fencing`].
pub(crate) const TAG_DELAYS_FENCING: i32 = 10_001;
/// Tagged field without content: the requested shutdown must keep the minimum ISRs. A controller of an earlier release ignores it.
pub(crate) const TAG_DEFERRABLE: i32 = 10_002;
/// Tagged field of the response: the first partitions that defer the shutdown, as text.
pub(crate) const TAG_DEFERRED: i32 = 10_000;

impl BrokerRequest for BrokerHeartbeatRequest {
    async fn serve(
        context: &RequestContext<'_>,
        peer: &Peer,
        request: Self,
    ) -> Result<ControllerResponse<Self::Response>, ServeError> {
        let node = NodeId(request.broker_id.0);
        let mut heartbeat = Heartbeat {
            node,
            epoch: BrokerEpoch(request.broker_epoch),
            applied: LogIndex(u64::try_from(request.current_metadata_offset).unwrap_or_default()),
            wants_fence: request.want_fence,
            wants_shutdown: request.want_shut_down,
            delays_fencing: request.unknown_tagged_fields.contains_key(&TAG_DELAYS_FENCING),
            is_disk_full: request.unknown_tagged_fields.contains_key(&TAG_DISK_FULL),
        };
        let mut endangered = Vec::new();
        let result = if node == peer.node {
            let (controller, now) = (&context.controller, context.server.node.runtime.clock.now());
            record_full_replicas(context, node, &request);
            let mut liveness = controller.liveness.lock();
            if heartbeat.wants_shutdown && request.unknown_tagged_fields.contains_key(&TAG_DEFERRABLE) {
                let (mut shutdowns, own) = (controller.deferred_shutdowns.lock(), context.server.node.id());
                endangered = shutdowns.request(&context.image, &liveness, &heartbeat, own, now);
                heartbeat.wants_shutdown = endangered.is_empty();
            }
            liveness.heartbeat(&context.image, &heartbeat, now)
        } else {
            Err(not_sender())
        };
        context.controller.wake.notify_one();
        let mut response = match result {
            Ok(session) => BrokerHeartbeatResponse::default()
                .with_is_caught_up(session.caught_up)
                .with_is_fenced(session.fenced)
                .with_should_shut_down(session.should_shut_down),
            Err(error) => Self::error_response(error.code).with_is_fenced(true),
        };
        if !endangered.is_empty() {
            response.unknown_tagged_fields.insert(TAG_DEFERRED, endangered.join(", ").into());
        }
        Ok(ControllerResponse { body: response, index: None })
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        BrokerHeartbeatResponse::default().with_error_code(error.0)
    }
}

/// The last report stays while the broker's image has other replicas than the controller's.
fn record_full_replicas(context: &RequestContext<'_>, node: NodeId, request: &BrokerHeartbeatRequest) {
    let Some(bytes) = request.unknown_tagged_fields.get(&TAG_DISK_FULL).filter(|bytes| !bytes.is_empty())
    else {
        context.controller.full_replicas.lock().remove(&node);
        return;
    };
    if let Some(replicas) =
        ReplicaBitmap::decode(bytes.clone()).ok().and_then(|bitmap| bitmap.replicas(&context.image, node))
    {
        context.controller.full_replicas.lock().insert(node, replicas);
    }
}
