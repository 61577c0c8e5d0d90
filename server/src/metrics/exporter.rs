//! Reads the state of a node for its pages of metrics.

use std::{collections::BTreeMap, fmt, sync::Arc};

use parking_lot::Mutex;
use quorate_client::status::NodeStatus;
use quorate_consensus::runtime::TaskScope;
use quorate_core::{
    broker::{Broker, TransactionMetrics},
    handler::Handlers,
};

use super::{
    ConnectionCounter, Format, PartitionCounts, Sample,
    clients::ClientsPage,
    encoding,
    history::History,
    latency::{self, Latencies, LatencyWindow},
    requests::request_name,
    shares, summary,
    tiers::Tiers,
    transactions::BlockedPartitions,
};
use crate::{
    audit::AuditLog,
    health::leader_tracker::LeaderStatus,
    network::{certificates::Certificates, connection_limits::ConnectionLimits},
};

pub(crate) struct Exporter {
    broker: Arc<Broker>,
    handlers: Arc<Handlers>,
    client_limits: Arc<ConnectionLimits>,
    certificates: Arc<Certificates>,
    audit: Arc<AuditLog>,
    listeners: Mutex<BTreeMap<String, Arc<ConnectionCounter>>>,
    window: Mutex<LatencyWindow>,
}

impl Exporter {
    /// Creates the exporter, and advances its window of latencies and the history of a broker until `scope` stops.
    pub(crate) fn start(
        broker: &Arc<Broker>,
        handlers: &Arc<Handlers>,
        client_limits: &Arc<ConnectionLimits>,
        certificates: &Arc<Certificates>,
        audit: Arc<AuditLog>,
        scope: &TaskScope,
    ) -> Arc<Self> {
        let exporter = Arc::new(Self {
            broker: broker.clone(),
            handlers: handlers.clone(),
            client_limits: client_limits.clone(),
            certificates: certificates.clone(),
            audit,
            listeners: Mutex::default(),
            window: Mutex::default(),
        });
        scope.spawn(exporter.clone().advance_window(scope.clone()));
        if broker.config.roles.broker {
            History::start(handlers, scope);
        }
        exporter
    }

    pub(crate) fn connection_counter(&self, listener: &str) -> Arc<ConnectionCounter> {
        self.listeners.lock().entry(listener.to_owned()).or_default().clone()
    }

    /// Renders `/metrics`.
    pub(crate) async fn node_page(&self, leader: LeaderStatus, format: Format) -> Result<String, fmt::Error> {
        let broker = &self.broker;
        let (groups, share_states, transactions) = tokio::join!(
            broker.group_metrics(),
            broker.share_state_metrics(shares::OFFSETS_MAX),
            broker.transaction_metrics()
        );
        let sample = Sample {
            node: broker.node(),
            groups,
            shares: broker.share_metrics(),
            share_states,
            blocked: BlockedPartitions::read(broker),
            mirrors: broker.mirror_metrics(),
            tiers: Tiers::read(broker),
            image: broker.image_arc(),
            counts: broker.count(|tally| PartitionCounts::of(tally, broker.node())),
            balancer: broker.balancer_status(),
            leader,
            status: broker.consensus().map(|consensus| consensus.status()),
            base_index: broker
                .generation_report()
                .and_then(|report| report.generation)
                .map_or(0, |record| record.base.index),
            log_cleaner: broker.log_cleaner_status(),
            replicas: broker.partitions.metrics(),
            disks: broker.disk_space(),
            syncs: broker.sync_latencies(),
            handlers: self.handlers.metrics(),
            telemetry: self.handlers.telemetry_status(),
            throttled: broker
                .quotas
                .throttled()
                .map(|(key, total)| (key.name(), total.as_secs_f64()))
                .collect(),
            client_connections: self.client_limits.usage(),
            audit: self.audit.counts(),
            certificates: self.certificates.status().collect(),
            latencies: self.window.lock().recent(self.latencies(&transactions)),
            transactions,
            listeners: self.listeners.lock().clone(),
        };
        super::render(sample, format)
    }

    /// See [`summary::read`].
    pub(crate) fn summary(&self) -> NodeStatus {
        summary::read(&self.handlers)
    }

    /// Renders `/metrics/clients`; `None` if telemetry is disabled.
    pub(crate) fn clients_page(&self, format: Format) -> Option<Result<String, fmt::Error>> {
        self.handlers.client_series().map(|series| encoding::render(ClientsPage(series), format))
    }

    async fn advance_window(self: Arc<Self>, scope: TaskScope) {
        loop {
            tokio::select! { biased;
                () = scope.stopping() => return,
                () = self.broker.runtime.clock.sleep(latency::STEP) => {}
            }
            let latencies = self.latencies(&self.broker.transaction_metrics().await);
            self.window.lock().advance(latencies);
        }
    }

    /// The latencies since the start of the node.
    fn latencies(&self, transactions: &TransactionMetrics) -> Latencies {
        let (apis, syncs) = (self.handlers.metrics().apis, self.broker.sync_latencies());
        Latencies {
            requests: apis.into_iter().map(|api| (request_name(&api), api.latency)).collect(),
            transaction_ends: Some(transactions.counters.end_latency.snapshot()),
            syncs: syncs.into_iter().map(|(path, latency)| (path.display().to_string(), latency)).collect(),
        }
    }
}
