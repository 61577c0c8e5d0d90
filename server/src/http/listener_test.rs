//! Tests the routes and the limits of the HTTP listener.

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
        response.catching_up = Some("3 replicas".to_owned());
        response
    }
    fn client_metrics(&self, _: Format) -> Option<Page> {
        // More than the buffers of a socket.
        Some(Ok("#".repeat(32 << 20)))
    }
    fn metrics(&self, _: View, _: Format) -> BoxFuture<'_, Page> {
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
async fn readyz_waits_for_the_catch_up_only_on_request() {
    let (address, scope) = start(true).await;
    for (query, code) in
        [("caught-up", 503), ("a=%&caught-up=true", 503), ("caught-up=false", 200), ("a", 200)]
    {
        let page = get(&address, &format!("/readyz?{query}")).await.unwrap();
        let response: Readiness = serde_json::from_slice(&page.body).unwrap();
        assert_eq!(
            (page.code, response.reason.as_deref() == Some("3 replicas")),
            (code, code == 503),
            "{query}"
        );
    }
    scope.stop().await;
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
async fn a_response_that_a_stop_cuts_ends_with_a_reset() {
    for is_cut in [false, true] {
        let (address, scope) = start(true).await;
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(b"GET /metrics/clients HTTP/1.0\r\n\r\n").await.unwrap();
        stream.read_u8().await.unwrap();
        if is_cut {
            scope.stop().await;
        }
        let end = stream.read_to_end(&mut Vec::new()).await.map(|bytes| bytes > 32 << 20);
        let expected = if is_cut { Err(io::ErrorKind::ConnectionReset) } else { Ok(true) };
        assert_eq!(end.map_err(|error| error.kind()), expected);
        scope.stop().await;
    }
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
