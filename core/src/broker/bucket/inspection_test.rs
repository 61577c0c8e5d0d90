//! Buckets from which objects are missing.

use std::{ops::Range, time::Duration};

use super::{
    Bucket,
    inspection::{Fault, Inspection, Purpose},
};
use crate::{
    broker::tiering::testing::{DELETE_DELAY, TieredCluster},
    ids::Offset,
    runtime::Runtime,
    tiered::manifest::{Manifest, RemoteLog},
};

/// Returns a stopped cluster with three segments of one record, and their manifest.
async fn stopped() -> (TieredCluster, RemoteLog, String) {
    let mut cluster = TieredCluster::new(1, 1, &[]).await;
    for value in ["a", "b", "c"] {
        cluster.upload(value).await;
    }
    let (log, key) = (cluster.manifest(), cluster.manifest_key());
    cluster.kill(1);
    (cluster, log, key)
}

async fn repair(cluster: &TieredCluster, log: &RemoteLog, purpose: Purpose) -> (Range<i64>, Vec<Fault>) {
    let runtime = Runtime { clock: cluster.clock.clone(), ..Runtime::real() };
    let bucket = Bucket::standalone(cluster.bucket.clone(), &runtime);
    let found = Inspection::of(&bucket, log.owner(), "orders", purpose, 0).await.unwrap();
    found.repair(&bucket, &runtime).await.unwrap();
    assert!(!Inspection::of(&bucket, log.owner(), "orders", purpose, 0).await.unwrap().needs_repair());
    (found.offsets.start.0..found.offsets.end.0, found.faults)
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_damaged_manifest_is_rebuilt_and_its_leader_continues_it() {
    for fault in ["missing", "damaged"] {
        let (mut cluster, log, key) = stopped().await;
        match fault {
            "missing" => drop(cluster.bucket.memory.remove(&key)),
            _ => cluster.bucket.memory.insert(&key, "garbage".into()),
        }
        cluster.start(1).await;
        cluster.clock.sleep(Duration::from_secs(10)).await;
        cluster.reports(1, "bucket verify --repair").await;
        assert_eq!(repair(&cluster, &log, Purpose::Verification).await, (0..3, vec![Fault::Manifest(fault)]));
        cluster.upload("d").await;
        cluster.clock.sleep(2 * DELETE_DELAY).await;
        assert_eq!(
            (&cluster.manifest().segments()[..3], cluster.manifest().epochs()[0]),
            (log.segments(), log.epochs()[0])
        );
        assert_eq!(cluster.unreferenced(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_gives_up_the_missing_segments_only_at_both_ends() {
    for (at, offsets) in [(0, 1..3), (1, 0..3), (2, 0..2)] {
        let (cluster, log, _) = stopped().await;
        let segment = &log.segments()[at];
        cluster.bucket.memory.remove(&log.log_key(segment));
        let faults = vec![Fault::Missing(segment.base..segment.end)];
        assert_eq!(repair(&cluster, &log, Purpose::Verification).await, (0..3, faults.clone()));
        assert_eq!(repair(&cluster, &log, Purpose::Restore).await, (offsets, faults));
    }
}

#[tokio::test(start_paused = true)]
async fn segments_that_are_put_back_return_to_a_rebuilt_manifest() {
    for (at, loses_manifest) in [(0, false), (1, true), (2, false)] {
        let (cluster, log, manifest) = stopped().await;
        let (segment, memory) = (&log.segments()[at], &cluster.bucket.memory);
        let (key, offsets) = (log.log_key(segment), segment.base..segment.end);
        let bytes = memory.objects()[&key].clone();
        memory.remove(&key);
        if loses_manifest {
            memory.remove(&manifest);
        }
        repair(&cluster, &log, Purpose::Restore).await;
        assert_eq!(repair(&cluster, &log, Purpose::Restore).await.1, [Fault::Missing(offsets.clone())]);
        memory.insert(&key, bytes);
        assert_eq!(repair(&cluster, &log, Purpose::Restore).await, (0..3, vec![Fault::Unlisted(offsets)]));
        let rebuilt =
            RemoteLog::assemble(Manifest::decode(&memory.objects()[&manifest]).unwrap(), &[]).unwrap();
        assert_eq!((rebuilt.segments(), rebuilt.epochs()), (log.segments(), log.epochs()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_manifest_gets_the_later_segments() {
    let mut cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.upload("a").await;
    let (older, key) = (cluster.manifest(), cluster.manifest_key());
    cluster.upload("b").await;
    cluster.kill(1);
    cluster.bucket.memory.insert(&key, older.encode());
    assert_eq!(
        repair(&cluster, &older, Purpose::Restore).await,
        (0..2, vec![Fault::Unlisted(Offset(1)..Offset(2))])
    );
}

#[tokio::test(start_paused = true)]
async fn a_damaged_batch_is_found_by_its_checksum() {
    let (cluster, log, _) = stopped().await;
    let key = log.log_key(&log.segments()[0]);
    let mut bytes = cluster.bucket.memory.objects()[&key].to_vec();
    bytes[30] ^= 1;
    cluster.bucket.memory.insert(&key, bytes.into());
    assert_eq!(repair(&cluster, &log, Purpose::Verification).await.1, []);
    assert_eq!(repair(&cluster, &log, Purpose::Checksums).await.1, [Fault::Missing(Offset(0)..Offset(1))]);
}

#[tokio::test(start_paused = true)]
async fn a_repair_drops_no_segment_for_damaged_responses() {
    for end in [".log", ".meta"] {
        let (cluster, log, key) = stopped().await;
        cluster.bucket.memory.remove(&key);
        cluster.bucket.damaged_reads.lock().extend([end; 3]);
        assert_eq!(repair(&cluster, &log, Purpose::Restore).await, (0..3, vec![Fault::Manifest("missing")]));
        assert!(cluster.bucket.damaged_reads.lock().is_empty());
    }
}
