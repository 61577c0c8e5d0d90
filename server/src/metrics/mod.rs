//! `/metrics`: Kafka's metrics by the names that Strimzi's rules for the JMX exporter give them, and Quorate's own. A
//! test generates `docs/metrics.md` from the page.

mod apply_lag;
mod balancer;
mod certificates;
mod clients;
mod connections;
mod controller;
mod disks;
mod encoding;
mod exporter;
mod fetchers;
mod generation;
mod groups;
mod history;
mod latency;
mod logins;
mod mirrors;
mod partitions;
mod process;
mod quotas;
mod raft;
mod requests;
mod shares;
mod strays;
mod summary;
mod threads;
mod tiers;
mod topics;
mod transactions;

use std::{collections::BTreeMap, fmt, path::PathBuf, sync::Arc, time::Duration};

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};
use quorate_consensus::{Status, ids::NodeId};
use quorate_core::{
    broker::{
        BrokerState, CleanerStatus, EventMetrics, GroupMetrics, LogMetrics, MirrorMetrics, ReplicaMetrics,
        ShareMetrics, ShareStateMetrics, TransactionMetrics,
    },
    handler::HandlerMetrics,
    metadata::{
        Image,
        balancer::BalancerStatus,
        tally::{BrokerCounts, Tally},
    },
    metrics::HistogramSnapshot,
    partition::traffic::RequestCounts,
    security::quota::QuotaUsage,
    telemetry::TelemetryStatus,
};

use self::{
    connections::Connections,
    encoding::{counter, gauge, gauges},
    latency::Latencies,
    raft::LogRates,
    strays::Strays,
    tiers::Tiers,
    transactions::BlockedPartitions,
};
use crate::{
    audit::AuditCounts,
    backend::monitors::RaftMetrics,
    health::leader_tracker::LeaderStatus,
    network::{certificates::CertificateStatus, connection_limits::ConnectionUsage},
};

pub(crate) use self::{connections::ConnectionCounter, encoding::Format, exporter::Exporter};

/// Selects the series of a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum View {
    #[default]
    Full,
    /// Without the constant zeros that falsify the averages and counts of Kafka's dashboards.
    Kafka,
}

