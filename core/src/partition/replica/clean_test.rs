//! Log compaction of replicas that were away.

use super::*;
use crate::{
    log::{
        CompactionConfig, LogConfig,
        cleaner::{MapLimits, Throttler},
    },
    runtime::{TaskScope, simulated::Fault},
};

const DELETE_RETENTION: Duration = Duration::from_millis(1000);

/// Each segment has one batch.
fn compacted() -> Bench {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let compaction =
        CompactionConfig { dirty_ratio_min: 0.0, delete_retention_ms: 1000, ..Default::default() };
    bench.settings.log =
        LogConfig { segment_bytes: 80, compaction: Some(compaction), ..LogConfig::default() };
    bench
        .replicas
        .iter()
        .for_each(|replica| replica.reconfigure(bench.settings, bench.state.partition_epoch));
    bench
}

fn put(replica: &Arc<Replica>, key: &str, value: Option<&str>) {
    let batch = BatchBuilder::new(Codec::None.into());
    let batch = batch.simple(1_000_000, Some(key.as_bytes()), value.map(str::as_bytes)).build().unwrap();
    replica.append_as_leader(&batch, Acks::All).unwrap();
}

async fn clean(bench: &Bench, node: NodeId) {
    let throttler = Throttler::new(bench.clock.clone(), TaskScope::single_threaded());
    let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
    bench.at(node).clean(map, &Rng::seeded(1), &throttler).await.unwrap();
}

/// The present members replicate everything, and clean their logs.
async fn replicate_and_clean(bench: &Bench, nodes: &[NodeId]) {
    for _ in 0..8 {
        for node in nodes {
            bench.sync(*node).await;
            if *node != bench.state.leader {
                bench.fetch(*node).unwrap();
                bench.sync(*node).await;
            }
        }
    }
    for node in nodes {
        clean(bench, *node).await;
    }
}

fn keys(replica: &Arc<Replica>) -> Vec<(i64, String)> {
    let mut keys = Vec::new();
    let (mut from, end) = replica.with_log(|log, _| (log.local_start(), log.end_offset()));
    while from < end {
        let request = crate::log::ReadRequest { from, below: end, max_bytes: 1 << 20, at_least_one: true };
        let region = replica.with_log(|log, _| log.read(request)).unwrap().region.unwrap();
        for batch in Batches::of(&region.read().unwrap()) {
            let batch = batch.unwrap();
            from = batch.header().next_offset();
            for record in quorate_protocol::records::Records::of(batch.payload(), batch.header().count) {
                let key = String::from_utf8(record.unwrap().key.unwrap().to_vec()).unwrap();
                keys.push((batch.header().base_offset.0, key));
            }
        }
    }
    keys
}

#[tokio::test(start_paused = true)]
async fn a_deleted_key_does_not_return_with_a_follower_that_was_offline() {
    let mut bench = compacted();
    let leader = bench.leader().clone();
    put(&leader, "deleted", Some("1"));
    put(&leader, "kept", Some("1"));
    replicate_and_clean(&bench, &NODES).await;
    assert_eq!(keys(bench.at(NODES[2])).len(), 2);
    let present = [NODES[0], NODES[1]];
    bench.elect(NODES[0], &present);
    bench.apply_state();
    put(&leader, "deleted", None);
    for _ in 0..3 {
        put(&leader, "other", Some("1"));
        replicate_and_clean(&bench, &present).await;
        bench.clock.sleep(DELETE_RETENTION).await;
    }
    assert!(keys(&leader).iter().all(|(_, key)| key != "deleted"), "the tombstone is gone");
    // The follower returns, catches up and becomes the leader.
    for _ in 0..12 {
        bench.fetch(NODES[2]).unwrap();
        bench.sync(NODES[2]).await;
    }
    bench.elect(NODES[2], &NODES);
    bench.apply_state();
    assert_eq!(keys(bench.leader()), keys(&leader));
    let removed_end = |node| bench.at(node).with_log(|log, _| log.removed_tombstones_end());
    assert_eq!(removed_end(NODES[2]), removed_end(NODES[0]), "the copy lacks the tombstone as well");
}

/// The first two nodes delete a key and remove its tombstone.
async fn delete_without_the_third(bench: &Bench, key: &str) {
    put(bench.leader(), key, None);
    for _ in 0..3 {
        put(bench.leader(), "other", Some("1"));
        replicate_and_clean(bench, &NODES[..2]).await;
        bench.clock.sleep(DELETE_RETENTION).await;
    }
    assert!(keys(bench.leader()).iter().all(|(_, found)| found != key), "the tombstone is gone");
}

/// The third node has copied the first record of a log with a removed tombstone when the second node is elected.
async fn with_an_interrupted_copy() -> Bench {
    let mut bench = compacted();
    bench.elect(NODES[0], &NODES[..2]);
    bench.apply_state();
    for key in ["copied", "kept", "deleted"] {
        put(bench.leader(), key, Some("1"));
    }
    delete_without_the_third(&bench, "deleted").await;
    bench.fetch(NODES[2]).unwrap();
    assert_eq!(keys(bench.at(NODES[2])), [(0, "copied".to_owned())]);
    bench.elect(NODES[1], &NODES[..2]);
    bench.apply_state();
    bench
}

