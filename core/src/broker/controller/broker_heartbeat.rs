//! BrokerHeartbeat (KIP-631): renews a broker's session, and fences, unfences or shuts the broker down.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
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

/// Tagged field: a log directory of the broker is full. It has the `ReplicaBitmap` of the replicas in such directories, or no
/// content if that concerns all.
pub(crate) const TAG_DISK_FULL: i32 = 10_000;
/// Tagged field without content: see [`Heartbeat::delays_fencing`].
pub(crate) const TAG_DELAYS_FENCING: i32 = 10_001;
/// Tagged field without content: the requested shutdown must keep the minimum ISRs. A controller of an earlier release ignores it.
pub(crate) const TAG_DEFERRABLE: i32 = 10_002;
/// Tagged field: the median time of the recent syncs on the slowest disk, as UINT64 in microseconds.
pub(crate) const TAG_SYNC_TIME: i32 = 10_003;
/// Tagged field: a recent `LoadReport` without its replicas.
pub(crate) const TAG_LOAD_SUMMARY: i32 = 10_004;
/// Tagged field: the whole `LoadReport`, after [`TAG_NEEDS_LOAD_REPORT`].
pub(crate) const TAG_LOAD_REPORT: i32 = 10_005;
/// Tagged field of the response, without content: the balancer is about to plan.
pub(crate) const TAG_NEEDS_LOAD_REPORT: i32 = 10_001;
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
        let (mut endangered, mut needs_report) = (Vec::new(), false);
        let result = if node == peer.node {
            let (controller, now) = (&context.controller, context.server.node.runtime.clock.now());
            needs_report = record_disks(context, &heartbeat, &request.unknown_tagged_fields);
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
        response.unknown_tagged_fields.extend(needs_report.then(|| (TAG_NEEDS_LOAD_REPORT, Bytes::new())));
        Ok(ControllerResponse { body: response, index: None })
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        BrokerHeartbeatResponse::default().with_error_code(error.0)
    }
}

/// Returns whether the broker should send the report of its replicas.
fn record_disks(context: &RequestContext<'_>, heartbeat: &Heartbeat, tags: &BTreeMap<i32, Bytes>) -> bool {
    let (controller, Heartbeat { node, epoch, .. }) = (&context.controller, *heartbeat);
    if context.image.broker_epoch(node) != epoch {
        return false;
    }
    let bitmap = tags.get(&TAG_DISK_FULL).filter(|bytes| !bytes.is_empty());
    controller.full_disks.lock().record(&context.image, node, bitmap);
    let micros = tags
        .get(&TAG_SYNC_TIME)
        .and_then(|bytes| bytes.first_chunk())
        .map(|bytes| u64::from_be_bytes(*bytes));
    controller.slow_disks.lock().record(node, micros.map(Duration::from_micros));
    let Some(summary) = tags.get(&TAG_LOAD_SUMMARY) else { return false };
    let (mut balancer, now) = (controller.balancer.lock(), context.server.node.runtime.clock.now());
    balancer.record_load((node, epoch), summary.clone(), tags.get(&TAG_LOAD_REPORT).cloned(), now);
    balancer.needs_replicas(node)
}
