//! The open connections of a command, and the checks of a new one.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesOrdered};
use quorate_consensus::runtime::Runtime;
use quorate_metadata::security::Operation;
use quorate_protocol::client::{Client, ClientError};

use super::{
    connection::{BrokerConnection, CLIENT_ID, is_allowed},
    describe_quorum,
    error::AttemptError,
    metadata::topics_request,
    rejection::Rejection,
};
use crate::config::ClientConfig;

/// Shorter than the timeout of a request, as there may be more brokers to try.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// For asking a broker why it has not responded.
const REASON_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    #[error(transparent)]
    Connect(#[from] ClientError),
    /// The broker has accepted the connection, but has not confirmed the cluster id.
    #[error("{0}")]
    Unverified(String),
    #[error("{0}")]
    Rejected(Rejection),
}

pub(crate) struct Pool {
    runtime: Runtime,
    pub(crate) config: ClientConfig,
    /// The timeout of the command.
    timeout: Duration,
    /// The command needs permissions on the cluster, so it sends optional requests without checking them first.
    pub(crate) is_administrator: bool,
    pub(super) connections: BTreeMap<String, BrokerConnection>,
    /// The cluster id in the last response to Metadata.
    pub(super) cluster_id: Option<String>,
}

#[derive(Clone)]
pub(super) struct SelectedBroker {
    pub(super) connection: BrokerConnection,
    /// The reason why this broker does not know the active controller. Set only if no other broker knows it either.
    pub(super) problem: Option<String>,
    /// False if it has accepted the connection and sent no response.
    pub(super) responds: bool,
    /// The controller has not responded within the probe timeout.
    pub(super) is_controller_late: bool,
}

impl SelectedBroker {
    /// Returns whether no other broker is a better choice. All would wait for the same late controller.
    pub(super) fn ends_search(&self) -> bool {
        self.problem.is_none() || self.is_controller_late
    }

    /// Returns the connection if the broker knows the active controller.
    pub(super) fn with_controller(self) -> Result<Client, AttemptError> {
        self.problem.map_or(Ok(self.connection.client), |problem| Err(AttemptError::no_controller(&problem)))
    }
}

impl Pool {
    pub(super) fn new(runtime: Runtime, config: ClientConfig, timeout: Duration) -> Self {
        Self {
            runtime,
            config,
            timeout,
            is_administrator: false,
            connections: BTreeMap::new(),
            cluster_id: None,
        }
    }

