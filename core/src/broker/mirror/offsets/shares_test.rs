//! Imports of share groups between two simulated clusters.

use quorate_protocol::share::{SharePartitionId, StateSummary, StateUpdate};

use super::{
    IMPORT_INTERVAL,
    controller::alter_group_configs,
    import_test::{commit, coordinator, import_now, start},
};
use crate::{
    broker::{cluster_test::SimulatedCluster, mirror::mirror_test::Pair},
    coordinator::group::request::AlterShareOffsets,
    ids::PartitionId,
    metadata::mirror::MirrorState,
};

const LIMIT: &str = "share.delivery.count.limit";

fn id(cluster: &SimulatedCluster, group: &str, index: i32) -> SharePartitionId {
    SharePartitionId::new(group.into(), PartitionId { index, ..cluster.partition() })
}

async fn reset(cluster: &SimulatedCluster, group: &str, index: i32, offset: i64) {
    let request = AlterShareOffsets::new(group.into(), vec![(id(cluster, group, index).partition, offset)]);
    assert!(coordinator(cluster, group).call_group(group, request).await.unwrap()[0].is_none());
}

async fn summary(cluster: &SimulatedCluster, group: &str, index: i32) -> StateSummary {
    cluster.broker(1).share_state().unwrap().summarize(&id(cluster, group, index)).await.unwrap()
}

/// Stores a start offset as the leader of partition 0 does.
async fn acknowledge(cluster: &SimulatedCluster, group: &str, offset: i64) {
    let (id, states) = (id(cluster, group, 0), cluster.broker(1).share_state().unwrap());
    let epoch = cluster.broker(1).image().partition(id.partition).unwrap().leader_epoch;
    let stored = states.read(&id, epoch).await.unwrap();
    states.write(&id, StateUpdate::new(stored.state_epoch, epoch, offset, 0, Vec::new())).await.unwrap();
}

async fn configure(cluster: &SimulatedCluster, key: &str, value: Option<&str>) {
    let replication = &cluster.broker(1).parts.get().unwrap().replication;
    let changes = vec![(key.to_owned(), value.map(str::to_owned))];
    alter_group_configs(replication, &[("jobs", changes)]).await.unwrap();
}

fn configs(pair: &Pair) -> Vec<String> {
    let configs = pair.target.broker(1).image().group_configs.get("jobs").cloned().unwrap_or_default();
    configs.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

async fn await_imports(pair: &Pair, count: u32) {
    pair.target.clock.sleep(count * IMPORT_INTERVAL).await;
}

#[tokio::test(start_paused = true)]
async fn start_offsets_follow_the_source_up_to_the_copy_until_the_group_moves() {
    let pair = start().await;
    reset(&pair.source, "jobs", 0, 2).await;
    reset(&pair.source, "jobs", 1, -1).await;
    await_imports(&pair, 3).await;
    let first = summary(&pair.target, "jobs", 0).await;
    assert_eq!((first.start_offset, summary(&pair.target, "jobs", 1).await.start_offset), (1, 0));
    await_imports(&pair, 70).await;
    assert_eq!(summary(&pair.target, "jobs", 0).await, first, "an unchanged offset is not written again");

    pair.source.write("second").await;
    await_imports(&pair, 2).await;
    assert_eq!(summary(&pair.target, "jobs", 0).await.start_offset, 2);
    reset(&pair.source, "jobs", 0, 0).await;
    let report = import_now(&pair).await;
    assert_eq!((report.error, report.count, report.moved), (None, 1, Vec::new()));
    assert_eq!(summary(&pair.target, "jobs", 0).await.start_offset, 0);

    acknowledge(&pair.target, "jobs", 1).await;
    acknowledge(&pair.source, "jobs", 2).await;
    let report = import_now(&pair).await;
    assert_eq!((report.error, report.moved), (None, vec!["jobs".to_owned()]));
    assert_eq!(summary(&pair.target, "jobs", 0).await.start_offset, 1);
}

#[tokio::test(start_paused = true)]
async fn configs_follow_the_source_until_the_group_moves() {
    let pair = start().await;
    configure(&pair.source, LIMIT, Some("3")).await;
    configure(&pair.source, "share.isolation.level", Some("read_committed")).await;
    reset(&pair.source, "jobs", 0, 0).await;
    await_imports(&pair, 3).await;
    assert_eq!(configs(&pair), ["share.delivery.count.limit=3", "share.isolation.level=read_committed"]);
    configure(&pair.source, "share.isolation.level", None).await;
    await_imports(&pair, 8).await;
    assert_eq!(configs(&pair), ["share.delivery.count.limit=3"]);

    acknowledge(&pair.target, "jobs", 1).await;
    configure(&pair.target, LIMIT, Some("4")).await;
    await_imports(&pair, 12).await;
    assert_eq!(configs(&pair), ["share.delivery.count.limit=4"]);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_topic_takes_the_last_import_and_a_name_with_another_type_is_reported() {
    let pair = start().await;
    reset(&pair.source, "jobs", 0, 0).await;
    await_imports(&pair, 3).await;
    pair.set_state(MirrorState::Stopped, Vec::new()).await;
    acknowledge(&pair.source, "jobs", 1).await;
    assert_eq!(import_now(&pair).await.error, None);
    assert_eq!(summary(&pair.target, "jobs", 0).await.start_offset, 1);

    commit(&pair.target, "taken", 0, "").await;
    reset(&pair.source, "taken", 0, 1).await;
    assert!(import_now(&pair).await.error.unwrap().contains("'taken' is a share group in the source"));
}
