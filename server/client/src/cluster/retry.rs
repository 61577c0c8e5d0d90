//! Repeats an attempt until a timeout, and tracks whether a failed one may have changed the cluster.

use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_consensus::runtime::Moment;
use quorate_protocol::{
    bodies::{RequestBody, StrBytes},
    errors::ErrorCode,
};

use super::{AttemptError, ClusterClient, Error, FailureCause};
use crate::terminal::units::duration;

pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The attempts while a broker is unresponsive. They bridge the fencing of one that has exited, but not a session timeout.
const UNRESPONSIVE_ATTEMPTS_MAX: usize = 3;

/// The course of the requests since [`ClusterClient::forget_failures`].
#[derive(Default)]
pub(super) struct Failures {
    cause: Option<FailureCause>,
    /// The controller, a leader or a coordinator was within reach of a request.
    pub(super) may_have_sent_change: bool,
    /// [`ClusterClient::unknown_outcomes`] at the beginning.
    unknown_before: usize,
    /// The time for which a quota rejects a repetition of the last attempt.
    throttle: Duration,
}

impl ClusterClient {
    /// Repeats `attempt` until it succeeds, fails with a fatal error, or the timeout has passed. Each attempt starts with
    /// another broker, as the previous one may be cut off from the cluster.
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn with_retries<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(&mut Self) -> Result<T, AttemptError>,
    ) -> Result<T, Error> {
        let mut retry = Retry::begin(self);
        loop {
            match attempt(self).await {
                Ok(value) => {
                    self.failures.cause = None;
                    return Ok(value);
                }
                Err(error) => retry.back_off(self, error)?.await,
            }
        }
    }

    /// As [`AttemptError::new`], for the result of a change of the metadata.
    pub(crate) fn change_failed(
        &mut self,
        error: ErrorCode,
        subject: &str,
        message: Option<&str>,
    ) -> AttemptError {
        self.unknown_outcomes += usize::from(error == ErrorCode::REQUEST_TIMED_OUT);
        AttemptError::new(error, subject, message)
    }

    /// Takes the result of a change that counts against `controller_mutation_rate`. The broker mutes the connection for the
    /// throttle time, also after a success, so later requests use another.
    pub(crate) fn note_throttle(&mut self, error: ErrorCode, throttle_ms: i32) {
        if let Some(muted) = self.selected.take_if(|_| throttle_ms > 0) {
            self.discard(&muted.connection.client);
        }
        if error == ErrorCode::THROTTLING_QUOTA_EXCEEDED {
            self.failures.throttle = Duration::from_millis(throttle_ms.try_into().unwrap_or(0));
        }
    }

    /// The cause of the error that the last [`ClusterClient::with_retries`] has returned; `None` if that has succeeded.
    pub fn failure_cause(&self) -> Option<FailureCause> {
        self.failures.cause
    }

    /// Returns whether an operation that has failed may nevertheless have changed the cluster. It errs towards true.
    pub fn is_outcome_unknown(&self) -> bool {
        let Failures { cause, may_have_sent_change, unknown_before, .. } = self.failures;
        may_have_sent_change
            && (cause == Some(FailureCause::Unavailable) || self.unknown_outcomes > unknown_before)
    }

    /// Begins an operation, whose failure the two other functions describe.
    pub fn forget_failures(&mut self) {
        self.failures = Failures { unknown_before: self.unknown_outcomes, ..Failures::default() };
    }
}

/// The part of a [`ClusterClient::with_retries`] that does not depend on the caller, and is compiled once.
struct Retry {
    begun: Moment,
    rebalance_wait_before: Duration,
    unresponsive_attempts: usize,
}

impl Retry {
    fn begin(client: &ClusterClient) -> Self {
        Self {
            begun: client.runtime.clock.now(),
            rebalance_wait_before: client.rebalance_wait,
            unresponsive_attempts: 0,
        }
    }

