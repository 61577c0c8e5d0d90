//! Requests that only Quorate serves.

use std::time::Duration;

use quorate_metadata::version::{FEATURE, MetadataVersion};
use quorate_protocol::bodies::RequestBody;

use super::{
    client::{ClusterClient, REQUEST_TIMEOUT},
    error::AttemptError,
};

impl ClusterClient {
    /// As [`ClusterClient::send_to_controller`], for an API that came with the version `since`. A broker without it would
    /// close the connection, and give no reason.
    pub(crate) async fn send_own<R: RequestBody>(
        &mut self,
        request: &R,
        since: MetadataVersion,
        timeout: Duration,
    ) -> Result<R::Response, AttemptError> {
        let client = self.select_broker().await?.with_controller()?;
        let level = client.supported_level(FEATURE, REQUEST_TIMEOUT).await;
        if self.check_result(&client, level)? < since.level() {
            return Err(earlier_release());
        }
        self.failures.may_have_sent_change = true;
        let response = client.call(request, timeout).await;
        self.check_result(&client, response)
    }
}

pub(crate) fn earlier_release() -> AttemptError {
    AttemptError::Fatal(
        "the cluster has nodes of an earlier release, which lack this command: upgrade all nodes".to_owned(),
    )
}
