//! The HTTP listener: `/livez`, `/readyz`, `/metrics` and `/metrics/clients`.

use std::{fmt, net::TcpListener as StdListener, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use futures_util::future::BoxFuture;
use quorate_consensus::runtime::{Clock, TaskScope};
use tokio::{net::TcpListener, runtime::Handle, sync::oneshot};
use tracing::warn;

use crate::{listener::NetworkThreads, readiness::Readiness};

/// Metrics in the OpenMetrics text format.
pub(crate) type Page = Result<String, fmt::Error>;

/// The state of the node, read for each request.
pub(crate) trait StatusSource: Send + Sync + 'static {
    fn readiness(&self) -> Readiness;
    fn metrics(&self) -> BoxFuture<'_, Page>;
    /// The metrics that clients have pushed; `None` if telemetry is disabled.
    fn client_metrics(&self) -> Option<Page>;
}

struct Server {
    status: Arc<dyn StatusSource>,
    event_loops: EventLoops,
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

/// Serves HTTP on `listener` until `scope` stops.
pub(crate) fn serve(
    listener: StdListener,
    status: Arc<dyn StatusSource>,
    event_loops: EventLoops,
    scope: &TaskScope,
) {
    let router = router(status, event_loops);
    let tasks = scope.clone();
    scope.spawn(async move {
        let listener = match TcpListener::from_std(listener) {
            Ok(listener) => listener,
            Err(error) => return warn!(%error, "HTTP listener not started"),
        };
        tokio::select! { biased;
            // Drops requests in flight, which must not delay a shutdown.
            () = tasks.stopping() => {}
            served = axum::serve(listener, router) => {
                if let Err(error) = served {
                    warn!(%error, "HTTP listener failed");
                }
            }
        }
    });
}

fn router(status: Arc<dyn StatusSource>, event_loops: EventLoops) -> Router {
    Router::new()
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .route("/metrics/clients", get(client_metrics))
        .with_state(Arc::new(Server { status, event_loops }))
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

async fn metrics(State(server): State<Arc<Server>>) -> Response {
    page_response(server.status.metrics().await)
}

async fn client_metrics(State(server): State<Arc<Server>>) -> Response {
    let disabled = "client telemetry is disabled: set quorate.telemetry.enable=true and restart the broker\n";
    server
        .status
        .client_metrics()
        .map_or_else(|| (StatusCode::NOT_FOUND, disabled).into_response(), page_response)
}

fn page_response(page: Page) -> Response {
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    match page {
        Ok(text) => ([(header::CONTENT_TYPE, kind)], text).into_response(),
        Err(fmt::Error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, "a metric cannot be encoded\n").into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        http_client::get,
        readiness::{Progress, readiness},
    };
    use quorate_consensus::ids::NodeId;

    struct Fixed(bool);

    impl StatusSource for Fixed {
        fn readiness(&self) -> Readiness {
            let mut response = readiness(NodeId(1), &Progress::default());
            response.ready = self.0;
            response
        }
        fn client_metrics(&self) -> Option<Page> {
            None
        }
        fn metrics(&self) -> BoxFuture<'_, Page> {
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
        serve(listener, Arc::new(Fixed(ready)), event_loops, &scope);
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
    async fn livez_and_metrics_are_served() {
        let (address, scope) = start(false).await;
        assert_eq!(get(&address, "/livez").await.unwrap().code, 200);
        assert_eq!(get(&address, "/metrics").await.unwrap().body, "# EOF\n");
        assert_eq!(get(&address, "/nothing").await.unwrap().code, 404);
        scope.stop().await;
    }
}
