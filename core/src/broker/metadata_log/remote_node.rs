//! Requests the report and the image of another node, which need not have a controller.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    client::{Client, ClientError},
    errors::ErrorCode,
    generations::{DescribeGenerationRequest, FetchImageRequest},
    lost_topics::ListLogsRequest,
    primitives::Malformed,
};
use thiserror::Error;

use crate::{
    ids::NodeId,
    metadata::{
        Image,
        lost_topics::StoredLog,
        report::{Description, NodeReport},
        snapshot::{self, DecodeError},
        version::{FEATURE, MetadataVersion},
    },
    runtime::{NodeListener, Runtime, TaskScope},
};

const CLIENT_ID: &str = "quorate-generations";

/// A connection to the controller listener or the inter-broker listener of a node. Clones share it.
#[derive(Clone)]
pub struct RemoteNode {
    client: Client,
    tasks: TaskScope,
}

/// A request to another node has failed.
#[derive(Debug, Error)]
pub enum RemoteError {
    /// The node has none of these APIs.
    #[error("the node runs an earlier release: upgrade it")]
    EarlierRelease,
    /// There is no valid response.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The response has an error.
    #[error("{message} ({error})")]
    Rejected {
        /// BROKER_NOT_AVAILABLE while the node reads its disk, or for the image of a node without one.
        error: ErrorCode,
        /// The cause, for the operator.
        message: String,
    },
    /// The image is damaged, or of a later release.
    #[error(transparent)]
    Image(#[from] DecodeError),
}

impl RemoteNode {
    /// Connects with this node's credentials, and checks the release: an earlier one would log each request as an error.
    /// `timeout` applies to each of the two steps.
    ///
    /// # Errors
    /// [`RemoteError::Client`], [`RemoteError::EarlierRelease`].
    pub async fn connect(
        runtime: &Runtime,
        listener: NodeListener,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<Self, RemoteError> {
        let client = Client::connect_node(runtime, listener, endpoint, CLIENT_ID, timeout).await?;
        let node = Self { client, tasks: runtime.tasks.clone() };
        node.require(MetadataVersion::Generations, timeout).await?;
        Ok(node)
    }

    /// Checks that the node supports a metadata version.
    pub(super) async fn require(
        &self,
        version: MetadataVersion,
        timeout: Duration,
    ) -> Result<(), RemoteError> {
        let is_supported = self.client.supported_level(FEATURE, timeout).await? >= version.level();
        if is_supported { Ok(()) } else { Err(RemoteError::EarlierRelease) }
    }

    /// Requests the node's report. The caller checks its cluster id.
    ///
    /// # Errors
    /// [`RemoteError::Client`], [`RemoteError::Rejected`].
    pub async fn report(&self, timeout: Duration) -> Result<NodeReport, RemoteError> {
        Ok(self.description(timeout).await?.report)
    }

    /// Requests the node's partition directories and strays.
    ///
    /// # Errors
    /// [`RemoteError::Client`], [`RemoteError::Rejected`], [`RemoteError::EarlierRelease`].
    pub async fn logs(&self, timeout: Duration) -> Result<Vec<StoredLog>, RemoteError> {
        Ok(self.logs_of(Vec::new(), timeout).await?.1)
    }

    /// As [`RemoteNode::logs`], for the named topics, and with the id of the node.
    pub(crate) async fn logs_of(
        &self,
        topics: Vec<String>,
        timeout: Duration,
    ) -> Result<(NodeId, Vec<StoredLog>), RemoteError> {
        self.require(MetadataVersion::Adoptions, timeout).await?;
        let mut request = ListLogsRequest::default();
        request.topics = topics;
        let response = self.client.call(&request, timeout).await?;
        check(response.error, response.message)?;
        Ok((
            response.node,
            StoredLog::decode_all(&response.logs).ok_or(ClientError::Malformed(Malformed::Value))?,
        ))
    }

    pub(super) async fn description(&self, timeout: Duration) -> Result<Description, RemoteError> {
        let response = self.client.call(&DescribeGenerationRequest {}, timeout).await?;
        check(response.error, response.message)?;
        Ok(Description::from_bytes(&response.report).ok_or(ClientError::Malformed(Malformed::Value))?)
    }

    /// Requests the image that the node's report describes. The caller checks its cluster id and its position.
    ///
    /// # Errors
    /// [`RemoteError::Client`], [`RemoteError::Rejected`], [`RemoteError::Image`].
    pub async fn image(&self, timeout: Duration) -> Result<Arc<Image>, RemoteError> {
        let response = self.client.call(&FetchImageRequest {}, timeout).await?;
        check(response.error, response.message)?;
        let decoded = self.tasks.run_blocking(move || snapshot::decode(&response.image)).await;
        Ok(Arc::new(decoded.ok_or_else(|| ClientError::Closed(self.client.endpoint().to_owned()))??))
    }
}

fn check(error: ErrorCode, message: Option<String>) -> Result<(), RemoteError> {
    if error.is_none() {
        Ok(())
    } else {
        Err(RemoteError::Rejected { error, message: message.unwrap_or_default() })
    }
}