/// The state that the metrics show.
#[derive(Debug, Default)]
struct Sample {
    view: View,
    node: NodeId,
    /// `None` on a dedicated controller.
    state: Option<BrokerState>,
    started_ms: i64,
    events: EventMetrics,
    groups: GroupMetrics,
    shares: ShareMetrics,
    share_states: ShareStateMetrics,
    transactions: TransactionMetrics,
    blocked: BlockedPartitions,
    mirrors: Vec<MirrorMetrics>,
    tiers: Option<Tiers>,
    image: Arc<Image>,
    counts: PartitionCounts,
    /// `None` unless the node is the active controller.
    balancer: Option<BalancerStatus>,
    leader: LeaderStatus,
    /// The status of the consensus backend; `None` before its start.
    status: Option<Status>,
    /// The index after which the log of the node's generation begins. Until the adoption, the image is far before it.
    base_index: u64,
    log_rates: LogRates,
    raft: Option<RaftMetrics>,
    /// The longest wait of a committed entry that is not applied.
    apply_wait: Duration,
    min_fetch_rate: f64,
    log_cleaner: CleanerStatus,
    replicas: ReplicaMetrics,
    requests: Vec<(Arc<str>, RequestCounts)>,
    logs: Vec<LogMetrics>,
    /// `quorate.metrics.partitions.max`.
    partitions_max: usize,
    offline_directories: usize,
    /// The replicas that are out of service, and still the leaders in the metadata.
    offline_leaders: usize,
    strays: Option<Strays>,
    /// The log directories with free and total bytes.
    disks: Vec<(PathBuf, Option<(u64, u64)>)>,
    /// The syncs of each log directory since the start.
    syncs: Vec<(PathBuf, HistogramSnapshot)>,
    handlers: HandlerMetrics,
    session_evictions: u64,
    /// The busy share of each network thread in the last minute.
    busy: Vec<f64>,
    validation_time: Duration,
    quotas: Vec<QuotaUsage>,
    telemetry: TelemetryStatus,
    /// The throttle times of each quota, in seconds.
    throttled: Vec<(&'static str, f64)>,
    client_connections: ConnectionUsage,
    audit: AuditCounts,
    certificates: Vec<CertificateStatus>,
    /// The latencies of the last minute.
    latencies: Latencies,
    listeners: BTreeMap<String, Connections>,
}

impl Sample {
    /// Removes the series that name a topic or a client, for a node that leads nothing yet.
    fn without_names(mut self) -> Self {
        self.replicas.topics.clear();
        Self { requests: Vec::new(), logs: Vec::new(), partitions_max: 0, quotas: Vec::new(), ..self }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionCounts {
    pub(crate) replicas: i64,
    pub(crate) led: i64,
    /// Partitions led by this node whose ISR is smaller than the replication factor.
    pub(crate) under_replicated: i64,
    /// Partitions led by this node whose ISR is smaller than `min.insync.replicas`.
    pub(crate) under_min_isr: i64,
    pub(crate) partitions: i64,
    /// Partitions of the cluster without a leader.
    pub(crate) offline: i64,
    /// Partitions of the cluster whose leader is not the preferred one.
    displaced: i64,
}

impl PartitionCounts {
    fn of(tally: &Tally, node: NodeId) -> Self {
        let (BrokerCounts { replicas, leaders, under_replicated, under_min_isr, .. }, cluster) =
            (tally.broker(node), tally.cluster());
        Self {
            replicas,
            led: leaders,
            under_replicated,
            under_min_isr,
            partitions: cluster.partitions,
            offline: cluster.offline,
            displaced: cluster.displaced,
        }
    }
}

/// Renders all metrics.
///
/// # Errors
/// If a metric cannot be encoded.
fn render(sample: Sample, format: Format) -> Result<String, fmt::Error> {
    encoding::render(Page { sample }, format)
}

#[derive(Debug)]
struct Page {
    sample: Sample,
}

impl Collector for Page {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        topics::encode(&mut encoder, &self.sample.replicas, &self.sample.requests)?;
        partitions::encode(&mut encoder, &self.sample)?;
        threads::encode(&mut encoder, &self.sample.busy, self.sample.validation_time)?;
        quotas::encode(&mut encoder, &self.sample.quotas)?;
        requests::encode(&mut encoder, &self.sample)?;
        connections::encode(&mut encoder, &self.sample)?;
        logins::encode(&mut encoder, &self.sample.audit)?;
        certificates::encode(&mut encoder, &self.sample.certificates)?;
        clients::encode_status(&mut encoder, self.sample.telemetry)?;
        process::encode(&mut encoder, self.sample.started_ms)?;
        disks::encode(&mut encoder, &self.sample)?;
        self.sample.strays.iter().try_for_each(|strays| strays.encode(&mut encoder))?;
        self.encode_broker(&mut encoder)?;
        self.encode_partitions(&mut encoder)?;
        self.encode_log_cleaner(&mut encoder)?;
        controller::encode(&mut encoder, &self.sample)?;
        balancer::encode(&mut encoder, self.sample.balancer.as_ref())?;
        groups::encode(&mut encoder, &self.sample.groups)?;
        shares::encode_deliveries(&mut encoder, &self.sample.shares)?;
        shares::encode_states(&mut encoder, &self.sample.share_states)?;
        transactions::encode(&mut encoder, &self.sample.transactions, &self.sample.latencies)?;
        self.sample.blocked.encode(&mut encoder)?;
        mirrors::encode(&mut encoder, &self.sample.mirrors, &self.sample.image)?;
        self.sample.tiers.iter().try_for_each(|tiers| tiers.encode(&mut encoder))?;
        generation::encode(&mut encoder, &self.sample.image)?;
        raft::encode(&mut encoder, &self.sample)?;
        self.encode_consensus(&mut encoder)
    }
}

impl Page {
    fn encode_broker(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let Sample { state: Some(state), events, .. } = &self.sample else { return Ok(()) };
        let state = match state {
            BrokerState::Starting => 1,
            BrokerState::Fenced => 2,
            BrokerState::Running => 3,
            BrokerState::Stopping => 6,
            BrokerState::Stopped => 7,
        };
        let help = "1 starting, 2 fenced, 3 running, 6 in a controlled shutdown, 7 after it";
        gauge(encoder, "kafka_server_kafkaserver_brokerstate", help, state)?;
        let help = "Fetches per second of the slowest replica fetcher in the last minute; 0 without one";
        let rate = [([("clientId", "Replica")], self.sample.min_fetch_rate)];
        gauges(encoder, "kafka_server_replicafetchermanager_minfetchrate", help, rate)?;
        let help = "Changes that have removed a replica from the ISR of a led partition, also those of the controller";
        counter(encoder, "kafka_server_replicamanager_isrshrinks", help, events.isr_shrinks)?;
        let help = "Changes that have added a replica to the ISR of a led partition";
        counter(encoder, "kafka_server_replicamanager_isrexpands", help, events.isr_expansions)?;
        for (kind, loads) in [("group", &events.group_loads), ("transaction", &events.transaction_loads)] {
            let name = format!("kafka_server_{kind}_coordinator_metrics_partition_load_time");
            let help = "time from an election until the coordinator serves, since the start of the node";
            latency::encode_avg_and_max(encoder, &name, help, loads)?;
        }
        Ok(())
    }

