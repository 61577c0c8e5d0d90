//! Looks up host names. A lookup runs on a thread of its own until it ends, whether a caller still waits or not, and the
//! last addresses of a host serve while its lookups are slow or fail.
//!
//! A failover must not wait for a name server, so the runtime opens all connections, also those to etcd. If another
//! node has reused an address meanwhile, Hello or the backend's handshake detects it.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    sync::{Arc, LazyLock},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Clock, Moment};

/// The time from the start of a lookup for which a caller waits although the host has addresses. A healthy name server
/// responds sooner, so that a changed address is used at once.
const REFRESH_WAIT: Duration = Duration::from_millis(50);
/// The longest wait for the first addresses of a host: glibc tries three name servers twice, for 5 s each.
const FIRST_LOOKUP_WAIT: Duration = Duration::from_secs(30);
/// The time after a successful lookup for which its addresses count as those of the host.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);
/// A lookup of this duration is logged.
const SLOW_LOOKUP: Duration = Duration::from_millis(500);
/// Far more than the nodes of a cluster. Beyond it, the host with the oldest lookup is removed.
const HOSTS_MAX: usize = 4096;

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// The known hosts, with at most one lookup in progress for each.
pub(super) struct Resolver {
    look_up: Arc<LookUp>,
    hosts: Mutex<BTreeMap<String, Arc<watch::Sender<Host>>>>,
}

#[derive(Default)]
struct Host {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The end of that lookup.
    confirmed_at: Moment,
    /// The error of the last lookup.
    error: Option<(io::ErrorKind, String)>,
    /// The start of the newest lookup.
    started_at: Moment,
    is_in_progress: bool,
    was_slow: bool,
}

/// The addresses of an endpoint; at least one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Resolved {
    pub(super) addresses: Vec<SocketAddr>,
    /// The error of the last lookup, if the addresses are those of an earlier one.
    pub(super) lookup_error: Option<String>,
    /// No lookup has just returned the addresses: the host may have moved.
    pub(super) may_be_outdated: bool,
}

impl Resolver {
    /// The resolver of this process, which uses `getaddrinfo`.
    pub(super) fn system() -> &'static Self {
        static SYSTEM: LazyLock<Resolver> =
            LazyLock::new(|| Resolver::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));
        &SYSTEM
    }

    fn new(look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Self { look_up: Arc::new(look_up), hosts: Mutex::default() }
    }

    /// Returns the addresses of `host:port`. Cancel safe.
    pub(super) async fn resolve(&self, endpoint: &str) -> io::Result<Resolved> {
        let (name, port) = match parse(endpoint)? {
            Endpoint::Address(address) => {
                return Ok(Resolved { addresses: vec![address], lookup_error: None, may_be_outdated: false });
            }
            Endpoint::Name(name, port) => (name, port),
        };
        let (clock, mut host) = (Clock::system(), self.start_lookup(name));
        let wait = match &*host.borrow() {
            Host { addresses, .. } if addresses.is_empty() => FIRST_LOOKUP_WAIT,
            Host { started_at, .. } => started_at.plus(REFRESH_WAIT).since(clock.now()),
        };
        // Each change is the end of a lookup.
        let _ = clock.timeout(wait, host.changed()).await;
        let host = host.borrow();
        if host.addresses.is_empty() {
            let (kind, error) = host.error.clone().unwrap_or_else(|| {
                (
                    io::ErrorKind::TimedOut,
                    format!("the lookup of {name} takes more than {} s", wait.as_secs()),
                )
            });
            return Err(io::Error::new(kind, error));
        }
        let mut addresses = host.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        let lookup_error = host.error.as_ref().map(|(_, error)| error.clone());
        Ok(Resolved {
            addresses,
            lookup_error,
            may_be_outdated: clock.now().since(host.confirmed_at) > CONFIRMED_FOR,
        })
    }

    /// Starts the lookup of the host of `host:port` without waiting for it.
    pub(super) fn prefetch(&self, endpoint: &str) {
        if let Ok(Endpoint::Name(name, _)) = parse(endpoint) {
            self.start_lookup(name);
        }
    }

    /// Starts a lookup unless one is in progress. The receiver changes when it ends.
    fn start_lookup(&self, name: &str) -> watch::Receiver<Host> {
        let host = self.host(name);
        let (receiver, mut is_first) = (host.subscribe(), false);
        host.send_if_modified(|host| {
            is_first = !std::mem::replace(&mut host.is_in_progress, true);
            if is_first {
                host.started_at = Clock::system().now();
            }
            false
        });
        if is_first {
            let (look_up, shared, owned) = (self.look_up.clone(), host.clone(), name.to_owned());
            let body = move || record(&shared, &owned, look_up(&owned));
            if let Err(error) = std::thread::Builder::new().name("lookup".to_owned()).spawn(body) {
                record(&host, name, Err(error));
            }
        }
        receiver
    }

    fn host(&self, name: &str) -> Arc<watch::Sender<Host>> {
        let mut hosts = self.hosts.lock();
        if hosts.len() >= HOSTS_MAX && !hosts.contains_key(name) {
            let oldest = hosts.iter().min_by_key(|(_, host)| host.borrow().started_at);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                hosts.remove(&oldest);
            }
        }
        hosts.entry(name.to_owned()).or_default().clone()
    }
}

