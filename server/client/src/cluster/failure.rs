//! The cause of a failure, for callers that act on it.

use super::client::ClusterClient;

/// The kind of an [`crate::Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureCause {
    /// The client lacks a permission.
    Denied,
    /// A broker, a leader or the active controller was not available until the timeout.
    Unavailable,
    /// A repetition would fail in the same way.
    Rejected,
    /// The logs of two clusters differ, so that records cannot be copied to the same offsets.
    Diverged,
    /// The standard output takes nothing more.
    OutputClosed,
}

/// The course of the requests since [`ClusterClient::forget_failures`].
#[derive(Default)]
pub(super) struct Failures {
    pub(super) cause: Option<FailureCause>,
    /// The controller, a leader or a coordinator was within reach of a request.
    pub(super) may_have_sent_change: bool,
    /// [`ClusterClient::unknown_outcomes`] at the beginning.
    unknown_before: usize,
}

impl ClusterClient {
    /// The cause of the error that the last [`ClusterClient::with_retries`] has returned; `None` if that has succeeded.
    pub fn failure_cause(&self) -> Option<FailureCause> {
        self.failures.cause
    }

    /// Returns whether an operation that has failed may nevertheless have changed the cluster. It errs towards true.
    pub fn is_outcome_unknown(&self) -> bool {
        let Failures { cause, may_have_sent_change, unknown_before } = self.failures;
        may_have_sent_change
            && (cause == Some(FailureCause::Unavailable) || self.unknown_outcomes > unknown_before)
    }

    /// Begins an operation, whose failure the two other functions describe.
    pub fn forget_failures(&mut self) {
        self.failures = Failures { unknown_before: self.unknown_outcomes, ..Failures::default() };
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_consensus::runtime::Runtime;

    use super::*;
    use crate::AttemptError;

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
