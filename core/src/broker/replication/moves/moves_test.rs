//! Moves between log directories on whole nodes in one thread.

use std::{path::Path, sync::Arc, time::Duration};

use quorate_protocol::{
    bodies::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
};

use crate::{
    broker::{
        BrokerConfig,
        cluster_test::{SimulatedCluster, client_identity, live},
        replication::{
            reassignment_test::call,
            replication_test::{delete, values},
        },
    },
    ids::{Offset, ProducerId},
    metadata::configs::resource_type::{BROKER, TOPIC},
    partition::replica::{Acks, Replica},
    runtime::{
        Disk as _, read_file, replace_file,
        simulated::{Crash, Fault},
    },
};

const DIRS: [&str; 2] = ["/a", "/b"];
const MILLISECOND: Duration = Duration::from_millis(1);
const LARGE_BYTES: usize = 600_000;

fn two_directories(config: &mut BrokerConfig) {
    config.log_dirs = DIRS.map(Into::into).to_vec();
    config.file.insert("quorate.log.reserve.bytes".into(), "1000".into());
    config.file.insert("log.segment.bytes".into(), "1048576".into());
}

/// Returns a node with the only replica of `orders`, in `/a`.
async fn single_node() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(1);
    cluster.configure = two_directories;
    cluster.start(1).await;
    cluster.until("it runs", |image| live(image) == 1).await;
    create(&cluster).await;
    cluster
}

async fn create(cluster: &SimulatedCluster) {
    let topic = CreatableTopic::default()
        .with_name(topic_name("orders"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    call(cluster, CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000)).await;
    cluster.leader().await;
}

async fn throttle(cluster: &SimulatedCluster, rate: usize) {
    cluster
        .set_config((BROKER, ""), "replica.alter.log.dirs.io.max.bytes.per.second", &rate.to_string())
        .await;
}

fn request(cluster: &SimulatedCluster, node: i32, dir: &str) -> Result<(), ErrorCode> {
    cluster.broker(node).alter_replica_log_dir("orders", 0, Path::new(dir))
}

fn is_moving(cluster: &SimulatedCluster, node: i32) -> bool {
    !cluster.broker(node).partitions.moves.future_replicas().is_empty()
}

/// Starts a move to `/b` that stops after its first chunk.
async fn stall(cluster: &SimulatedCluster, node: i32) {
    throttle(cluster, 1).await;
    cluster.clock.sleep(100 * MILLISECOND).await;
    request(cluster, node, "/b").unwrap();
    cluster
        .eventually("the copy begins", || {
            cluster.broker(node).partitions.moves.future_replicas()[0].size_bytes > 0
        })
        .await;
}

/// Waits for the end of the move, and returns the log directories that have files of the partition.
async fn outcome(cluster: &SimulatedCluster, node: i32) -> Vec<&'static str> {
    let has = |dir: &str, prefix| {
        cluster.disks[&node].list(dir.as_ref()).unwrap().iter().any(|name| name.starts_with(prefix))
    };
    let has_ended = || !is_moving(cluster, node) && !DIRS.iter().any(|dir| has(dir, "orders-0."));
    cluster.eventually("the move ends, and renamed directories are deleted", has_ended).await;
    DIRS.into_iter().filter(|dir| has(dir, "orders-0")).collect()
}

async fn restart(cluster: &mut SimulatedCluster, crash: Crash) -> Arc<Replica> {
    cluster.kill(1);
    cluster.disks[&1].crash(crash);
    cluster.start(1).await;
    cluster.until("it has the topic", |image| image.topic("orders").is_some()).await;
    let (_, leader) = cluster.leader().await;
    cluster
        .eventually("all is visible", || leader.progress().high_watermark == leader.progress().log_end)
        .await;
    leader
}

fn batch(value: &str) -> BatchBuilder {
    BatchBuilder::new(Codec::None.into()).simple(1_700_000_000_000, Some(b"key"), Some(value.as_bytes()))
}

async fn write_large(cluster: &SimulatedCluster, count: usize) {
    for _ in 0..count {
        cluster.write(&"x".repeat(LARGE_BYTES)).await;
    }
}

