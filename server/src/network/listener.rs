//! Binds listeners and accepts connections. Listeners are bound before anything else is started, so that connections queue
//! meanwhile. Accepted connections are distributed over the network threads.

use std::{
    future::Future,
    io,
    net::{SocketAddr, TcpListener as StdListener, TcpStream as StdStream, ToSocketAddrs as _},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use quorate_consensus::runtime::{Clock, Connection, TaskScope};
use quorate_core::{broker::config::ListenerPurpose, metadata::configs::keys};
use thiserror::Error;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Handle,
    sync::Semaphore,
};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{
    blocked_time::BlockedTime,
    connection_limits::{ConnectionLimits, Peer},
    connection_rates::ConnectionRates,
    pending_logins::PendingLogins,
};
use crate::config::{ListenerConfig, endpoints::Endpoint};

const LOGGER: &str = "quorate::listener";

/// The pause after a failed accept, which usually means that the process has reached its limit of open files.
const ACCEPT_RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A busy event loop looks at its sockets and timers after so many polls of tasks. Each may take a connection's whole turn.
const EVENT_INTERVAL: u32 = 8;

#[derive(Debug, Error)]
pub(crate) enum BindError {
    #[error(
        "{name}: address already in use: {endpoint}; stop the process that listens there, or change the port"
    )]
    InUse { name: String, endpoint: Endpoint },
    /// The host name is unknown, or no address of this host.
    #[error("{name}: cannot bind {endpoint}: {error}")]
    System { name: String, endpoint: Endpoint, error: io::Error },
}

/// A bound listener. Connections queue in its backlog.
#[derive(Debug)]
pub(crate) struct Bound {
    pub(crate) name: String,
    pub(crate) purpose: ListenerPurpose,
    /// The address for clients, with the bound port.
    pub(crate) advertised: Endpoint,
    /// The bound address.
    pub(crate) address: SocketAddr,
    pub(crate) backlog: i32,
    pub(crate) socket: StdListener,
}

/// Binds a listener with a backlog of `backlog` connections, which the system caps (`net.core.somaxconn`).
/// Blocks to resolve a host name.
///
/// # Errors
/// [`BindError`] with the listener's name and address.
pub(crate) fn bind(config: &ListenerConfig, backlog: Option<i32>) -> Result<Bound, BindError> {
    let backlog = backlog.unwrap_or_else(|| keys::SOCKET_LISTEN_BACKLOG_SIZE.default_value());
    let socket = bind_with(&config.name, &config.bind, backlog)?;
    let system =
        |error| BindError::System { name: config.name.clone(), endpoint: config.bind.clone(), error };
    let address = socket.local_addr().map_err(system)?;
    let mut advertised = config.advertised.clone();
    if advertised.port == 0 {
        advertised.port = address.port();
    }
    Ok(Bound { name: config.name.clone(), purpose: config.purpose, advertised, address, backlog, socket })
}

/// Binds `endpoint`. The error contains `name`.
///
/// # Errors
/// As [`bind`].
pub(crate) fn bind_endpoint(name: &str, endpoint: &Endpoint) -> Result<StdListener, BindError> {
    bind_with(name, endpoint, keys::SOCKET_LISTEN_BACKLOG_SIZE.default_value())
}

fn bind_with(name: &str, endpoint: &Endpoint, backlog: i32) -> Result<StdListener, BindError> {
    listen(endpoint, backlog).map_err(|error| {
        let (name, endpoint) = (name.to_owned(), endpoint.clone());
        match error.kind() {
            io::ErrorKind::AddrInUse => BindError::InUse { name, endpoint },
            _ => BindError::System { name, endpoint, error },
        }
    })
}

fn listen(endpoint: &Endpoint, backlog: i32) -> io::Result<StdListener> {
    if endpoint.host.is_empty() {
        // One dual-stack socket, as in Java. Hosts without IPv6 get an IPv4 socket.
        let both = listen_at(SocketAddr::from(([0u16; 8], endpoint.port)), backlog);
        return match both {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(error),
            Err(_) => listen_at(SocketAddr::from(([0u8; 4], endpoint.port)), backlog),
            Ok(listener) => Ok(listener),
        };
    }
    let mut addresses: Vec<SocketAddr> = (endpoint.host.as_str(), endpoint.port).to_socket_addrs()?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let first = addresses.first().ok_or_else(|| io::Error::other("the host name has no address"))?;
    listen_at(*first, backlog)
}

