//! A Kafka client over one connection, for brokers and the command line. Requests are pipelined; responses are
//! matched by their correlation ids.

mod groups;
mod own_codecs;
mod versions;

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_consensus::runtime::{
    Clock, Connection, Elapsed, NodeListener, ReadHalf, Runtime, TaskScope, WriteHalf, watch,
};
use thiserror::Error;
use tokio::{
    io::AsyncWriteExt as _,
    sync::{mpsc, oneshot},
};

use self::versions::{PeerVersions, versions_request};
use super::{
    apis::{Api, ApiKey},
    bodies::{self, EncodeError, RequestBody},
    errors::ErrorCode,
    frame::{FrameError, FrameReader},
    header::{self, InternalFields, RequestHeader},
    primitives::Malformed,
    schema::Schema,
    schemas,
};

/// Queued requests that are not written yet. A full queue blocks the next request.
const QUEUE_MAX: usize = 64;

/// The maximum response size, 256 MiB: more than any sensible `fetch.max.bytes`.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Error)]
pub enum ClientError {
    #[error("cannot connect to {endpoint}: {reason}")]
    Connect { endpoint: String, reason: io::Error },
    /// The connection ended before the response. The request may have been executed.
    #[error("connection to {0} closed before the response")]
    Closed(String),
    /// No response within the timeout. The request may have been executed.
    #[error("request to {0} timed out")]
    Timeout(String),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error("invalid response: {0}")]
    Malformed(#[from] Malformed),
    /// The receiver rejected the [`HelloRequest`](super::internal::HelloRequest).
    #[error("{endpoint} rejected the connection: {error}{}", .message.as_ref().map(|m| format!(": {m}")).unwrap_or_default())]
    Refused { endpoint: String, error: ErrorCode, message: Option<String> },
}

/// A connection to a broker. Clones share it; dropping the last one closes it.
#[derive(Clone, Debug)]
pub struct Client(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    endpoint: String,
    client_id: String,
    clock: Clock,
    requests: mpsc::Sender<QueuedRequest>,
    in_flight: InFlightRequests,
    versions: PeerVersions,
    response_bytes_max: usize,
    faults: Arc<ReadFaults>,
    /// Dropped with the last clone. This ends both tasks.
    _alive: watch::Sender<()>,
}

/// The reasons why responses are no longer read.
#[derive(Debug, Default)]
struct ReadFaults {
    /// The fault of a TLS handshake that shows at the first read, as a refused client certificate does in TLS 1.3.
    refusal: OnceLock<String>,
    /// The size of a response above the limit.
    oversized: OnceLock<usize>,
}

/// A request that waits to be written. `frame` lacks its length and its correlation id.
struct QueuedRequest {
    frame: BytesMut,
    flexible: bool,
    response: oneshot::Sender<(InternalFields, Bytes)>,
}

/// Requests without a response, oldest first: correlation id, flexible response header, and the receiver. `None` once
/// the connection has failed.
type InFlightRequests = Arc<Mutex<Option<VecDeque<(i32, bool, oneshot::Sender<(InternalFields, Bytes)>)>>>>;

impl Client {
    /// Connects to `host:port`. `timeout` does not include the lookup of the host name.
    ///
    /// # Errors
    /// [`ClientError::Connect`], [`ClientError::Timeout`].
    pub async fn connect(
        runtime: &Runtime,
        endpoint: &str,
        client_id: &str,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::connected(runtime.connect(endpoint, timeout).await, runtime, endpoint, client_id)
    }

    /// Like [`Client::connect`], from a node to a listener of another one, with that listener's security protocol.
    pub async fn connect_node(
        runtime: &Runtime,
        listener: NodeListener,
        endpoint: &str,
        client_id: &str,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::connected(runtime.connect_node(listener, endpoint, timeout).await, runtime, endpoint, client_id)
    }

    fn connected(
        connecting: Result<io::Result<Connection>, Elapsed>,
        runtime: &Runtime,
        endpoint: &str,
        client_id: &str,
    ) -> Result<Self, ClientError> {
        let connected = connecting.map_err(|_| ClientError::Timeout(endpoint.to_owned()))?;
        let connection =
            connected.map_err(|reason| ClientError::Connect { endpoint: endpoint.to_owned(), reason })?;
        Ok(Self::over(connection, &runtime.tasks, runtime.clock.clone(), (endpoint, client_id)))
    }