/// Records the end of a lookup. Logs the first of a series of slow or failed ones.
fn record(host: &watch::Sender<Host>, name: &str, result: io::Result<Vec<SocketAddr>>) {
    let result = result.and_then(|addresses| match addresses.as_slice() {
        [] => Err(io::Error::other(format!("{name} has no address"))),
        _ => Ok(addresses),
    });
    let (duration, was_slow, usable) = {
        let host = host.borrow();
        let usable = host.addresses.first().filter(|_| host.error.is_none()).map(SocketAddr::ip);
        (Clock::system().now().since(host.started_at), host.was_slow, usable)
    };
    if duration >= SLOW_LOOKUP && !was_slow {
        tracing::warn!(
            host = name,
            duration_ms = duration.as_millis(),
            "slow lookup of a host name: check the name servers in /etc/resolv.conf"
        );
    }
    if let (Err(error), Some(address)) = (&result, usable) {
        tracing::warn!(host = name, %address, %error, "the lookup of a host name failed: using its last address");
    }
    host.send_modify(|host| {
        (host.is_in_progress, host.was_slow) = (false, duration >= SLOW_LOOKUP);
        match result {
            Ok(addresses) => {
                (host.addresses, host.confirmed_at, host.error) = (addresses, Clock::system().now(), None)
            }
            Err(error) => host.error = Some((error.kind(), error.to_string())),
        }
    });
}

#[derive(Debug, PartialEq, Eq)]
enum Endpoint<'a> {
    Address(SocketAddr),
    Name(&'a str, u16),
}

/// Parses `host:port`. An IPv6 address may lack its brackets.
fn parse(endpoint: &str) -> io::Result<Endpoint<'_>> {
    if let Ok(address) = endpoint.parse() {
        return Ok(Endpoint::Address(address));
    }
    let parts = endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not host:port"))?;
    let address = host.parse::<IpAddr>().map(|ip| Endpoint::Address(SocketAddr::new(ip, port)));
    Ok(address.unwrap_or(Endpoint::Name(host, port)))
}