pub(crate) fn listen_at(address: SocketAddr, backlog: i32) -> io::Result<StdListener> {
    let domain = socket2::Domain::for_address(address);
    let socket = socket2::Socket::new(domain, socket2::Type::STREAM, Some(socket2::Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Threads that serve connections, each with its own event loop.
#[derive(Debug)]
pub(crate) struct NetworkThreads {
    handles: Vec<Handle>,
    next: AtomicUsize,
    ended: CancellationToken,
}

impl NetworkThreads {
    /// Starts `count` threads. They end when the value is dropped.
    ///
    /// # Errors
    /// If a thread or event loop cannot be created.
    pub(crate) fn start(name: &str, count: usize) -> io::Result<Self> {
        let ended = CancellationToken::new();
        let mut handles = Vec::with_capacity(count);
        for number in 0..count.max(1) {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_all().event_interval(EVENT_INTERVAL).build()?;
            handles.push(runtime.handle().clone());
            let ended = ended.clone();
            let body = move || runtime.block_on(ended.cancelled());
            std::thread::Builder::new().name(format!("{name}-{number}")).spawn(body)?;
        }
        Ok(Self { handles, next: AtomicUsize::new(0), ended })
    }

    /// The event loop for the next connection, round robin.
    pub(crate) fn next(&self) -> Handle {
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        let at = turn.checked_rem(self.handles.len()).unwrap_or(0);
        self.handles.get(at).cloned().unwrap_or_else(Handle::current)
    }

    pub(crate) fn all(&self) -> &[Handle] {
        &self.handles
    }
}

impl Drop for NetworkThreads {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}

/// Serves accepted connections.
pub(crate) trait Serve: Send + Sync + 'static {
    /// Serves `connection` from `peer` until it is closed. Runs on a network thread.
    fn serve(&self, connection: Connection, peer: Arc<Peer>) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// `listener.name.NAME.max.connections`. At this limit, new connections wait.
    fn permits(&self) -> Option<&Arc<Semaphore>> {
        None
    }

    /// Limits the rate of new connections.
    fn rates(&self) -> Option<&ConnectionRates> {
        None
    }

    /// Measures the waits for the limits on the number and the rate of connections.
    fn blocked_time(&self) -> Option<&BlockedTime> {
        None
    }

    /// The connections before their login, if the listener has one.
    fn pending_logins(&self) -> Option<&Arc<PendingLogins>> {
        None
    }
}

/// Accepts connections within `limits` until `scope` stops, and serves each on the next network thread.
pub(crate) fn accept(
    name: String,
    socket: StdListener,
    serve: Arc<dyn Serve>,
    threads: &Arc<NetworkThreads>,
    limits: Arc<ConnectionLimits>,
    scope: &TaskScope,
) {
    scope.on(threads.next()).spawn(accept_here(name, socket, serve, threads.clone(), limits, scope.clone()));
}

/// As [`accept`], on the current thread. The socket is closed when the future is dropped.
pub(crate) async fn accept_here(
    name: String,
    socket: StdListener,
    serve: Arc<dyn Serve>,
    threads: Arc<NetworkThreads>,
    limits: Arc<ConnectionLimits>,
    tasks: TaskScope,
) {
    let listener = match TcpListener::from_std(socket) {
        Ok(listener) => listener,
        Err(error) => return warn!(target: LOGGER, listener = name, %error, "cannot accept connections"),
    };
    loop {
        let blocked = serve.blocked_time().map(BlockedTime::begin);
        let own_permit = async { serve.permits()?.clone().acquire_owned().await.ok() };
        let (own_permit, permit) = tokio::select! { biased;
            () = tasks.stopping() => return,
            permits = async { (own_permit.await, limits.acquire().await) } => permits,
        };
        drop(blocked);
        let accepted = tokio::select! { biased;
            () = tasks.stopping() => return,
            accepted = listener.accept() => accepted.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))),
        };
        match accepted {
            Ok((stream, peer)) => {
                let stream = match serve.rates() {
                    Some(rates) => {
                        let _blocked = serve.blocked_time().map(BlockedTime::begin);
                        rates.admit(stream, peer.ip(), &tasks).await
                    }
                    None => Some(stream),
                };
                let Some(stream) = stream else { continue };
                let Some(admitted) = limits.admit(peer, permit) else { continue };
                if let Some(logins) = serve.pending_logins() {
                    let own = serve.permits().map_or(usize::MAX, |permits| permits.available_permits());
                    admitted.peer.require_login(logins, limits.free().min(own));
                }
                let serve = serve.clone();
                tasks.on(threads.next()).spawn(async move {
                    serve_one(stream, &admitted.peer, serve).await;
                    drop((admitted, own_permit));
                });
            }
            Err(error) => {
                warn!(target: LOGGER, listener = name, %error, "accepting a connection failed");
                Clock::system().sleep(ACCEPT_RETRY_BACKOFF).await;
            }
        }
    }
}

