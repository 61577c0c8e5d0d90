//! Reads on snapshots beside the log cleaner.

use super::cleaner_test::{bench, clean, put, seal};
use crate::{
    ids::Offset,
    log::{ReadKind, ReadRequest, RecoveryOptions, SnapshotError},
};

#[tokio::test(start_paused = true)]
async fn a_cleaned_segment_outdates_a_snapshot() {
    let bench = bench(1);
    let (mut log, _) = bench.open(RecoveryOptions::unknown());
    ["a", "a", "b"].into_iter().for_each(|key| put(&mut log, key, Some("value")));
    seal(&mut log);
    let request = ReadRequest { from: Offset(0), below: Offset(3), max_bytes: 1, at_least_one: true };
    let mut snapshot = log.begin_read(request, ReadKind::Records).unwrap();
    let read = snapshot.read(request, ReadKind::Records);
    clean(&mut log).await;
    assert_eq!(log.finish_read(&snapshot, read).err(), Some(SnapshotError::Outdated));
}
