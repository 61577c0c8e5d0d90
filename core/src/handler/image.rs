//! FetchImage (key 32003) and BackupImage (key 32004): send this node's metadata image to another node, or to the operator.
//!
//! A recovery uses FetchImage, so it needs no controller and no Hello. An image is one response, so the node keeps no state.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    generations::{BackupImageRequest, FetchImageRequest, IMAGE_BYTES_MAX, ImageResponse, NEEDS_SUPER_USER},
};

use super::{
    forwarding,
    handlers::{Handler, Handlers},
    hello, password_hashes,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    broker::controller::backup_image,
    ids::LogIndex,
    metadata::{Image, snapshot},
    security::authorizer::Operation,
};

pub(super) const FETCH_API: Declaration<Handler> = Declaration {
    key: ApiKey::FETCH_IMAGE,
    versions: 0..=0,
    listeners: ListenerPurposes::NODES,
    permission: Permission::Cluster(ClusterOperation::ClusterAction),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: Handler::Guarded(&Handler::Deferred(fetch), denied),
};

pub(super) const BACKUP_API: Declaration<Handler> =
    backup_image::API.with_handler(Handler::Guarded(&Handler::Deferred(back_up), denied));

/// Below the timeout of the command, so that it receives the cause of a failure.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(8);

const NEEDS_GRANT: &str =
    "the metadata contains credentials, so the principal needs an ACL or must be in super.users";

fn fetch(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let FetchImageRequest {} = request.decode()?;
    let sending =
        send_image(handlers.clone(), context.clone(), request, Operation::ClusterAction, LogIndex(0));
    Ok(PendingResponse::cancellable(sending))
}

fn back_up(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: BackupImageRequest = request.decode()?;
    // The controller would record a backup.
    if let Some(denial) = check(handlers, context, &request, &handlers.broker.image(), Operation::Alter) {
        return Ok(PendingResponse::Ready(denial));
    }
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::cancellable(async move {
        let (broker, client) = (&handlers.broker, forwarding::requester(&handlers, &context));
        let deadline = broker.runtime.clock.now().plus(CONTROLLER_TIMEOUT);
        match broker.forward_for(&requested, &client, deadline).await {
            Ok(confirmed) if confirmed.error.is_none() => {
                send_image(handlers, context, request, Operation::Alter, LogIndex(confirmed.index)).await
            }
            Ok(rejected) => request.respond(&rejected),
            Err(error) => request.respond(&ImageResponse::failed(error.code(), error.to_string())),
        }
    }))
}

/// Returns the response to a peer that may not read `image`.
fn check(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
    image: &Image,
    operation: Operation,
) -> Option<Response> {
    if password_hashes::may_read(&handlers.broker, context, image, operation) {
        return None;
    }
    let rule = hello::rule_for_hashes(handlers);
    hello::audit_denial(handlers, context, request.api.key, operation, rule);
    Some(denial(request, if rule.is_some() { NEEDS_SUPER_USER } else { NEEDS_GRANT }))
}

/// Responds with the current image, unless it ends before `index_min`.
async fn send_image(
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    request: Request,
    operation: Operation,
    index_min: LogIndex,
) -> Response {
    let broker = &handlers.broker;
    let image = broker.metadata_log().map_or_else(|| broker.image_arc(), |log| log.offered_image());
    if let Some(denial) = check(&handlers, &context, &request, &image, operation) {
        return denial;
    }
    if image.bootstrap.is_none() {
        return request
            .respond(&ImageResponse::failed(ErrorCode::BROKER_NOT_AVAILABLE, "the node has no metadata"));
    }
    if image.index < index_min {
        let message = "the metadata of the broker lags behind that of the active controller";
        return request.respond(&ImageResponse::failed(ErrorCode::REQUEST_TIMED_OUT, message));
    }
    let respond = move |_: &Arc<Handlers>, request: &Request| {
        let (index, image) = (image.index.0, snapshot::encode(image));
        if image.len() > IMAGE_BYTES_MAX {
            let message =
                format!("the metadata has {} bytes, and the limit is {IMAGE_BYTES_MAX}", image.len());
            return request.respond(&ImageResponse::failed(ErrorCode::POLICY_VIOLATION, message));
        }
        request.respond(&ImageResponse { index, image: image.into(), ..ImageResponse::default() })
    };
    handlers.on_other_thread(context, request, respond).await
}

fn denied(request: &Request) -> Result<Response, CloseReason> {
    Ok(denial(request, NEEDS_GRANT))
}

fn denial(request: &Request, message: &str) -> Response {
    request.respond(&ImageResponse::failed(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message))
}
