//! DescribeMirrors, CheckMirror and AlterMirror.

use std::time::Duration;

use futures_util::future::join_all;
use prost::Message;
use quorate_consensus::runtime::Clock;
use quorate_metadata::{
    mirror::{
        MirrorSpec,
        action::{MirrorAction, MirrorRequest},
        report::{CheckReport, MirrorsReport},
    },
    version::{FEATURE, MetadataVersion},
};
use quorate_protocol::{
    client::{Client, ClientError},
    errors::ErrorCode,
    mirror::{AlterMirrorRequest, CheckMirrorRequest, DescribeMirrorsRequest},
};

use crate::{
    Error,
    cluster::{AttemptError, CONNECT_TIMEOUT, ClusterClient, is_denial},
};

/// For a request that waits for the source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Brokers apply a change within milliseconds of its response, so a short wait avoids a failed attempt.
const IMAGE_POLL_INTERVAL: Duration = Duration::from_millis(10);
const IMAGE_POLLS_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Reports {
    pub(super) reports: Vec<MirrorsReport>,
    /// The brokers without a report, with the reason.
    pub(super) absent: Vec<(i32, String)>,
}

/// Changes a mirror, and returns an index of the metadata log that has the change.
///
/// # Errors
/// The message for the user. After a timeout, the change may have been made.
pub async fn try_alter(cluster: &mut ClusterClient, name: &str, action: MirrorAction) -> Result<u64, Error> {
    let mut request = AlterMirrorRequest::default();
    request.request = MirrorRequest::new(name, action).encode_to_vec().into();
    let altered = cluster.with_retries(async |cluster| {
        let response = cluster.send_own(&request, MetadataVersion::Mirrors, SOURCE_TIMEOUT).await?;
        check(response.error, name, response.message)?;
        Ok(response.index)
    });
    altered.await
}

/// Requests the reports of all brokers on `mirror`, or on all if that is empty. Fails if none has one. A report of an image before
/// `index_min` counts as none.
pub(super) async fn describe(
    cluster: &mut ClusterClient,
    mirror: &str,
    imports_offsets: bool,
    index_min: u64,
) -> Result<Reports, AttemptError> {
    let mut request = DescribeMirrorsRequest::default();
    (request.mirror, request.imports_offsets) = (mirror.to_owned(), imports_offsets);
    let (mut clients, mut absent, mut reports) = (Vec::new(), Vec::new(), Vec::new());
    for node in cluster.brokers().await? {
        match cluster.broker(node).await {
            Ok(client) => clients.push((node, client)),
            Err(error) => absent.push((node, retriable(error)?)),
        }
    }
    let (clock, mut calls) = (cluster.runtime.clock.clone(), Vec::new());
    for (node, client) in &clients {
        calls.push(cluster.watchdog(*node).run(describe_at(client, &request, index_min, &clock)));
    }
    for ((node, _), result) in clients.iter().zip(join_all(calls).await) {
        match result {
            Ok(report) => reports.push(report),
            Err(error) => absent.push((*node, retriable(error)?)),
        }
    }
    if reports.is_empty() {
        let reason = absent.pop().map(|(_, reason)| reason);
        return Err(AttemptError::Retriable(reason.unwrap_or_else(|| "no broker is running".to_owned())));
    }
    Ok(Reports { reports, absent })
}

/// Lets every broker connect to the source. With `includes_topics`, the first one also examines the topics.
pub(super) async fn check_source(
    cluster: &mut ClusterClient,
    spec: &MirrorSpec,
    includes_topics: bool,
) -> Result<Vec<CheckReport>, AttemptError> {
    let mut calls = Vec::new();
    for node in cluster.brokers().await? {
        let mut request = CheckMirrorRequest::default();
        (request.spec, request.includes_topics) =
            (spec.encode_to_vec().into(), includes_topics && calls.is_empty());
        let client = cluster.broker(node).await?;
        calls.push(async move {
            check_release(&client).await?;
            let response = client.call(&request, SOURCE_TIMEOUT).await.map_err(failed)?;
            check(response.error, &spec.name, response.message)?;
            CheckReport::decode(response.report).map_err(invalid)
        });
    }
    if calls.is_empty() {
        return Err(AttemptError::Retriable("no broker is running".to_owned()));
    }
    join_all(calls).await.into_iter().collect()
}

async fn describe_at(
    client: &Client,
    request: &DescribeMirrorsRequest,
    index_min: u64,
    clock: &Clock,
) -> Result<MirrorsReport, AttemptError> {
    check_release(client).await?;
    let timeout = if request.imports_offsets { SOURCE_TIMEOUT } else { CONNECT_TIMEOUT };
    for _ in 0..IMAGE_POLLS_MAX {
        let response = client.call(request, timeout).await.map_err(failed)?;
        check(response.error, &request.mirror, response.message)?;
        let report = MirrorsReport::decode(response.report).map_err(invalid)?;
        if report.index >= index_min {
            return Ok(report);
        }
        clock.sleep(IMAGE_POLL_INTERVAL).await;
    }
    Err(AttemptError::Retriable(format!("{} has not applied the last change", client.endpoint())))
}

/// A broker without the APIs would close the connection, and give no reason.
async fn check_release(client: &Client) -> Result<(), AttemptError> {
    if client.supported_level(FEATURE, CONNECT_TIMEOUT).await.map_err(failed)?
        >= MetadataVersion::Mirrors.level()
    {
        return Ok(());
    }
    Err(AttemptError::Fatal(format!(
        "{} has no mirrors: set --bootstrap-server to the Quorate cluster that gets the copy, and upgrade all its nodes",
        client.endpoint()
    )))
}

/// The message of a broker has the subject and the remedy.
fn check(error: ErrorCode, mirror: &str, message: Option<String>) -> Result<(), AttemptError> {
    match message.filter(|_| !error.is_none() && !is_denial(error)) {
        // Outdated ends stay so.
        Some(message) if error.is_retriable() && error != ErrorCode::FENCED_LEADER_EPOCH => {
            Err(AttemptError::Retriable(message))
        }
        Some(message) if error == ErrorCode::INVALID_UPDATE_VERSION => Err(AttemptError::Retriable(message)),
        Some(message) => Err(AttemptError::Fatal(message)),
        None if mirror.is_empty() => AttemptError::check(error, "the mirrors", None),
        None => AttemptError::check(error, &format!("mirror '{mirror}'"), None),
    }
}

fn retriable(error: AttemptError) -> Result<String, AttemptError> {
    match error {
        AttemptError::Retriable(reason) => Ok(reason),
        error => Err(error),
    }
}

fn failed(error: ClientError) -> AttemptError {
    AttemptError::Retriable(error.to_string())
}

fn invalid(error: prost::DecodeError) -> AttemptError {
    AttemptError::Fatal(format!("invalid report of a broker: {error}"))
}
