//! The dashboard, the alert rules and the documentation match the metrics that a cluster exports.

mod alerting;
mod prometheus;
mod quorum;
mod series;
mod telemetry;
mod tiers;

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use quorate_tests::{
    clients::transact,
    cluster::{Backend, Cluster, http_get, wait_for, wait_within},
    etcd::EtcdServer,
    generated::assert_current,
};
use serde_json::Value;

use self::{
    prometheus::Prometheus,
    series::{Scrape, Selector, TARGET_LABELS, split_name},
};

const TIMEOUT: Duration = Duration::from_secs(120);

/// The series that the load of the test raises above 0.
const POSITIVE: [&str; 23] = [
    r#"kafka_network_requestmetrics_errors_total{request="Metadata",error="UNKNOWN_TOPIC_OR_PARTITION"}"#,
    r#"kafka_network_requestmetrics_requests_total{request="FetchFollower"}"#,
    r#"kafka_server_brokertopicmetrics_replicationbytesin_total{topic="orders"}"#,
    r#"kafka_server_brokertopicmetrics_replicationbytesout_total{topic="orders"}"#,
    r#"kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation="Fetch"}"#,
    "kafka_server_socket_server_metrics_connection_count",
    "process_cpu_seconds_total",
    "quorate_log_directory_syncs_total",
    "quorate_transactions_open",
    r#"quorate_transactions_ended_total{result="commit"}"#,
    r#"quorate_partition_blocked_seconds{topic="orders",partition="0"}"#,
    r#"kafka_log_log_size{topic="orders",partition="0"}"#,
    r#"kafka_network_requestmetrics_remotetimems{request="Produce"}"#,
    r#"kafka_server_brokertopicmetrics_totalfetchrequests_total{topic="orders"}"#,
    r#"kafka_server_brokertopicmetrics_totalproducerequests_total{topic="orders"}"#,
    "kafka_server_raftmetrics_commit_latency_avg",
    r#"kafka_network_requestmetrics_responsesendtimems{request="Produce"}"#,
    r#"kafka_network_requestmetrics_responsesendtimems{request="FetchConsumer"}"#,
    r#"kafka_network_requestmetrics_responsesendtimems{request="FetchFollower"}"#,
    "kafka_server_replicafetchermanager_minfetchrate",
    "process_open_fds",
    "quorate_network_thread_busy_ratio",
    r#"quorate_quota_rate{quota="producer_byte_rate"}"#,
];

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).expect(path)
}

/// The text of each alert rule, by its name.
fn alerts() -> BTreeMap<String, String> {
    let file = read("packaging/monitoring/alerts.yml");
    let rules = file.split("- alert: ").skip(1).map(split_name);
    rules.map(|(name, rule)| (name.to_owned(), rule.to_owned())).collect()
}

/// The queries of panels and variables, each followed by its legend.
fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&read("packaging/monitoring/dashboard.json")).expect("JSON");
    let array = |pointer| dashboard.pointer(pointer).and_then(Value::as_array).expect(pointer);
    let targets = array("/panels").iter().filter_map(|panel| panel.get("targets")?.as_array()).flatten();
    let text = |query: &Value| {
        let fields = ["expr", "query", "legendFormat"].map(|field| query.get(field).and_then(Value::as_str));
        fields.map(Option::unwrap_or_default).join(" ")
    };
    targets.chain(array("/templating/list")).map(text).collect()
}

/// The labels that a query groups by, or shows in its legend or summary.
fn used_labels(query: &str) -> impl Iterator<Item = &str> {
    let between = |open, close| query.split(open).skip(1).filter_map(move |rest| rest.split(close).next());
    let labels = between("by (", ")").flat_map(|list| list.split(',')).chain(between("{{", "}}"));
    labels
        .map(|label| label.trim().trim_start_matches("$labels."))
        .filter(|label| !TARGET_LABELS.contains(label))
}

/// True if each selector of a query finds a series, which has the labels that the query uses.
fn has_data(scrape: &Scrape, query: &str) -> bool {
    let has_labels = |series: &Selector| used_labels(query).all(|label| series.labels.contains_key(label));
    Selector::all_in(query).iter().all(|selector| scrape.find(selector).is_some_and(has_labels))
}

fn reference_page(scrape: &Scrape) -> String {
    let stored = read("docs/metrics.md");
    let (introduction, _) = stored.split_once("-->").expect("the mark before the generated part");
    let mut page = format!(
        "{introduction}-->\n\n| metric | type | labels | meaning | alerts |\n|---|---|---|---|---|\n"
    );
    let metrics: BTreeMap<_, _> = scrape.series.iter().map(|(series, _)| (&series.name, series)).collect();
    let alerts = alerts();
    for (name, series) in metrics {
        let labels: Vec<_> = series.labels.keys().map(|label| format!("`{label}`")).collect();
        let links: Vec<_> = alerts
            .iter()
            .filter(|(_, rule)| Selector::all_in(rule).iter().any(|selector| selector.name == *name))
            .map(|(alert, _)| format!("[{alert}](runbooks.md#{})", alert.to_lowercase()))
            .collect();
        let [kind, help] = ["TYPE", "HELP"].map(|kind| scrape.descriptor(kind, name));
        page += &format!("| `{name}` | {kind} | {} | {help} | {} |\n", labels.join(", "), links.join(", "));
    }
    page
}

