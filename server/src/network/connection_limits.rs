//! Limits the connections of every listener.
//!
//! Client listeners share `max.connections` and `max.connections.per.ip`, as with Kafka's `ConnectionQuotas`: at the limit,
//! new connections wait. Each other listener has a limit of its own, so that clients cannot interrupt replication or
//! probes: a new connection evicts the one that has been unused longest. Connections of other nodes do not count.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Connection, Moment, TaskScope};
use quorate_core::{
    broker::Broker,
    handler::ConnectionContext,
    metadata::{
        Image,
        configs::{AddressLimits, Key, broker_setting, keys},
    },
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::pending_logins::{HANDSHAKE_TIMEOUT, PendingLogin, PendingLogins};

const LOGGER: &str = "quorate::connection_limits";

/// The interval of lookups while a host of the overrides has no address.
const LOOKUP_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The broker configs that limit connections.
const LIMIT_KEYS: [&Key; 3] = [
    &keys::MAX_CONNECTIONS.key,
    &keys::MAX_CONNECTIONS_PER_IP.key,
    &keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.key,
];

/// The listeners that are not for clients.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InternalListener {
    InterBroker,
    Controller,
    Http,
}

impl InternalListener {
    /// The listener's share of the limit of open files. Together they take less than half of the quarter that neither log
    /// files nor clients use.
    pub(crate) fn connections_max(self, descriptors: usize) -> usize {
        const CONNECTIONS_MIN: usize = 16;
        /// Probes and scrapes need a few.
        const HTTP_CONNECTIONS_MAX: usize = 256;
        let share = match self {
            Self::InterBroker => descriptors / 16,
            Self::Controller => descriptors / 32,
            Self::Http => (descriptors / 64).min(HTTP_CONNECTIONS_MAX),
        };
        share.max(CONNECTIONS_MIN)
    }
}

/// Counts open connections and enforces the limits.
#[derive(Debug, Default)]
pub(crate) struct ConnectionLimits {
    state: Mutex<State>,
    /// Notified when a connection is closed or the limits change.
    changed: Notify,
    /// The name of the listener if it evicts connections at its limit.
    evicting_listener: Option<String>,
}

#[derive(Debug, Default)]
struct State {
    limits: Limits,
    /// Permits in use: open connections and those about to be accepted.
    permits: usize,
    /// The open connections, by the order of their admission.
    open: BTreeMap<u64, Arc<Peer>>,
    admitted: u64,
    /// The number of open connections from each address.
    addresses: BTreeMap<IpAddr, usize>,
    refused: u64,
}

/// The other end of an admitted connection.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    /// Set if the connection uses Kafka's protocol.
    pub(crate) context: OnceLock<Arc<ConnectionContext>>,
    /// Cancelled to close the connection.
    pub(crate) evicted: CancellationToken,
    admitted_at: Moment,
    pending_login: Mutex<Option<PendingLogin>>,
}

impl Peer {
    /// Counts the connection among `logins` until [`Peer::complete_login`]; see [`PendingLogins::add`].
    pub(super) fn require_login(&self, logins: &Arc<PendingLogins>, free: usize) {
        *self.pending_login.lock() = Some(logins.add(self.evicted.clone(), free));
    }

    /// Waits for the first byte of a handshake, without a buffer.
    pub(crate) async fn first_byte(&self, connection: &mut Connection) -> Option<u8> {
        let byte = Clock::system().timeout(HANDSHAKE_TIMEOUT, connection.peek()).await.ok()?.ok()??;
        self.pending_login.lock().iter().for_each(PendingLogin::begin);
        Some(byte)
    }

    pub(crate) fn complete_login(&self) {
        self.pending_login.lock().take();
    }

    /// A dual-stack socket reports IPv4 addresses as IPv4-mapped IPv6 addresses.
    fn ip(&self) -> IpAddr {
        self.address.ip().to_canonical()
    }

    fn is_node(&self) -> bool {
        self.context.get().is_some_and(|context| context.hello.get().is_some())
    }

    fn last_use(&self) -> Moment {
        self.context.get().map(|context| context.last_request()).unwrap_or_default().max(self.admitted_at)
    }
}

impl State {
    fn nodes(&self) -> usize {
        self.open.values().filter(|peer| peer.is_node()).count()
    }
}

/// The metrics of [`ConnectionLimits`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ConnectionUsage {
    pub(crate) open: usize,
    pub(crate) limit: usize,
    /// Connections that have exceeded the limit of their address.
    pub(crate) refused: u64,
}

