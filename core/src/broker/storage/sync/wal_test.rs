//! The storage of whole nodes: many partitions, power cuts, and disks that are slow, full or hang.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use quorate_protocol::{
    bodies::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
    builder::BatchBuilder,
    compression::Codec,
};

use crate::{
    broker::{
        BrokerConfig,
        cluster_test::{SimulatedCluster, client_identity, live},
        replication::replication_test::{delete, values},
    },
    ids::{NodeId, Offset},
    metadata::configs::keys,
    partition::replica::{Acks, AppendedBatch, Replica},
    runtime::{
        Disk as _,
        simulated::{Crash, Fault},
    },
};

pub(super) async fn single_node() -> SimulatedCluster {
    single_node_with(|_| {}).await
}

pub(super) async fn single_node_with(configure: fn(&mut BrokerConfig)) -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(1);
    cluster.configure = configure;
    cluster.start(1).await;
    cluster.until("it runs", |image| live(image) == 1).await;
    cluster
}

/// Creates a topic on node 1, and returns its leaders.
pub(super) async fn create(cluster: &SimulatedCluster, name: &str, partitions: usize) -> Vec<Arc<Replica>> {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name.to_owned()))
        .with_num_partitions(partitions as i32)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    let deadline = cluster.clock.now().plus(Duration::from_secs(5));
    cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
    leaders(cluster, name, partitions).await
}

pub(super) async fn leaders(cluster: &SimulatedCluster, name: &str, count: usize) -> Vec<Arc<Replica>> {
    let serving = || {
        let topic = cluster.broker(1).image().topic(name).map(|topic| topic.id);
        let replica = |index| cluster.broker(1).replica(crate::ids::PartitionId { topic: topic?, index });
        let mut replicas: Vec<_> = (0..).take(count).filter_map(replica).collect();
        replicas.retain(|replica| {
            let progress = replica.progress();
            progress.leads && progress.high_watermark == progress.log_end
        });
        replicas
    };
    cluster.eventually("all partitions are led", || serving().len() == count).await;
    serving()
}

pub(super) fn append(replica: &Arc<Replica>, value: &str) -> AppendedBatch {
    let batch = BatchBuilder::new(Codec::None.into()).simple(1_700_000_000_000, None, Some(value.as_bytes()));
    replica.append_as_leader(&batch.build().unwrap(), Acks::All).unwrap()
}

pub(super) async fn write_to_all(replicas: &[Arc<Replica>], value: &str) {
    let written: Vec<AppendedBatch> = replicas.iter().map(|replica| append(replica, value)).collect();
    for (replica, written) in replicas.iter().zip(written) {
        replica.acknowledged(&written, Acks::All).await.unwrap();
    }
}

pub(super) async fn cut_power(cluster: &mut SimulatedCluster) {
    cluster.kill(1);
    cluster.disks[&1].crash(Crash::PowerLoss);
    cluster.start(1).await;
}

fn has_dirs(cluster: &SimulatedCluster, topic: &str) -> bool {
    cluster.disks[&1].list("/data".as_ref()).unwrap().iter().any(|name| name.starts_with(topic))
}

