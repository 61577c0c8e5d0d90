//! Retries of requests that fail if they are applied twice.

use quorate_core::protocol::{bodies::StrBytes, errors::ErrorCode};

use super::cluster_client::{AttemptError, ClusterClient};

/// Classifies the responses to a change that is sent until it succeeds. The change of an attempt without a final
/// response may have been committed. The next attempt is then rejected with `already_done`, which counts as success.
pub(super) struct Change {
    subject: String,
    already_done: ErrorCode,
    /// [`ClusterClient::unknown_outcomes`] before the first attempt.
    unknown_before: usize,
}

impl Change {
    pub(super) fn new(cluster: &ClusterClient, subject: String, already_done: ErrorCode) -> Self {
        Self { subject, already_done, unknown_before: cluster.unknown_outcomes }
    }

    /// Returns whether `code` rejects a change that an earlier attempt has made.
    pub(super) fn was_applied(&self, cluster: &ClusterClient, code: ErrorCode) -> bool {
        code == self.already_done && cluster.unknown_outcomes > self.unknown_before
    }

    pub(super) fn check(
        &self,
        cluster: &mut ClusterClient,
        response: Result<(i16, Option<StrBytes>), AttemptError>,
    ) -> Result<(), AttemptError> {
        let (code, message) = response?;
        match ErrorCode(code) {
            ErrorCode::NONE => Ok(()),
            code if self.was_applied(cluster, code) => Ok(()),
            code => Err(cluster.change_failed(code, &self.subject, message.as_deref())),
        }
    }
}