/// Appends a record to node 1, and returns its value if it is acknowledged.
async fn try_write(cluster: &SimulatedCluster) -> Option<String> {
    cluster.clock.sleep(MILLISECOND).await;
    let (replica, value) = (cluster.replica(1)?, format!("{:?}", cluster.clock.now()));
    let written = replica.append_as_leader(&batch(&value).build().unwrap(), Acks::All).ok()?;
    cluster.clock.timeout(100 * MILLISECOND, replica.acknowledged(&written, Acks::All)).await.ok()?.ok()?;
    Some(value)
}

/// Moves a replica to `/b` and back while it is written. Returns false if that takes fewer disk operations.
async fn crash_after(operations: u64, crash: Crash) -> bool {
    let mut cluster = single_node().await;
    cluster.write("deleted").await;
    cluster.write("first").await;
    let (_, leader) = cluster.leader().await;
    leader.delete_records(Some(Offset(1))).unwrap();
    cluster.broker(1).request_checkpoint(&leader).await.unwrap();

    let (disk, mut acknowledged) = (cluster.disks[&1].clone(), vec!["first".to_owned()]);
    disk.set_sync_delay(MILLISECOND, MILLISECOND);
    disk.cut_power_after(disk.operations() + operations);
    for dir in ["/b", "/a"] {
        assert!(disk.is_without_power() || request(&cluster, 1, dir).is_ok());
        while is_moving(&cluster, 1) && !disk.is_without_power() {
            acknowledged.extend(try_write(&cluster).await);
        }
        acknowledged.extend(try_write(&cluster).await);
    }
    let is_interrupted = disk.is_without_power();
    let case = format!("{crash:?} after {operations} operations");
    for crash in [crash, Crash::PowerLoss] {
        let leader = restart(&mut cluster, crash).await;
        let mut found = values(&leader);
        found.retain(|value| acknowledged.contains(value));
        assert_eq!((leader.progress().log_start, &found), (Offset(1), &acknowledged), "{case}");
        assert_eq!(outcome(&cluster, 1).await.len(), 1, "{case}");
        acknowledged.push(try_write(&cluster).await.expect(&case));
    }
    cluster.kill(1);
    is_interrupted
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_loses_no_acknowledged_record() {
    for crash in [Crash::Process, Crash::PowerLoss, Crash::PowerLossDuringWriteback] {
        let mut operations = 0;
        while crash_after(operations, crash).await {
            operations += 1;
        }
        assert!(operations > 100, "{operations}");
    }
}

#[tokio::test(start_paused = true)]
async fn leaders_and_followers_keep_their_roles_and_producers() {
    let cluster = SimulatedCluster::configured(two_directories).await;
    cluster.write("first").await;
    let idempotent = batch("once").producer(ProducerId(7), 0, 0).build().unwrap();
    cluster.leader().await.1.append_as_leader(&idempotent, Acks::All).unwrap();
    let before = cluster.state(&cluster.broker(1).image());
    for node in 1..=3 {
        request(&cluster, node, "/b").unwrap();
        while is_moving(&cluster, node) {
            cluster.write("during").await;
        }
        assert_eq!(outcome(&cluster, node).await, ["/b"]);
    }
    cluster.write("last").await;
    let (_, leader) = cluster.leader().await;
    assert!(leader.append_as_leader(&idempotent, Acks::All).unwrap().is_duplicate);
    let is_equal = |node| values(&cluster.replica(node).unwrap()) == values(&leader);
    cluster.eventually("the replicas are equal", || (1..=3).all(is_equal)).await;
    assert_eq!(cluster.state(&cluster.broker(1).image()), before);
}

#[tokio::test(start_paused = true)]
async fn kept_segments_move_with_their_log() {
    const KEPT: &str = "orders-0/00000000000000000005.kept-9000000000000.log";
    let mut cluster = single_node().await;
    cluster.write("a").await;
    cluster.clock.sleep(Duration::from_secs(70)).await;
    replace_file(&cluster.disks[&1], &Path::new("/a").join(KEPT), b"records").unwrap();
    restart(&mut cluster, Crash::Process).await;
    request(&cluster, 1, "/b").unwrap();
    assert_eq!(outcome(&cluster, 1).await, ["/b"]);
    assert_eq!(read_file(&cluster.disks[&1], &Path::new("/b").join(KEPT), 100).unwrap(), b"records");
}

#[tokio::test(start_paused = true)]
async fn a_move_is_cancelled_and_throttled() {
    let cluster = single_node().await;
    write_large(&cluster, 6).await;
    stall(&cluster, 1).await;
    request(&cluster, 1, "/a").unwrap();
    assert_eq!(outcome(&cluster, 1).await, ["/a"]);

    throttle(&cluster, LARGE_BYTES).await;
    let begun = cluster.clock.now();
    request(&cluster, 1, "/b").unwrap();
    assert_eq!(outcome(&cluster, 1).await, ["/b"]);
    assert!((5..=7).contains(&cluster.clock.now().since(begun).as_secs()));
    assert_eq!(values(&cluster.leader().await.1).len(), 6);
}

#[tokio::test(start_paused = true)]
async fn small_moves_share_one_throttle() {
    let cluster = single_node().await;
    write_large(&cluster, 1).await;
    throttle(&cluster, LARGE_BYTES).await;
    let begun = cluster.clock.now();
    for dir in ["/b", "/a"].repeat(4) {
        request(&cluster, 1, dir).unwrap();
        cluster.eventually("the move ends", || !is_moving(&cluster, 1)).await;
    }
    assert!(cluster.clock.now().since(begun).as_secs() >= 6);
}

#[tokio::test(start_paused = true)]
async fn the_copy_follows_deletions() {
    for start in 1..=3 {
        let mut cluster = single_node().await;
        write_large(&cluster, 3).await;
        stall(&cluster, 1).await;
        let (_, leader) = cluster.leader().await;
        leader.delete_records(Some(Offset(start))).unwrap();
        leader.expire().unwrap();
        throttle(&cluster, 1 << 30).await;
        assert_eq!(outcome(&cluster, 1).await, ["/b"]);
        let progress = restart(&mut cluster, Crash::PowerLoss).await.progress();
        assert_eq!((progress.log_start, progress.log_end), (Offset(start), Offset(3)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_copy_follows_a_truncation() {
    let cluster = SimulatedCluster::configured(two_directories).await;
    cluster.write("first").await;
    let (node, leader) = cluster.leader().await;
    throttle(&cluster, 1).await;
    cluster.clock.sleep(100 * MILLISECOND).await;
    cluster.cut(node);
    leader.append_as_leader(&batch(&"lost".repeat(100)).build().unwrap(), Acks::Leader).unwrap();
    request(&cluster, node, "/b").unwrap();
    cluster.eventually("another node leads", || !leader.progress().leads).await;
    cluster.write("second").await;
    assert_eq!(cluster.broker(node).partitions.moves.future_replicas()[0].end, Offset(2));
    cluster.network.heal_all();
    cluster.eventually("it has truncated", || values(&leader) == ["first", "second"]).await;
    throttle(&cluster, 1 << 30).await;
    assert_eq!(outcome(&cluster, node).await, ["/b"]);
    assert_eq!(values(&cluster.replica(node).unwrap()), ["first", "second"]);
}

#[tokio::test(start_paused = true)]
async fn the_log_cleaner_waits_for_a_move_and_a_cleaned_log_moves() {
    let cluster = single_node().await;
    cluster.set_config((TOPIC, "orders"), "cleanup.policy", "compact").await;
    let large = batch(&"x".repeat(LARGE_BYTES)).build().unwrap();
    for _ in 0..4 {
        cluster.leader().await.1.append_as_leader(&large, Acks::All).unwrap();
    }
    let records = || values(&cluster.replica(1).unwrap()).len();
    stall(&cluster, 1).await;
    cluster.clock.sleep(Duration::from_secs(40)).await;
    assert_eq!(records(), 4);
    throttle(&cluster, 1 << 30).await;
    assert_eq!(outcome(&cluster, 1).await, ["/b"]);
    cluster.clock.sleep(Duration::from_secs(40)).await;
    request(&cluster, 1, "/a").unwrap();
    assert_eq!((outcome(&cluster, 1).await, records()), (vec!["/a"], 2));
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_deleted_and_created_again_at_any_time_of_a_move() {
    for delay in 0..30 {
        let mut cluster = single_node().await;
        cluster.write("old").await;
        cluster.disks[&1].set_sync_delay(2 * MILLISECOND, 2 * MILLISECOND);
        request(&cluster, 1, "/b").unwrap();
        cluster.write("old").await;
        cluster.clock.sleep(delay * MILLISECOND).await;
        delete(&cluster, "orders", 1, &client_identity()).await;
        create(&cluster).await;
        cluster.write("new").await;
        assert_eq!(outcome(&cluster, 1).await.len(), 1);
        assert_eq!(values(&restart(&mut cluster, Crash::PowerLoss).await), ["new"]);
        cluster.kill(1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_move_leaves_the_replica_in_service() {
    let mut cluster = single_node().await;
    write_large(&cluster, 3).await;
    let disk = cluster.disks[&1].clone();
    stall(&cluster, 1).await;
    disk.set_capacity(Some(disk.used_bytes() + LARGE_BYTES as u64));
    throttle(&cluster, 1 << 30).await;
    assert_eq!(outcome(&cluster, 1).await, ["/a"]);
    // These files are written while the replica is closed.
    for file in ["3.snapshot", "/b/recovery-point"] {
        disk.heal();
        disk.inject(file, Fault::NoDescriptor, u32::MAX);
        request(&cluster, 1, "/b").unwrap();
        assert_eq!(outcome(&cluster, 1).await, ["/a"], "{file}");
        cluster.write("more").await;
    }
    disk.heal();
    assert_eq!(values(&restart(&mut cluster, Crash::PowerLoss).await).len(), 5);
}

#[tokio::test(start_paused = true)]
async fn dormant_and_new_replicas_get_the_requested_directory() {
    let mut cluster = single_node().await;
    cluster.eventually("it is dormant", || cluster.replica(1).is_none()).await;
    assert_eq!(request(&cluster, 1, "/c"), Err(ErrorCode::LOG_DIR_NOT_FOUND));
    request(&cluster, 1, "/b").unwrap();
    assert_eq!(outcome(&cluster, 1).await, ["/b"]);
    restart(&mut cluster, Crash::PowerLoss).await;
    cluster.write("first").await;
    assert_eq!(outcome(&cluster, 1).await, ["/b"]);

    delete(&cluster, "orders", 1, &client_identity()).await;
    assert_eq!(request(&cluster, 1, "/b"), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    create(&cluster).await;
    cluster.write("first").await;
    assert_eq!(outcome(&cluster, 1).await, ["/b"]);
}

#[tokio::test(start_paused = true)]
async fn another_directory_with_the_same_name_fails_the_move() {
    let mut cluster = single_node().await;
    write_large(&cluster, 3).await;
    stall(&cluster, 1).await;
    cluster.disks[&1].create_dir_all(Path::new("/b/orders-0")).unwrap();
    throttle(&cluster, 1 << 30).await;
    assert_eq!(outcome(&cluster, 1).await, DIRS, "it appears during the move");
    request(&cluster, 1, "/b").unwrap();
    assert_eq!(outcome(&cluster, 1).await, DIRS, "it exists before the move");
    assert_eq!(values(&restart(&mut cluster, Crash::Process).await).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_replica_leaves_a_cordoned_directory_and_enters_none() {
    let cluster = single_node().await;
    cluster.set_config((BROKER, "1"), "cordoned.log.dirs", "/b").await;
    assert_eq!(request(&cluster, 1, "/b"), Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT));
    cluster.set_config((BROKER, "1"), "cordoned.log.dirs", "/a").await;
    assert_eq!((request(&cluster, 1, "/b"), is_moving(&cluster, 1)), (Ok(()), true));
    assert_eq!((request(&cluster, 1, "/a"), is_moving(&cluster, 1)), (Ok(()), false));
}
