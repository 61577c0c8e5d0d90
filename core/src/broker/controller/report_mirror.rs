//! ReportMirror (key 32012): the leaders of mirrored partitions report halts, skipped records and the source's epochs.

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    mirror::{ReportMirrorRequest, ReportMirrorResponse},
};

use super::{
    broker_request::{BrokerRequest, BrokerRequestHandler},
    mirrors::log_change,
    request::{ControllerResponse, Peer, RequestContext, ServeError},
};
use crate::metadata::mirror::{
    command::MirrorChange,
    events::{EVENTS_MAX, PartitionEvents},
};

pub(super) const API: Declaration<BrokerRequestHandler> = Declaration {
    key: ApiKey::REPORT_MIRROR,
    versions: 0..=0,
    listeners: ListenerPurposes::CONTROLLER,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::Controller,
    startup: StartupWait::None,
    handler: BrokerRequestHandler::of::<ReportMirrorRequest>(),
};

impl BrokerRequest for ReportMirrorRequest {
    async fn serve(
        context: &RequestContext<'_>,
        peer: &Peer,
        request: Self,
    ) -> Result<ControllerResponse<Self::Response>, ServeError> {
        let decoded = PartitionEvents::decode(request.events).ok();
        let Some(mut reported) = decoded.filter(|reported| reported.events.len() <= EVENTS_MAX) else {
            return Ok(Self::failed(ErrorCode::INVALID_REQUEST));
        };
        let image = &context.image;
        reported.events.retain(|event| {
            event.is_current(image)
                && image.partition(event.partition()).is_some_and(|state| state.leader == peer.node)
        });
        if reported.events.is_empty() {
            return Ok(ControllerResponse {
                body: ReportMirrorResponse::default(),
                index: Some(image.index),
            });
        }
        let now_ms = context.server.node.runtime.clock.wall_ms();
        let command = |events| {
            let mut part = PartitionEvents::default();
            part.events = events;
            MirrorChange::Events(part).command("", "", now_ms)
        };
        let committed = context
            .commit_items(&reported.events, command, |index, command, _| log_change(image, index, command));
        Ok(match committed.await {
            Ok(index) => ControllerResponse { body: ReportMirrorResponse::default(), index: Some(index) },
            Err(error) => Self::failed(error.code),
        })
    }

    fn error_response(error: ErrorCode) -> Self::Response {
        ReportMirrorResponse::failed(error, error.to_string())
    }
}
