//! The state that the handlers of all APIs share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_protocol::{
    apis::{Api, ApiKey, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    memory_pool::MemoryPool,
};

use super::{
    broker_loggers::{LoggerError, Loggers},
    fetch_session::sessions::FetchSessions,
    history::History,
    key_stores::KeyStores,
    other_thread::LargeResponses,
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
    send_times::SendTimes,
    telemetry_receiver::Telemetry,
    validation_pool::ValidationPool,
};
use crate::{
    broker::{
        Broker,
        config::ListenerConfig,
        controller::{broker_request::BrokerRequestHandler, forwarded::ForwardedHandler},
    },
    metadata::configs::{Values, keys},
    metrics::RequestMetrics,
    runtime::Moment,
};

/// Limits the timeout that a client can request, because a waiting request blocks its connection.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(300);
/// Limits the records of a response besides its first batch, whatever the request and the configs permit, because
/// clients reject very large frames.
pub(super) const FETCH_BYTES_MAX: usize = 128 << 20;
/// Limits the memory held by requests of other nodes. They are small, and few are in progress at once.
const NODE_QUEUED_BYTES_MAX: usize = 64 << 20;

/// Serves the requests of all connections of a node.
pub struct Handlers {
    pub(super) broker: Arc<Broker>,
    /// Sorted by key.
    pub(super) routes: &'static [Route],
    /// Holds requests of clients.
    pub(super) client_memory: MemoryPool,
    /// Holds requests of other nodes, which therefore never wait for clients.
    pub(super) node_memory: MemoryPool,
    pub(super) limits: Limits,
    /// Topics whose automatic creation is in progress.
    pub(super) creations: Mutex<BTreeSet<String>>,
    /// The recent failures to create internal topics of streams groups: for each topic, the time of the next attempt and the
    /// message.
    pub(super) creation_errors: Mutex<BTreeMap<String, (Moment, String)>>,
    pub(super) large_responses: LargeResponses,
    pub(super) validation_pool: Arc<ValidationPool>,
    pub(super) sessions: FetchSessions,
    pub(super) request_metrics: RequestMetrics,
    pub(super) send_times: SendTimes,
    pub(super) telemetry: Telemetry,
    loggers: OnceLock<Box<dyn Loggers>>,
    pub(super) key_stores: OnceLock<Arc<dyn KeyStores>>,
    pub(super) node_status: OnceLock<EncodeStatus>,
    pub(super) history: OnceLock<Arc<dyn History>>,
}

type EncodeStatus = Box<dyn Fn() -> Option<Bytes> + Send + Sync>;

/// Limits on connections, fixed when the node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `socket.request.max.bytes`.
    pub request_bytes: usize,
    /// `queued.max.request.bytes`: the limit for all client connections together.
    pub queued_bytes: usize,
    /// `fetch.max.bytes`.
    pub fetch_bytes: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_sessions: usize,
    /// `connections.max.idle.ms`; `None` if idle connections stay open.
    pub idle: Option<Duration>,
}

impl Limits {
    pub(super) fn of(broker: &Broker) -> Self {
        let values = Values::of(&broker.config.file).trimmed();
        // A negative value means no limit.
        let limit = |key| u64::try_from(values.get::<i64>(key)).ok();
        let size = |key| limit(key).and_then(|number| usize::try_from(number).ok()).unwrap_or(usize::MAX);
        Self {
            request_bytes: size(keys::SOCKET_REQUEST_MAX_BYTES),
            queued_bytes: size(keys::QUEUED_MAX_REQUEST_BYTES),
            fetch_bytes: size(keys::FETCH_MAX_BYTES),
            fetch_sessions: size(keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS),
            idle: limit(keys::CONNECTIONS_MAX_IDLE_MS).map(Duration::from_millis),
        }
    }
}

/// An API in the table that dispatches requests.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) api: Api,
    pub(super) permission: Permission,
    pub(super) pipelining: Pipelining,
    pub(super) startup: StartupWait,
    pub(super) handler: Handler,
}

/// The code that serves an API. An error closes the connection.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// Responds at once.
    Immediate(fn(&Handlers, &ConnectionContext, &Request) -> Result<Response, CloseReason>),
    /// May respond later. Everything that depends on the order of requests is complete when the function returns, unless
    /// it returns [`PendingResponse::Appending`].
    Deferred(Begin),
    /// The handler of an API with [`Permission::Cluster`], and the response to a principal without that permission.
    Guarded(&'static Handler, fn(&Request) -> Result<Response, CloseReason>),
    /// The active controller serves the client's request.
    Forwarded(ForwardedHandler),
    /// This node serves a broker's request if it is the active controller.
    Controller(BrokerRequestHandler),
}

