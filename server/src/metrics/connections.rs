//! Metrics of connections.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;
use quorate_consensus::runtime::Clock;
use quorate_core::handler::ConnectionContext;

use super::{
    Sample,
    encoding::{counter, counters, gauge, gauges, largest},
};
use crate::network::blocked_time::BlockedTime;

/// Limits the names and versions of clients' software on a listener, which the clients choose.
const SOFTWARE_MAX: usize = 50;

/// Counts the connections of a listener that use Kafka's protocol.
#[derive(Debug)]
pub(crate) struct ConnectionCounter {
    connections: Mutex<Connections>,
    pub(crate) blocked: BlockedTime,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Connections {
    /// Set only in a snapshot.
    blocked: Duration,
    created: usize,
    /// By the value of `created` before them.
    open: BTreeMap<usize, Arc<ConnectionContext>>,
}

/// A connection that counts as open until this is dropped.
pub(crate) struct OpenConnection(Arc<ConnectionCounter>, usize);

impl ConnectionCounter {
    pub(super) fn new(clock: Clock) -> Self {
        Self { connections: Mutex::default(), blocked: BlockedTime::new(clock) }
    }

    pub(crate) fn open(self: Arc<Self>, context: Arc<ConnectionContext>) -> OpenConnection {
        let mut connections = self.connections.lock();
        let number = connections.created;
        connections.created += 1;
        connections.open.insert(number, context);
        drop(connections);
        OpenConnection(self, number)
    }

    pub(super) fn snapshot(&self) -> Connections {
        Connections { blocked: self.blocked.total(), ..self.connections.lock().clone() }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let Self(counter, number) = self;
        counter.connections.lock().open.remove(number);
    }
}

impl Connections {
    fn by_software(&self) -> Vec<([(&str, &str); 3], usize)> {
        let mut counts = BTreeMap::new();
        for context in self.open.values() {
            let (name, version) =
                context.software.get().map_or(("unknown", "unknown"), |(name, version)| (name, version));
            let labels = [
                ("listener", &*context.listener),
                ("clientSoftwareName", name),
                ("clientSoftwareVersion", version),
            ];
            *counts.entry(labels).or_default() += 1;
        }
        largest(counts, SOFTWARE_MAX, |(_, count)| *count).0
    }
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    let listeners = || sample.listeners.iter().map(|(name, counts)| ([("listener", name.as_str())], counts));
    let open = listeners().map(|(label, counts)| (label, counts.open.len()));
    gauges(encoder, "kafka_server_socket_server_metrics_connection_count", "Open connections", open)?;
    let created = listeners().map(|(label, counts)| (label, counts.created));
    counters(encoder, "kafka_server_socket_server_metrics_connection_creation", "New connections", created)?;
    let closed = listeners().map(|(label, counts)| (label, counts.created - counts.open.len()));
    counters(encoder, "kafka_server_socket_server_metrics_connection_close", "Closed connections", closed)?;
    let help =
        format!("Open connections by client software: the {SOFTWARE_MAX} most common versions of a listener");
    let software = sample.listeners.values().flat_map(Connections::by_software);
    gauges(encoder, "kafka_server_socket_server_metrics_connections_software", &help, software)?;
    let blocked = listeners().map(|(label, counts)| (label, counts.blocked.as_secs_f64()));
    let help = "Time in which max.connections or max.connection.creation.rate has paused a listener";
    counters(encoder, "quorate_acceptor_blocked_seconds", help, blocked)?;
    let clients = sample.client_connections;
    gauge(
        encoder,
        "quorate_client_connections",
        "Connections that count towards max.connections",
        clients.open,
    )?;
    let help = "max.connections, or less if the limit of open files requires it";
    gauge(encoder, "quorate_client_connections_limit", help, clients.limit)?;
    let help = "Connections that were closed because of max.connections.per.ip";
    counter(encoder, "quorate_client_connections_refused", help, clients.refused)
}
