//! The HTTP listener: `/livez`, `/readyz`, `/metrics` and `/metrics/clients`.

pub(crate) mod authentication;
pub(crate) mod client;

use std::{fmt, io, net::TcpListener as StdListener, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::State,
    http::{HeaderMap, StatusCode, header},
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
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
};
use tracing::info;

use self::authentication::BasicAuthentication;
use crate::{
    config::security::HTTP_LISTENER as LISTENER_NAME,
    health::readiness::Readiness,
    metrics::Format,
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
    fn metrics(&self, format: Format) -> BoxFuture<'_, Page>;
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
        Self { router, handshakes: None, authentication: None, scope: scope.clone() }
    }

    /// Adds TLS, logins, or both.
    pub(crate) fn secured(
        self,
        handshakes: Option<Handshakes>,
        authentication: Option<BasicAuthentication>,
    ) -> Self {
        Self { handshakes: handshakes.map(Arc::new), authentication: authentication.map(Arc::new), ..self }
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
        let (scope, handshakes) = (self.scope.clone(), self.handshakes.clone());
        Box::pin(async move {
            let served = async {
                let connection = match handshakes {
                    Some(handshakes) => handshakes.accept(connection, &peer).await?.0,
                    None => connection,
                };
                http.serve_connection(TokioIo::new(connection), TowerToHyperService::new(router)).await.err()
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

async fn readyz(State(server): State<Arc<Server>>) -> impl IntoResponse {
    let readiness = server.status.readiness();
    let code = if readiness.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(readiness))
}

async fn metrics(State(server): State<Arc<Server>>, headers: HeaderMap) -> Response {
    let (status, format) = (server.status.clone(), accepted_format(&headers));
    server
        .node_pages
        .respond(async move |permit| page_response(status.metrics(format).await, format, permit))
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
mod tests {
    use super::{client::get, *};
    use crate::health::readiness::{Progress, readiness};
    use futures_util::future::join_all;
    use quorate_consensus::ids::NodeId;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpStream,
    };

    struct Fixed(bool);

    impl StatusSource for Fixed {
        fn readiness(&self) -> Readiness {
            let mut response = readiness(NodeId(1), &Progress::default());
            response.ready = self.0;
            response
        }
        fn client_metrics(&self, _: Format) -> Option<Page> {
            // More than the buffers of a socket.
            Some(Ok("#".repeat(32 << 20)))
        }
        fn metrics(&self, _: Format) -> BoxFuture<'_, Page> {
            Box::pin(async { Ok("# EOF\n".to_owned()) })
        }
    }

    async fn start(ready: bool) -> (String, TaskScope) {
        let listener = StdListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let scope = TaskScope::threaded();
        let threads = Arc::new(NetworkThreads::start("network", 2).unwrap());
        let event_loops = EventLoops::new(std::slice::from_ref(&threads), Handle::current());
        let server = HttpListener::new(Arc::new(Fixed(ready)), event_loops, Handle::current(), &scope);
        server.accept(listener, &threads, ConnectionLimits::evicting(LISTENER_NAME, 16)).unwrap();
        (address, scope)
    }

    #[tokio::test]
    async fn readyz_returns_200_if_ready_and_503_otherwise() {
        for (ready, code) in [(false, 503), (true, 200)] {
            let (address, scope) = start(ready).await;
            let page = get(&address, "/readyz").await.unwrap();
            assert_eq!(page.code, code);
            let response: Readiness = serde_json::from_slice(&page.body).unwrap();
            assert_eq!((response.ready, response.node), (ready, 1));
            scope.stop().await;
        }
    }

    #[tokio::test]
    async fn unread_pages_are_limited_and_block_no_other_path() {
        let (address, scope) = start(true).await;
        let scrape = async |expected: &[u8; 12]| {
            let (mut stream, mut status) = (TcpStream::connect(&address).await.unwrap(), [0; 12]);
            stream.write_all(b"GET /metrics/clients HTTP/1.1\r\nHost: test\r\n\r\n").await.unwrap();
            stream.read_exact(&mut status).await.unwrap();
            assert_eq!(&status, expected);
            stream
        };
        let unread = join_all((0..PAGES_MAX).map(|_| scrape(b"HTTP/1.1 200"))).await;
        scrape(b"HTTP/1.1 503").await;
        assert_eq!(get(&address, "/metrics").await.unwrap().code, 200);
        drop(unread);
        scrape(b"HTTP/1.1 200").await;
        scope.stop().await;
    }

    #[tokio::test]
    async fn livez_and_metrics_are_served() {
        let (address, scope) = start(false).await;
        assert_eq!(get(&address, "/livez").await.unwrap().code, 200);
        assert_eq!(get(&address, "/metrics").await.unwrap().body, "# EOF\n");
        assert_eq!(get(&address, "/nothing").await.unwrap().code, 404);
        scope.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_closed_when_it_is_idle_before_in_or_after_a_request() {
        let event_loops = EventLoops::new(&[], Handle::current());
        let scope = TaskScope::single_threaded();
        let server = HttpListener::new(Arc::new(Fixed(true)), event_loops, Handle::current(), &scope);
        let (limits, clock) = (ConnectionLimits::evicting(LISTENER_NAME, 1), Clock::system());
        for sent in ["", "GET /livez HT", "GET /livez HTTP/1.1\r\nHost: test\r\n\r\n"] {
            let admitted = limits.admit(([10, 0, 0, 1], 1).into(), limits.acquire().await).unwrap();
            let (mut near, far) = tokio::io::duplex(4096);
            near.write_all(sent.as_bytes()).await.unwrap();
            let mut served = server.serve(Connection::Memory(far), admitted.peer.clone());
            assert!(clock.timeout(Duration::from_secs(61), &mut served).await.is_err(), "{sent}");
            assert!(clock.timeout(IDLE_TIMEOUT, &mut served).await.is_ok(), "{sent}");
        }
    }

    #[test]
    fn the_format_is_the_one_with_the_higher_quality() {
        for (accept, format) in [
            ("*/*", Format::OpenMetrics),
            ("text/plain;q=0", Format::OpenMetrics),
            (
                "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3",
                Format::OpenMetrics,
            ),
            ("Text/Plain", Format::Prometheus),
            ("text/plain; version=0.0.4; q=0.5, */*; q=0.1", Format::Prometheus),
            ("application/openmetrics-text;q=0.2, text/plain", Format::Prometheus),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]);
            assert_eq!(accepted_format(&headers), format, "{accept}");
        }
    }
}
