//! Reads the state of a node, as a program does for its readiness, its metrics and its limits of connections.

use std::{path::PathBuf, sync::Arc, time::Duration};

use quorate_core::{
    broker::{
        Broker, BrokerState, CleanerStatus, GroupMetrics, ReplicaMetrics, config::ListenerPurpose,
        store_warning,
    },
    handler::{HandlerMetrics, Handlers},
    metadata::{
        Image,
        configs::{ConfigScope, broker_key, broker_keys, broker_setting},
        offline, settings,
        version::MetadataVersion,
    },
    metrics::{ApiSnapshot, HistogramSnapshot},
    partition::traffic::TrafficCounts,
    protocol::apis::ApiKey,
    telemetry::{ClientSeries, TelemetryStatus},
};

use crate::{config::NODE, node::Node};

/// Probes arrive as soon as the listeners are bound.
pub(crate) async fn check_before_start(broker: &Broker, handlers: &Handlers) {
    assert!(broker.consensus().is_none() && broker.image().bootstrap.is_none());
    assert_ne!(*broker.state().borrow(), BrokerState::Running);
    check_configs(broker);
    check_idle(&sample(broker, handlers).await);
    assert_eq!(warnings(broker), [""; 0]);
}

/// Checks a node on which a client has created one partition and written one record.
pub(crate) async fn check(node: &Node) {
    let (broker, handlers) = (node.broker(), &node.server.handlers);
    let consensus = broker.consensus().unwrap();
    assert!(consensus.status().voters.contains_key(&broker.node()));
    drop(consensus.leader_events());
    let applied = *broker.applied().borrow();
    assert!(applied.controller.is_some_and(|(epoch, _)| epoch.0 > 0));
    assert_eq!(warnings(broker), [""; 0]);
    check_configs(broker);

    let sample = sample(broker, handlers).await;
    check_idle(&sample);
    check_image(&sample.image);
    check_requests(&sample.handlers);
    assert_eq!([&sample.disks[0].0, &sample.syncs[0].0], [&broker.config.log_dirs[0]; 2]);

    let (topic, counts): &(Arc<str>, TrafficCounts) = &sample.replicas.topics[0];
    assert!(&**topic == crate::TOPIC && counts.produced_records == 1 && counts.produced_bytes > 0);
    assert_eq!([counts.fetched_bytes, counts.replication_bytes_in, counts.replication_bytes_out], [0_u64; 3]);

    let contexts = node.server.contexts.lock();
    let client =
        contexts.iter().find(|context| context.client_id().is_some_and(|id| id == "embedded")).unwrap();
    assert!(client.hello.get().is_none() && client.last_request() <= broker.runtime.clock.now());
}

#[derive(Debug, Default)]
struct Sample {
    groups: GroupMetrics,
    image: Arc<Image>,
    cleaner: CleanerStatus,
    replicas: ReplicaMetrics,
    disks: Vec<(PathBuf, Option<(u64, u64)>)>,
    syncs: Vec<(PathBuf, HistogramSnapshot)>,
    handlers: HandlerMetrics,
    telemetry: TelemetryStatus,
    clients: Vec<Arc<ClientSeries>>,
}

async fn sample(broker: &Broker, handlers: &Handlers) -> Sample {
    Sample {
        groups: futures_util::FutureExt::boxed(broker.group_metrics()).await,
        image: broker.image_arc(),
        cleaner: broker.log_cleaner_status(),
        replicas: broker.partitions.metrics(),
        disks: broker.disk_space(),
        syncs: broker.sync_latencies(),
        handlers: handlers.metrics(),
        telemetry: handlers.telemetry_status(),
        clients: handlers.client_series().unwrap(),
    }
}

