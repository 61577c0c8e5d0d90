//! Limits the partitions that a client creates and deletes (KIP-599).

use std::sync::atomic::{AtomicI32, Ordering::Relaxed};

use quorate_protocol::{errors::ErrorCode, throttle_time};

use super::{client_request::ClientRequest, requester::BrokerAccess};
use crate::{
    controller::RequestError,
    runtime::Clock,
    security::quota::{Client, Quota, QuotaKey},
};

/// The `controller_mutation_rate` of one request.
pub(super) struct MutationQuota<'a> {
    quota: Option<Quota>,
    clock: &'a Clock,
    /// The client retries after THROTTLING_QUOTA_EXCEEDED. An older one is served, and then muted by its broker.
    is_strict: bool,
    throttle_ms: AtomicI32,
}

impl<'a> MutationQuota<'a> {
    pub(super) fn of(client: &ClientRequest<'a>, strict_version_min: i16) -> Self {
        let (node, requester) = (&client.context.server.node, &client.requester);
        let names = (requester.access != BrokerAccess::Node)
            .then(|| Client::new(requester.principal.name(), &requester.client_id));
        Self {
            quota: names.and_then(|names| node.quota(QuotaKey::ControllerMutationRate, &names)),
            clock: &node.runtime.clock,
            is_strict: requester.version.is_none_or(|version| version >= strict_version_min),
            throttle_ms: AtomicI32::new(0),
        }
    }

    /// Counts the partitions of a valid change, or rejects it.
    pub(super) fn admit(&self, partitions: usize) -> Result<(), RequestError> {
        let Some(quota) = &self.quota else { return Ok(()) };
        let (amount, now) = (partitions as f64, self.clock.now());
        let admitted =
            if self.is_strict { quota.try_record(amount, now) } else { Ok(quota.record(amount, now)) };
        let (Ok(throttle) | Err(throttle)) = admitted;
        self.throttle_ms.store(throttle_time::millis(throttle), Relaxed);
        let message = "This client has exceeded its controller_mutation_rate: retry after the throttle time.";
        admitted.map(drop).map_err(|_| RequestError::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, message))
    }

    /// The throttle time of the response.
    pub(super) fn throttle_ms(&self) -> i32 {
        self.throttle_ms.load(Relaxed)
    }
}
