use std::io::IoSlice;

use super::*;
use crate::{
    broker::cluster_test::{SimulatedCluster, live},
    metadata::configs::resource_type::{BROKER, TOPIC},
    runtime::{
        Disk as _, DiskFile, RealDisk,
        simulated::{Crash, SimulatedDisk},
    },
};

const SEGMENT: &str = "/data/old/00000000000000000000.log";
const RENAMED: &str = "/data/old/00000000000000000000.log.deleted";
const DELAY: Duration = Duration::from_secs(60);
const SYNC: Duration = Duration::from_millis(200);

/// Returns a node that has just been asked to delete a segment, and a reader of that segment.
async fn deleting(bytes: u64) -> (SimulatedCluster, SimulatedDisk, Arc<dyn DiskFile>) {
    let mut cluster = SimulatedCluster::new(1);
    cluster.configure = |config| config.file.clear();
    cluster.start(1).await;
    cluster.until("it runs", |image| live(image) == 1).await;
    let disk = cluster.disks[&1].clone();
    disk.create_dir_all("/data/old".as_ref()).unwrap();
    let file = disk.open(SEGMENT.as_ref(), Open::Write).unwrap();
    file.write_at(&mut [IoSlice::new(&vec![7; bytes as usize])], 0).unwrap();
    file.sync_file_system().await.unwrap();
    disk.rename(SEGMENT.as_ref(), RENAMED.as_ref()).unwrap();
    disk.set_sync_delay(SYNC, SYNC);
    cluster.broker(1).log_directories()[0].shared.deleted_files.push(RENAMED.into());
    (cluster, disk, file)
}

#[tokio::test(start_paused = true)]
async fn a_large_file_stays_for_its_readers_and_is_then_shortened_in_paced_steps() {
    let (cluster, disk, reader) = deleting(LARGE_FILE_BYTES + 100).await;
    cluster.clock.sleep(DELAY - SYNC).await;
    assert!(disk.exists(RENAMED.as_ref()).unwrap());
    let mut lengths = Vec::new();
    for _ in 0..5 {
        lengths.push(reader.len().unwrap());
        cluster.clock.sleep(SYNC * (1 + PAUSE_FACTOR)).await;
    }
    assert_eq!(lengths, [LARGE_FILE_BYTES + 100, 4 * STEP_BYTES, 3 * STEP_BYTES, 2 * STEP_BYTES, STEP_BYTES]);
    assert_eq!(disk.list("/data/old".as_ref()).unwrap(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_does_not_bring_back_a_shortened_segment() {
    let (mut cluster, disk, reader) = deleting(LARGE_FILE_BYTES).await;
    cluster.clock.sleep(DELAY + 5 * SYNC).await;
    assert!((1..LARGE_FILE_BYTES).contains(&reader.len().unwrap()));
    cluster.kill(1);
    disk.crash(Crash::PowerLoss);
    assert!(!disk.exists(SEGMENT.as_ref()).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_file_is_unlinked_at_once_and_stays_readable_if_space_is_short() {
    let (cluster, disk, reader) = deleting(LARGE_FILE_BYTES).await;
    cluster.clock.sleep(SYNC).await;
    disk.set_capacity(Some(SPARE_BYTES_MIN));
    cluster.clock.sleep(SPACE_CHECK_INTERVAL).await;
    assert!(!disk.exists(RENAMED.as_ref()).unwrap());
    assert_eq!(reader.len().unwrap(), LARGE_FILE_BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_segment_stays_for_the_delay_of_its_topic_and_a_partition_for_that_of_the_broker() {
    let cluster = SimulatedCluster::with_orders().await;
    cluster.write("a").await;
    cluster.set_config((TOPIC, "orders"), "file.delete.delay.ms", "600000").await;
    cluster.set_config((BROKER, ""), "log.segment.delete.delay.ms", "5000").await;
    let (disk, deleted) = (&cluster.disks[&1], &cluster.broker(1).log_directories()[0].shared.deleted_files);
    let paths = [Path::new("/data/orders-0/7.log.deleted"), Path::new("/data/orders-1.0-delete")];
    disk.open(paths[0], Open::Write).unwrap();
    disk.create_dir_all(paths[1]).unwrap();
    cluster.clock.sleep(SYNC).await;
    paths.iter().for_each(|path| deleted.push(path.into()));
    for (seconds, expected) in
        [(4, [true, true]), (2, [true, false]), (590, [true, false]), (6, [false, false])]
    {
        cluster.clock.sleep(Duration::from_secs(seconds)).await;
        assert_eq!(paths.map(|path| disk.exists(path).unwrap()), expected);
    }
}

#[test]
fn a_file_with_a_hard_link_is_not_shortened() {
    let dir = tempfile::tempdir().unwrap();
    let (segment, backup) = (dir.path().join("segment"), dir.path().join("backup"));
    let file = RealDisk.open(&segment, Open::Write).unwrap();
    std::fs::hard_link(&segment, &backup).unwrap();
    RealDisk.remove_file(&segment).unwrap();
    assert!(file.may_have_links());
    RealDisk.remove_file(&backup).unwrap();
    assert!(!file.may_have_links());
}