    /// Returns the pause before the next attempt, or the final message.
    fn back_off<'a>(
        &mut self,
        client: &'a mut ClusterClient,
        error: AttemptError,
    ) -> Result<BoxFuture<'a, ()>, Error> {
        let error = Error::from(error);
        client.failures.cause = Some(error.kind);
        self.unresponsive_attempts += usize::from(!client.unresponsive_brokers().is_empty());
        let deadline = self
            .begun
            .plus(client.timeout)
            .plus(client.rebalance_wait.saturating_sub(self.rebalance_wait_before));
        let throttle = std::mem::take(&mut client.failures.throttle);
        match error.kind {
            FailureCause::Denied => {
                let remedy = client.denial_remedy.as_deref().unwrap_or("'quorate acl why' names the rule");
                Err(error.map(|problem| format!("{problem}; {remedy}")))
            }
            FailureCause::Unavailable
                if client.runtime.clock.now().plus(throttle) < deadline
                    && self.unresponsive_attempts < UNRESPONSIVE_ATTEMPTS_MAX =>
            {
                client.selected = None;
                client.failed_attempts += 1;
                Ok(Box::pin(client.runtime.clock.sleep(RETRY_BACKOFF.max(throttle))))
            }
            _ if !throttle.is_zero() => Err(error
                .map(|problem| format!("{problem}: retry in {}, or raise --timeout", duration(throttle)))),
            _ => Err(error),
        }
    }
}

/// Classifies the responses to a change that is sent until it succeeds. The change of an attempt without a final
/// response may have been committed. The next attempt is then rejected with `already_done`, which counts as success.
pub(crate) struct Change {
    subject: String,
    already_done: ErrorCode,
    /// [`ClusterClient::unknown_outcomes`] before the first attempt.
    unknown_before: usize,
}

impl Change {
    pub(crate) fn new(cluster: &ClusterClient, subject: String, already_done: ErrorCode) -> Self {
        Self { subject, already_done, unknown_before: cluster.unknown_outcomes }
    }

    /// Returns whether `code` rejects a change that an earlier attempt has made.
    pub(crate) fn was_applied(&self, cluster: &ClusterClient, code: ErrorCode) -> bool {
        code == self.already_done && cluster.unknown_outcomes > self.unknown_before
    }

    /// Sends the change until it succeeds. `result` returns the error code and the message of a response.
    pub(crate) async fn send<R: RequestBody>(
        &self,
        cluster: &mut ClusterClient,
        request: &R,
        result: fn(R::Response) -> (i16, Option<StrBytes>),
    ) -> Result<(), Error> {
        let changed = cluster.with_retries(async |cluster| {
            let (code, message) = result(cluster.send_to_controller(request).await?);
            match ErrorCode(code) {
                ErrorCode::NONE => Ok(()),
                code if self.was_applied(cluster, code) => Ok(()),
                code => Err(cluster.change_failed(code, &self.subject, message.as_deref())),
            }
        });
        changed.await
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Runtime;

    use super::*;

    #[tokio::test]
    async fn the_cause_is_that_of_the_last_retry() {
        let mut cluster = ClusterClient::new("", Duration::ZERO, Runtime::real());
        let errors = [
            (AttemptError::Denied as fn(String) -> AttemptError, FailureCause::Denied),
            (AttemptError::Fatal, FailureCause::Rejected),
            (AttemptError::Retriable, FailureCause::Unavailable),
        ];
        for (error, cause) in errors {
            assert!(cluster.retry::<()>(async |_| Err(error(String::new()))).await.is_err());
            assert_eq!((cluster.failure_cause(), cluster.is_outcome_unknown()), (Some(cause), false));
        }
        cluster.failures.may_have_sent_change = true;
        assert!(cluster.is_outcome_unknown());
        cluster.with_retries(async |_| Ok(())).await.unwrap();
        assert_eq!((cluster.failure_cause(), cluster.is_outcome_unknown()), (None, false));
    }
}
