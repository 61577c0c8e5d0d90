use std::time::Duration;

use quorate_protocol::{builder::BatchBuilder, compression::Codec};

use super::*;
use crate::{
    broker::{
        StorageState,
        cluster_test::client_identity,
        replication::replication_test::{delete, values},
        tiering::testing::TieredCluster,
    },
    controller::MissingDirectories,
    ids::DirectoryId,
    metadata::configs::resource_type::{BROKER, TOPIC},
    partition::replica::Acks,
    runtime::Disk as _,
};

/// Returns a node whose compacted topic `orders` has one record, which is in its backup.
async fn backed_up() -> (TieredCluster, String) {
    let mut cluster = TieredCluster::new(1, 1, &[("remote.log.delete.on.disable", "true")]).await;
    cluster.set_config((BROKER, ""), "quorate.tiered.sweep.interval.ms", "1000").await;
    // The controller has begun to wait for the default interval.
    cluster.clock.sleep(Duration::from_secs(1)).await;
    cluster.kill(1);
    cluster.start(1).await;
    cluster.clock.sleep(Duration::from_secs(10)).await;
    for (key, value) in [
        ("remote.storage.enable", "false"),
        ("cleanup.policy", "compact"),
        (QUORATE_TIERED_BACKUP_ENABLE.name, "true"),
    ] {
        cluster.set_config((TOPIC, "orders"), key, value).await;
    }
    cluster.clock.sleep(Duration::from_secs(1)).await;
    let batch = BatchBuilder::new(Codec::None.into())
        .simple(1_700_000_000_000, Some(b"key"), Some(b"schema"))
        .build()
        .unwrap();
    cluster.leader().await.1.append_as_leader(&batch, Acks::All).unwrap();
    let key = keys::partition_backup(cluster.partition());
    let end = || Some(PartitionBackup::from_object(cluster.bucket.memory.objects().get(&key)?).unwrap().end);
    cluster.eventually("the record is in the backup", || end() == Some(1)).await;
    (cluster, key)
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_lost_its_log_continues_its_backup() {
    let (mut cluster, key) = backed_up().await;
    lose_log(&mut cluster).await;
    assert_eq!(values(&cluster.leader().await.1), ["schema"]);
    assert_eq!(PartitionBackup::from_object(&cluster.bucket.memory.objects()[&key]).unwrap().end, 1);
}

#[tokio::test(start_paused = true)]
async fn deleted_records_leave_the_backup_and_keep_their_offsets() {
    let (mut cluster, key) = backed_up().await;
    cluster.leader().await.1.with_log(|log, _| log.raise_local_start(Offset(1)));
    cluster.leader().await.1.tick();
    let stored = || PartitionBackup::from_object(&cluster.bucket.memory.objects()[&key]).unwrap();
    cluster.eventually("the backup is empty", || stored().batches.is_empty()).await;
    lose_log(&mut cluster).await;
    let progress = cluster.leader().await.1.progress();
    assert_eq!(
        (progress.is_out_of_service, progress.log_start, progress.log_end),
        (false, Offset(1), Offset(1))
    );
}

async fn lose_log(cluster: &mut TieredCluster) {
    cluster.kill(1);
    cluster.disks[&1].remove_dir_all("/data".as_ref()).unwrap();
    let (directories, missing_directories) =
        (vec![DirectoryId(uuid::Uuid::max())], MissingDirectories::Lost { intact: Vec::new() });
    cluster.start_with(1, StorageState { directories, missing_directories, ..StorageState::default() }).await;
    cluster.clock.sleep(Duration::from_secs(20)).await;
}

#[tokio::test(start_paused = true)]
async fn the_backup_of_a_deleted_topic_is_deleted() {
    let (cluster, key) = backed_up().await;
    delete(&cluster, "orders", 1, &client_identity()).await;
    cluster.eventually("it is deleted", || !cluster.bucket.memory.objects().contains_key(&key)).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_writes_a_missing_backup_again() {
    let (cluster, key) = backed_up().await;
    cluster.bucket.memory.remove(&key);
    cluster.eventually("it returns", || cluster.bucket.memory.objects().contains_key(&key)).await;
}

#[tokio::test(start_paused = true)]
async fn a_log_continues_only_a_backup_whose_last_batch_it_has() {
    let (cluster, key) = backed_up().await;
    let own = PartitionBackup::from_object(&cluster.bucket.memory.objects()[&key]).unwrap().batches;
    let other =
        BatchBuilder::new(Codec::None.into()).simple(0, Some(b"key"), Some(b"other")).build().unwrap();
    let leader = cluster.leader().await.1;
    assert_eq!(
        (leader.backup().is_continued(&own), leader.backup().is_continued(&other)),
        (Ok(true), Ok(false))
    );
}
