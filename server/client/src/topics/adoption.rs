//! Adopts topics whose logs have survived a loss of metadata.

use std::time::Duration;

use quorate_metadata::version::MetadataVersion;
use quorate_protocol::{
    errors::ErrorCode,
    lost_topics::{AdoptTopicsRequest, AdoptTopicsResponse},
};

use crate::cluster::{AttemptError, ClusterClient};

/// The brokers list their logs, and each topic takes an entry of the metadata log.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(120);

/// Sends the request. A repetition finds only the topics that are still lost.
pub(crate) async fn adopt(
    cluster: &mut ClusterClient,
    request: &AdoptTopicsRequest,
) -> Result<AdoptTopicsResponse, AttemptError> {
    let response = cluster.send_own(request, MetadataVersion::Adoptions, ADOPTION_TIMEOUT).await?;
    match (response.error, &response.message) {
        (ErrorCode::BROKER_NOT_AVAILABLE, Some(message)) => Err(AttemptError::Retriable(message.clone())),
        (error, message) => AttemptError::check(error, "the adoption", message.as_deref()),
    }?;
    Ok(response)
}
