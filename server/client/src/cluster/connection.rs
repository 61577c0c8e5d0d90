//! A connection to one broker, after its TLS handshake and its login.

use std::{io, time::Duration};

use quorate_consensus::runtime::{Moment, Runtime};
use quorate_metadata::security::Operation;
use quorate_protocol::{
    bodies::DescribeClusterRequest,
    client::{Client, ClientError},
};
use quorate_tls::Certificate;

use crate::dial::Dialer;

pub(super) const CLIENT_ID: &str = "quorate-cli";

#[derive(Clone)]
pub(crate) struct BrokerConnection {
    pub(crate) client: Client,
    pub(crate) certificate: Option<Certificate>,
    /// Before the end of the SASL session, so that no request has an unknown outcome because of it.
    replace_at: Option<Moment>,
}

impl BrokerConnection {
    /// `timeout` applies to the TCP connection, and twice that to the round trips of TLS and SASL.
    pub(crate) async fn open(
        runtime: &Runtime,
        dialer: &Dialer,
        endpoint: &str,
        client_id: &str,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let elapsed = |_| ClientError::Timeout(endpoint.to_owned());
        let failed = |reason: io::Error| ClientError::Connect { endpoint: endpoint.to_owned(), reason };
        let connection = runtime.connect(endpoint, timeout).await.map_err(elapsed)?.map_err(failed)?;
        // Boxed, so that the state of the handshakes is not a part of every request's future.
        let session = runtime.clock.timeout(2 * timeout, Box::pin(dialer.establish(connection, endpoint)));
        let session = session.await.map_err(elapsed)?.map_err(failed)?;
        let names = (endpoint, client_id);
        Ok(Self {
            client: Client::over(session.connection, &runtime.tasks, runtime.clock.clone(), names)
                .negotiating(),
            certificate: session.certificate,
            replace_at: session.lifetime.map(|lifetime| runtime.clock.now().plus(lifetime / 2)),
        })
    }

    pub(super) fn is_usable(&self, runtime: &Runtime) -> bool {
        !self.client.is_closed() && self.replace_at.is_none_or(|end| runtime.clock.now() < end)
    }
}

/// Returns whether the client may perform an operation on the cluster. An attempt would appear as a denial in the audit log.
/// Without Describe, a broker reports no operation.
pub(crate) async fn is_allowed(
    client: &Client,
    operation: Operation,
    timeout: Duration,
) -> Result<bool, ClientError> {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    Ok(client.call(&request, timeout).await?.cluster_authorized_operations & (1 << operation.code()) != 0)
}
