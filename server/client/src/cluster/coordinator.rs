//! Finds the coordinator of a group or of a transactional id.

use std::fmt;

use quorate_metadata::internal_topics::TRANSACTION_STATE;
use quorate_protocol::{
    bodies::{RequestBody, text},
    client::Client,
    errors::ErrorCode,
};

use super::{
    client::{ClusterClient, REQUEST_TIMEOUT, endpoint},
    error::{AttemptError, no_coordinator},
};

pub(crate) struct Coordinator {
    pub(crate) node: i32,
    pub(crate) client: Client,
}

/// Displayed as the subject of an error.
#[derive(Clone, Copy)]
pub(crate) enum CoordinatorKey<'a> {
    Group(&'a str),
    Transaction(&'a str),
}

impl fmt::Display for CoordinatorKey<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(formatter, "group '{group}'"),
            Self::Transaction(id) => write!(formatter, "transactional id '{id}'"),
        }
    }
}

impl CoordinatorKey<'_> {
    /// Looks up the coordinator and connects to it.
    pub(crate) async fn find(self, cluster: &mut ClusterClient) -> Result<Coordinator, AttemptError> {
        cluster.identify_cluster().await?;
        let (key_type, key) = match self {
            Self::Group(group) => (0, group),
            Self::Transaction(id) => (1, id),
        };
        let found = cluster.find_coordinators(key_type, vec![text(key)]).await?.into_iter().next();
        let found = found.ok_or_else(|| AttemptError::Fatal(format!("{self}: missing in the response")))?;
        self.check(ErrorCode(found.error_code), found.error_message.as_deref())?;
        let client = cluster.connect(found.node_id.0, &endpoint(&found.host, found.port)).await?;
        Ok(Coordinator { node: found.node_id.0, client })
    }

    /// Sends a request to the coordinator. Errors in the response are up to the caller.
    pub(crate) async fn call<R: RequestBody>(
        self,
        cluster: &mut ClusterClient,
        request: &R,
    ) -> Result<R::Response, AttemptError> {
        let Coordinator { node, client } = self.find(cluster).await?;
        cluster.call(node, &client, client.call(request, REQUEST_TIMEOUT)).await
    }

    /// As [`AttemptError::check`].
    pub(crate) fn check(self, code: ErrorCode, message: Option<&str>) -> Result<(), AttemptError> {
        let subject = self.to_string();
        match (self, code) {
            (Self::Transaction(_), ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR) => {
                let reason = message.filter(|message| !message.is_empty() && Some(*message) != code.name());
                Err(AttemptError::Retriable(match reason {
                    Some(reason) => format!("{subject}: {reason}"),
                    None => format!("{} ({code})", no_coordinator(&subject, TRANSACTION_STATE)),
                }))
            }
            _ => AttemptError::check(code, &subject, message),
        }
    }
}
