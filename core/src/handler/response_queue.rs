//! The requests of a connection that have begun, until their responses are written.

use std::{
    collections::VecDeque,
    task::{Context, Poll},
};

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use quorate_protocol::apis::{ApiKey, Pipelining};

use super::request::{PendingResponse, Response};

/// Limits the Produce requests of a connection that wait for replicas, and so those that share a sync. Java has five in
/// flight, librdkafka any number. Each event of the connection visits all of them.
const WAITING_PRODUCE_MAX: usize = 256;
/// The limit for requests of at least [`BULK_REQUEST_BYTES`]: 100 MB/s in batches of 16 KB wait for 160 ms.
const WAITING_BULK_MAX: usize = 1024;
const BULK_REQUEST_BYTES: usize = 8 << 10;
/// Limits their records, estimated from the latest request, so that a producer cannot run far ahead of the followers. An
/// acknowledgement takes up to three of their round trips and a sync: this is 300 MB/s if they are 30 ms away.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Limits the waiting requests of a multiplexed connection. A blocked transaction has one.
const MULTIPLEXED_MAX: usize = 10_000;

/// A response with its API, for metrics. A malformed request has none, nor has a multiplexed one that has waited.
type Entry = (Option<ApiKey>, PendingResponse);

#[derive(Default)]
pub(super) struct ResponseQueue {
    ordered: VecDeque<Entry>,
    /// The limit of `ordered` for requests of the size of the latest one.
    ordered_max: usize,
    /// The requests of a multiplexed connection, whose responses enter `ordered` when they are ready.
    multiplexed: Option<FuturesUnordered<BoxFuture<'static, Response>>>,
}

impl ResponseQueue {
    pub(super) fn push(
        &mut self,
        key: Option<ApiKey>,
        pending: PendingResponse,
        request_bytes: usize,
        is_multiplexed: bool,
    ) {
        let requests_max =
            if request_bytes < BULK_REQUEST_BYTES { WAITING_PRODUCE_MAX } else { WAITING_BULK_MAX };
        self.ordered_max = (WAITING_BYTES_MAX / request_bytes.max(1)).clamp(2, requests_max);
        match pending {
            PendingResponse::Waiting { response, .. } if is_multiplexed => {
                self.multiplexed.get_or_insert_default().push(response);
            }
            pending => self.ordered.push_back((key, pending)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ordered.is_empty() && self.multiplexed.as_ref().is_none_or(FuturesUnordered::is_empty)
    }

    /// True if a request that is declared with `next` may begin while these wait.
    pub(super) fn permits(&self, next: Pipelining) -> bool {
        let permits = |(_, pending): &Entry| match pending {
            PendingResponse::Ready(_) => true,
            PendingResponse::Appending(_) => Pipelining::Produce.permits(next),
            PendingResponse::Waiting { pipelining, .. } => pipelining.permits(next),
        };
        self.ordered.len() < self.ordered_max
            && self.ordered.iter().all(permits)
            && self.multiplexed.as_ref().is_none_or(|waiting| waiting.len() < MULTIPLEXED_MAX)
    }

    /// True if a Produce has batches left to append.
    pub(super) fn is_appending(&self) -> bool {
        self.ordered.iter().any(|(_, pending)| matches!(pending, PendingResponse::Appending(_)))
    }

    /// Resolves when a response has become ready, or a Produce has appended its last batch.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut any = Poll::Pending;
        for (_, one) in &mut self.ordered {
            if let PendingResponse::Appending(appending) = one {
                // All later requests wait for this one, or have nothing to append.
                let Poll::Ready(next) = appending.as_mut().poll(context) else { break };
                *one = next;
                any = Poll::Ready(());
            }
            if let PendingResponse::Waiting { response, .. } = one
                && let Poll::Ready(response) = response.as_mut().poll(context)
            {
                *one = PendingResponse::Ready(response);
                any = Poll::Ready(());
            }
        }

        while let Some(waiting) = &mut self.multiplexed
            && let Poll::Ready(Some(response)) = waiting.poll_next_unpin(context)
        {
            self.ordered.push_back((None, PendingResponse::Ready(response)));
            any = Poll::Ready(());
        }
        any
    }

    /// Takes the next response if it is ready.
    pub(super) fn pop_ready(&mut self) -> Option<(Option<ApiKey>, Response)> {
        match self.ordered.pop_front()? {
            (key, PendingResponse::Ready(response)) => Some((key, response)),
            waiting => {
                self.ordered.push_front(waiting);
                None
            }
        }
    }

    pub(super) fn ready_bytes(&self) -> usize {
        let bytes = |(_, pending): &Entry| match pending {
            PendingResponse::Ready(Response::Frame(frame)) => frame.len(),
            _ => 0,
        };
        self.ordered.iter().map(bytes).sum()
    }

    /// Cancels the requests that have no effect without their response, or that a broker repeats on its next connection.
    pub(super) fn cancel_on_close(&mut self) {
        self.ordered.retain(|(_, pending)| {
            !matches!(pending, PendingResponse::Waiting { is_cancelled_on_close: true, .. })
        });
        self.multiplexed = None;
    }

    /// Completes the last request if it is a waiting Fetch.
    pub(super) fn complete_last_early(&mut self) {
        if let Some((_, PendingResponse::Waiting { complete_early, .. })) = self.ordered.back_mut()
            && let Some(complete_early) = complete_early.take()
        {
            // The receiver is gone if the response is complete already.
            let _ = complete_early.send(());
        }
    }
}