    /// Creates a client for an open connection. `names` are the endpoint, for error messages, and the client id.
    #[must_use]
    pub fn over(connection: Connection, tasks: &TaskScope, clock: Clock, names: (&str, &str)) -> Self {
        Self::over_limited(connection, tasks, clock, names, RESPONSE_BYTES_MAX)
    }

    /// Like [`Client::over`]. A larger response closes the connection: see [`Client::oversized_response`].
    #[must_use]
    pub fn over_limited(
        connection: Connection,
        tasks: &TaskScope,
        clock: Clock,
        names: (&str, &str),
        response_bytes_max: usize,
    ) -> Self {
        let (read, write) = connection.into_split();
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        let faults = Arc::<ReadFaults>::default();
        let (alive, dropped) = watch::channel(());
        let in_flight: InFlightRequests = Arc::new(Mutex::new(Some(VecDeque::new())));
        tasks.spawn(until_stopping(
            tasks.clone(),
            send_all(write, queue, in_flight.clone()),
            in_flight.clone(),
        ));
        tasks.spawn(until_stopping(
            tasks.clone(),
            receive_all(
                FrameReader::new(read, response_bytes_max, None),
                dropped,
                in_flight.clone(),
                faults.clone(),
            ),
            in_flight.clone(),
        ));
        let (endpoint, client_id) = (names.0.to_owned(), names.1.to_owned());
        Self(Arc::new(Inner {
            endpoint,
            client_id,
            clock,
            requests,
            in_flight,
            versions: PeerVersions::default(),
            response_bytes_max,
            faults,
            _alive: alive,
        }))
    }

    /// The broker's `host:port`.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.0.endpoint
    }

    /// Returns whether both are clones of one client.
    #[must_use]
    pub fn is_same_connection(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.in_flight.lock().is_none()
    }

    /// Returns the size of the response that has closed the connection because it exceeds the limit.
    #[must_use]
    pub fn oversized_response(&self) -> Option<usize> {
        self.0.faults.oversized.get().copied()
    }

    /// Sends a request in its newest version, or in the highest negotiated one, and waits for the response.
    pub async fn call<R: RequestBody>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ClientError> {
        Ok(self.call_with(request, InternalFields::default(), timeout).await?.0)
    }

    /// Like [`Client::call`], with the header fields between brokers.
    pub async fn call_with<R: RequestBody>(
        &self,
        request: &R,
        internal_fields: InternalFields,
        timeout: Duration,
    ) -> Result<(R::Response, InternalFields), ClientError> {
        let (schema, version) =
            self.select_version(ApiKey(R::KEY), R::VERSIONS.min..=R::VERSIONS.max, timeout).await?;
        let write = |buffer: &mut BytesMut| bodies::encode(buffer, request, schema.key, version);
        let (internal_fields, body) = self.send(schema, version, internal_fields, write, timeout).await?;
        Ok((bodies::decode_response::<R>(body, version)?, internal_fields))
    }

    /// Returns the highest level of a feature that the node's release supports; 0 if it does not have the feature.
    pub async fn supported_level(&self, feature: &str, timeout: Duration) -> Result<u32, ClientError> {
        let features = self.call(&versions_request(), timeout).await?.supported_features;
        let supported = features.iter().find(|supported| supported.name.as_str() == feature);
        Ok(supported.and_then(|supported| supported.max_version.try_into().ok()).unwrap_or(0))
    }

    /// Like [`Client::send`], for an API that need not have a schema.
    pub async fn exchange(
        &self,
        api: &Api,
        version: i16,
        internal_fields: InternalFields,
        write: impl FnOnce(&mut BytesMut) -> Result<(), EncodeError>,
        timeout: Duration,
    ) -> Result<(InternalFields, Bytes), ClientError> {
        let Api { key, min, max, flexible, .. } = *api;
        let schema = Schema { key, name: "", min, max, flexible, request: None, response: None };
        self.send(&schema, version, internal_fields, write, timeout).await
    }

    /// Sends a request whose body `write` appends. Returns the response's internal fields and body. Requests are sent
    /// in the order of the first polls. Dropping the future does not cancel a request.
    pub async fn send(
        &self,
        schema: &Schema,
        version: i16,
        internal_fields: InternalFields,
        write: impl FnOnce(&mut BytesMut) -> Result<(), EncodeError>,
        timeout: Duration,
    ) -> Result<(InternalFields, Bytes), ClientError> {
        let client_id = Some(self.0.client_id.as_bytes());
        let header =
            RequestHeader { key: schema.key, version, correlation_id: 0, client_id, internal_fields };
        let mut frame = BytesMut::zeroed(4);
        header::write_request(&mut frame, &header, schema.is_flexible(version));
        write(&mut frame)?;
        self.send_frame(frame, schema.has_flexible_response_header(version), timeout).await
    }

    /// Boxed, so that it is compiled once, and not for each type of request in each crate.
    fn send_frame(
        &self,
        frame: BytesMut,
        flexible: bool,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<(InternalFields, Bytes), ClientError>> {
        Box::pin(async move {
            let (response, received) = oneshot::channel();
            let exchanged = self.0.clock.timeout(timeout, async {
                self.0.requests.send(QueuedRequest { frame, flexible, response }).await.map_err(|_| ())?;
                received.await.map_err(|_| ())
            });
            let exchanged = exchanged.await.map_err(|_| ClientError::Timeout(self.0.endpoint.clone()))?;
            exchanged.map_err(|()| match (self.0.endpoint.clone(), self.0.faults.refusal.get().cloned()) {
                (endpoint, Some(fault)) => ClientError::Connect { endpoint, reason: io::Error::other(fault) },
                (endpoint, None) => ClientError::Closed(endpoint),
            })
        })
    }
}

