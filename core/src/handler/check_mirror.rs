//! CheckMirror (key 32010): this broker examines a source of its own files.

use std::sync::Arc;

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    mirror::{CheckMirrorRequest, CheckMirrorResponse},
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::metadata::mirror::MirrorSpec;

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::CHECK_MIRROR,
    versions: 0..=0,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Guarded(&Handler::Deferred(handle), deny),
};

/// Twice the limit of a valid spec, so that its own check names the rule. A pattern of 2 bytes takes 24 after decoding.
const SPEC_BYTES_MAX: usize = 1 << 20;

fn handle(
    handlers: &Arc<Handlers>,
    _: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: CheckMirrorRequest = request.decode()?;
    let handlers = handlers.clone();
    Ok(PendingResponse::later(async move {
        // Also limits the connections to sources. The semaphore is never closed.
        let _permit = handlers.large_responses.permits(ApiKey::CHECK_MIRROR).acquire_owned().await;
        request.respond(&match read_spec(&requested.spec) {
            Ok(spec) => {
                let report = handlers.broker.check_mirror(&spec, requested.includes_topics).await;
                let mut response = CheckMirrorResponse::default();
                response.report = report.encode_to_vec().into();
                response
            }
            Err(fault) => CheckMirrorResponse::failed(ErrorCode::INVALID_REQUEST, fault),
        })
    }))
}

fn read_spec(encoded: &[u8]) -> Result<MirrorSpec, String> {
    if encoded.len() > SPEC_BYTES_MAX {
        return Err("the patterns are too long: combine names with '*'".to_owned());
    }
    let spec = MirrorSpec::decode(encoded).map_err(|error| error.to_string())?;
    spec.check().map(|()| spec)
}

fn deny(request: &Request) -> Result<Response, CloseReason> {
    let mut response = CheckMirrorResponse::default();
    response.error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    Ok(request.respond(&response))
}

#[cfg(test)]
#[path = "check_mirror_test.rs"]
mod tests;
