//! The timeouts of a connection whose peer is idle, sends slowly or does not read.

use std::{pin::pin, time::Duration};

use quorate_protocol::{
    memory_pool::MemoryPool,
    outgoing::{OutgoingFrame, write_frames},
};

use super::request::CloseReason;
use crate::runtime::{Clock, Moment, WriteHalf};

/// The maximal interval between two checks of a connection's timeouts.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The minimal interval, which is the precision of `connections.max.idle.ms`.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// A connection is closed if a request is not complete after this time.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection is closed if the peer receives no responses for this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(600);
/// The timeout of writes if the connection's next request holds memory that other connections wait for.
const CONTENDED_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The times from which the timeouts of a connection count.
pub(super) struct Waiting {
    /// The last time at which a request was received, in progress, or had its response sent.
    pub(super) active: Moment,
    /// The first check that found an incomplete request, if nothing has been received since.
    partial: Option<Moment>,
}

impl Waiting {
    pub(super) fn since(active: Moment) -> Self {
        Self { active, partial: None }
    }

    /// Returns an error if a timeout has expired. With `is_partial`, a request is incomplete.
    pub(super) fn check(
        &mut self,
        now: Moment,
        is_partial: bool,
        idle: Option<Duration>,
    ) -> Result<(), CloseReason> {
        self.partial = is_partial.then(|| self.partial.unwrap_or(now));
        if self.partial.is_some_and(|since| now.since(since) >= FRAME_TIMEOUT) {
            return Err(CloseReason(format!("a request was incomplete for {} s", FRAME_TIMEOUT.as_secs())));
        }
        if idle.is_some_and(|idle| now.since(self.active) >= idle) {
            return Err(CloseReason("no request within connections.max.idle.ms".to_owned()));
        }
        Ok(())
    }

    pub(super) fn until_check(&self, now: Moment, idle: Option<Duration>) -> Duration {
        let waited = now.since(self.active);
        let left = idle.map_or(CHECK_INTERVAL, |idle| idle.saturating_sub(waited));
        left.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL)
    }
}

/// Writes responses as fast as the peer receives them. `held` is the pool of which the next request holds memory.
pub(super) async fn write(
    frames: Vec<OutgoingFrame>,
    output: &mut WriteHalf,
    clock: &Clock,
    held: Option<&MemoryPool>,
) -> Result<(), CloseReason> {
    let mut written = pin!(write_frames(frames, output));
    let mut waited = Duration::ZERO;
    loop {
        if let Ok(written) = clock.timeout(CONTENDED_WRITE_TIMEOUT, &mut written).await {
            return written.map_err(|error| CloseReason(format!("a response was not sent: {error}")));
        }
        waited += CONTENDED_WRITE_TIMEOUT;
        if waited >= WRITE_TIMEOUT || held.is_some_and(MemoryPool::is_exhausted) {
            return Err(CloseReason(format!("the peer has read no response for {} s", waited.as_secs())));
        }
    }
}