#[derive(Debug)]
struct Limits {
    total: usize,
    per_ip: usize,
    /// Limits of single addresses that replace `per_ip`.
    overrides: BTreeMap<IpAddr, usize>,
    /// An override is missing because its host has no address.
    has_unresolved_host: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { total: usize::MAX, per_ip: usize::MAX, overrides: BTreeMap::new(), has_unresolved_host: false }
    }
}

/// The right to one connection within `max.connections`, returned on drop.
#[derive(Debug)]
pub(crate) struct Permit(Arc<ConnectionLimits>);

/// An admitted connection, which counts for its address until it is dropped.
#[derive(Debug)]
pub(crate) struct AdmittedConnection {
    permit: Permit,
    number: u64,
    pub(crate) peer: Arc<Peer>,
}

impl ConnectionLimits {
    /// Permits `total` connections of clients, and as many from each address as `per_ip` allows. Blocks to resolve host
    /// names.
    pub(crate) fn new(total: usize, per_ip: &AddressLimits) -> Arc<Self> {
        let limits = Arc::<Self>::default();
        limits.set(total, per_ip);
        limits
    }

    /// Permits `total` connections to a listener that is not for clients.
    pub(crate) fn evicting(listener: &str, total: usize) -> Arc<Self> {
        let state = State { limits: Limits { total, ..Limits::default() }, ..State::default() };
        Arc::new(Self {
            state: state.into(),
            changed: Notify::new(),
            evicting_listener: Some(listener.to_owned()),
        })
    }

    pub(crate) fn usage(&self) -> ConnectionUsage {
        let state = self.state.lock();
        ConnectionUsage { open: state.open.len(), limit: state.limits.total, refused: state.refused }
    }

    /// The number of further connections within the limit.
    pub(super) fn free(&self) -> usize {
        let state = self.state.lock();
        let nodes = self.evicting_listener.as_ref().map_or(0, |_| state.nodes());
        state.limits.total.saturating_sub(state.permits.saturating_sub(nodes))
    }

    /// Changes the limits. Open connections are not closed.
    fn set(&self, total: usize, per_ip: &AddressLimits) {
        let mut limits = Limits { total, per_ip: per_ip.default_max, ..Limits::default() };
        for (host, count) in &per_ip.overrides {
            match (host.as_str(), 0).to_socket_addrs() {
                Ok(addresses) => {
                    limits.overrides.extend(addresses.map(|address| (address.ip().to_canonical(), *count)));
                }
                Err(error) => {
                    limits.has_unresolved_host = true;
                    warn!(
                        target: LOGGER,
                        "max.connections.per.ip.overrides: cannot resolve '{host}': {error}; max.connections.per.ip \
                         applies to it until it resolves"
                    );
                }
            }
        }
        self.state.lock().limits = limits;
        self.changed.notify_waiters();
    }

    /// Waits until another connection may be accepted.
    pub(crate) async fn acquire(self: &Arc<Self>) -> Permit {
        let evicts = self.evicting_listener.is_some();
        loop {
            // Created before the check, so that no change in between is missed.
            let changed = self.changed.notified();
            let limit = {
                let mut state = self.state.lock();
                // The connection that evicts another one exceeds the limit until that is closed.
                let total = state.limits.total;
                if state.permits < total || (evicts && state.permits <= total + state.nodes()) {
                    state.permits += 1;
                    return Permit(self.clone());
                }
                total
            };
            if !evicts {
                warn!(
                    target: LOGGER,
                    limit,
                    "too many connections, new ones wait: close idle clients, or raise max.connections and the limit of open files"
                );
            }
            changed.await;
        }
    }

