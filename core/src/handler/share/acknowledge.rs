//! ShareAcknowledge (KIP-932, KIP-1222): accepts, releases, rejects or renews acquired records, and may close the session.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{ShareAcknowledgeRequest, ShareAcknowledgeResponse},
    errors::ErrorCode,
    throttle_time::millis,
};

use super::{
    acknowledgements::{Acknowledgements, Acknowledger},
    member,
    response::acknowledge_response,
};
use crate::{
    broker::share::{
        config::ShareConfig,
        sessions::{FINAL_EPOCH, INITIAL_EPOCH},
    },
    handler::{
        handlers::{Handler, Handlers},
        partitions::CurrentLeaders,
        request::{CloseReason, ConnectionContext, PendingResponse, Request},
    },
};

pub(in crate::handler) const API: Declaration<Handler> = Declaration {
    key: ApiKey::SHARE_ACKNOWLEDGE,
    versions: 1..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Read on the group and on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let (acknowledgements, config) = match acknowledge(handlers, context, &request, &request.decode()?) {
        Ok(begun) => begun,
        Err(error) => return Ok(request.ready(&ShareAcknowledgeResponse::default().with_error_code(error.0))),
    };
    let (handlers, context, request) = (handlers.clone(), context.clone(), request.without_body());
    // The writes continue after a disconnect, which must release the member's other records at once.
    Ok(PendingResponse::cancellable(async move {
        let acknowledged = acknowledgements.complete().await;
        let image = handlers.broker.image();
        let response = acknowledge_response(&acknowledged, CurrentLeaders::new(&image, &context.listener));
        request.respond(&response.with_acquisition_lock_timeout_ms(millis(config.rules.lock_duration)))
    }))
}

fn acknowledge(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
    requested: &ShareAcknowledgeRequest,
) -> Result<(Acknowledgements, ShareConfig), ErrorCode> {
    let ids = (requested.group_id.as_ref(), requested.member_id.as_ref());
    let (cache, key) = member::check(handlers, context, request, ids, &requested.topics)?;
    if requested.share_session_epoch == INITIAL_EPOCH {
        return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    }
    let session = cache.sessions.resume(&key, requested.share_session_epoch)?;
    let (key, image) = (session.key(), &handlers.broker.image());
    let (config, may_renew) = (ShareConfig::of(&handlers.broker, &key.group), requested.is_renew_ack);
    let acknowledger =
        Acknowledger { cache, image, caller: &request.caller, key, config: &config, may_renew };
    let acknowledgements = acknowledger.begin(&requested.topics);
    if requested.share_session_epoch == FINAL_EPOCH {
        cache.release(key);
    }
    Ok((acknowledgements, config))
}
