//! The connections to the brokers of a source.

use std::{collections::BTreeMap, sync::OnceLock, time::Duration};

use parking_lot::Mutex;
use quorate_protocol::{
    bodies::RequestBody,
    client::{Client, ClientError},
};

use super::{error::SourceError, metadata::SourceMetadata};
use crate::{
    broker::{
        mirror_sources::{MirrorSource, Sources},
        node::NodeContext,
    },
    ids::NodeId,
    runtime::{Moment, Runtime, TaskScope},
};

pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// For a TCP connection, and for each of its first two requests. There may be more brokers to try.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The addresses that one call tries. The next call continues after them.
const ATTEMPTS_MAX: usize = 5;
/// After this time another broker serves the metadata, because one that is cut off from its controller does not notice it.
const ANY_BROKER_LIFETIME: Duration = Duration::from_secs(30);
/// The default limit of a response: enough for the metadata of a million partitions.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Far below the limit of the elements in a request.
const NAMES_PER_REQUEST: usize = 20_000;
const CLIENT_ID: &str = "quorate-mirror";

/// Connections negotiate their versions, and are checked against the cluster id. No method repeats a failed request.
pub(crate) struct SourceClient {
    runtime: Runtime,
    sources: Sources,
    node: NodeId,
    name: String,
    /// The expected one, or that of the first response.
    cluster_id: OnceLock<String>,
    response_bytes_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The brokers in the last metadata.
    endpoints: BTreeMap<NodeId, String>,
    /// The shared connections, to a broker or to any.
    connections: BTreeMap<Option<NodeId>, Connection>,
    /// The number of attempts to connect to any broker.
    attempts: usize,
}

struct Connection {
    client: Client,
    replace_at: Option<Moment>,
}

impl SourceClient {
    /// Opens no connection yet. Without `expected_cluster`, the first response decides the cluster.
    pub(crate) fn new(node: &NodeContext, name: &str, expected_cluster: Option<&str>) -> Self {
        Self {
            runtime: node.runtime.clone(),
            sources: node.mirror_sources.clone(),
            node: node.id(),
            name: name.to_owned(),
            cluster_id: expected_cluster.map(|id| OnceLock::from(id.to_owned())).unwrap_or_default(),
            response_bytes_max: RESPONSE_BYTES_MAX,
            state: Mutex::default(),
        }
    }

    /// Replaces the size limit of responses: see [`SourceError::Oversized`].
    pub(crate) fn with_response_limit(self, response_bytes_max: usize) -> Self {
        Self { response_bytes_max, ..self }
    }

    /// Runs the tasks of the connections in `tasks`, and so on its thread.
    pub(crate) fn with_tasks(mut self, tasks: TaskScope) -> Self {
        self.runtime.tasks = tasks;
        self
    }

    /// Describes the named topics, or all. It creates none.
    pub(crate) async fn metadata(&self, names: Option<&[String]>) -> Result<SourceMetadata, SourceError> {
        self.metadata_from(self.any_broker().await?, names).await
    }

    /// As [`Self::metadata`], from the broker of `client`.
    pub(crate) async fn metadata_from(
        &self,
        client: Client,
        names: Option<&[String]>,
    ) -> Result<SourceMetadata, SourceError> {
        let mut chunks = names.unwrap_or_default().chunks(NAMES_PER_REQUEST);
        let first = names.map(|_| chunks.next().unwrap_or_default());
        let mut metadata = self.describe(&client, first, REQUEST_TIMEOUT).await?;
        for names in chunks {
            metadata.topics.extend(self.describe(&client, Some(names), REQUEST_TIMEOUT).await?.topics);
        }
        self.set_endpoints(&metadata);
        Ok(metadata)
    }