#[test]
fn each_alert_has_a_runbook_and_each_runbook_an_alert() {
    let runbooks = read("docs/runbooks.md");
    let sections: BTreeMap<_, _> = runbooks.split("\n## ").skip(1).map(split_name).collect();
    assert_eq!(Vec::from_iter(alerts().keys()), Vec::from_iter(sections.keys()));
    for (name, rule) in alerts() {
        assert!(rule.contains(&format!("runbook: docs/runbooks.md#{}\n", name.to_lowercase())), "{name}");
        assert!(sections[name.as_str()].contains("\n1. "), "the runbook of {name} has no steps");
    }
}

#[test]
fn no_recording_rule_applies_to_the_targets_of_kafka() {
    for rule in read("packaging/monitoring/kafka-names.yml").split("- record: ").skip(1) {
        assert!(
            Selector::all_in(rule).iter().any(|selector| selector.name.starts_with("quorate_")),
            "{rule}"
        );
    }
}

#[test]
fn a_cluster_exports_the_series_of_the_dashboard_the_alerts_and_the_reference() {
    // A secured cluster with etcd has all metrics except those of Raft, which the source of its mirror adds.
    let etcd = EtcdServer::start();
    let configs = "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n\
                   share.coordinator.state.topic.num.partitions=1\n";
    let (mut source, sources) = (Cluster::start(1, &Backend::Raftrs), tempfile::tempdir().unwrap());
    let configs = format!("{configs}quorate.mirror.sources.dir={}\n", sources.path().display());
    let bucket = tempfile::tempdir().unwrap();
    let configs = format!("{configs}quorate.tiered.url=file://{}\n", bucket.path().display());
    let mut cluster = Cluster::start_secured(3, &Backend::etcd(&etcd.address()), &configs);
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 3);
    source.wait_ready();
    source.create_topic("mirrored", 1, 1);
    let definition = format!("bootstrap.servers={}\n", source.bootstrap());
    fs::write(sources.path().join("source.properties"), definition).unwrap();
    let created = cluster.quorate(&["mirror", "create", "source", "--topics", "mirrored"], "");
    assert!(created.ok, "{created:?}");
    let created =
        cluster.quorate(&["topic", "create", "tiered", "--config", "remote.storage.enable=true"], "");
    assert!(created.ok, "{created:?}");
    transact(&cluster, "open", "orders", &["record"]);
    let ports = [1, 2, 3].map(|id| cluster.node(id).http_port());
    let prometheus = Prometheus::start(&ports, None);
    let (rules, mut quota) = (read("packaging/monitoring/kafka-names.yml"), 1_000_000);
    let runbooks = read("docs/runbooks.md");
    let queries: Vec<_> =
        dashboard_queries().into_iter().chain(alerts().into_values()).chain([runbooks]).collect();
    let mut missing = Vec::new();
    let complete = wait_within(TIMEOUT, || {
        // Repeated, because quantiles expire. A command that fails leaves series missing.
        quota += 1;
        for command in [
            &format!(
                "quota set --default-user producer_byte_rate={quota} consumer_byte_rate={quota} request_percentage=400"
            ),
            "produce orders",
            "consume orders --group billing",
            "consume orders --share workers --from-beginning",
            "topic describe none",
        ] {
            let _ = cluster.quorate(&Vec::from_iter(command.split(' ')), "record\n");
        }
        transact(&cluster, "ended", "orders", &["record", "commit"]);
        let scrape = Scrape::of(&ports, "/metrics");
        missing = queries.iter().map(String::as_str).filter(|query| !has_data(&scrape, query)).collect();
        missing.extend(POSITIVE.into_iter().filter(|selector| scrape.sum(selector) <= 0.0));
        let recorded = rules.split("- record: ").skip(1).map(|rule| split_name(rule).0);
        missing.extend(recorded.filter(|name| prometheus.sum(name).is_none()));
        missing.is_empty().then_some(scrape)
    });
    let mut scrape = complete.unwrap_or_else(|| panic!("no data for {missing:#?}"));
    for wrong in [
        "quorate_none",
        r#"quorate_memory_used_bytes{budget="none"}"#,
        "sum by (none) (quorate_consensus_epoch)",
    ] {
        assert!(!has_data(&scrape, wrong), "{wrong}");
    }
    prometheus.assert_rules_work();
    let raft = wait_for("the metrics of the source", TIMEOUT, || {
        Some(Scrape::of(&[source.node(1).http_port()], "/metrics")).filter(|raft| !raft.series.is_empty())
    });
    scrape.text += &raft.text;
    scrape.series.extend(raft.series.into_iter().filter(|(series, _)| series.name.contains("_raft")));
    assert_current("docs/metrics.md", &reference_page(&scrape));
}

#[test]
fn a_dedicated_controller_exports_the_free_space_of_its_metadata() {
    let mut cluster = Cluster::prepare_apart(1, 1, &Backend::Raftrs, "");
    cluster.node(1).start();
    cluster.wait_ready();
    let (_, page) = http_get(cluster.node(1).http_port(), "/metrics").expect("the metrics");
    assert!(page.contains("quorate_log_directory_free_bytes{directory="), "{page}");
    assert!(
        !["quorate_bucket", "quorate_tiered", "_remote"].iter().any(|name| page.contains(name)),
        "{page}"
    );
}
