//! FetchImage (key 32003) and BackupImage (key 32004): send this node's metadata image to another node, or to the operator.
//!
//! A recovery uses FetchImage, so it needs no controller and no Hello. An image is one response, so the node keeps no state.

use std::{sync::Arc, time::Duration};

use super::{
    forwarding,
    handlers::{Handler, Handlers},
    hello, observe,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    broker::controller::backup_image,
    ids::LogIndex,
    metadata::snapshot,
    protocol::{
        apis::{
            ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait,
        },
        errors::ErrorCode,
        generations::{BackupImageRequest, FetchImageRequest, IMAGE_BYTES_MAX, ImageResponse},
    },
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

fn fetch(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let FetchImageRequest {} = request.decode()?;
    if !may_read(handlers, context, &request, Operation::ClusterAction) {
        return denied(&request).map(PendingResponse::Ready);
    }
    Ok(PendingResponse::cancellable(send_image(handlers.clone(), context.clone(), request, LogIndex(0))))
}

fn back_up(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: BackupImageRequest = request.decode()?;
    if !may_read(handlers, context, &request, Operation::Alter) {
        return denied(&request).map(PendingResponse::Ready);
    }
    let (handlers, context) = (handlers.clone(), context.clone());
    Ok(PendingResponse::cancellable(async move {
        let (broker, client) = (&handlers.broker, forwarding::requester(&handlers, &context));
        let deadline = broker.runtime.clock.now().plus(CONTROLLER_TIMEOUT);
        match broker.forward_for(&requested, &client, deadline).await {
            Ok(confirmed) if confirmed.error.is_none() => {
                send_image(handlers, context, request, LogIndex(confirmed.index)).await
            }
            Ok(rejected) => request.respond(&rejected),
            Err(error) => request.respond(&ImageResponse::failed(error.code(), error.to_string())),
        }
    }))
}

fn may_read(
    handlers: &Handlers,
    context: &ConnectionContext,
    request: &Request,
    operation: Operation,
) -> bool {
    let may_read = observe::may_read_log(handlers, context, operation);
    if !may_read {
        hello::audit_denial(handlers, context, request.api.key, operation, None);
    }
    may_read
}

/// Responds with the current image, unless it ends before `index_min`.
async fn send_image(
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    request: Request,
    index_min: LogIndex,
) -> Response {
    let image = handlers.broker.image_arc();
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
    let message =
        "the metadata contains credentials, so the principal needs an ACL or must be in super.users";
    Ok(request.respond(&ImageResponse::failed(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message)))
}