async fn serve_one(stream: StdStream, peer: &Arc<Peer>, serve: Arc<dyn Serve>) {
    // On an error here, the peer has closed the connection already.
    let ready = stream.set_nodelay(true).and_then(|()| TcpStream::from_std(stream));
    if let Ok(stream) = ready {
        tokio::select! { biased;
            () = serve.serve(Connection::Tcp(stream), peer.clone()) => {}
            () = peer.evicted.cancelled() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        collections::{BTreeMap, BTreeSet},
        io::Read as _,
    };

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use quorate_core::metadata::configs::AddressLimits;

    fn config(bind: Endpoint) -> ListenerConfig {
        let advertised = bind.clone();
        ListenerConfig { name: "PLAINTEXT".to_owned(), bind, advertised, purpose: ListenerPurpose::Client }
    }

    fn any_port() -> Endpoint {
        Endpoint { host: "127.0.0.1".to_owned(), port: 0 }
    }

    /// Sends the name of the thread that serves the connection.
    struct NameThread;

    impl Serve for NameThread {
        fn serve(&self, connection: Connection, _: Arc<Peer>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            Box::pin(async move {
                let mut connection = connection;
                let name = std::thread::current().name().unwrap_or_default().to_owned();
                let _ = connection.write_all(name.as_bytes()).await;
            })
        }
    }

    #[test]
    fn the_error_names_a_port_in_use() {
        let bound = bind(&config(any_port()), None).unwrap();
        let endpoint = Endpoint { port: bound.address.port(), ..any_port() };
        let error = bind(&config(endpoint), None).unwrap_err().to_string();
        assert!(error.contains("PLAINTEXT") && error.contains(&bound.address.to_string()), "{error}");
    }

    #[test]
    fn the_backlog_limits_the_connections_that_wait() {
        let waiting = |backlog| {
            let bound = bind(&config(any_port()), backlog).unwrap();
            let connect = || StdStream::connect_timeout(&bound.address, Duration::from_millis(200)).ok();
            std::iter::repeat_with(connect).take(10).map_while(|made| made).collect::<Vec<_>>().len()
        };
        // Linux takes one more.
        assert_eq!((waiting(Some(2)), waiting(None)), (3, 10));
    }

    #[test]
    fn port_zero_is_advertised_as_the_bound_port() {
        let bound = bind(&config(any_port()), None).unwrap();
        assert_eq!(bound.advertised.port, bound.address.port());
    }

    #[tokio::test]
    async fn queued_connections_are_distributed_over_all_network_threads() {
        let bound = bind(&config(any_port()), None).unwrap();
        let streams: Vec<StdStream> = (0..8).map(|_| StdStream::connect(bound.address).unwrap()).collect();
        let threads = Arc::new(NetworkThreads::start("network", 2).unwrap());
        let scope = TaskScope::threaded();
        accept(
            bound.name,
            bound.socket,
            Arc::new(NameThread),
            &threads,
            ConnectionLimits::evicting("", 8),
            &scope,
        );
        let read = move || {
            let read_one = |mut stream: StdStream| {
                let mut text = String::new();
                stream.read_to_string(&mut text).unwrap();
                text
            };
            streams.into_iter().map(read_one).collect::<BTreeSet<String>>()
        };
        let names = tokio::task::spawn_blocking(read).await.unwrap();
        assert_eq!(names, BTreeSet::from(["network-0".to_owned(), "network-1".to_owned()]));
        scope.stop().await;
    }

    /// Echoes bytes until the peer closes the connection.
    struct Echo;

    impl Serve for Echo {
        fn serve(&self, connection: Connection, _: Arc<Peer>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            Box::pin(async move {
                let mut connection = connection;
                while let Ok(byte) = connection.read_u8().await {
                    let _ = connection.write_u8(byte).await;
                }
            })
        }
    }

    #[tokio::test]
    async fn connections_over_the_limit_of_their_address_are_closed() {
        let bound = bind(&config(any_port()), None).unwrap();
        let address = bound.address;
        let threads = Arc::new(NetworkThreads::start("network", 1).unwrap());
        let scope = TaskScope::threaded();
        let limits = AddressLimits { default_max: 1, overrides: BTreeMap::new() };
        accept(
            bound.name,
            bound.socket,
            Arc::new(Echo),
            &threads,
            ConnectionLimits::new(100, &limits),
            &scope,
        );
        let is_served = async |stream: &mut TcpStream| {
            let _ = stream.write_u8(7).await;
            stream.read_u8().await.is_ok()
        };
        let mut first = TcpStream::connect(address).await.unwrap();
        assert!(is_served(&mut first).await);
        assert!(!is_served(&mut TcpStream::connect(address).await.unwrap()).await);
        assert!(is_served(&mut first).await, "the first connection stays open");
        drop(first);
        while !is_served(&mut TcpStream::connect(address).await.unwrap()).await {
            tokio::task::yield_now().await;
        }
        scope.stop().await;
    }
}
