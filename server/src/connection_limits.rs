//! Limits client connections in total (`max.connections`) and for each address (`max.connections.per.ip`), as Kafka's
//! `ConnectionQuotas` does. Connections between nodes are not limited, so that clients cannot interrupt replication.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, ToSocketAddrs as _},
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_consensus::runtime::TaskScope;
use quorate_core::{
    broker::Broker,
    metadata::{
        Image,
        configs::{AddressLimits, broker_key, broker_setting},
    },
};
use tokio::sync::Notify;
use tracing::{debug, info, warn};

/// The broker configs that limit connections.
const LIMIT_KEYS: [&str; 3] =
    ["max.connections", "max.connections.per.ip", "max.connections.per.ip.overrides"];

/// Counts open connections and enforces the limits.
#[derive(Debug, Default)]
pub(crate) struct ConnectionLimits {
    state: Mutex<State>,
    /// Notified when a connection is closed or the limits change.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    limits: Limits,
    /// Permits in use: open connections and those about to be accepted.
    permits: usize,
    addresses: BTreeMap<IpAddr, AddressState>,
    refused: u64,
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
}

impl Default for Limits {
    fn default() -> Self {
        Self { total: usize::MAX, per_ip: usize::MAX, overrides: BTreeMap::new() }
    }
}

/// The open connections from one address.
#[derive(Debug, Default)]
struct AddressState {
    count: usize,
    /// A refused connection was logged. It is logged again after all connections from the address were closed.
    is_refusal_logged: bool,
}

/// The right to one connection within `max.connections`, returned on drop.
#[derive(Debug)]
pub(crate) struct Permit(Arc<ConnectionLimits>);

/// An admitted connection, which counts for its address until it is dropped.
#[derive(Debug)]
pub(crate) struct AdmittedConnection {
    permit: Permit,
    address: IpAddr,
}

impl ConnectionLimits {
    /// Permits `total` connections, and as many from each address as `per_ip` allows. Blocks to resolve host names.
    ///
    /// # Errors
    /// A host name in the overrides cannot be resolved.
    pub(crate) fn new(total: usize, per_ip: &AddressLimits) -> io::Result<Arc<Self>> {
        let limits = Self::unlimited();
        limits.set(total, per_ip)?;
        Ok(limits)
    }

    pub(crate) fn unlimited() -> Arc<Self> {
        Arc::default()
    }

    pub(crate) fn usage(&self) -> ConnectionUsage {
        let state = self.state.lock();
        let open = state.addresses.values().map(|address| address.count).sum();
        ConnectionUsage { open, limit: state.limits.total, refused: state.refused }
    }

    /// Changes the limits. Open connections are not closed.
    fn set(&self, total: usize, per_ip: &AddressLimits) -> io::Result<()> {
        let mut overrides = BTreeMap::new();
        for (host, count) in &per_ip.overrides {
            let addresses = (host.as_str(), 0).to_socket_addrs().map_err(|error| {
                io::Error::other(format!(
                    "max.connections.per.ip.overrides: cannot resolve '{host}': {error}; use an IP address or a host \
                     name that this host can resolve"
                ))
            })?;
            overrides.extend(addresses.map(|address| (address.ip().to_canonical(), *count)));
        }
        self.state.lock().limits = Limits { total, per_ip: per_ip.default_max, overrides };
        self.changed.notify_waiters();
        Ok(())
    }

    /// Waits until there are fewer than `max.connections` connections.
    pub(crate) async fn acquire(self: &Arc<Self>) -> Permit {
        loop {
            // Created before the check, so that no change in between is missed.
            let changed = self.changed.notified();
            {
                let mut state = self.state.lock();
                if state.permits < state.limits.total {
                    state.permits += 1;
                    return Permit(self.clone());
                }
                let limit = state.limits.total;
                warn!(
                    limit,
                    "too many connections, new ones wait: close idle clients, or raise max.connections and the limit of open files"
                );
            }
            changed.await;
        }
    }

