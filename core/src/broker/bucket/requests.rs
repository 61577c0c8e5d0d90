//! Limits, timeouts, retries and counters of the requests to a store.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tokio::sync::Semaphore;

use super::metrics::{BucketMetrics, OperationMetrics};
use crate::{
    runtime::{Backoff, Clock, Runtime},
    tiered::store::{StoreError, StoreErrorKind},
};

const ATTEMPTS: u32 = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// Added to the pause after a throttled attempt. Some stores accept one write a second for a key.
const THROTTLED_PAUSE: Duration = Duration::from_secs(1);

/// The timeout of a request without a body. A body adds the time that it takes at [`BYTES_PER_SECOND_MIN`].
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// A second attempt still lets the owner answer in time.
const OWNERSHIP_TIMEOUT_FIRST: Duration = Duration::from_secs(2);
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
const BYTES_PER_SECOND_MIN: u64 = 256 * 1024;
/// The assumed size of an object whose size is unknown. It grows fourfold with each timeout.
const UNKNOWN_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy)]
pub(super) enum Operation {
    Get,
    Put,
    Delete,
    List,
}

/// Each lane has its own limit of requests in flight, so uploads delay neither reads nor commits. The callers limit the number
/// of requests that wait.
#[derive(Clone, Copy)]
pub(super) enum Lane {
    Read,
    Upload,
    Commit,
    Cleanup,
    /// One request at a time, which does not wait behind those that an outage blocks.
    Verification,
    /// The owner's answers, which are due within seconds.
    Ownership,
}

#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    operation: Operation,
    lane: Lane,
    key: &'a str,
    bytes_min: u64,
    bytes_max: u64,
    /// It is also repeated if its outcome is unknown.
    is_idempotent: bool,
}

impl<'a> Request<'a> {
    pub(super) fn new(operation: Operation, lane: Lane, key: &'a str) -> Self {
        Self { operation, lane, key, bytes_min: 0, bytes_max: 0, is_idempotent: true }
    }

    pub(super) fn of(self, bytes: u64) -> Self {
        Self { bytes_min: bytes, bytes_max: bytes, ..self }
    }

    pub(super) fn of_at_most(self, bytes_max: u64) -> Self {
        Self { bytes_max, ..self }
    }

    /// Repeats the request only after a throttled attempt, which has had no effect.
    pub(super) fn once(self) -> Self {
        Self { is_idempotent: false, ..self }
    }

    fn timeout(&self, timeouts: u32) -> Duration {
        if let (Lane::Ownership, Operation::Get) = (self.lane, self.operation) {
            return OWNERSHIP_TIMEOUT_FIRST * (1 << (2 * timeouts));
        }
        let bytes = (UNKNOWN_BYTES << (2 * timeouts)).clamp(self.bytes_min, self.bytes_max);
        (TIMEOUT_MIN + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)).min(TIMEOUT_MAX)
    }
}

#[derive(Default)]
struct Counters {
    requests: AtomicU64,
    errors: AtomicU64,
}

pub(super) struct Requests {
    clock: Clock,
    backoff: Backoff,
    /// In the order of [`Lane`].
    lanes: [Semaphore; 6],
    /// In the order of [`Operation`].
    counters: [Counters; 4],
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
}

impl Requests {
    pub(super) fn new(runtime: &Runtime) -> Self {
        Self {
            clock: runtime.clock.clone(),
            backoff: BACKOFF.with_jitter(runtime.rng.clone()),
            // A connection to S3 carries 50 to 100 MB/s, and each request in flight takes one.
            lanes: [48, 16, 16, 16, 1, 4].map(Semaphore::new),
            counters: Default::default(),
            bytes_read: AtomicU64::new(0),
            bytes_written: AtomicU64::new(0),
        }
    }

    /// Calls `on_failure` after each attempt that shows a fault of the store.
    pub(super) async fn send<T, F>(
        &self,
        request: Request<'_>,
        attempt: impl Fn() -> F,
        on_failure: impl Fn(),
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let (mut failures, mut timeouts) = (0, 0);
        loop {
            let (timeout, sent_at) = (request.timeout(timeouts), self.clock.now());
            let error = match self.send_once(request, timeout, attempt()).await {
                Err(error) if is_failure(error.kind) && error.kind != StoreErrorKind::Invalid => error,
                outcome => return outcome,
            };
            // Only a timeout suggests a large object.
            timeouts += u32::from(self.clock.now().since(sent_at) >= timeout);
            on_failure();
            let pause = match error.kind {
                _ if failures + 1 == ATTEMPTS => return Err(error),
                StoreErrorKind::Throttled => THROTTLED_PAUSE,
                StoreErrorKind::Unavailable if request.is_idempotent => Duration::ZERO,
                _ => return Err(error),
            };
            self.clock.sleep(pause + self.backoff.after(failures)).await;
            failures += 1;
        }
    }

    #[expect(clippy::indexing_slicing, reason = "the arrays have an element for each variant")]
    async fn send_once<T>(
        &self,
        request: Request<'_>,
        timeout: Duration,
        attempt: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let _permit = self.lanes[request.lane as usize].acquire().await;
        let counters = &self.counters[request.operation as usize];
        counters.requests.fetch_add(1, Relaxed);
        let outcome = self.clock.timeout(timeout, attempt).await.unwrap_or_else(|_| {
            let message = format!("no response for '{}' within {} s", request.key, timeout.as_secs());
            Err(StoreError::new(StoreErrorKind::Unavailable, message))
        });
        if outcome.as_ref().is_err_and(|error| is_failure(error.kind)) {
            counters.errors.fetch_add(1, Relaxed);
        }
        outcome
    }

    pub(super) fn count_read(&self, bytes: usize) {
        self.bytes_read.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn count_written(&self, bytes: usize) {
        self.bytes_written.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn metrics(&self) -> BucketMetrics {
        let named = ["get", "put", "delete", "list"].into_iter().zip(&self.counters);
        let operations = named.map(|(name, counters)| OperationMetrics {
            name,
            requests: counters.requests.load(Relaxed),
            errors: counters.errors.load(Relaxed),
        });
        BucketMetrics {
            operations: operations.collect(),
            bytes_read: self.bytes_read.load(Relaxed),
            bytes_written: self.bytes_written.load(Relaxed),
        }
    }
}

fn is_failure(kind: StoreErrorKind) -> bool {
    !matches!(kind, StoreErrorKind::NotFound | StoreErrorKind::ConditionFailed)
}
