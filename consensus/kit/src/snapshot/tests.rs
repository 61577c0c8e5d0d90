use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use quorate_consensus::{
    Chain, LogId, SnapshotError, SnapshotMeta,
    ids::{Epoch, LogIndex},
    runtime::{Disk, Open, Runtime, simulated::Crash},
};

use super::{SnapshotFile, SnapshotFileError, Snapshots};
use crate::testing::Machine;

const DIR: &str = "/data/snapshots";
const LOG: LogId = LogId([4; 16]);

fn meta(index: u64, bytes: u64) -> SnapshotMeta {
    SnapshotMeta { index: LogIndex(index), epoch: Epoch(2), chain: Chain([1; 16]), bytes }
}

fn open(process: &Runtime) -> Result<Snapshots, SnapshotFileError> {
    Snapshots::open(DIR.into(), LOG, process)
}

async fn save(
    snapshots: &Snapshots,
    index: u64,
    chunks: &[&[u8]],
) -> Result<Arc<SnapshotFile>, SnapshotFileError> {
    let bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
    let mut writer = snapshots.begin(meta(index, bytes), Bytes::from_static(b"the voters"))?;
    for chunk in chunks {
        writer.push(chunk)?;
    }
    snapshots.publish(writer.finish()?).await
}

async fn read(file: Arc<SnapshotFile>) -> Result<Vec<Bytes>, SnapshotError> {
    file.chunks().try_collect().await
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_read_as_it_was_written_and_replaces_the_older_one() {
    let machine = Machine::new(1);
    let process = machine.process();
    let snapshots = open(&process).unwrap();
    let older = save(&snapshots, 3, &[b"old"]).await.unwrap();
    save(&snapshots, 5, &[b"ab", b"", b"cd"]).await.unwrap();
    assert_eq!(save(&snapshots, 4, &[b"late"]).await.unwrap().meta().index, LogIndex(5));
    assert_eq!(read(older).await.unwrap(), ["old"], "an open snapshot remains readable");
    machine.crash(&process, Crash::PowerLoss);
    let snapshots = open(&machine.process()).unwrap();
    let newest = snapshots.newest().unwrap();
    assert_eq!((newest.meta(), newest.membership().as_ref()), (meta(5, 4), b"the voters".as_slice()));
    assert_eq!(read(newest).await.unwrap(), ["ab", "cd"]);
    assert_eq!(machine.disk.list(Path::new(DIR)).unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_at_each_write_and_sync_leaves_the_old_snapshot_or_the_new_one() {
    let mut power_losses = 0;
    for crash in [Crash::PowerLoss, Crash::PowerLossDuringWriteback, Crash::Process] {
        for operations in 0.. {
            let machine = Machine::new(operations);
            let process = machine.process();
            let snapshots = open(&process).unwrap();
            save(&snapshots, 3, &[b"old"]).await.unwrap();
            machine.disk.cut_power_after(machine.disk.operations() + operations);
            let published = save(&snapshots, 5, &[b"new", b"er"]).await.is_ok();
            machine.crash(&process, crash);
            let newest = open(&machine.process()).unwrap().newest().unwrap();
            let expected: &[&str] = if newest.meta().index.0 == 3 { &["old"] } else { &["new", "er"] };
            assert!(!published || newest.meta().index.0 == 5);
            assert_eq!(read(newest).await.unwrap(), expected);
            machine.disk.crash(Crash::PowerLoss);
            let newest = open(&machine.process()).unwrap().newest().unwrap();
            assert_eq!(read(newest).await.unwrap(), expected, "an opened snapshot is durable");
            if published {
                break;
            }
            power_losses += 1;
        }
    }
    println!("cut the power at {power_losses} writes and syncs");
    assert!(power_losses > 15);
}

#[tokio::test(start_paused = true)]
async fn a_slow_compaction_does_not_delete_the_newer_snapshot_that_the_leader_sent() {
    let machine = Machine::new(1);
    let process = machine.process();
    let snapshots = open(&process).unwrap();
    let slow = Duration::from_millis(50);
    machine.disk.set_sync_delay(slow, slow);
    let installed = async {
        process.clock.sleep(slow / 2).await;
        machine.disk.set_sync_delay(Duration::ZERO, Duration::ZERO);
        save(&snapshots, 9, &[b"of the leader"]).await
    };
    let (compacted, installed) = tokio::join!(save(&snapshots, 5, &[b"own"]), installed);
    assert_eq!(
        (compacted.unwrap().meta().index, installed.unwrap().meta().index),
        (LogIndex(5), LogIndex(9))
    );
    assert_eq!(snapshots.newest().unwrap().meta().index, LogIndex(9));
    machine.crash(&process, Crash::PowerLoss);
    assert_eq!(open(&machine.process()).unwrap().newest().unwrap().meta().index, LogIndex(9));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_another_length_than_announced_is_rejected() {
    let machine = Machine::new(1);
    let snapshots = open(&machine.process()).unwrap();
    let mut short = snapshots.begin(meta(1, 10), Bytes::new()).unwrap();
    short.push(b"123").unwrap();
    assert!(matches!(short.finish(), Err(SnapshotFileError::Malformed(_))));
    let mut long = snapshots.begin(meta(1, 2), Bytes::new()).unwrap();
    assert!(matches!(long.push(b"123"), Err(SnapshotFileError::Malformed(_))));
    drop(long);
    assert_eq!(machine.disk.list(Path::new(DIR)).unwrap(), [""; 0]);
    machine.disk.set_capacity(Some(20));
    assert!(matches!(snapshots.begin(meta(1, 2), Bytes::new()), Err(SnapshotFileError::Full(_))));
}

#[tokio::test(start_paused = true)]
async fn every_flipped_bit_is_detected() {
    let machine = Machine::new(1);
    let process = machine.process();
    save(&open(&process).unwrap(), 3, &[b"data"]).await.unwrap();
    let name = machine.disk.list(Path::new(DIR)).unwrap().remove(0);
    let path = Path::new(DIR).join(name);
    for offset in 0..machine.disk.open(&path, Open::Read).unwrap().len().unwrap() {
        machine.disk.flip_bit(&path, offset, 3).unwrap();
        if let Ok(snapshots) = open(&process) {
            let mut chunks = snapshots.newest().unwrap().chunks();
            let mut failed = false;
            while let Some(chunk) = chunks.next().await {
                failed |= chunk.is_err();
            }
            assert!(failed, "offset {offset}");
        }
        machine.disk.flip_bit(&path, offset, 3).unwrap();
    }
}
