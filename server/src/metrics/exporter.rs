//! Reads the state of a node for its pages of metrics.

use std::{collections::BTreeMap, fmt, sync::Arc};

use parking_lot::Mutex;
use quorate_client::status::NodeStatus;
use quorate_consensus::runtime::TaskScope;
use quorate_core::{
    broker::{Broker, TransactionMetrics},
    handler::Handlers,
    metadata::configs::{Values, keys},
};
use tokio::runtime::Handle;

use super::{
    ConnectionCounter, Format, PartitionCounts, Sample, View,
    apply_lag::{self, ApplyLag},
    clients::ClientsPage,
    controller, encoding,
    fetchers::Fetches,
    history::History,
    latency::{self, Latencies, LatencyWindow, Window},
    raft::LogProgress,
    requests::request_name,
    shares,
    strays::StrayScanner,
    summary,
    threads::ThreadTime,
    tiers::Tiers,
    transactions::BlockedPartitions,
};
use crate::{
    audit::AuditLog,
    backend::monitors::Monitors,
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
    log_window: Mutex<Window<LogProgress>>,
    threads: Vec<(Handle, Mutex<Window<ThreadTime>>)>,
    fetch_window: Mutex<Window<Fetches>>,
    apply_lag: Mutex<ApplyLag>,
    monitors: Monitors,
    strays: StrayScanner,
    started_ms: i64,
}

impl Exporter {
    /// Creates the exporter, and advances its windows and the history of a broker until `scope` stops.
    pub(crate) fn start(
        handlers: &Arc<Handlers>,
        (network_threads, client_limits): (&[Handle], &Arc<ConnectionLimits>),
        monitors: &Monitors,
        certificates: &Arc<Certificates>,
        audit: Arc<AuditLog>,
        scope: &TaskScope,
    ) -> Arc<Self> {
        let broker = handlers.broker();
        let exporter = Arc::new(Self {
            broker: broker.clone(),
            handlers: handlers.clone(),
            client_limits: client_limits.clone(),
            certificates: certificates.clone(),
            audit,
            listeners: Mutex::default(),
            window: Mutex::default(),
            log_window: Mutex::default(),
            threads: network_threads.iter().map(|thread| (thread.clone(), Mutex::default())).collect(),
            fetch_window: Mutex::default(),
            apply_lag: Mutex::default(),
            monitors: monitors.clone(),
            strays: StrayScanner::default(),
            started_ms: broker.runtime.clock.wall_ms(),
        });
        scope.spawn(exporter.clone().advance_window(scope.clone()));
        scope.spawn(exporter.clone().sample_apply_lag(scope.clone()));
        if broker.config.roles.broker {
            History::start(handlers, scope);
        }
        exporter
    }

    pub(crate) fn connection_counter(&self, listener: &str) -> Arc<ConnectionCounter> {
        let new = || Arc::new(ConnectionCounter::new(self.broker.runtime.clock.clone()));
        self.listeners.lock().entry(listener.to_owned()).or_insert_with(new).clone()
    }

    /// Renders `/metrics`.
    pub(crate) async fn node_page(
        &self,
        leader: LeaderStatus,
        view: View,
        format: Format,
    ) -> Result<String, fmt::Error> {
        let broker = &self.broker;
        // See the login of the HTTP listener.
        let has_names = broker.has_current_image();
        let (groups, share_states, transactions) = tokio::join!(
            broker.group_metrics(),
            broker.share_state_metrics(shares::OFFSETS_MAX),
            broker.transaction_metrics()
        );
        let (now, progress) = (broker.runtime.clock.now(), LogProgress::read(broker));
        let busy = self
            .threads
            .iter()
            .map(|(thread, window)| ThreadTime::read(thread, now).busy_ratio(&window.lock()));
        let (busy, log_rates) = (busy.collect(), progress.rates(&self.log_window.lock()));
        let listeners = self.listeners.lock().clone();
        let sample = Sample {
            view,
            node: broker.node(),
            state: broker.config.roles.broker.then(|| *broker.state().borrow()),
            started_ms: self.started_ms,
            events: broker.event_metrics(),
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
            base_index: progress.base,
            log_rates,
            raft: self.monitors.read(progress.generation),
            apply_wait: self.apply_lag.lock().longest_wait(broker.image().index, now),
            min_fetch_rate: Fetches::read(broker).min_rate(&self.fetch_window.lock()),
            log_cleaner: broker.log_cleaner_status(),
            replicas: broker.partitions.metrics(),
            requests: broker.partitions.requests(),
            logs: broker.log_metrics(),
            partitions_max: Values::of_broker(&broker.image(), broker.node(), &broker.config.file)
                .get(keys::QUORATE_METRICS_PARTITIONS_MAX),
            offline_directories: broker.offline_directories().count(),
            offline_leaders: controller::offline_leaders(broker),
            strays: self.strays.read(broker),
            disks: broker.disk_space(),
            syncs: broker.sync_latencies(),
            handlers: self.handlers.metrics(),
            session_evictions: self.handlers.fetch_session_evictions(),
            busy,
            validation_time: self.handlers.validation_time(),
            quotas: broker.quotas.usages(now),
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
            listeners: listeners.into_iter().map(|(name, counter)| (name, counter.snapshot())).collect(),
        };
        super::render(if has_names { sample } else { sample.without_names() }, format)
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
            let progress = LogProgress::read(&self.broker);
            self.log_window.lock().advance(progress);
            self.fetch_window.lock().advance(Fetches::read(&self.broker));
            for (thread, window) in &self.threads {
                window.lock().advance(ThreadTime::read(thread, self.broker.runtime.clock.now()));
            }
            tokio::select! { biased;
                () = scope.stopping() => return,
                () = self.broker.runtime.clock.sleep(latency::STEP) => {}
            }
            let latencies = self.latencies(&self.broker.transaction_metrics().await);
            self.window.lock().advance(latencies);
        }
    }

    async fn sample_apply_lag(self: Arc<Self>, scope: TaskScope) {
        let clock = &self.broker.runtime.clock;
        while clock.timeout(apply_lag::SAMPLE_INTERVAL, scope.stopping()).await.is_err() {
            if let Some(consensus) = self.broker.consensus() {
                let (committed, applied) = (consensus.status().committed, self.broker.image().index);
                self.apply_lag.lock().sample(committed, applied, clock.now());
            }
        }
    }

    /// The latencies since the start of the node.
    fn latencies(&self, transactions: &TransactionMetrics) -> Latencies {
        let (apis, syncs) = (self.handlers.metrics().apis, self.broker.sync_latencies());
        let phases =
            apis.iter().filter_map(|api| Some((request_name(api), self.handlers.request_phases(api)?)));
        let (local, remote) =
            phases.map(|(name, phases)| ((name.clone(), phases.local), (name, phases.remote))).unzip();
        let sends =
            apis.iter().filter_map(|api| Some((request_name(api), self.handlers.response_send_times(api)?)));
        Latencies {
            local,
            remote,
            sends: sends.collect(),
            commits: self.broker.event_metrics().commits,
            requests: apis.into_iter().map(|api| (request_name(&api), api.latency)).collect(),
            transaction_ends: Some(transactions.counters.end_latency.snapshot()),
            syncs: syncs.into_iter().map(|(path, latency)| (path.display().to_string(), latency)).collect(),
        }
    }
}
