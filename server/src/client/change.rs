//! Retries of requests that fail if they are applied twice.

use quorate_core::protocol::{bodies::StrBytes, errors::ErrorCode};

use super::cluster_client::AttemptError;

/// Classifies the responses to a change that is sent until it succeeds. The change of an attempt without a final
/// response may have been committed. The next attempt is then rejected with `already_done`, which counts as success.
pub(super) struct Change {
    subject: String,
    already_done: ErrorCode,
    may_be_committed: bool,
}

impl Change {
    pub(super) fn new(subject: String, already_done: ErrorCode) -> Self {
        Self { subject, already_done, may_be_committed: false }
    }

    pub(super) fn check(
        &mut self,
        response: Result<(i16, Option<StrBytes>), AttemptError>,
    ) -> Result<(), AttemptError> {
        let is_timeout = |code: i16| ErrorCode(code) == ErrorCode::REQUEST_TIMED_OUT;
        let may_be_committed = self.may_be_committed;
        self.may_be_committed |= response.as_ref().map_or(true, |(code, _)| is_timeout(*code));
        let (code, message) = response?;
        match ErrorCode(code) {
            ErrorCode::NONE => Ok(()),
            code if code == self.already_done && may_be_committed => Ok(()),
            code => Err(AttemptError::new(code, &self.subject, message.as_deref())),
        }
    }
}