    /// Admits a connection from `address`; `None` if the address has reached its limit.
    pub(crate) fn admit(&self, address: IpAddr, permit: Permit) -> Option<AdmittedConnection> {
        // A dual-stack socket reports IPv4 addresses as IPv4-mapped IPv6 addresses.
        let address = address.to_canonical();
        let mut state = self.state.lock();
        let limit = state.limits.overrides.get(&address).copied().unwrap_or(state.limits.per_ip);
        let connections = state.addresses.entry(address).or_default();
        if connections.count < limit {
            connections.count += 1;
            return Some(AdmittedConnection { permit, address });
        }
        let was_logged = std::mem::replace(&mut connections.is_refusal_logged, true);
        if connections.count == 0 {
            state.addresses.remove(&address);
            debug!(%address, "connection refused: max.connections.per.ip is 0 for this address");
        } else if !was_logged {
            warn!(
                %address,
                limit,
                "connection refused: too many connections from this address; raise its limit with \
                 max.connections.per.ip.overrides"
            );
        }
        state.refused += 1;
        // Dropping the permit locks the state.
        drop(state);
        None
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
        scope.spawn(async move {
            let mut applied = broker.applied();
            let in_file =
                |key| broker_setting(&Image::default(), broker.node(), &broker.config.file, key).value;
            let mut in_force = LIMIT_KEYS.map(|name| broker_key(name).ok().and_then(in_file));
            loop {
                // Also before the first change: the metadata may contain limits that were set before a restart.
                let present = LIMIT_KEYS.map(|name| broker.setting(name));
                if present != in_force {
                    limits.apply(&present, total_max);
                    in_force = present;
                }
                tokio::select! { biased;
                    () = tasks.stopping() => return,
                    changed = applied.changed() => if changed.is_err() { return },
                }
            }
        });
    }

    /// Sets the limits to the values of [`LIMIT_KEYS`].
    fn apply(&self, values: &[Option<String>; 3], total_max: usize) {
        let [total, per_ip, overrides] = values.each_ref().map(|value| value.as_deref().unwrap_or_default());
        let total = total.parse().unwrap_or(usize::MAX).clamp(1, total_max);
        let limits =
            AddressLimits::parse(per_ip, overrides).map_err(|(key, problem)| format!("{key}: {problem}"));
        let result = limits.and_then(|limits| self.set(total, &limits).map_err(|error| error.to_string()));
        match result {
            Ok(()) => {
                info!("connection limits changed: max.connections={total}, max.connections.per.ip={per_ip}");
            }
            Err(problem) => warn!("connection limits not changed: {problem}"),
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
        if let Some(connections) = state.addresses.get_mut(&self.address) {
            connections.count -= 1;
            if connections.count == 0 {
                state.addresses.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(most: usize, overrides: &[(&str, usize)]) -> AddressLimits {
        let overrides = overrides.iter().map(|(host, count)| ((*host).to_owned(), *count));
        AddressLimits { default_max: most, overrides: overrides.collect() }
    }

    async fn connect(connections: &Arc<ConnectionLimits>, address: &str) -> Option<AdmittedConnection> {
        let permit = connections.acquire().await;
        connections.admit(address.parse().unwrap(), permit)
    }

    #[tokio::test]
    async fn an_address_over_its_limit_is_refused_until_a_connection_is_closed() {
        let connections = ConnectionLimits::new(100, &limits(2, &[])).unwrap();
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
        let connections = ConnectionLimits::new(100, &limits(0, &[("localhost", 1), ("::1", 1)])).unwrap();
        let first = connect(&connections, "127.0.0.1").await;
        assert!(first.is_some());
        assert!(connect(&connections, "127.0.0.1").await.is_none());
        assert!(connect(&connections, "::1").await.is_some());
        assert!(connect(&connections, "10.0.0.1").await.is_none());
    }

    #[tokio::test]
    async fn raising_the_limit_admits_waiting_connections() {
        let connections = ConnectionLimits::new(1, &limits(5, &[])).unwrap();
        let first = connect(&connections, "10.0.0.1").await;
        let waiting = connect(&connections, "10.0.0.1");
        let raise = async { connections.set(2, &limits(5, &[])).unwrap() };
        let (second, ()) = tokio::join!(waiting, raise);
        assert!(first.is_some() && second.is_some());
        connections.set(9, &limits(1, &[])).unwrap();
        assert!(connect(&connections, "10.0.0.1").await.is_none());
    }

    #[test]
    fn the_error_names_a_host_that_cannot_be_resolved() {
        let error =
            ConnectionLimits::new(1, &limits(1, &[("no.such.host.invalid", 1)])).unwrap_err().to_string();
        assert!(
            error.contains("max.connections.per.ip.overrides: cannot resolve 'no.such.host.invalid'"),
            "{error}"
        );
    }
}