    /// Admits a connection from `address`; `None` if the address has reached its limit.
    pub(crate) fn admit(&self, address: SocketAddr, permit: Permit) -> Option<AdmittedConnection> {
        let (evicted, admitted_at) = (CancellationToken::new(), Clock::system().now());
        let peer = Arc::new(Peer {
            address,
            context: OnceLock::new(),
            evicted,
            admitted_at,
            pending_login: Mutex::default(),
        });
        let (ip, mut state) = (peer.ip(), self.state.lock());
        let limit = state.limits.overrides.get(&ip).copied().unwrap_or(state.limits.per_ip);
        if state.addresses.get(&ip).copied().unwrap_or(0) >= limit {
            state.refused += 1;
            // Dropping the permit locks the state.
            drop(state);
            warn!(
                target: LOGGER,
                peer = %ip,
                limit,
                "connection closed: too many connections from this address; raise its limit with \
                 max.connections.per.ip.overrides"
            );
            return None;
        }
        *state.addresses.entry(ip).or_default() += 1;
        state.admitted += 1;
        let (number, limit) = (state.admitted, state.limits.total);
        state.open.insert(number, peer.clone());
        if let Some(listener) = &self.evicting_listener
            && state.open.len() > limit
            && state.open.len() > limit + state.nodes()
        {
            let others = state.open.values().filter(|peer| !peer.is_node());
            // Connections without a login go first. The new one does not count as such yet.
            let oldest = others
                .min_by_key(|peer| (peer.pending_login.lock().is_none(), peer.last_use()))
                .unwrap_or(&peer)
                .clone();
            drop(state);
            oldest.evicted.cancel();
            warn!(
                target: LOGGER,
                listener,
                peer = %oldest.ip(),
                client_id = oldest.context.get().and_then(|context| context.client_id()),
                limit,
                "connection closed: it is the least recently used of too many on this listener; close unused ones, see \
                 docs/limits.md"
            );
        }
        Some(AdmittedConnection { permit, number, peer })
    }

    /// Applies changes of the broker's dynamic configs until `scope` stops. `total_max` is the limit that the process's
    /// file descriptors impose.
    pub(crate) fn follow_configs(
        self: &Arc<Self>,
        broker: &Arc<Broker>,
        total_max: usize,
        scope: &TaskScope,
    ) {
        let (limits, broker, tasks) = (self.clone(), broker.clone(), scope.clone());
        // Lookups of host names block.
        scope.spawn_thread("limits", async move {
            let mut applied = broker.applied();
            let values = |image: &Image| {
                LIMIT_KEYS.map(|key| broker_setting(image, broker.node(), &broker.config.file, key).value)
            };
            let mut in_force = values(&Image::default());
            let clock = &broker.runtime.clock;
            let mut next_lookup = clock.now().plus(LOOKUP_RETRY_INTERVAL);
            loop {
                // Also before the first change: the metadata may contain limits that were set before a restart.
                let present = values(&broker.image());
                if present != in_force {
                    limits.apply(&present, total_max);
                    let [total, per_ip, _] =
                        present.each_ref().map(|value| value.as_deref().unwrap_or_default());
                    info!(
                        target: LOGGER,
                        "connection limits changed: max.connections={total}, max.connections.per.ip={per_ip}"
                    );
                    in_force = present;
                }
                let has_unresolved_host = limits.state.lock().limits.has_unresolved_host;
                tokio::select! { biased;
                    () = tasks.stopping() => return,
                    () = clock.sleep_until(next_lookup), if has_unresolved_host => {
                        limits.apply(&in_force, total_max);
                        next_lookup = clock.now().plus(LOOKUP_RETRY_INTERVAL);
                    }
                    changed = applied.changed() => if changed.is_err() { return },
                }
            }
        });
    }