    fn encode_partitions(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let counts = &self.sample.counts;
        // Kafka's dashboards count the brokers by this series.
        if self.sample.state.is_some() || self.sample.view == View::Full {
            let help = "Partitions led by this broker";
            gauge(encoder, "kafka_server_replicamanager_leadercount", help, counts.led)?;
        }
        for (name, help, value) in [
            ("partitioncount", "Replicas on this broker", counts.replicas),
            (
                "offlinereplicacount",
                "Replicas on this broker that are out of service",
                size(self.sample.replicas.out_of_service),
            ),
            (
                "underreplicatedpartitions",
                "Partitions led by this broker with an ISR smaller than the replica set",
                counts.under_replicated,
            ),
            (
                "underminisrpartitioncount",
                "Partitions led by this broker with an ISR smaller than min.insync.replicas",
                counts.under_min_isr,
            ),
        ] {
            gauge(encoder, &format!("kafka_server_replicamanager_{name}"), help, value)?;
        }
        Ok(())
    }

    fn encode_log_cleaner(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let status = &self.sample.log_cleaner;
        let last_run_ms = u64::try_from(status.since_last_run.as_millis()).unwrap_or(u64::MAX);
        for (name, help, value) in [
            (
                "logcleanermanager_uncleanable_partitions_count",
                "Compacted partitions that could not be cleaned, and keep growing",
                size(status.uncleanable_partitions),
            ),
            (
                "logcleanermanager_uncleanable_bytes",
                "Size of the partitions that could not be cleaned",
                wide(status.uncleanable_bytes),
            ),
            (
                "logcleanermanager_max_dirty_percent",
                "Share of the dirtiest log that is not cleaned yet",
                wide(status.max_dirty_percent),
            ),
            (
                "logcleanermanager_time_since_last_run_ms",
                "Time since the log cleaner last looked for dirty logs",
                wide(last_run_ms),
            ),
            (
                "logcleaner_max_clean_time_secs",
                "Duration of the last cleaning",
                wide(status.last_duration.as_secs()),
            ),
            (
                "logcleaner_cleaner_recopy_percent",
                "Size of the last cleaned log after its cleaning, in percent of that before",
                wide(status.recopy_percent),
            ),
            (
                "logcleaner_max_buffer_utilization_percent",
                "Used share of log.cleaner.dedupe.buffer.size in the last cleaning",
                wide(status.buffer_utilization_percent),
            ),
            (
                "logcleaner_max_compaction_delay_secs",
                "Time by which the oldest dirty record exceeds max.compaction.lag.ms",
                wide(status.max_compaction_delay.as_secs()),
            ),
        ] {
            gauge(encoder, &format!("kafka_log_{name}"), help, value)?;
        }
        Ok(())
    }

