//! Requests to the coordinator of a group.

use std::time::Duration;

use quorate_protocol::{
    bodies::{FindCoordinatorRequest, RequestBody, text},
    client::Client,
    errors::ErrorCode,
};

use crate::cluster::{AttemptError, CONNECT_TIMEOUT, ClusterClient, REQUEST_TIMEOUT, endpoint};

/// The interval at which a waiting request checks that the coordinator is still the same.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// The broker that coordinates a group.
pub(crate) struct Coordinator {
    pub(crate) node: i32,
    pub(crate) client: Client,
}

/// Looks up the coordinator of a group and connects to it.
///
/// # Errors
/// [`AttemptError`].
pub(crate) async fn coordinator(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<Coordinator, AttemptError> {
    cluster.identify_cluster().await?;
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)]);
    let response = cluster.send(&request).await?;
    let subject = format!("group '{group}'");
    let found = response.coordinators.into_iter().next();
    let found = found.ok_or_else(|| AttemptError::Fatal(format!("{subject}: missing in the response")))?;
    match ErrorCode(found.error_code) {
        ErrorCode::NONE => {
            let client = cluster.pool.connect(&endpoint(&found.host, found.port)).await?;
            Ok(Coordinator { node: found.node_id.0, client })
        }
        error => Err(AttemptError::new(error, &subject, found.error_message.as_deref())),
    }
}

/// Sends a request to the coordinator of a group.
///
/// # Errors
/// [`AttemptError`]. Errors in the response are up to the caller.
pub(crate) async fn call_coordinator<R: RequestBody>(
    cluster: &mut ClusterClient,
    group: &str,
    request: &R,
) -> Result<R::Response, AttemptError> {
    let client = coordinator(cluster, group).await?.client;
    let response = client.call(request, REQUEST_TIMEOUT).await;
    cluster.check_result(&client, response)
}

/// As [`call_coordinator`], for a request that waits for other members. Gives up if the group gets another coordinator,
/// as one that hangs sends no error.
///
/// # Errors
/// As [`call_coordinator`].
pub(crate) async fn call_coordinator_within<R: RequestBody>(
    cluster: &mut ClusterClient,
    group: &str,
    request: &R,
    timeout: Duration,
) -> Result<R::Response, AttemptError> {
    let Coordinator { node, client } = coordinator(cluster, group).await?;
    // Responses are in order, so the lookups need another connection.
    let connected = cluster.pool.dial(client.endpoint(), CONNECT_TIMEOUT).await;
    let client = cluster.check_result(&client, connected)?.client;
    let begun = cluster.runtime.clock.now();
    let moved = async {
        loop {
            cluster.runtime.clock.sleep(LOOKUP_INTERVAL).await;
            if coordinator(cluster, group).await.is_ok_and(|current| current.node != node) {
                return;
            }
        }
    };
    let result = tokio::select! { biased;
        response = client.call(request, timeout) => cluster.check_result(&client, response),
        () = moved => Err(AttemptError::Retriable(format!("group '{group}': the coordinator has changed"))),
    };
    let waited = cluster.runtime.clock.now().since(begun);
    if waited < timeout {
        cluster.rebalance_wait += waited;
    }
    result
}
