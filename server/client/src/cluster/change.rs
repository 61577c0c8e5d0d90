//! Retries of requests that fail if they are applied twice.

use quorate_protocol::{
    bodies::{RequestBody, StrBytes},
    errors::ErrorCode,
};

use super::client::ClusterClient;
use crate::Error;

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