    fn encode_consensus(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let Sample { node, image, leader, status, .. } = &self.sample;
        let gap = leader.leaderless.unwrap_or_default().as_secs_f64();
        let last_gap = leader.last_gap.as_secs_f64();
        for (name, help, value) in [
            ("leaderless_seconds", "Time without an active controller", gap),
            ("last_gap_seconds", "Time without an active controller before the present one", last_gap),
        ] {
            gauge(encoder, &format!("quorate_consensus_{name}"), help, value)?;
        }
        self.encode_store(encoder)?;
        let committed = status.as_ref().map_or(0, |status| status.committed.0);
        let unresponsive =
            status.as_ref().map_or(0, |s| s.peers.iter().filter(|peer| peer.problem.is_some()).count());
        for (name, help, value) in [
            ("is_leader", "1 if this node leads the metadata log", i64::from(leader.leader == Some(*node))),
            ("epoch", "Latest known epoch of the metadata log", wide(leader.epoch.0)),
            ("leader_changes", "Leader changes since the start of this node", wide(leader.changes)),
            ("committed_index", "Index of the last entry known to be committed", wide(committed)),
            ("applied_index", "Index of the last applied entry", wide(image.index.0)),
            (
                "apply_lag",
                "Committed entries that are not applied yet",
                wide(committed.saturating_sub(image.index.0.max(self.sample.base_index))),
            ),
            (
                "silent_peers",
                "Voters or members of the external store that do not respond",
                size(unresponsive),
            ),
        ] {
            gauge(encoder, &format!("quorate_consensus_{name}"), help, value)?;
        }
        Ok(())
    }