type Begin = fn(&Arc<Handlers>, &Arc<ConnectionContext>, Request) -> Result<PendingResponse, CloseReason>;

impl Handlers {
    pub(super) fn with_routes(broker: Arc<Broker>, limits: Limits, routes: &'static [Route]) -> Arc<Self> {
        let (clock, tasks) = (&broker.runtime.clock, &broker.runtime.tasks);
        Arc::new(Self {
            client_memory: MemoryPool::new(limits.queued_bytes, clock.clone()),
            node_memory: MemoryPool::new(NODE_QUEUED_BYTES_MAX, clock.clone()),
            limits,
            routes,
            creations: Mutex::default(),
            creation_errors: Mutex::default(),
            large_responses: LargeResponses::default(),
            validation_pool: ValidationPool::new(tasks.clone(), clock.clone(), tasks.cores()),
            sessions: FetchSessions::new(clock.clone(), limits.fetch_sessions),
            request_metrics: RequestMetrics::new(clock.clone()),
            send_times: SendTimes::default(),
            telemetry: Telemetry::new(&broker),
            loggers: OnceLock::new(),
            key_stores: OnceLock::new(),
            node_status: OnceLock::new(),
            history: OnceLock::new(),
            broker,
        })
    }

    /// The node whose requests these handlers serve.
    #[must_use]
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Lets clients trigger a reload of these stores. Only the first call has an effect.
    pub fn expose_key_stores(&self, key_stores: Arc<dyn KeyStores>) {
        self.key_stores.get_or_init(|| key_stores);
    }

    /// Lets clients describe and alter these loggers. Only the first call has an effect.
    pub fn expose_loggers(&self, loggers: impl Loggers + 'static) {
        self.loggers.get_or_init(|| Box::new(loggers));
    }

    /// Lets clients read the result of `encode` by DescribeStatus. It may block. Only the first call has an effect.
    pub fn expose_node_status(&self, encode: impl Fn() -> Option<Bytes> + Send + Sync + 'static) {
        self.node_status.get_or_init(|| Box::new(encode));
    }

    /// Returns the loggers of the broker with this id, which must be this one.
    pub(super) fn loggers_of(&self, broker: &str) -> Result<&dyn Loggers, LoggerError> {
        let node = self.broker.node();
        if broker.parse() != Ok(node.0) {
            return Err((
                ErrorCode::INVALID_REQUEST,
                format!("this is broker {node}, not broker '{broker}'"),
            ));
        }
        let loggers = self.loggers.get().map(Box::as_ref);
        loggers.ok_or_else(|| (ErrorCode::INVALID_REQUEST, "this node has no loggers".to_owned()))
    }

    pub(super) fn route(&self, key: ApiKey) -> Option<&'static Route> {
        self.routes.iter().find(|route| route.api.key == key)
    }

    /// The memory pool for requests of a listener.
    pub(super) fn memory(&self, listener: &ListenerConfig) -> &MemoryPool {
        if self.broker.config.is_for_clients(listener.purpose) {
            &self.client_memory
        } else {
            &self.node_memory
        }
    }

    /// The time at which a request with a timeout of `timeout_ms` must have a response.
    pub(super) fn deadline(&self, timeout_ms: i32) -> Moment {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)).min(WAIT_MAX);
        self.broker.runtime.clock.now().plus(timeout)
    }

    /// Runs `respond` on another thread, when a permit of the API is free. Its time counts for the client's quota.
    pub(super) async fn on_other_thread(
        self: Arc<Self>,
        context: Arc<ConnectionContext>,
        request: Request,
        respond: impl FnOnce(&Arc<Self>, &Request) -> Response + Send + 'static,
    ) -> Response {
        // The semaphore is never closed.
        let permit = self.large_responses.permits(request.api.key).acquire_owned().await;
        let tasks = self.broker.runtime.tasks.clone();
        let work = move || {
            let _permit = permit;
            let (clock, quotas) =
                (&self.broker.runtime.clock, context.client_quotas(&self.broker, &request.frame));
            let (begun, response) = (clock.now(), respond(&self, &request));
            if let Some(quotas) = quotas {
                quotas.record_request_time(clock.now().since(begun), clock.now());
            }
            response
        };
        tasks
            .run_blocking(work)
            .await
            .unwrap_or_else(|| Response::Close(CloseReason("the node stops".into())))
    }
}
