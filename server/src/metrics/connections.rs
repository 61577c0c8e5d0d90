//! Metrics of connections.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use prometheus_client::encoding::DescriptorEncoder;

use super::{
    Sample,
    encoding::{counter, counters, gauge, gauges},
};

/// Counts the connections of a listener that use Kafka's protocol.
#[derive(Debug, Default)]
pub(crate) struct ConnectionCounter {
    created: AtomicU64,
    open: AtomicU64,
}

/// A connection that counts as open until this is dropped.
pub(crate) struct OpenConnection(Arc<ConnectionCounter>);

impl ConnectionCounter {
    pub(crate) fn open(self: Arc<Self>) -> OpenConnection {
        self.created.fetch_add(1, Relaxed);
        self.open.fetch_add(1, Relaxed);
        OpenConnection(self)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, sample: &Sample) -> fmt::Result {
    let listeners = || sample.listeners.iter().map(|(name, counts)| ([("listener", name.as_str())], counts));
    let open = listeners().map(|(label, counts)| (label, counts.open.load(Relaxed)));
    gauges(encoder, "kafka_server_socket_server_metrics_connection_count", "Open connections", open)?;
    let created = listeners().map(|(label, counts)| (label, counts.created.load(Relaxed)));
    counters(encoder, "kafka_server_socket_server_metrics_connection_creation", "New connections", created)?;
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
