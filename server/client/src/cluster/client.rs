//! The connections of a command to a cluster: selects a broker, and sends requests to it or to a named one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::BoxFuture;
use quorate_consensus::runtime::Runtime;
use quorate_metadata::{
    configs::items,
    security::Operation,
    version::{FEATURE, MetadataVersion},
};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, MetadataResponse, RequestBody,
        StrBytes, find_coordinator_response,
    },
    client::{Client, ClientError},
    errors::ErrorCode,
};

use super::{
    error::{AttemptError, earlier_release},
    metadata::{TopicDescription, describe, topics_request},
    pool::{OpenError, Pool, SelectedBroker, best_of},
    retry::Failures,
    watchdog::Silent,
};
use crate::config::ClientConfig;

/// Includes the time that a broker waits for records.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the active controller, below that of the request, so that its response arrives in time.
pub(crate) const CONTROLLER_TIMEOUT_MS: i32 = 8000;

/// The connections to the brokers of one cluster.
pub struct ClusterClient {
    pub(crate) runtime: Runtime,
    pub(crate) pool: Pool,
    /// The end of the message of a denial.
    pub(crate) denial_remedy: Option<String>,
    pub(crate) bootstrap_servers: Vec<String>,
    /// The number of failed attempts. Each attempt starts with the next broker.
    pub(super) failed_attempts: usize,
    pub(crate) timeout: Duration,
    /// The number of requests that may have taken effect: without a response, or with REQUEST_TIMED_OUT.
    pub(crate) unknown_outcomes: usize,
    /// The total time spent waiting for other members of a group, which does not count against `timeout`.
    pub(crate) rebalance_wait: Duration,
    /// The brokers in the last response to Metadata.
    pub(crate) endpoints: BTreeMap<i32, String>,
    /// The topics that this command has requested by name and found.
    pub(super) described_topics: BTreeSet<String>,
    /// The broker for all requests that any broker can answer, until an attempt fails.
    pub(super) selected: Option<SelectedBroker>,
    pub(super) silent: Silent,
    pub(super) failures: Failures,
}

impl ClusterClient {
    /// `bootstrap_servers` is a comma-separated list of `host:port`, and `timeout` limits each [`ClusterClient::with_retries`].
    /// Connections are opened by the first request.
    pub fn new(bootstrap_servers: &str, timeout: Duration, runtime: Runtime) -> Self {
        Self {
            pool: Pool::new(runtime.clone(), ClientConfig::default(), timeout),
            runtime,
            denial_remedy: None,
            bootstrap_servers: items(bootstrap_servers).into_iter().map(str::to_owned).collect(),
            failed_attempts: 0,
            unknown_outcomes: 0,
            rebalance_wait: Duration::ZERO,
            timeout,
            endpoints: BTreeMap::new(),
            described_topics: BTreeSet::new(),
            selected: None,
            silent: Silent::default(),
            failures: Failures::default(),
        }
    }

    /// Connects with the TLS and SASL settings of `config`.
    #[must_use]
    pub fn with_config(self, config: ClientConfig) -> Self {
        Self { pool: Pool::new(self.runtime.clone(), config, self.timeout), selected: None, ..self }
    }