#[cfg(test)]
mod tests {
    use std::sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc,
    };

    use super::*;

    /// A name server that responds when the test does.
    struct NameServer {
        resolver: Resolver,
        responses: mpsc::Sender<io::Result<Vec<SocketAddr>>>,
        lookups: Arc<AtomicUsize>,
    }

    impl NameServer {
        fn new() -> Self {
            let (responses, queued) = mpsc::channel();
            let (queued, lookups) = (Mutex::new(queued), Arc::new(AtomicUsize::new(0)));
            let counted = lookups.clone();
            let resolver = Resolver::new(move |_| {
                counted.fetch_add(1, Ordering::SeqCst);
                queued.lock().recv().unwrap_or(Ok(Vec::new()))
            });
            Self { resolver, responses, lookups }
        }

        /// Ends a lookup of the host `node`.
        async fn respond(&self, response: Result<&str, &str>) {
            let mut host = self.resolver.start_lookup("node");
            let response = response.map(|ip| vec![SocketAddr::new(ip.parse().unwrap(), 0)]);
            self.responses.send(response.map_err(io::Error::other)).unwrap();
            host.changed().await.unwrap();
        }

        async fn resolve(&self, endpoint: &str) -> (String, Option<String>) {
            let resolved = self.resolver.resolve(endpoint).await.unwrap();
            (resolved.addresses[0].to_string(), resolved.lookup_error)
        }
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_callers_and_serves_every_port_of_the_host() {
        let server = NameServer::new();
        for _ in 0..3 {
            let attempt = server.resolver.resolve("node:1");
            assert!(Clock::system().timeout(REFRESH_WAIT * 2, attempt).await.is_err());
        }
        server.respond(Ok("127.0.0.2")).await;
        assert_eq!(server.lookups.load(Ordering::SeqCst), 1);
        assert_eq!(server.resolve("node:2").await, ("127.0.0.2:2".to_owned(), None));
    }

    #[tokio::test]
    async fn the_last_address_serves_until_a_lookup_returns_another() {
        let server = NameServer::new();
        server.respond(Ok("127.0.0.2")).await;
        server.respond(Err("no name server")).await;
        assert_eq!(
            server.resolve("node:1").await,
            ("127.0.0.2:1".to_owned(), Some("no name server".to_owned()))
        );
        server.respond(Ok("127.0.0.3")).await;
        assert_eq!(server.resolve("node:1").await, ("127.0.0.3:1".to_owned(), None));
    }

    #[tokio::test]
    async fn a_refusal_at_an_old_address_is_no_refusal_of_the_host() {
        let server = NameServer::new();
        server.respond(Ok("127.0.0.1")).await;
        // A bound socket that does not listen refuses connections.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let endpoint = format!("node:{}", socket.local_addr().unwrap().port());
        let error = async |resolved| crate::runtime::connect::connect(resolved).await.unwrap_err().kind();
        Clock::system().sleep(CONFIRMED_FOR + REFRESH_WAIT).await;
        let old = server.resolver.resolve(&endpoint).await.unwrap();
        assert_eq!(error(old).await, io::ErrorKind::HostUnreachable);
        server.respond(Ok("127.0.0.1")).await;
        let confirmed = server.resolver.resolve(&endpoint).await.unwrap();
        assert_eq!(error(confirmed).await, io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn a_host_that_never_had_an_address_has_the_error_of_its_lookup() {
        let server = NameServer::new();
        server.responses.send(Err(io::Error::other("unknown host"))).unwrap();
        assert_eq!(server.resolver.resolve("node:1").await.unwrap_err().to_string(), "unknown host");
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_first_address_has_a_limit() {
        let error = NameServer::new().resolver.resolve("node:1").await.unwrap_err();
        assert_eq!(error.to_string(), "the lookup of node takes more than 30 s");
    }

    #[test]
    fn the_number_of_hosts_has_a_limit() {
        let resolver = NameServer::new().resolver;
        (0..HOSTS_MAX + 3).for_each(|number| drop(resolver.host(&format!("node{number}"))));
        assert_eq!(resolver.hosts.lock().len(), HOSTS_MAX);
    }

    #[test]
    fn addresses_need_no_lookup() {
        for (endpoint, address) in
            [("127.0.0.1:1", "127.0.0.1:1"), ("[::1]:1", "[::1]:1"), ("::1:1", "[::1]:1")]
        {
            assert_eq!(parse(endpoint).unwrap(), Endpoint::Address(address.parse().unwrap()));
        }
        assert_eq!(parse("node:1").unwrap(), Endpoint::Name("node", 1));
        assert!(["node", "node:", "node:65536", ""].iter().all(|endpoint| parse(endpoint).is_err()));
    }
}