/// Completes the copy of the third node, and returns how often it has begun again.
fn complete_copy(bench: &Bench) -> u64 {
    while bench.fetch(NODES[2]).unwrap() {}
    assert_eq!(keys(bench.at(NODES[2])), keys(bench.leader()));
    bench.at(NODES[2]).with_log(|log, _| log.full_truncations())
}

#[tokio::test(start_paused = true)]
async fn a_copy_continues_after_leader_changes() {
    let mut bench = with_an_interrupted_copy().await;
    bench.fetch(NODES[2]).unwrap();
    bench.elect(NODES[0], &NODES[..2]);
    bench.apply_state();
    assert_eq!(complete_copy(&bench), 0);
}

#[tokio::test(start_paused = true)]
async fn a_copy_begins_again_if_the_tombstone_of_a_copied_record_was_removed() {
    let bench = with_an_interrupted_copy().await;
    delete_without_the_third(&bench, "copied").await;
    assert_eq!(complete_copy(&bench), 1);
}

#[tokio::test(start_paused = true)]
async fn a_prepared_deletion_of_the_whole_log_needs_no_sync_and_keeps_its_end_after_a_power_cut() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.settings.log.retention_ms = Some(0);
    bench.leader().reconfigure(bench.settings, bench.state.partition_epoch);
    put(bench.leader(), "key", Some("1"));
    bench.sync(NODES[0]).await;
    let (disk, later) = (&bench.disks[0], 2_000_000);
    bench.leader().with_log(|log, _| {
        let sync = log.prepare_deletion(later, Offset(1)).unwrap().unwrap();
        log.finish_dir_sync(&sync, sync.run()).unwrap();
        disk.inject("orders-0", Fault::FailSync, 1);
        assert_eq!(log.delete_old_segments(later, Offset(1)).unwrap().segments, 1);
    });
    disk.heal();
    disk.crash(Crash::PowerLoss);
    assert_eq!(bench.open(NODES[0], PageCache::Lost).progress().log_end, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_throttled_pass_ends_with_the_removal_of_its_replica() {
    let bench = compacted();
    ["a", "b", "c"].into_iter().for_each(|value| put(bench.leader(), "key", Some(value)));
    bench.catch_up().await;
    let throttler = Throttler::new(bench.clock.clone(), TaskScope::single_threaded());
    throttler.set_limit(1.0);
    let (map, rng) = (MapLimits { bytes_max: 1 << 20, load_factor: 0.9 }, Rng::seeded(1));
    let mut pass = Box::pin(bench.leader().clean(map, &rng, &throttler));
    assert!(pass.as_mut().now_or_never().is_none());
    bench.leader().mark_removed();
    assert!(pass.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn an_expired_producer_continues_at_a_replica_that_lacks_its_last_batch() {
    for is_restarted in [false, true] {
        let mut bench = compacted();
        // The first segment has three batches, and the second has the rest.
        bench.settings.log.segment_bytes = 240;
        bench.settings.producer_expiration = Duration::from_secs(10);
        bench
            .replicas
            .iter()
            .for_each(|replica| replica.reconfigure(bench.settings, bench.state.partition_epoch));
        bench.elect(NODES[0], &NODES[..2]);
        bench.apply_state();
        let write = |replica: &Arc<Replica>, key: &str, sequence| {
            let batch = BatchBuilder::new(Codec::None.into()).producer(ProducerId(7), 0, sequence);
            let batch = batch.simple(1_000_000, Some(key.as_bytes()), Some(b"1")).build().unwrap();
            replica.append_as_leader(&batch, Acks::Leader).map(drop)
        };
        write(bench.leader(), "kept", 0).unwrap();
        write(bench.leader(), "replaced", 1).unwrap();
        replicate_and_clean(&bench, &NODES[..2]).await;
        bench.leader().tick();
        bench.clock.sleep(bench.settings.producer_expiration).await;
        bench.leader().tick();
        ["replaced", "other"].into_iter().for_each(|key| put(bench.leader(), key, Some("2")));
        replicate_and_clean(&bench, &NODES[..2]).await;
        bench.settings.log.segment_bytes = 1000;
        bench.at(NODES[2]).reconfigure(bench.settings, bench.state.partition_epoch);
        complete_copy(&bench);
        assert_eq!(keys(bench.at(NODES[2]))[..2], [(0, "kept".to_owned()), (2, "replaced".to_owned())]);
        if is_restarted {
            bench.replicas[2] = bench.open(NODES[2], PageCache::Kept);
        }
        bench.elect(NODES[2], &NODES);
        bench.apply_state();
        assert!(matches!(write(bench.leader(), "next", 2), Err(ProduceError::UnknownProducer)));
        write(bench.leader(), "next", 2).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_is_known_after_retention_has_deleted_the_whole_log_and_a_crash() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    bench.settings.log.retention_ms = Some(0);
    bench.leader().reconfigure(bench.settings, bench.state.partition_epoch);
    bench.leader().append_as_leader(&idempotent("a", 0, 0), Acks::Leader).unwrap();
    bench.catch_up().await;
    bench.clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(bench.leader().expire().unwrap().segments, 1);
    assert_eq!(bench.open(NODES[0], PageCache::Kept).with_log(|_, producers| producers.len()), 1);
}
