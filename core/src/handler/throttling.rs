//! Applies the quotas of clients to the requests of all APIs (KIP-13, KIP-124, KIP-219).
//!
//! A response is never delayed. It contains the throttle time, and the connection begins no request for that long. The bytes
//! of Produce and the time of all requests are counted here. Fetch and the controller count their own amounts, because they
//! withhold what exceeds the quota, and pass their throttle time in the response.

use std::{future::poll_fn, sync::Arc, time::Duration};

use quorate_protocol::{apis::ApiKey, frame::Frame, header, throttle_time};

use super::{
    connection_quotas::ClientQuotas,
    dispatch,
    handlers::Handlers,
    request::{ConnectionContext, PendingResponse, Response},
};
use crate::{broker::Broker, security::quota::QuotaKey};

/// A node sends these before it is known as one, and the renewal of a session must not add to a throttle time.
const EXEMPT_APIS: [ApiKey; 3] = [ApiKey::HELLO, ApiKey::SASL_HANDSHAKE, ApiKey::SASL_AUTHENTICATE];

/// Begins a request within the quotas of its client.
pub(super) fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    frame: Frame,
) -> PendingResponse {
    let Some(mut meter) = Meter::start(&handlers.broker, context, &frame.bytes) else {
        return dispatch::begin(handlers, context, frame);
    };
    let pending = meter.time(|| dispatch::begin(handlers, context, frame));
    meter.attach(pending)
}

/// The usage of one request.
struct Meter {
    broker: Arc<Broker>,
    context: Arc<ConnectionContext>,
    quotas: Arc<ClientQuotas>,
    key: ApiKey,
    version: i16,
    /// The time on the network thread. Waiting for replicas or records is free.
    busy: Duration,
    produce_throttle: Duration,
}

impl Meter {
    /// `None` if no quota applies to the request.
    fn start(broker: &Arc<Broker>, context: &Arc<ConnectionContext>, request: &[u8]) -> Option<Self> {
        let quotas = context.client_quotas(broker, request)?;
        let prefix = header::read_prefix(request).ok().filter(|prefix| !EXEMPT_APIS.contains(&prefix.key))?;
        let (key, version, now) = (prefix.key, prefix.version, broker.runtime.clock.now());
        let produce = quotas.produce.as_ref().filter(|_| key == ApiKey::PRODUCE);
        let produce_throttle =
            produce.map_or(Duration::ZERO, |quota| quota.record(request.len() as f64, now));
        // Further Produce requests would begin while this one waits for replicas.
        context.quotas.mute(now, produce_throttle);
        let (broker, context) = (broker.clone(), context.clone());
        Some(Self { broker, context, quotas, key, version, busy: Duration::ZERO, produce_throttle })
    }

    /// Counts the time of the remaining steps of a request, and finishes its response.
    fn attach(mut self, pending: PendingResponse) -> PendingResponse {
        match pending {
            PendingResponse::Ready(response) => PendingResponse::Ready(self.finish(response)),
            PendingResponse::Appending(mut appending) => PendingResponse::Appending(Box::pin(async move {
                let next = poll_fn(|task| self.time(|| appending.as_mut().poll(task))).await;
                self.attach(next)
            })),
            PendingResponse::Waiting { mut response, complete_early, pipelining, is_cancelled_on_close } => {
                let response = Box::pin(poll_fn(move |task| {
                    self.time(|| response.as_mut().poll(task)).map(|response| self.finish(response))
                }));
                PendingResponse::Waiting { response, complete_early, pipelining, is_cancelled_on_close }
            }
        }
    }

    fn time<T>(&mut self, work: impl FnOnce() -> T) -> T {
        if self.quotas.request_time.is_none() {
            return work();
        }
        let begun = self.broker.runtime.clock.now();
        let result = work();
        self.busy += self.broker.runtime.clock.now().since(begun);
        result
    }

    /// Writes the longest throttle time into the response, and mutes the connection for it.
    fn finish(&self, mut response: Response) -> Response {
        let now = self.broker.runtime.clock.now();
        let (mut by_amount, mut by_time) = (self.produce_throttle, Duration::ZERO);
        // As in Kafka, the time of a Produce with acks=0 is free.
        if let Response::Frame(frame) = &mut response {
            by_time = self.quotas.record_request_time(self.busy, now);
            let by_handler = throttle_time::raise(frame, self.key, self.version, by_amount.max(by_time));
            by_amount = by_amount.max(by_handler.unwrap_or_default());
        }
        let (exceeded, throttle) = match self.key {
            _ if by_time > by_amount => (QuotaKey::RequestPercentage, by_time),
            ApiKey::PRODUCE => (QuotaKey::ProducerByteRate, by_amount),
            ApiKey::FETCH | ApiKey::SHARE_FETCH => (QuotaKey::ConsumerByteRate, by_amount),
            _ => (QuotaKey::ControllerMutationRate, by_amount),
        };
        if !throttle.is_zero() {
            self.broker.quotas.count_throttle(exceeded, throttle);
            self.context.quotas.mute(now, throttle);
        }
        response
    }
}

#[cfg(test)]
#[path = "throttling_test.rs"]
mod tests;