fn warnings(broker: &Broker) -> Vec<String> {
    let status = broker.consensus().map(|consensus| consensus.status());
    let replicas = broker.partitions.out_of_service();
    let replicas = replicas.iter().map(|replica| format!("{}-{}", replica.topic, replica.partition.index));
    replicas
        .chain(broker.full_directories().iter().map(|dir| dir.display().to_string()))
        .chain(broker.hanging_disk_warning())
        .chain(offline::summary(&broker.image_arc()))
        .chain(status.as_ref().and_then(store_warning))
        .collect()
}

fn check_configs(broker: &Broker) {
    let key = broker_key("max.connections").unwrap();
    let in_file = broker_setting(&Image::default(), broker.node(), &broker.config.file, key).value;
    assert_eq!(in_file, Some("7".to_owned()));
    assert_eq!(broker.setting(key.name), in_file);
    assert!(broker_keys().any(|key| key.scope == ConfigScope::ClusterOnly));
    assert!(broker.config.roles.broker && broker.config.is_for_clients(ListenerPurpose::Client));
}

fn check_image(image: &Image) {
    assert_eq!((image.topics.len(), image.brokers.len(), image.unclean_elections), (1, 1, 0));
    assert!(
        image.index.0 > 0 && image.is_active(NODE) && image.brokers.values().all(|broker| !broker.fenced)
    );
    assert!(MetadataVersion::Initial.level() < MetadataVersion::LATEST.level());
    let topic = image.topics.values().next().unwrap();
    for partition in &topic.partitions {
        assert!(
            partition.has_leader()
                && partition.has_replica(NODE)
                && partition.isr.contains(&partition.leader)
        );
        assert_eq!(settings::min_isr(image, topic), partition.replication_factor());
    }
}

fn check_requests(handlers: &HandlerMetrics) {
    let api: &ApiSnapshot = handlers.apis.iter().find(|api| api.key == ApiKey::CREATE_TOPICS).unwrap();
    assert_eq!(
        (api.key.to_string().as_str(), api.is_follower_fetch, api.in_progress),
        ("CREATE_TOPICS", false, 0)
    );
    assert_eq!(api.by_version.iter().map(|(_, count)| count).sum::<u64>(), api.latency.count());
    assert!(api.by_error.iter().all(|(code, _)| code.to_string() == "NONE"));
    let mut latency = api.latency.clone();
    assert!(latency.quantile(500).is_some());
    latency.subtract(&api.latency);
    assert_eq!(latency.count(), 0);
}

/// Checks the metrics of a node without followers, groups and telemetry.
fn check_idle(sample: &Sample) {
    let Sample { groups, cleaner, replicas, handlers, telemetry, clients, .. } = sample;
    assert!(groups.groups.is_empty() && groups.lags.is_empty() && groups.offset_commit_time.is_zero());
    assert_eq!([groups.active_partitions, groups.loading_partitions, groups.offset_count], [0_usize; 3]);
    assert_eq!([groups.skipped_records, groups.offset_commits, groups.completed_rebalances], [0_u64; 3]);

    assert_eq!((cleaner.uncleanable_partitions, cleaner.uncleanable_bytes), (0_usize, 0_u64));
    assert_eq!(
        [cleaner.max_dirty_percent, cleaner.recopy_percent, cleaner.buffer_utilization_percent],
        [0_u64; 3]
    );
    assert_eq!([cleaner.last_duration, cleaner.max_compaction_delay], [Duration::ZERO; 2]);
    assert!(cleaner.since_last_run < crate::TIMEOUT);

    assert_eq!((replicas.out_of_service, replicas.follower_lag_max, replicas.uncommitted_records), (0, 0, 0));

    assert_eq!([handlers.fetch_sessions, handlers.fetch_session_partitions], [0; 2]);
    let mut budgets = handlers.memory.iter().copied().chain([("telemetry", telemetry.memory)]);
    assert!(budgets.all(|(_, usage)| usage.used <= usage.limit));
    assert_eq!((telemetry.instances, telemetry.dropped_series), (0, 0));
    assert_eq!(clients.iter().map(|series| series.client.len() + series.values.len()).sum::<usize>(), 0);
}
