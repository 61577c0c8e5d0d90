//! Begins, observes, cancels and finalizes a switch of the consensus backend. The active controller performs it, so it
//! continues without this client.

use quorate_metadata::{report::NodeReport, version::MetadataVersion};
use quorate_protocol::{errors::ErrorCode, generations::SwitchBackendRequest};

use crate::cluster::{
    AttemptError, ClusterClient, REQUEST_TIMEOUT,
    describe_quorum::{describe_request, metadata_partition, tagged_report},
    earlier_release,
};

const SUBJECT: &str = "the switch";

/// The state of the metadata log as one node reports it.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub report: NodeReport,
    /// The reason why the node has no active controller. Its report may then be outdated.
    pub missing_controller: Option<String>,
}

/// Requests the report of the active controller, or else that of any broker.
pub async fn observe(cluster: &mut ClusterClient) -> Result<Observation, AttemptError> {
    let quorum = cluster.send(&describe_request()).await?;
    AttemptError::check(ErrorCode(quorum.error_code), SUBJECT, None)?;
    match (tagged_report(&quorum), metadata_partition(&quorum).err()) {
        (Some(report), missing_controller) => Ok(Observation { report, missing_controller }),
        (None, Some(reason)) => Err(AttemptError::no_controller(&reason)),
        (None, None) => Err(earlier_release()),
    }
}

/// Requests the report of the active controller.
pub async fn report(cluster: &mut ClusterClient) -> Result<NodeReport, AttemptError> {
    let Observation { report, missing_controller } = observe(cluster).await?;
    missing_controller.map_or(Ok(report), |reason| Err(AttemptError::no_controller(&reason)))
}

/// Sends a request, and returns the number of the generation that it has applied to.
pub async fn request(
    cluster: &mut ClusterClient,
    request: &SwitchBackendRequest,
) -> Result<u64, AttemptError> {
    let response = cluster.send_own(request, MetadataVersion::Generations, REQUEST_TIMEOUT).await?;
    match (response.error, response.message) {
        (ErrorCode::NONE, _) => Ok(response.generation),
        // These messages are complete, with their remedy.
        (ErrorCode::INVALID_REQUEST, Some(message)) => Err(AttemptError::Fatal(message)),
        (ErrorCode::REQUEST_TIMED_OUT, Some(message)) => Err(AttemptError::Retriable(message)),
        (error, message) => Err(AttemptError::new(error, SUBJECT, message.as_deref())),
    }
}
