//! BrokerHeartbeat (KIP-631): renews a broker's session, and fences, unfences or shuts the broker down.

use super::request::{ControllerRequest, ControllerResponse, Peer, RequestContext, ServeError, not_sender};
use crate::{
    controller::Heartbeat,
    ids::{BrokerEpoch, LogIndex, NodeId},
    protocol::{
        bodies::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
        errors::ErrorCode,
    },
};

/// Tagged field without content: a log directory of the broker is full.
pub(crate) const TAG_DISK_FULL: i32 = 10_000;
/// Tagged field without content: see [`Heartbeat::delays_fencing`].
pub(crate) const TAG_DELAYS_FENCING: i32 = 10_001;

pub(super) fn serve(
    context: &RequestContext<'_>,
    peer: &Peer,
    request: &ControllerRequest,
) -> Result<ControllerResponse, ServeError> {
    let body: BrokerHeartbeatRequest = request.decode()?;
    let node = NodeId(body.broker_id.0);
    let heartbeat = Heartbeat {
        node,
        epoch: BrokerEpoch(body.broker_epoch),
        applied: LogIndex(u64::try_from(body.current_metadata_offset).unwrap_or_default()),
        wants_fence: body.want_fence,
        wants_shutdown: body.want_shut_down,
        delays_fencing: body.unknown_tagged_fields.contains_key(&TAG_DELAYS_FENCING),
        is_disk_full: body.unknown_tagged_fields.contains_key(&TAG_DISK_FULL),
    };
    let result = if node == peer.node {
        let now = context.broker.runtime.clock.now();
        context.controller.liveness.lock().heartbeat(&context.image, &heartbeat, now)
    } else {
        Err(not_sender())
    };
    context.controller.wake.notify_one();
    let response = match result {
        Ok(session) => BrokerHeartbeatResponse::default()
            .with_is_caught_up(session.caught_up)
            .with_is_fenced(session.fenced)
            .with_should_shut_down(session.should_shut_down),
        Err(error) => error_response(error.code).with_is_fenced(true),
    };
    request.respond(&response, None)
}

pub(super) fn error_response(error: ErrorCode) -> BrokerHeartbeatResponse {
    BrokerHeartbeatResponse::default().with_error_code(error.0)
}