#[tokio::test(start_paused = true)]
async fn many_partitions_are_acknowledged_and_checkpointed_without_a_sync_of_their_own() {
    let mut cluster = single_node().await;
    cluster.disks[&1].inject("orders", Fault::FailSync, u32::MAX);
    let replicas = create(&cluster, "orders", 150).await;
    assert!(!has_dirs(&cluster, "orders"), "directories come with the first record");
    write_to_all(&replicas, "one").await;
    cut_power(&mut cluster).await;
    let replicas = leaders(&cluster, "orders", 150).await;
    write_to_all(&replicas, "two").await;
    let is_checkpointed =
        |replica: &Arc<Replica>| replica.with_log(|log, _| log.recovery_point() == Offset(2));
    cluster.eventually("the recovery points rise", || replicas.iter().all(is_checkpointed)).await;
    write_to_all(&replicas, "three").await;
    cut_power(&mut cluster).await;
    for replica in leaders(&cluster, "orders", 150).await {
        assert_eq!(values(&replica), ["one", "two", "three"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_topic_leaves_no_files_checkpoints_or_wal_entries_for_the_next_of_its_name() {
    let mut cluster = single_node().await;
    let old = create(&cluster, "orders", 2).await;
    write_to_all(&old, "old").await;
    let directory = cluster.broker(1).log_directories()[0].clone();
    cluster.eventually("it has a checkpoint", || directory.checkpoints.contains("orders", 0)).await;
    delete(&cluster, "orders", 1, &client_identity()).await;
    cluster.eventually("its files are deleted", || !has_dirs(&cluster, "orders")).await;
    assert!(!directory.checkpoints.contains("orders", 0));
    write_to_all(&create(&cluster, "orders", 2).await[..1], "new").await;
    cut_power(&mut cluster).await;
    assert!(!cluster.disks[&1].exists("/data/orders-1".as_ref()).unwrap());
    assert_eq!(values(&leaders(&cluster, "orders", 2).await[0]), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_an_operator_has_renamed_is_kept() {
    let mut cluster = single_node().await;
    write_to_all(&create(&cluster, "orders", 1).await, "a").await;
    cluster.kill(1);
    cluster.disks[&1].rename("/data/orders-0".as_ref(), "/data/orders-0.bak-20261225".as_ref()).unwrap();
    cluster.disks[&1].create_dir_all("/data/copy-0.do-not-delete".as_ref()).unwrap();
    cluster.start(1).await;
    cluster.eventually("all logs are loaded", || cluster.broker(1).partitions.are_logs_loaded()).await;
    assert!(has_dirs(&cluster, "copy"));
    assert!(cluster.disks[&1].exists("/data/orders-0.bak-20261225".as_ref()).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_removed_under_a_running_node_is_detected() {
    for partitions in [1, 150] {
        let cluster = single_node().await;
        let replicas = create(&cluster, "orders", partitions).await;
        write_to_all(&replicas, "a").await;
        cluster.eventually("it is synced", || replicas[0].with_log(|log, _| log.is_dir_synced())).await;
        cluster.disks[&1].remove_dir_all("/data/orders-0".as_ref()).unwrap();
        write_to_all(&replicas, "b").await;
        cluster
            .eventually("it is out of service", || replicas[0].with_log(|log, _| log.unusable().is_some()))
            .await;
        write_to_all(&replicas[1..], "c").await;
        assert_eq!(*cluster.broker(1).fatal().borrow(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_hangs_delays_no_other_topic() {
    let cluster = single_node().await;
    write_to_all(&create(&cluster, "old", 1).await, "a").await;
    cluster.disks[&1].inject("old", Fault::HangSync, u32::MAX);
    delete(&cluster, "old", 1, &client_identity()).await;
    write_to_all(&create(&cluster, "new", 1).await, "b").await;
    assert!(has_dirs(&cluster, "old"));
}

#[tokio::test(start_paused = true)]
async fn without_space_for_the_wal_records_are_synced_in_their_segments() {
    let mut cluster = single_node().await;
    // The block is larger than the zeros of the WAL file.
    let (replicas, value) = (create(&cluster, "orders", 10).await, "x".repeat(30_000));
    cluster.disks[&1].set_capacity(Some(cluster.disks[&1].used_bytes() + 310_000));
    write_to_all(&replicas, &value).await;
    assert!(cluster.disks[&1].is_clean("/data/orders-0/00000000000000000000.log".as_ref()).unwrap());
    cluster.disks[&1].heal();
    cut_power(&mut cluster).await;
    assert_eq!(values(&leaders(&cluster, "orders", 10).await[0]), [value]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_lost_its_wal_in_a_power_cut_does_not_lead() {
    let mut cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    let (node, _) = cluster.leader().await;
    (1..=3).for_each(|node| cluster.kill(node));
    cluster.disks[&node].crash(Crash::PowerLoss);
    cluster.disks[&node].flip_bit("/data/quorate.1.wal".as_ref(), 20, 1).unwrap();
    cluster.start(node).await;
    assert!(cluster.broker(node).storage_state().unwrap().sync_failed);
    for other in (1..=3).filter(|other| *other != node) {
        cluster.start(other).await;
    }
    cluster.until("the topic is known", |image| image.topic("orders").is_some()).await;
    assert_eq!(cluster.write("b").await, Offset(1));
    cluster.until("it is in sync again", |image| cluster.state(image).isr.contains(&NodeId(node))).await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_disk_slows_the_producer_and_does_not_fence_the_broker() {
    let budget = |config: &mut BrokerConfig| {
        config.file.insert(keys::QUORATE_LOG_UNSYNCED_BYTES.name.to_owned(), "30500000".to_owned());
    };
    let cluster = single_node_with(budget).await;
    let replica = create(&cluster, "orders", 1).await.remove(0);
    let (epoch, large) = (replica.progress().leader_epoch, "x".repeat(1_000_000));
    cluster.disks[&1].set_sync_delay(Duration::from_secs(5), Duration::from_secs(5));
    assert!((0..30).all(|_| !append(&replica, &large).is_throttled));
    cluster.clock.sleep(Duration::from_secs(2)).await;
    let written = append(&replica, &large);
    assert!(replica.acknowledged(&written, Acks::None).now_or_never().is_none());
    cluster.disks[&1].set_sync_delay(Duration::ZERO, Duration::ZERO);
    replica.acknowledged(&written, Acks::None).await.unwrap();
    assert_eq!(cluster.state(&cluster.broker(1).image()).leader_epoch, epoch);
}

#[tokio::test(start_paused = true)]
async fn a_partition_accepts_records_after_the_disk_of_its_leader_has_filled() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    let (full, _) = cluster.leader().await;
    cluster.disks[&full].set_capacity(Some(100 << 20));
    cluster.until("another replica leads", |image| cluster.state(image).leader != NodeId(full)).await;
    assert_eq!(cluster.write("b").await, Offset(1));
    let (_, leader) = cluster.leader().await;
    cluster.clock.sleep(Duration::from_secs(5)).await;
    let sent = leader.traffic.counts().replication_bytes_out;
    cluster.clock.sleep(Duration::from_secs(60)).await;
    assert_eq!(leader.traffic.counts().replication_bytes_out, sent, "records that the follower would drop");
    cluster.disks[&full].set_capacity(None);
    cluster
        .eventually("it catches up", || cluster.replica(full).unwrap().progress().log_end == Offset(2))
        .await;
}

#[tokio::test(start_paused = true)]
async fn deleted_records_do_not_return_after_a_power_cut() {
    let mut cluster = single_node().await;
    let replicas = create(&cluster, "orders", 1).await;
    write_to_all(&replicas, "a").await;
    replicas[0].delete_records(None).unwrap();
    let checkpoint = cluster.broker(1).request_checkpoint(&replicas[0]);
    cluster.clock.timeout(Duration::from_secs(1), checkpoint).await.unwrap().unwrap();
    cut_power(&mut cluster).await;
    assert_eq!(leaders(&cluster, "orders", 1).await[0].progress().log_start, Offset(1));
}
