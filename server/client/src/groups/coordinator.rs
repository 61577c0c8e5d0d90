//! Requests to the coordinator of a group.

use std::time::Duration;

use quorate_protocol::{bodies::RequestBody, errors::ErrorCode};

use crate::cluster::{AttemptError, CONNECT_TIMEOUT, ClusterClient, Coordinator, CoordinatorKey};

/// The interval at which a waiting request checks that the coordinator is still the same.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// Looks up the coordinator of a group and connects to it.
///
/// # Errors
/// [`AttemptError`].
pub(crate) async fn coordinator(
    cluster: &mut ClusterClient,
    group: &str,
) -> Result<Coordinator, AttemptError> {
    CoordinatorKey::Group(group).find(cluster).await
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
    CoordinatorKey::Group(group).call(cluster, request).await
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

/// As [`AttemptError::new`], for an error about a group.
pub(crate) fn group_error(error: ErrorCode, group: &str) -> AttemptError {
    AttemptError::new(error, &CoordinatorKey::Group(group).to_string(), None)
}