fn newest(key: ApiKey) -> Result<(&'static Schema, i16), Malformed> {
    schemas::find(key).map(|schema| (schema, schema.max)).ok_or(Malformed::Version)
}

/// Ends `work` at shutdown, even if a clone of the client still exists.
async fn until_stopping(tasks: TaskScope, work: impl Future<Output = ()>, in_flight: InFlightRequests) {
    tokio::select! { biased;
        () = tasks.stopping() => {
            in_flight.lock().take();
        }
        () = work => {}
    }
}

/// Assigns correlation ids and writes requests until the client is dropped or the connection fails.
async fn send_all(
    mut output: WriteHalf,
    mut queue: mpsc::Receiver<QueuedRequest>,
    in_flight: InFlightRequests,
) {
    let mut correlation_id = 0i32;
    while let Some(QueuedRequest { mut frame, flexible, response }) = queue.recv().await {
        let length = i32::try_from(frame.len().saturating_sub(4)).unwrap_or(i32::MAX);
        // The length, and the correlation id after API key and version.
        for (at, number) in [(0, length), (8, correlation_id)] {
            if let Some(place) = frame.get_mut(at..at + 4) {
                place.copy_from_slice(&number.to_be_bytes());
            }
        }
        match in_flight.lock().as_mut() {
            Some(in_flight) => in_flight.push_back((correlation_id, flexible, response)),
            None => break,
        }
        correlation_id = correlation_id.wrapping_add(1);
        while frame.has_remaining() {
            match output.write_buf(&mut frame).await {
                Ok(count) if count > 0 => {}
                _ => {
                    in_flight.lock().take();
                    return;
                }
            }
        }
    }
}

/// Reads responses until the client is dropped or the connection fails. All waiting requests fail then.
async fn receive_all(
    mut frames: FrameReader<ReadHalf>,
    mut dropped: watch::Receiver<()>,
    in_flight: InFlightRequests,
    faults: Arc<ReadFaults>,
) {
    let mut first_read = Some(&faults.refusal);
    loop {
        let frame = tokio::select! { biased;
            _ = dropped.changed() => break,
            frame = frames.next() => frame,
        };
        if let (Some(refusal), Err(FrameError::Io(error))) = (first_read.take(), &frame)
            && error.kind() == io::ErrorKind::InvalidData
        {
            refusal.get_or_init(|| error.to_string());
        }
        if let Err(FrameError::Length { length, .. }) = &frame
            && let Ok(length) = usize::try_from(*length)
        {
            faults.oversized.get_or_init(|| length);
        }
        let Ok(Some(frame)) = frame else { break };
        let correlation_id = frame.bytes.first_chunk().copied().map(i32::from_be_bytes);
        let request = in_flight.lock().as_mut().and_then(|requests| {
            requests.remove(requests.iter().position(|(sent, ..)| Some(*sent) == correlation_id)?)
        });
        let Some((_, flexible, response)) = request else { break };
        let Ok((_, internal_fields, body)) = header::read_response(frame.bytes.freeze(), flexible) else {
            break;
        };
        // The caller may have timed out.
        let _ = response.send((internal_fields, body));
    }
    in_flight.lock().take();
}

#[cfg(test)]
#[path = "client_test.rs"]
mod tests;