    /// Returns the shared connection for requests that any broker can answer.
    pub(crate) async fn any_broker(&self) -> Result<Client, SourceError> {
        if let Some(client) = self.shared(None) {
            return Ok(client);
        }
        let source = self.definition().await?;
        let mut endpoints = source.bootstrap_servers.clone();
        let is_further = |endpoint: &&String| !source.bootstrap_servers.contains(endpoint);
        endpoints.extend(self.state.lock().endpoints.values().filter(is_further).cloned());
        let first = self.state.lock().attempts % endpoints.len().max(1);
        endpoints.rotate_left(first);
        let mut failure = None;
        for endpoint in endpoints.iter().take(ATTEMPTS_MAX) {
            self.state.lock().attempts += 1;
            match self.open(&source, endpoint).await {
                Ok((mut connection, metadata)) => {
                    let end = self.runtime.clock.now().plus(ANY_BROKER_LIFETIME);
                    connection.replace_at = Some(connection.replace_at.map_or(end, |expiry| expiry.min(end)));
                    self.set_endpoints(&metadata);
                    return Ok(self.share(None, connection));
                }
                Err(error @ SourceError::OtherCluster { .. }) => failure = Some(error),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure
            .unwrap_or_else(|| SourceError::Definition("the source has no bootstrap.servers".to_owned())))
    }

    /// Returns the shared connection to a broker. It is replaced before its SASL session expires.
    pub(crate) async fn broker(&self, id: NodeId) -> Result<Client, SourceError> {
        match self.shared(Some(id)) {
            Some(client) => Ok(client),
            None => Ok(self.share(Some(id), self.open_broker(id).await?)),
        }
    }

    /// Opens a connection that no other request uses. The broker closes it when its SASL session has expired.
    pub(crate) async fn connect(&self, id: NodeId) -> Result<Client, SourceError> {
        Ok(self.open_broker(id).await?.client)
    }

    /// Sends a request with [`REQUEST_TIMEOUT`], and [checks](Self::check) its result.
    pub(crate) async fn call<R: RequestBody>(
        &self,
        client: &Client,
        request: &R,
    ) -> Result<R::Response, SourceError> {
        self.check(client, client.call(request, REQUEST_TIMEOUT).await)
    }

    /// Classifies the error of a request, and discards its connection, on which later responses would wait.
    pub(crate) fn check<T>(&self, client: &Client, result: Result<T, ClientError>) -> Result<T, SourceError> {
        result.map_err(|error| {
            if !error.is_unsupported() {
                self.state.lock().connections.retain(|_, shared| !shared.client.is_same_connection(client));
            }
            SourceError::of(client, error)
        })
    }

    fn shared(&self, key: Option<NodeId>) -> Option<Client> {
        let (state, now) = (self.state.lock(), self.runtime.clock.now());
        let Connection { client, replace_at } = state.connections.get(&key)?;
        (!client.is_closed() && replace_at.is_none_or(|end| now < end)).then(|| client.clone())
    }

    fn share(&self, key: Option<NodeId>, connection: Connection) -> Client {
        let client = connection.client.clone();
        self.state.lock().connections.insert(key, connection);
        client
    }

    fn set_endpoints(&self, metadata: &SourceMetadata) {
        let mut state = self.state.lock();
        state.endpoints.clone_from(&metadata.brokers);
        state.connections.retain(|id, shared| {
            id.is_none_or(|id| metadata.brokers.get(&id).is_some_and(|now| now == shared.client.endpoint()))
        });
    }

    async fn definition(&self) -> Result<MirrorSource, SourceError> {
        let opened = self.sources.open(&self.name).await;
        opened.map_err(|problem| SourceError::Definition(format!("node {}: {problem}", self.node)))
    }

    async fn open_broker(&self, id: NodeId) -> Result<Connection, SourceError> {
        let known = self.state.lock().endpoints.get(&id).cloned();
        let endpoint = match known {
            Some(endpoint) => endpoint,
            None => {
                self.metadata(Some(&[])).await?.brokers.remove(&id).ok_or(SourceError::UnknownBroker(id))?
            }
        };
        let opened = self.open(&self.definition().await?, &endpoint).await;
        if opened.is_err() {
            // The broker may have moved.
            self.state.lock().endpoints.remove(&id);
        }
        Ok(opened?.0)
    }

    async fn open(
        &self,
        source: &MirrorSource,
        endpoint: &str,
    ) -> Result<(Connection, SourceMetadata), SourceError> {
        let Runtime { clock, tasks, .. } = &self.runtime;
        let begun = clock.now();
        let connected = source.network.connect_within(endpoint, clock, CONNECT_TIMEOUT).await;
        let connection = connected
            .map_err(|_| ClientError::Timeout(endpoint.to_owned()))?
            .map_err(|reason| ClientError::Connect { endpoint: endpoint.to_owned(), reason })?;
        let names = (endpoint, CLIENT_ID);
        let client = Client::over_limited(connection, tasks, clock.clone(), names, self.response_bytes_max);
        let described = match client.negotiate(CONNECT_TIMEOUT).await {
            Ok(()) => self.describe(&client, Some(&[]), CONNECT_TIMEOUT).await,
            Err(error) => Err(error.into()),
        };
        let metadata = described.map_err(|error| match error {
            SourceError::Connection(fault) if client.is_closed() => SourceError::Connection(format!(
                "{fault}; if that lasts, check that security.protocol in the source's file is that of the listener"
            )),
            error => error,
        })?;
        let replace_at = source.session_lifetime.get().map(|lifetime| begun.plus(*lifetime / 2));
        Ok((Connection { client, replace_at }, metadata))
    }

    async fn describe(
        &self,
        client: &Client,
        names: Option<&[String]>,
        timeout: Duration,
    ) -> Result<SourceMetadata, SourceError> {
        let response = self.check(client, client.call(&SourceMetadata::request(names), timeout).await)?;
        let metadata = SourceMetadata::read(response, client.endpoint())?;
        let expected = self.cluster_id.get_or_init(|| metadata.cluster_id.clone());
        if *expected != metadata.cluster_id {
            let (endpoint, expected) = (client.endpoint().to_owned(), expected.clone());
            return Err(SourceError::OtherCluster { endpoint, expected, found: metadata.cluster_id });
        }
        Ok(metadata)
    }
}