    /// Replaces the limit of each [`ClusterClient::with_retries`], and keeps the connections.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sends a request to a broker that knows the active controller, or to any broker if none does: others may have stale
    /// metadata.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub async fn send<R: RequestBody>(&mut self, request: &R) -> Result<R::Response, AttemptError> {
        let client = self.select_broker().await?.connection.client;
        let result = client.call(request, REQUEST_TIMEOUT).await;
        self.check_result(&client, result)
    }

    /// Sends DescribeCluster. Kafka before 4.0 cannot include fenced brokers.
    pub(crate) async fn send_describe_cluster(
        &mut self,
        mut request: DescribeClusterRequest,
    ) -> Result<DescribeClusterResponse, AttemptError> {
        let client = self.select_broker().await?.connection.client;
        self.check_result(&client, client.negotiate(REQUEST_TIMEOUT).await)?;
        request.include_fenced_brokers &= client.version(ApiKey::DESCRIBE_CLUSTER) >= Some(2);
        self.check_result(&client, client.call(&request, REQUEST_TIMEOUT).await)
    }

    /// See [`Client::find_coordinators`].
    pub(crate) async fn find_coordinators(
        &mut self,
        key_type: i8,
        keys: Vec<StrBytes>,
    ) -> Result<Vec<find_coordinator_response::Coordinator>, AttemptError> {
        let client = self.select_broker().await?.connection.client;
        self.check_result(&client, client.find_coordinators(key_type, keys, REQUEST_TIMEOUT).await)
    }

    /// Sends a request that changes the metadata. Fails without sending it if no broker knows the active controller: a broker
    /// would hold the request until it times out.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub async fn send_to_controller<R: RequestBody>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, AttemptError> {
        if self.is_partial() {
            // A new selection finds a controller that has begun to hang.
            self.selected = None;
        }
        self.select_broker().await?.with_controller()?;
        self.failures.may_have_sent_change = true;
        self.send(request).await
    }

    /// As [`ClusterClient::send_to_controller`], for an API that came with the version `since`. A broker without it would
    /// close the connection, and give no reason.
    pub(crate) async fn send_own<R: RequestBody>(
        &mut self,
        request: &R,
        since: MetadataVersion,
        timeout: Duration,
    ) -> Result<R::Response, AttemptError> {
        let client = self.select_broker().await?.with_controller()?;
        let level = client.supported_level(FEATURE, REQUEST_TIMEOUT).await;
        if self.check_result(&client, level)? < since.level() {
            return Err(earlier_release());
        }
        self.failures.may_have_sent_change = true;
        let response = client.call(request, timeout).await;
        self.check_result(&client, response)
    }

    /// Returns true if the selected broker knows the active controller.
    pub(crate) fn has_controller(&self) -> bool {
        self.selected.as_ref().is_some_and(|selected| selected.problem.is_none())
    }

    /// Returns the reason if the selected broker has no response of the active controller within the probe timeout.
    pub(crate) fn late_controller(&self) -> Option<String> {
        self.selected.as_ref().filter(|selected| selected.is_controller_late)?.problem.clone()
    }

    /// Probes the selected broker again, and selects another if it has lost the active controller. Returns true if the
    /// resulting one reports that it has none, which needs Describe on the cluster.
    pub async fn is_controller_missing(&mut self) -> bool {
        if let Some(before) = self.selected.take().filter(|before| before.connection.is_usable(&self.runtime))
        {
            let probed = self.probe(before.connection.client.endpoint()).await.ok();
            // A selection may wait for brokers that hang, so an outage causes only one.
            if let Some(probed) = probed.filter(|now| now.ends_search() || before.problem.is_some()) {
                self.select(probed);
            }
        }
        self.select_broker().await.is_ok_and(|selected| selected.responds && selected.problem.is_some())
    }

    /// Connects to a broker of the last response to Metadata.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub async fn broker(&mut self, node: i32) -> Result<Client, AttemptError> {
        let Some(endpoint) = self.endpoints.get(&node).cloned() else {
            return Err(AttemptError::Retriable(format!("broker {node} is fenced or not registered")));
        };
        self.connect(node, &endpoint).await
    }

    /// Connects to a broker that a response has named.
    pub(crate) async fn connect(&mut self, node: i32, endpoint: &String) -> Result<Client, AttemptError> {
        let client = self.watchdog_at([(&node, endpoint)]).run(self.pool.connect(endpoint)).await?;
        self.failures.may_have_sent_change = true;
        Ok(client)
    }

    /// Sends a request to a broker of the last response to Metadata.
    pub(crate) async fn send_to<R: RequestBody>(
        &mut self,
        node: i32,
        request: &R,
    ) -> Result<R::Response, AttemptError> {
        let client = self.broker(node).await?;
        self.call(node, &client, client.call(request, REQUEST_TIMEOUT)).await
    }

    /// As [`ClusterClient::check_result`], for a `request` on the connection to broker `node` that a watchdog may end.
    pub(crate) async fn call<T>(
        &mut self,
        node: i32,
        client: &Client,
        request: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, AttemptError> {
        self.watchdog(node).run(async { self.check_result(client, request.await) }).await
    }

    /// Classifies the error of a request, and discards the connection.
    ///
    /// # Errors
    /// [`AttemptError`] if `result` is an error.
    pub fn check_result<T>(
        &mut self,
        client: &Client,
        result: Result<T, ClientError>,
    ) -> Result<T, AttemptError> {
        result.map_err(|error| {
            if error.is_unsupported() {
                return AttemptError::Fatal(error.to_string());
            }
            self.unknown_outcomes += 1;
            self.discard(client);
            match error {
                ClientError::Encode(_) | ClientError::Malformed(_) | ClientError::Refused { .. } => {
                    AttemptError::Fatal(error.to_string())
                }
                _ => AttemptError::Retriable(error.to_string()),
            }
        })
    }

    /// Stops using a connection that has failed, or has a request without a response.
    pub(crate) fn discard(&mut self, client: &Client) {
        self.pool.connections.remove(client.endpoint());
        self.selected = None;
    }

    /// Learns the cluster id, with which all later connections are checked.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub(crate) async fn identify_cluster(&mut self) -> Result<(), AttemptError> {
        if self.pool.cluster_id.is_none() {
            self.brokers().await?;
        }
        Ok(())
    }

    /// Returns the selected broker, or selects one.
    pub(super) async fn select_broker(&mut self) -> Result<SelectedBroker, AttemptError> {
        if let Some(selected) =
            self.selected.as_ref().filter(|selected| selected.connection.is_usable(&self.runtime))
        {
            return Ok(selected.clone());
        }
        let selected = self.find_broker().await?;
        self.select(selected.clone());
        Ok(selected)
    }

    fn select(&mut self, broker: SelectedBroker) {
        let connection = broker.connection.clone();
        self.pool.connections.insert(connection.client.endpoint().to_owned(), connection);
        self.selected = Some(broker);
    }

    /// Probes a broker for the selection, unless it is unresponsive.
    async fn probe(&self, endpoint: &str) -> Result<SelectedBroker, OpenError> {
        let watchdog = self.watchdog_at(self.endpoints.iter().find(|(_, known)| *known == endpoint));
        let probe = async { Ok(self.pool.probe(endpoint, self.silent.probe_timeout).await) };
        watchdog.run(probe).await.unwrap_or_else(|_| Err(ClientError::Timeout(endpoint.to_owned()).into()))
    }

    /// Boxed, so that its state and its code are not a part of every request's future.
    fn find_broker(&self) -> BoxFuture<'_, Result<SelectedBroker, AttemptError>> {
        let advertised =
            self.endpoints.values().filter(|endpoint| !self.bootstrap_servers.contains(endpoint));
        let mut brokers: Vec<&String> = self.bootstrap_servers.iter().chain(advertised).collect();
        // With partial results the bootstrap server stays the first, as any other broker may hang.
        let first = if self.is_partial() { 0 } else { self.failed_attempts % brokers.len().max(1) };
        brokers.rotate_left(first);
        let mut probes = Vec::new();
        for endpoint in brokers {
            probes.push(self.probe(endpoint));
        }
        Box::pin(best_of(probes))
    }

    /// Returns whether to send an optional request that needs Describe on the cluster. The check causes no denial.
    pub async fn may_describe_cluster(&mut self) -> bool {
        let Ok(selected) = self.select_broker().await else { return false };
        self.pool.may_try(&selected.connection.client, Operation::Describe).await.unwrap_or(false)
    }

    /// The ids of all brokers that are not fenced.
    ///
    /// # Errors
    /// [`AttemptError`].
    pub async fn brokers(&mut self) -> Result<Vec<i32>, AttemptError> {
        self.metadata(&topics_request(Some(Vec::new()))).await?;
        Ok(self.endpoints.keys().copied().collect())
    }

    /// Requests metadata. Returns the description or the error of each topic, with its name.
    pub(crate) async fn metadata(
        &mut self,
        request: &MetadataRequest,
    ) -> Result<Vec<(String, Result<TopicDescription, ErrorCode>)>, AttemptError> {
        let mut response = self.request_metadata(request).await?;
        if self.endpoints.is_empty() && !self.selected.as_ref().is_some_and(SelectedBroker::ends_search) {
            // The bootstrap servers may be cut off, and a broker that they name up to date.
            self.update_endpoints(&response);
            self.selected = None;
            response = self.request_metadata(request).await?;
        }
        self.update_endpoints(&response);
        Ok(response.topics.into_iter().map(describe).collect())
    }

    async fn request_metadata(
        &mut self,
        request: &MetadataRequest,
    ) -> Result<MetadataResponse, AttemptError> {
        let problem = self.select_broker().await?.problem;
        self.send(request).await.map_err(|error| match (error, problem) {
            // A new broker holds back Metadata, and its response to DescribeQuorum has the reason.
            (AttemptError::Retriable(error), Some(problem)) if problem != error => {
                AttemptError::Retriable(format!("{error}; {problem}"))
            }
            (error, _) => error,
        })
    }

    fn update_endpoints(&mut self, response: &MetadataResponse) {
        self.pool.cluster_id = response.cluster_id.as_deref().map(str::to_owned);
        self.endpoints = response
            .brokers
            .iter()
            .map(|broker| (broker.node_id.0, endpoint(&broker.host, broker.port)))
            .collect();
    }
}

/// Formats `host:port`, with brackets around an IPv6 address. In a response to DescribeQuorum it may have them already.
pub(crate) fn endpoint(host: &str, port: i32) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
