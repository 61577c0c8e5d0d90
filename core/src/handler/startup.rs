//! Holds back descriptions of the cluster until the broker has joined it, as Kafka does.
//!
//! Until then the image is empty or as old as the last stop, and these responses cannot say so: a producer would hash its keys
//! over too few partitions, and a consumer with a pattern would drop its subscription.

use std::{sync::Arc, time::Duration};

use super::{
    Handlers,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::protocol::apis::{ApiKey, ListenerPurposes};

/// After this time the connection is closed, so that the client tries another broker.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) fn must_wait(handlers: &Handlers, context: &ConnectionContext, key: ApiKey) -> bool {
    let describes_image = matches!(
        key,
        ApiKey::METADATA
            | ApiKey::DESCRIBE_CLUSTER
            | ApiKey::DESCRIBE_CONFIGS
            | ApiKey::DESCRIBE_TOPIC_PARTITIONS
            | ApiKey::LIST_CONFIG_RESOURCES
    );
    describes_image && !is_ready(handlers, context)
}

/// A node that is only a controller never registers as a broker.
fn is_ready(handlers: &Handlers, context: &ConnectionContext) -> bool {
    if context.purposes.intersects(ListenerPurposes::CONTROLLER) {
        handlers.broker.is_image_loaded()
    } else {
        handlers.broker.has_joined()
    }
}

/// Handles the request when the broker has joined.
pub(super) fn wait(
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    request: Request,
) -> PendingResponse {
    PendingResponse::later(async move {
        let mut applied = handlers.broker.applied();
        let ready = applied.wait_for(|_| is_ready(&handlers, &context));
        if !matches!(handlers.broker.runtime.clock.timeout(WAIT_MAX, ready).await, Ok(Ok(_))) {
            return Response::Close(CloseReason("this node has not joined the cluster yet".to_owned()));
        }
        match handlers.handle(&context, request) {
            Ok(PendingResponse::Ready(response)) => response,
            Ok(PendingResponse::Waiting { response, .. }) => response.await,
            Err(reason) => Response::Close(reason),
        }
    })
}
