//! Sends DescribeStatus, DescribeHistory and DescribeTiers to brokers, of which some may be down or of an earlier release.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use quorate_protocol::{
    bodies::{
        DescribeClusterRequest, DescribeClusterResponse, RequestBody,
        describe_cluster_response::DescribeClusterBroker,
    },
    client::ClientError,
    errors::ErrorCode,
    status::DescribeStatusResponse,
};

use super::{
    client::{ClusterClient, REQUEST_TIMEOUT, endpoint},
    connection::BrokerConnection,
    error::AttemptError,
    pool::{CONNECT_TIMEOUT, OpenError},
};

/// The reason why a broker has reported nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Absence {
    /// It is fenced, or the client lacks the permission.
    NotRequested,
    EarlierRelease,
    /// It has not responded in time.
    Late,
    Failed(String),
}

pub(crate) type Responses<T = DescribeStatusResponse> = BTreeMap<i32, Result<T, Absence>>;

pub(crate) async fn describe_cluster(
    cluster: &mut ClusterClient,
    request: &DescribeClusterRequest,
) -> Result<DescribeClusterResponse, AttemptError> {
    cluster.identify_cluster().await?;
    let response = cluster.send_describe_cluster(request.clone()).await?;
    AttemptError::check(ErrorCode(response.error_code), "the brokers", response.error_message.as_deref())?;
    Ok(response)
}

/// Returns `None` if the selected broker is of an earlier release.
pub(crate) async fn send_to_any<R: RequestBody>(
    cluster: &mut ClusterClient,
    request: &R,
) -> Result<Option<R::Response>, AttemptError> {
    let connection = cluster.select_broker().await?.connection;
    let response = send(&connection, request).await;
    cluster.check_result(&connection.client, response)
}

/// Returns when all brokers have responded or failed, or `wait` after the first response. With partial results, a
/// broker that has been late or unresponsive gets no request.
pub(crate) async fn send_to_each<R: RequestBody>(
    cluster: &mut ClusterClient,
    brokers: &[&DescribeClusterBroker],
    request: &R,
    wait: Duration,
) -> Responses<R::Response> {
    let (pool, clock) = (&cluster.pool, &cluster.runtime.clock);
    let call = async |broker: &DescribeClusterBroker| {
        let connection = pool.open(&endpoint(&broker.host, broker.port)).await?;
        let response = send(&connection, request).await?;
        Ok((connection, response))
    };
    let is_silent = |node| cluster.silent.late.contains(&node) || cluster.is_unresponsive(node);
    let awaited = Vec::from_iter(brokers.iter().filter(|broker| !is_silent(broker.broker_id.0)));
    let mut calls: FuturesUnordered<_> =
        awaited.into_iter().map(async |broker| (broker.broker_id.0, call(broker).await)).collect();
    let (mut results, mut deadline) =
        (BTreeMap::<_, Result<_, OpenError>>::new(), clock.now().plus(CONNECT_TIMEOUT));
    while let Ok(Some((node, result))) = clock.timeout(deadline.since(clock.now()), calls.next()).await {
        if result.is_ok() {
            deadline = deadline.min(clock.now().plus(wait));
        }
        results.insert(node, result);
    }
    drop(calls);
    let mut responses = Responses::new();
    for broker in brokers {
        let (node, endpoint) = (broker.broker_id.0, endpoint(&broker.host, broker.port));
        // A request without a response would block the later ones on its connection.
        cluster.pool.connections.remove(&endpoint);
        let response = match results.remove(&node) {
            Some(Ok((connection, response))) => {
                cluster.pool.connections.insert(endpoint, connection);
                response.ok_or(Absence::EarlierRelease)
            }
            Some(Err(error)) => Err(Absence::Failed(error.to_string())),
            None => {
                cluster.silent.late.extend(cluster.is_partial().then_some(node));
                Err(Absence::Late)
            }
        };
        responses.insert(node, response);
    }
    responses
}

/// Returns `None` if the broker lacks the API.
async fn send<R: RequestBody>(
    connection: &BrokerConnection,
    request: &R,
) -> Result<Option<R::Response>, ClientError> {
    match connection.client.call(request, REQUEST_TIMEOUT).await {
        Err(error) if error.is_unsupported() => Ok(None),
        response => response.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Runtime;
    use quorate_protocol::{bodies::text, status::DescribeStatusRequest};
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// Responds to one ApiVersions request with no APIs, and returns at the next request.
    async fn serve_as_earlier_release(listener: &TcpListener) {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = vec![0; stream.read_u32().await.unwrap() as usize];
        stream.read_exact(&mut request).await.unwrap();
        stream
            .write_all(&[&[0, 0, 0, 12], &request[4..8], &[0, 0, 1, 0, 0, 0, 0, 0]].concat())
            .await
            .unwrap();
        drop(stream.read_u8().await);
    }

    #[tokio::test]
    async fn an_earlier_release_gets_no_request_and_a_silent_broker_is_left_out() {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (earlier, silent) = (bind().await, bind().await);
        let brokers = [(1, &earlier), (2, &silent)].map(|(node, listener)| {
            let port = listener.local_addr().unwrap().port().into();
            DescribeClusterBroker::default()
                .with_broker_id(node.into())
                .with_host(text("127.0.0.1"))
                .with_port(port)
        });
        let mut cluster = ClusterClient::new("", REQUEST_TIMEOUT, Runtime::real());
        let twice = async {
            for _ in 0..2 {
                let responses = send_to_each(
                    &mut cluster,
                    &brokers.each_ref(),
                    &DescribeStatusRequest::default(),
                    Duration::ZERO,
                )
                .await;
                assert_eq!(responses, [(1, Err(Absence::EarlierRelease)), (2, Err(Absence::Late))].into());
            }
        };
        tokio::select! { biased;
            () = serve_as_earlier_release(&earlier) => panic!("a second request, or a closed connection"),
            () = twice => {}
        }
    }
}
