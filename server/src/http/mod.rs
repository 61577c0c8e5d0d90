//! The HTTP listener: `/livez`, `/readyz`, `/metrics`, `/metrics/clients`, and the console at all other paths.

pub(crate) mod authentication;
pub(crate) mod client;

use std::{fmt, io, net::TcpListener as StdListener, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::{RawQuery, Request, State},
    http::{HeaderMap, StatusCode, Uri, header, uri::Scheme},
    middleware,
    response::{IntoResponse, Response},
    routing::get,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use quorate_consensus::runtime::{Clock, Connection, TaskScope};
use quorate_console::Console;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
};
use tracing::info;

use self::authentication::BasicAuthentication;
use crate::{
    config::security::HTTP_LISTENER as LISTENER_NAME,
    health::readiness::Readiness,
    metrics::{Format, View},
    network::{
        connection_limits::{ConnectionLimits, Peer},
        listener::{self, NetworkThreads, Serve},
        tls::Handshakes,
    },
};

/// Metrics in one of the text formats.
pub(crate) type Page = Result<String, fmt::Error>;

/// The state of the node, read for each request.
pub(crate) trait StatusSource: Send + Sync + 'static {
    fn readiness(&self) -> Readiness;
    fn metrics(&self, view: View, format: Format) -> BoxFuture<'_, Page>;
    /// The metrics that clients have pushed; `None` if telemetry is disabled.
    fn client_metrics(&self, format: Format) -> Option<Page>;
}

struct Server {
    status: Arc<dyn StatusSource>,
    event_loops: EventLoops,
    node_pages: PageRenderer,
    client_pages: PageRenderer,
}

/// The event loops of the process, which `/livez` checks.
pub(crate) struct EventLoops(Vec<(String, Handle)>);

impl EventLoops {
    /// The event loops of `threads`, and the broker's.
    pub(crate) fn new(threads: &[Arc<NetworkThreads>], broker: Handle) -> Self {
        let handles = threads.iter().flat_map(|threads| threads.all().iter().cloned());
        let named = handles.enumerate().map(|(number, handle)| (format!("event loop {number}"), handle));
        Self(named.chain([("the broker's event loop".to_owned(), broker)]).collect())
    }
}

/// An event loop that has not run a task in this time is blocked, not just busy.
const EVENT_LOOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits the pages of a path that are being rendered or sent. One may have tens of megabytes.
const PAGES_MAX: usize = 4;

/// Half of the default `scrape_timeout` of Prometheus.
const PAGE_WAIT_MAX: Duration = Duration::from_secs(5);

/// A connection is closed if its peer receives nothing of a response for this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection is closed if the head of its next request is not complete after this time. It exceeds the default
/// `scrape_interval` of Prometheus, which keeps its connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Limits the head of a request, and the buffer of a connection.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Serves the connections of the HTTP listener.
pub(crate) struct HttpListener {
    router: Router,
    handshakes: Option<Arc<Handshakes>>,
    authentication: Option<Arc<BasicAuthentication>>,
    console: Option<Console>,
    scope: TaskScope,
}

impl HttpListener {
    /// Returns a listener that serves until `scope` stops. Metrics are rendered on `metrics_thread`.
    pub(crate) fn new(
        status: Arc<dyn StatusSource>,
        event_loops: EventLoops,
        metrics_thread: Handle,
        scope: &TaskScope,
    ) -> Self {
        let router = router(Server {
            status,
            event_loops,
            node_pages: PageRenderer::new(metrics_thread.clone()),
            client_pages: PageRenderer::new(metrics_thread),
        });
        Self { router, handshakes: None, authentication: None, console: None, scope: scope.clone() }
    }

    /// Adds TLS, logins, or both.
    pub(crate) fn secured(
        self,
        handshakes: Option<Handshakes>,
        authentication: Option<BasicAuthentication>,
    ) -> Self {
        Self { handshakes: handshakes.map(Arc::new), authentication: authentication.map(Arc::new), ..self }
    }

    pub(crate) fn with_console(self, console: Option<Console>) -> Self {
        Self { console, ..self }
    }

    /// Accepts connections on `socket`.
    ///
    /// # Errors
    /// If the socket cannot be configured.
    pub(crate) fn accept(
        self,
        socket: StdListener,
        threads: &Arc<NetworkThreads>,
        limits: Arc<ConnectionLimits>,
    ) -> io::Result<()> {
        // Accepted connections inherit the option.
        socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(WRITE_TIMEOUT))?;
        let scope = self.scope.clone();
        listener::accept(LISTENER_NAME.to_owned(), socket, Arc::new(self), threads, limits, &scope);
        Ok(())
    }
}

impl Serve for HttpListener {
    fn serve(&self, connection: Connection, peer: Arc<Peer>) -> BoxFuture<'static, ()> {
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
        let mut router = self.router.clone();
        if let Some(authentication) = self.authentication.clone() {
            let state = (authentication, peer.address.ip());
            router = router.layer(middleware::from_fn_with_state(state, authentication::guard));
        }
        // After the layer above, because the console has its own login.
        if let Some(console) = self.console.clone() {
            let peer = peer.address.ip();
            let scheme = if self.handshakes.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
            router = router.fallback(move |mut request: Request| {
                request.extensions_mut().insert(scheme);
                console.respond(request, peer)
            });
        }
        let (scope, handshakes) = (self.scope.clone(), self.handshakes.clone());
        Box::pin(async move {
            let served = async {
                let mut connection = match handshakes {
                    Some(handshakes) => handshakes.accept(connection, &peer).await?.0,
                    None => connection,
                };
                reset_on_close(&connection, true);
                let service = TowerToHyperService::new(router);
                let error = http.serve_connection(TokioIo::new(&mut connection), service).await.err();
                reset_on_close(&connection, error.as_ref().is_some_and(hyper::Error::is_user));
                error
            };
            let error = tokio::select! { biased;
                // Drops requests in flight, which must not delay a shutdown.
                () = scope.stopping() => return,
                error = served => error,
            };
            if let Some(error) = error.filter(|error| error.is_timeout() || error.is_parse()) {
                let peer = peer.address.ip().to_canonical();
                info!(listener = LISTENER_NAME, %peer, "connection closed: {error}");
            }
        })
    }
}

