//! Sends requests to all brokers that are not fenced.

use std::time::Duration;

use quorate_protocol::bodies::{DescribeClusterRequest, RequestBody};

use crate::cluster::{
    AttemptError, ClusterClient,
    describe_status::{describe_cluster, send_to_each},
};

/// Returns the responses with their brokers, and whether all brokers have responded. One that has not gets no further request.
/// `check` fails for a response with an error.
pub(super) async fn send_to_all<R: RequestBody>(
    cluster: &mut ClusterClient,
    requests: &[R],
    wait: Duration,
    check: fn(&R::Response) -> Result<(), AttemptError>,
) -> Result<(Vec<(i32, R::Response)>, bool), AttemptError> {
    let unfenced = describe_cluster(cluster, &DescribeClusterRequest::default()).await?.brokers;
    let (mut brokers, mut received) = (Vec::from_iter(&unfenced), Vec::new());
    for request in requests {
        let responses = send_to_each(cluster, &brokers, request, wait).await;
        brokers.retain(|broker| responses.get(&broker.broker_id.0).is_some_and(Result::is_ok));
        for (node, response) in responses {
            let Ok(response) = response else { continue };
            check(&response)?;
            received.push((node, response));
        }
    }
    Ok((received, brokers.len() == unfenced.len()))
}