    /// Connects to a broker of this cluster at `host:port`, or returns the open connection. Its versions are negotiated.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub(crate) fn connect<'a>(
        &'a mut self,
        endpoint: &'a str,
    ) -> BoxFuture<'a, Result<Client, AttemptError>> {
        Box::pin(async move {
            let connection = self.open(endpoint).await.map_err(|error| match error {
                OpenError::Rejected(_) => AttemptError::Fatal(error.to_string()),
                _ => AttemptError::Retriable(error.to_string()),
            })?;
            connection.client.negotiate(CONNECT_TIMEOUT).await.map_err(AttemptError::retriable)?;
            self.connections.insert(endpoint.to_owned(), connection.clone());
            Ok(connection.client)
        })
    }

    /// Opens a connection that no other request uses.
    pub(crate) async fn dial(
        &self,
        endpoint: &str,
        timeout: Duration,
    ) -> Result<BrokerConnection, ClientError> {
        let client_id = self.config.client_id.unwrap_or(CLIENT_ID);
        let opened = BrokerConnection::open(&self.runtime, &self.config.dialer, endpoint, client_id, timeout);
        opened.await.inspect_err(|error| self.config.record_failed_connection(error))
    }

    /// See [`Rejection::of`].
    pub(crate) async fn rejection(&self, error: &ClientError) -> Option<Rejection> {
        Rejection::of(&self.runtime, &self.config.dialer, error).await
    }

    /// Returns whether to send an optional request that needs `operation` on the cluster.
    pub(crate) async fn may_try(&self, client: &Client, operation: Operation) -> Result<bool, ClientError> {
        Ok(self.is_administrator
            || !self.config.is_secured()
            || is_allowed(client, operation, CONNECT_TIMEOUT).await?)
    }

    /// Checks the cluster id of a new connection, as an advertised address such as `localhost` may lead to another cluster.
    pub(super) async fn open(&self, endpoint: &str) -> Result<BrokerConnection, OpenError> {
        if let Some(open) = self.connections.get(endpoint).filter(|open| open.is_usable(&self.runtime)) {
            return Ok(open.clone());
        }
        let connect = || self.dial(endpoint, CONNECT_TIMEOUT);
        // Limits the lookup of the host name.
        let connected = self.runtime.clock.timeout(self.timeout.max(CONNECT_TIMEOUT), connect()).await;
        let connection = match connected.map_err(|_| ClientError::Timeout(endpoint.to_owned()))? {
            Ok(connection) if self.cluster_id.is_none() => return Ok(connection),
            Ok(connection) => connection,
            Err(error) => return Err(self.rejection(&error).await.map_or(error.into(), OpenError::Rejected)),
        };
        let problem = match connection.client.call(&topics_request(Some(Vec::new())), CONNECT_TIMEOUT).await {
            Ok(response) if response.cluster_id.as_deref() == self.cluster_id.as_deref() => {
                return Ok(connection);
            }
            Ok(_) => format!(
                "a broker of another cluster responds at {endpoint}: the cluster was created again, or advertised.listeners \
                 or --bootstrap-server is wrong"
            ),
            // A new broker holds back Metadata, and with it all later responses on that connection.
            Err(error) => {
                let reason =
                    async { describe_quorum::missing_controller(&connect().await.ok()?.client).await.ok()? };
                match self.runtime.clock.timeout(REASON_TIMEOUT, reason).await {
                    Ok(Some(reason)) => format!("{error}; {reason}"),
                    _ => error.to_string(),
                }
            }
        };
        Err(OpenError::Unverified(problem))
    }

    /// Checks whether a broker knows the active controller. `limit` applies to the response of that controller.
    pub(super) async fn probe(
        &self,
        endpoint: &str,
        limit: Option<Duration>,
    ) -> Result<SelectedBroker, OpenError> {
        let connection = self.open(endpoint).await?;
        let describe = || describe_quorum::missing_controller(&connection.client);
        let described = match (self.may_try(&connection.client, Operation::Describe).await, limit) {
            (Ok(true), None) => describe().await,
            (Ok(true), Some(limit)) => match self.runtime.clock.timeout(limit, describe()).await {
                Ok(described) => described,
                Err(_) => return self.with_late_controller(endpoint, limit).await,
            },
            (skipped, _) => skipped.map(|_| None),
        };
        let (problem, responds) = match described {
            Ok(problem) => (problem, true),
            Err(error) => match self.rejection(&error).await {
                Some(rejection) => return Err(OpenError::Rejected(rejection)),
                None => (Some(error.to_string()), false),
            },
        };
        Ok(SelectedBroker { connection, problem, responds, is_controller_late: false })
    }

    /// The forwarded request blocks the later ones on its connection, so this opens another.
    async fn with_late_controller(
        &self,
        endpoint: &str,
        limit: Duration,
    ) -> Result<SelectedBroker, OpenError> {
        let connection = self.dial(endpoint, CONNECT_TIMEOUT).await?;
        connection.client.negotiate(CONNECT_TIMEOUT).await?;
        let problem = Some(format!("the controller has not responded within {} ms", limit.as_millis()));
        Ok(SelectedBroker { connection, problem, responds: true, is_controller_late: true })
    }
}

/// Returns the first broker that knows the active controller, or else the first that responds or accepts a connection.
pub(super) async fn best_of(
    probes: Vec<impl Future<Output = Result<SelectedBroker, OpenError>>>,
) -> Result<SelectedBroker, AttemptError> {
    // The first one usually suffices. The others are probed concurrently, as each one that hangs takes seconds.
    let mut probes = probes.into_iter();
    let first: FuturesOrdered<_> = probes.next().into_iter().collect();
    let mut results = first.chain(probes.collect::<FuturesOrdered<_>>());
    let (mut problems, mut without_controller) = (Vec::new(), Vec::new());
    while let Some(result) = results.next().await {
        match result {
            Ok(broker) if broker.ends_search() => return Ok(broker),
            Ok(broker) => without_controller.push(broker),
            Err(problem) => problems.push(problem),
        }
    }
    without_controller.into_iter().min_by_key(|broker| !broker.responds).ok_or_else(|| {
        if let Some(rejected) = problems.iter().find(|problem| matches!(problem, OpenError::Rejected(_))) {
            return AttemptError::Fatal(rejected.to_string());
        }
        let text = problems.iter().map(OpenError::to_string).collect::<Vec<_>>().join("; ");
        if problems.iter().any(|problem| matches!(problem, OpenError::Unverified(_))) {
            return AttemptError::Retriable(text);
        }
        AttemptError::Retriable(format!(
            "cannot connect to any broker: {text}; start the cluster, or set its addresses with --bootstrap-server"
        ))
    })
}