    /// The size and quota of an external store such as etcd.
    fn encode_store(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let Some(store) = self.sample.status.as_ref().and_then(|status| status.store) else { return Ok(()) };
        for (name, help, value) in [
            ("used_bytes", "Size of the external store at its largest member", wide(store.used_bytes)),
            ("quota_bytes", "Size at which the external store rejects writes", wide(store.quota_bytes)),
            (
                "warning_percent",
                "Threshold in percent of the quota that the external store has exceeded: 0 if none, 100 while it rejects writes as full",
                store.warning_percent.into(),
            ),
        ] {
            gauge(encoder, &format!("quorate_consensus_store_{name}"), help, value)?;
        }
        Ok(())
    }
}

fn size(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn wide(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::{
        StoreSpace,
        ids::{LogIndex, TopicId},
    };
    use quorate_core::{
        metadata::image::{Partition, Topic},
        partition::traffic::TrafficCounts,
    };

    fn partition(leader: i32, replicas: &[i32], isr: &[i32]) -> Partition {
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        Partition {
            leader: NodeId(leader),
            replicas: nodes(replicas),
            isr: nodes(isr),
            ..Partition::default()
        }
    }

    fn sample(leader: i32) -> Sample {
        let partitions =
            [partition(1, &[1, 2, 3], &[1, 2]), partition(2, &[2, 1], &[2]), partition(-1, &[3], &[])];
        let configs = Arc::new([("min.insync.replicas".to_owned(), "3".to_owned())].into());
        let topic = Topic {
            id: TopicId::default(),
            name: "t".into(),
            partitions: partitions.into_iter().collect(),
            configs,
            synced_since: None,
        };
        let mut image = Image::default();
        image.topics.insert(topic.id, Arc::new(topic));
        let leader = LeaderStatus { leader: Some(NodeId(leader)), ..LeaderStatus::default() };
        let traffic = TrafficCounts {
            produced_records: 2,
            produced_bytes: 200,
            fetched_bytes: 400,
            ..TrafficCounts::default()
        };
        let replicas = ReplicaMetrics { topics: vec![("t".into(), traffic)], ..ReplicaMetrics::default() };
        let disks = vec![("/data".into(), Some((5, 10)))];
        let image = Arc::new(image);
        let counts = PartitionCounts::of(&Tally::new(NodeId(1), &image), NodeId(1));
        Sample { node: NodeId(1), image, counts, leader, replicas, disks, ..Sample::default() }
    }

    #[test]
    fn the_gap_between_generations_is_no_lag() {
        let status = Some(Status { committed: LogIndex(1003), ..Status::default() });
        let sample = Sample { status, base_index: 1000, ..sample(1) };
        let page = render(sample, Format::OpenMetrics).unwrap();
        assert!(page.contains("quorate_consensus_apply_lag 3\n"), "{page}");
    }

    #[test]
    fn partitions_are_counted_by_their_leader() {
        let counted = sample(1).counts;
        let expected = PartitionCounts {
            replicas: 2,
            led: 1,
            under_replicated: 1,
            under_min_isr: 1,
            partitions: 3,
            offline: 1,
            displaced: 0,
        };
        assert_eq!(counted, expected);
    }

    #[test]
    fn only_the_active_controller_reports_cluster_wide_values() {
        let page = render(sample(1), Format::OpenMetrics).unwrap();
        for line in [
            "kafka_controller_kafkacontroller_activecontrollercount 1",
            "kafka_controller_kafkacontroller_offlinepartitionscount 1",
            "kafka_server_replicamanager_underreplicatedpartitions 1",
            "kafka_log_logcleanermanager_uncleanable_partitions_count 0",
            "kafka_log_logcleaner_max_clean_time_secs 0",
            r#"kafka_server_brokertopicmetrics_messagesin_total{topic="t"} 2"#,
            r#"kafka_server_brokertopicmetrics_bytesin_total{topic="t"} 200"#,
            r#"kafka_server_brokertopicmetrics_bytesout_total{topic="t"} 400"#,
            r#"quorate_log_directory_free_bytes{directory="/data"} 5"#,
            "# EOF",
        ] {
            assert!(page.lines().any(|have| have == line), "{line} is missing in\n{page}");
        }
        let page = render(sample(2), Format::OpenMetrics).unwrap();
        assert!(!page.contains("quorate_consensus_store"), "{page}");
        assert!(page.contains("kafka_controller_kafkacontroller_activecontrollercount 0"), "{page}");
        assert!(page.contains("kafka_controller_kafkacontroller_offlinepartitionscount 0"), "{page}");
    }

    #[test]
    fn only_the_view_for_kafka_omits_the_zeros_of_a_standby_controller() {
        for view in [View::Full, View::Kafka] {
            let page = render(Sample { view, ..sample(2) }, Format::OpenMetrics).unwrap();
            for name in ["_leadercount", "_globaltopiccount", "_globalpartitioncount", "_activebrokercount"] {
                assert_eq!(page.contains(name), view == View::Full, "{name}");
            }
        }
    }

    #[test]
    fn a_broker_adds_its_leaders_that_are_out_of_service_to_the_offline_partitions() {
        for (leader, expected) in [(1, 3), (2, 2)] {
            let page = render(Sample { offline_leaders: 2, ..sample(leader) }, Format::OpenMetrics).unwrap();
            assert!(page.contains(&format!("offlinepartitionscount {expected}\n")), "{page}");
        }
    }

    #[test]
    fn the_quota_of_an_external_store_is_reported() {
        let store = Some(StoreSpace { used_bytes: 80, quota_bytes: 100, warning_percent: 75 });
        let status = Some(Status { store, ..Status::default() });
        let page = render(Sample { status, ..sample(1) }, Format::OpenMetrics).unwrap();
        for line in ["used_bytes 80", "quota_bytes 100", "warning_percent 75"] {
            let line = format!("quorate_consensus_store_{line}");
            assert!(page.lines().any(|have| have == line), "{line} is missing in\n{page}");
        }
    }
}