    /// Sets the limits to the values of [`LIMIT_KEYS`].
    fn apply(&self, values: &[Option<String>; 3], total_max: usize) {
        let [total, per_ip, overrides] = values.each_ref().map(|value| value.as_deref().unwrap_or_default());
        let total = total.parse().unwrap_or(usize::MAX).clamp(1, total_max);
        match AddressLimits::parse(per_ip, overrides) {
            Ok(per_ip) => self.set(total, &per_ip),
            // Each is valid alone, but a broker's value and the cluster's may together reject every client.
            Err((key, problem)) => {
                warn!(target: LOGGER, "connection limits by address not changed: {key}: {problem}");
                self.state.lock().limits.total = total;
                self.changed.notify_waiters();
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.state.lock().permits -= 1;
        self.0.changed.notify_waiters();
    }
}

impl Drop for AdmittedConnection {
    fn drop(&mut self) {
        let mut state = self.permit.0.state.lock();
        state.open.remove(&self.number);
        if let Some(count) = state.addresses.get_mut(&self.peer.ip()) {
            *count -= 1;
            if *count == 0 {
                state.addresses.remove(&self.peer.ip());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use quorate_consensus::ids::{BrokerEpoch, DirectoryId, NodeId};
    use quorate_core::{
        broker::config::{ListenerConfig, ListenerPurpose},
        metadata::command::SecurityProtocol,
        protocol::internal::{ConnectionPurpose, HelloRequest},
    };
    use uuid::Uuid;

    use super::*;

    fn limits(most: usize, overrides: &[(&str, usize)]) -> AddressLimits {
        let overrides = overrides.iter().map(|(host, count)| ((*host).to_owned(), *count));
        AddressLimits { default_max: most, overrides: overrides.collect() }
    }

    async fn connect(connections: &Arc<ConnectionLimits>, address: &str) -> Option<AdmittedConnection> {
        let permit = connections.acquire().await;
        connections.admit(SocketAddr::new(address.parse().unwrap(), 1), permit)
    }

    #[tokio::test]
    async fn an_address_over_its_limit_is_refused_until_a_connection_is_closed() {
        let connections = ConnectionLimits::new(100, &limits(2, &[]));
        let first = connect(&connections, "10.0.0.1").await;
        let second = connect(&connections, "::ffff:10.0.0.1").await;
        assert!(first.is_some() && second.is_some());
        assert!(connect(&connections, "10.0.0.1").await.is_none());
        assert!(connect(&connections, "10.0.0.2").await.is_some(), "the limit is per address");
        drop(first);
        assert!(connect(&connections, "10.0.0.1").await.is_some());
        assert_eq!(
            connections.state.lock().permits,
            1,
            "refused and closed connections return their permits"
        );
    }

    #[tokio::test]
    async fn an_override_replaces_the_limit_per_ip() {
        let connections = ConnectionLimits::new(100, &limits(0, &[("localhost", 1), ("::1", 1)]));
        let first = connect(&connections, "127.0.0.1").await;
        assert!(first.is_some());
        assert!(connect(&connections, "127.0.0.1").await.is_none());
        assert!(connect(&connections, "::1").await.is_some());
        assert!(connect(&connections, "10.0.0.1").await.is_none());
    }

    #[tokio::test]
    async fn raising_the_limit_admits_waiting_connections() {
        let connections = ConnectionLimits::new(1, &limits(5, &[]));
        let first = connect(&connections, "10.0.0.1").await;
        let waiting = connect(&connections, "10.0.0.1");
        let raise = async { connections.set(2, &limits(5, &[])) };
        let (second, ()) = tokio::join!(waiting, raise);
        assert!(first.is_some() && second.is_some());
        connections.set(9, &limits(1, &[]));
        assert!(connect(&connections, "10.0.0.1").await.is_none());
    }

    #[tokio::test]
    async fn a_host_without_an_address_does_not_disable_the_other_limits() {
        let connections = ConnectionLimits::new(100, &limits(100, &[]));
        // The resolver rejects the empty label without a name server.
        connections.apply(&["9", "1", "a..invalid:5,10.0.0.2:0"].map(|value| Some(value.to_owned())), 100);
        let first = connect(&connections, "10.0.0.1").await;
        assert!(first.is_some() && connect(&connections, "10.0.0.1").await.is_none());
        assert!(connect(&connections, "10.0.0.2").await.is_none());
        assert_eq!(connections.usage().limit, 9);
    }

    #[tokio::test]
    async fn a_new_connection_evicts_the_least_recently_used_and_nodes_do_not_count() {
        let connections = ConnectionLimits::evicting("INTERNAL", 3);
        let mut open = Vec::new();
        for _ in 0..3 {
            open.push(connect(&connections, "10.0.0.1").await.unwrap());
        }
        let listener = ListenerConfig {
            name: "INTERNAL".to_owned(),
            protocol: SecurityProtocol::Plaintext,
            purpose: ListenerPurpose::InterBroker,
        };
        let context = ConnectionContext::new(&listener, open[0].peer.address);
        let hello = HelloRequest {
            cluster: Uuid::nil(),
            node: NodeId(2),
            directory: DirectoryId::default(),
            incarnation: Uuid::nil(),
            broker_epoch: BrokerEpoch::NONE,
            purpose: ConnectionPurpose::Replication,
        };
        context.hello.set(hello).unwrap();
        open[0].peer.context.set(Arc::new(context)).unwrap();
        open.push(connect(&connections, "10.0.0.1").await.unwrap());
        let busy = ConnectionContext::new(&listener, open[1].peer.address);
        busy.record_request(Clock::system().now().plus(Duration::from_secs(1)));
        open[1].peer.context.set(Arc::new(busy)).unwrap();
        open.push(connect(&connections, "10.0.0.1").await.unwrap());
        let evicted: Vec<bool> = open.iter().map(|admitted| admitted.peer.evicted.is_cancelled()).collect();
        assert_eq!(evicted, [false, false, true, false, false]);
        assert!(connections.acquire().now_or_never().is_none(), "the evicted connection is still open");
        open.remove(2);
        assert!(connections.acquire().now_or_never().is_some());
    }
}
