//! Replicas of a tiered topic on whole nodes in one thread.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use quorate_protocol::{builder::BatchBuilder, compression::Codec};

use crate::{
    broker::{cluster_test::live, tiering::testing::TieredCluster},
    ids::{NodeId, Offset, ProducerId},
    metadata::configs::resource_type::TOPIC,
    partition::replica::Acks,
    runtime::{Disk as _, simulated::Crash},
};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the log start offset, the local start and the log end offset.
fn offsets(cluster: &TieredCluster, node: i32) -> Option<[i64; 3]> {
    let replica = cluster.broker(node).partitions.get(cluster.partition())?;
    Some([replica.progress().log_start.0, replica.tiering().local_start()?.0, replica.progress().log_end.0])
}

/// Returns a cluster whose two records are only in the bucket. The first has a producer id.
async fn uploaded(nodes: i32) -> TieredCluster {
    let cluster = TieredCluster::new(nodes, 1, &[("local.retention.bytes", "0")]).await;
    let first = BatchBuilder::new(Codec::None.into()).producer(ProducerId(7), 0, 0);
    let first = first.simple(cluster.clock.wall_ms(), None, None).build_uncompressed();
    cluster.leader().await.1.append_as_leader(&first, Acks::All).unwrap();
    cluster.uploaded(Offset(0)).await;
    cluster.upload("second").await;
    let is_deleted = |node| offsets(&cluster, node) == Some([0, 2, 2]);
    cluster.eventually("all replicas have deleted their segments", || (1..=nodes).all(is_deleted)).await;
    cluster
}

async fn restart(cluster: &mut TieredCluster, node: i32) {
    cluster.start(node).await;
    let nodes = cluster.disks.len();
    cluster.until("it runs", |image| live(image) == nodes && image.topic("orders").is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_far_behind_waits_for_the_bucket_and_then_joins_the_isr() {
    let mut cluster = uploaded(3).await;
    let (leader, _) = cluster.leader().await;
    let away = (1..=3).find(|node| *node != leader && *node != cluster.controller()).unwrap();
    cluster.kill(away);
    cluster.upload("third").await;
    cluster.eventually("the leader has deleted it", || offsets(&cluster, leader) == Some([0, 3, 3])).await;
    cluster.bucket.is_down.store(true, Relaxed);
    restart(&mut cluster, away).await;
    cluster.write("fourth").await;
    cluster.clock.sleep(SECOND * 10).await;
    assert_eq!(offsets(&cluster, away), Some([0, 2, 2]));

    cluster.bucket.is_down.store(false, Relaxed);
    cluster.until("it is in sync", |image| cluster.state(image).isr.contains(&NodeId(away))).await;
    let [log_start, local_start, log_end] = offsets(&cluster, away).unwrap();
    assert_eq!((log_start, local_start >= 3, log_end), (0, true, 4));
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_whose_directory_is_lost_continues_after_the_bucket() {
    let mut cluster = uploaded(1).await;
    let dir = cluster.replica(1).unwrap().with_log(|log, _| log.dir().to_owned());
    cluster.clock.sleep(SECOND * 6).await;
    cluster.kill(1);
    cluster.disks[&1].crash(Crash::PowerLoss);
    cluster.disks[&1].remove_dir_all(&dir).unwrap();
    cluster.bucket.is_down.store(true, Relaxed);
    for _ in 0..2 {
        restart(&mut cluster, 1).await;
        cluster.clock.sleep(SECOND * 6).await;
        assert!(!cluster.replica(1).unwrap().progress().leads);
        cluster.kill(1);
    }
    cluster.bucket.is_down.store(false, Relaxed);
    restart(&mut cluster, 1).await;
    assert_eq!(cluster.upload("third").await, Offset(2));
    assert_eq!(offsets(&cluster, 1).unwrap()[0], 0);
}

#[tokio::test(start_paused = true)]
async fn a_move_between_log_directories_keeps_both_starts_while_the_bucket_is_down() {
    let mut cluster = uploaded(1).await;
    cluster.kill(1);
    cluster.configure = |config| {
        config.file.insert("quorate.tiered.url".into(), "file:///bucket".into());
        config.log_dirs.push("/second".into());
    };
    restart(&mut cluster, 1).await;
    cluster.write("third").await;
    cluster.bucket.is_down.store(true, Relaxed);
    let epochs = cluster.replica(1).unwrap().mirror().epochs();
    cluster.broker(1).alter_replica_log_dir("orders", 0, "/second".as_ref()).unwrap();
    let is_moved = || {
        cluster.replica(1).is_some_and(|replica| replica.with_log(|log, _| log.dir().starts_with("/second")))
    };
    cluster.eventually("it has moved", is_moved).await;
    cluster.kill(1);
    restart(&mut cluster, 1).await;
    let (_, leader) = cluster.leader().await;
    assert_eq!((offsets(&cluster, 1), leader.mirror().epochs()), (Some([0, 2, 3]), epochs));
    assert_eq!(leader.with_log(|log, _| log.tiered_mut().producers_before(Offset(2))).unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_short_of_space_loses_its_oldest_uploaded_segments_and_no_others() {
    let cluster = TieredCluster::new(1, 1, &[("retention.ms", "-1")]).await;
    let value = "x".repeat(500_000);
    for _ in 0..3 {
        cluster.upload(&value).await;
    }
    cluster.bucket.is_down.store(true, Relaxed);
    cluster.write(&value).await;
    cluster.clock.sleep(SECOND * 3).await;
    assert_eq!(offsets(&cluster, 1), Some([0, 0, 4]));

    // A tenth of the disk is to stay free above the reserve.
    let reserve = cluster.broker(1).settings(crate::broker::settings::StorageSettings::read).reserve_bytes;
    let leave = |missing: u64| {
        cluster.disks[&1].set_capacity(Some((cluster.disks[&1].used_bytes() + reserve - missing) / 9 * 10))
    };
    leave(200_000);
    cluster.clock.sleep(SECOND * 3).await;
    assert_eq!(offsets(&cluster, 1), Some([0, 1, 4]));
    leave(5_000_000);
    cluster.clock.sleep(SECOND * 3).await;
    assert_eq!(offsets(&cluster, 1), Some([0, 3, 4]));
}

#[tokio::test(start_paused = true)]
async fn replicas_are_not_dormant_while_their_topic_is_tiered() {
    let cluster = TieredCluster::new(1, 1, &[("remote.log.delete.on.disable", "true")]).await;
    let is_dormant = || cluster.broker(1).partitions.is_dormant(cluster.partition());
    cluster.clock.sleep(SECOND * 30).await;
    assert!(!is_dormant());
    cluster.set_config((TOPIC, "orders"), "remote.storage.enable", "false").await;
    cluster.eventually("it is evicted", is_dormant).await;
    cluster.set_config((TOPIC, "orders"), "remote.storage.enable", "true").await;
    cluster
        .eventually("it has a manifest", || {
            !is_dormant() && cluster.replica(1).unwrap().tiering().remote_log().is_some()
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_serves_after_a_power_cut_while_the_bucket_is_down_also_if_it_is_empty() {
    let mut cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.bucket.is_down.store(true, Relaxed);
    for offset in 0..2 {
        cluster.clock.sleep(SECOND * 6).await;
        cluster.kill(1);
        cluster.disks[&1].crash(Crash::PowerLoss);
        restart(&mut cluster, 1).await;
        assert_eq!(cluster.write("record").await, Offset(offset));
    }
}