/// A streamed response of HTTP/1.0, which nginx uses by default, ends with its connection. So only a reset distinguishes a cut
/// download from a complete one. With this option the kernel also sends it if the process is killed. Under TLS, the console
/// announces a length instead.
fn reset_on_close(connection: &Connection, is_on: bool) {
    if let Connection::Tcp(socket) = connection {
        // This fails only on a socket that is closed already.
        let _ = socket2::SockRef::from(socket).set_linger(is_on.then_some(Duration::ZERO));
    }
}

fn router(server: Server) -> Router {
    Router::new()
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .route("/metrics/clients", get(client_metrics))
        .with_state(Arc::new(server))
}

/// Checks that every event loop runs tasks.
async fn livez(State(server): State<Arc<Server>>) -> impl IntoResponse {
    for (name, handle) in &server.event_loops.0 {
        let (done, is_done) = oneshot::channel();
        // A probe outside of the node's task scopes: it holds no resources.
        handle.spawn(async move {
            // The request may have timed out.
            let _ = done.send(());
        });
        if Clock::system().timeout(EVENT_LOOP_TIMEOUT, is_done).await.is_err() {
            return (StatusCode::SERVICE_UNAVAILABLE, format!("{name} is blocked\n"));
        }
    }
    (StatusCode::OK, "alive\n".to_owned())
}

async fn readyz(State(server): State<Arc<Server>>, RawQuery(query): RawQuery) -> impl IntoResponse {
    let mut readiness = server.status.readiness();
    let mut parameters =
        query.iter().flat_map(|query| query.split('&')).map(|one| one.split_once('=').unwrap_or((one, "")));
    if parameters.any(|(name, value)| name == "caught-up" && value != "false") {
        readiness = readiness.once_caught_up();
    }
    let code = if readiness.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(readiness))
}

async fn metrics(State(server): State<Arc<Server>>, uri: Uri, headers: HeaderMap) -> Response {
    let is_for_kafka = uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "view=kafka"));
    let view = if is_for_kafka { View::Kafka } else { View::Full };
    let (status, format) = (server.status.clone(), accepted_format(&headers));
    server
        .node_pages
        .respond(async move |permit| page_response(status.metrics(view, format).await, format, permit))
        .await
}

async fn client_metrics(State(server): State<Arc<Server>>, headers: HeaderMap) -> Response {
    let disabled = "client telemetry is disabled: set quorate.telemetry.enable=true and restart the broker\n";
    let (status, format) = (server.status.clone(), accepted_format(&headers));
    let render = async move |permit| match status.client_metrics(format) {
        Some(page) => page_response(page, format, permit),
        None => (StatusCode::NOT_FOUND, disabled).into_response(),
    };
    server.client_pages.respond(render).await
}

/// OpenMetrics, unless `Accept` names `text/plain` with a higher quality (RFC 9110, 12.5.1).
fn accepted_format(headers: &HeaderMap) -> Format {
    let quality = |media_type: &str| {
        let values = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let qualities = values.flat_map(|value| value.split(',')).filter_map(|range| {
            let mut parts = range.split(';').map(str::trim);
            parts.next().filter(|name| name.eq_ignore_ascii_case(media_type))?;
            Some(parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0))
        });
        qualities.fold(0.0, f32::max)
    };
    if quality("text/plain") > quality("application/openmetrics-text") {
        Format::Prometheus
    } else {
        Format::OpenMetrics
    }
}

/// Renders the pages of one path on another thread, so that probes do not wait, and limits those in memory.
struct PageRenderer {
    permits: Arc<Semaphore>,
    thread: Handle,
}

impl PageRenderer {
    fn new(thread: Handle) -> Self {
        Self { permits: Arc::new(Semaphore::new(PAGES_MAX)), thread }
    }

    async fn respond<F>(&self, render: impl FnOnce(OwnedSemaphorePermit) -> F) -> Response
    where
        F: Future<Output = Response> + Send + 'static,
    {
        let acquire = self.permits.clone().acquire_owned();
        let Ok(Ok(permit)) = Clock::system().timeout(PAGE_WAIT_MAX, acquire).await else {
            let busy = format!("{PAGES_MAX} other scrapes of this path are in progress: try again\n");
            return (StatusCode::SERVICE_UNAVAILABLE, busy).into_response();
        };
        let rendered = self.thread.spawn(render(permit)).await;
        rendered.unwrap_or_else(|_| (StatusCode::SERVICE_UNAVAILABLE, "the node stops\n").into_response())
    }
}

/// Holds a permit of [`PageRenderer`] until the page is sent.
struct PageBody {
    text: String,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for PageBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

fn page_response(page: Page, format: Format, permit: OwnedSemaphorePermit) -> Response {
    let Ok(text) = page else {
        return (StatusCode::INTERNAL_SERVER_ERROR, "a metric cannot be encoded\n").into_response();
    };
    let headers = [(header::CONTENT_TYPE, format.content_type()), (header::VARY, "accept")];
    (headers, Bytes::from_owner(PageBody { text, _permit: permit })).into_response()
}

#[cfg(test)]
#[path = "listener_test.rs"]
mod tests;
