//! Connects to the source of a mirror with the operator's login.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::runtime::Runtime;
use quorate_protocol::{client::Client, errors::ErrorCode};

pub use crate::released::{failed, source::*};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, topics_request},
    config::ClientConfig,
};

/// For commands that do not need the operator's access: an unreachable source must not delay their result.
pub(super) const BRIEF_TIMEOUT: Duration = Duration::from_secs(2);

/// All topics of the source that the operator may describe.
pub(super) type Listing = BTreeMap<String, Result<TopicDescription, ErrorCode>>;

/// The operator's way to a source. The default is PLAINTEXT to the addresses that the nodes use.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct SourceAccess {
    /// Its `bootstrap.servers` replace those of the nodes.
    pub config: ClientConfig,
    /// For a source on another network than the cluster.
    pub runtime: Option<Runtime>,
}

/// Returns a client of the source, with the timeout of `cluster`. `bootstrap_servers` are those that the nodes report.
///
/// # Errors
/// The source does not respond, or has another id than `cluster_id`.
pub async fn try_open(
    cluster: &ClusterClient,
    access: &SourceAccess,
    bootstrap_servers: &[String],
    cluster_id: &str,
) -> Result<ClusterClient, Error> {
    let servers = access.config.bootstrap_servers().unwrap_or_else(|| bootstrap_servers.join(","));
    if servers.is_empty() {
        return Err(
            "no node can read the address of the source: add --source-config with bootstrap.servers".into()
        );
    }
    let runtime = access.runtime.clone().unwrap_or_else(|| cluster.runtime.clone());
    let mut source =
        ClusterClient::new(&servers, cluster.timeout, runtime).with_config(access.config.clone());
    source.denial_remedy =
        Some("add --source-config with the login of an administrator of the source".to_owned());
    source.pool.is_administrator = true;
    let identified = with_retries(&mut source, async |source| {
        // Later connections are checked against the id of the first response.
        source.identify_cluster().await?;
        let found = source.send(&topics_request(Some(Vec::new()))).await?.cluster_id.unwrap_or_default();
        if found.as_str() == cluster_id {
            return Ok(());
        }
        Err(AttemptError::Fatal(format!(
            "{servers} is cluster '{found}', but the mirror follows '{cluster_id}': set bootstrap.servers in --source-config"
        )))
    });
    identified.await?;
    Ok(source)
}

pub(super) async fn list_topics(source: &mut ClusterClient) -> Result<Listing, Error> {
    let listed = with_retries(source, async |source| source.metadata(&topics_request(None)).await);
    Ok(listed.await?.into_iter().collect())
}

/// Connects to one broker, for a question that all brokers answer alike.
pub(super) async fn any_broker(source: &mut ClusterClient) -> Result<Client, AttemptError> {
    let node = source.brokers().await?.pop().unwrap_or_default();
    source.broker(node).await
}

/// As [`ClusterClient::with_retries`], with an error that is [`attributed`] to the source.
pub(super) async fn with_retries<T>(
    source: &mut ClusterClient,
    attempt: impl AsyncFnMut(&mut ClusterClient) -> Result<T, AttemptError>,
) -> Result<T, Error> {
    Box::pin(source.with_retries(attempt)).await.map_err(attributed)
}

/// Attributes the error of a request to the source, and replaces the flags that its remedy names.
pub(crate) fn attributed(error: Error) -> Error {
    error.map(|problem| {
        let problem = problem
            .replace("--command-config", "--source-config")
            .replace("--bootstrap-server", "bootstrap.servers in --source-config");
        format!("the source: {problem}")
    })
}
