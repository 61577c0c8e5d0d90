//! Appends on a full disk.

use super::*;
use crate::log::AppendClass::{self, Cleanup, InternalCleanup, InternalTopics, Records};

const FOLLOWER: NodeId = NODES[1];

fn fill(bench: &Bench, nodes: &[NodeId], classes: &[AppendClass]) {
    for node in nodes {
        for class in [Records, Cleanup, InternalTopics, InternalCleanup] {
            bench.at(*node).with_log(|log, _| log.health().set_full_for(class, classes.contains(&class)));
        }
    }
}

fn log_end(bench: &Bench) -> i64 {
    bench.at(FOLLOWER).progress().log_end.0
}

fn compacted() -> Bench {
    let mut bench = bench();
    bench.settings.log = LogConfig { compaction: Some(CompactionConfig::default()), ..LogConfig::default() };
    NODES.iter().for_each(|node| bench.at(*node).reconfigure(bench.settings, bench.state.partition_epoch));
    bench
}

fn put(bench: &Bench, value: Option<&[u8]>) -> ErrorCode {
    let batch = BatchBuilder::new(Codec::Lz4.into()).simple(1_000_000, Some(b"key"), value);
    code(bench.leader().append_as_leader(&batch.build().unwrap(), Acks::All))
}

async fn clean(bench: &Bench, node: NodeId) {
    bench.at(node).dirty_part().unwrap();
    let throttler = Throttler::new(bench.clock.clone(), TaskScope::single_threaded());
    let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
    assert!(bench.at(node).clean(map, &Rng::seeded(1), &throttler).await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_follower_takes_the_records_before_a_marker_and_none_for_a_later_transaction() {
    let bench = bench();
    write(&bench, P, 5, 0);
    bench.catch_up().await;
    write(&bench, P, 5, 1);
    fill(&bench, &NODES[1..], &[Records, Cleanup]);
    bench.catch_up().await;
    assert!(log_end(&bench) == 1 && bench.at(FOLLOWER).is_disk_full());

    fill(&bench, &NODES[1..], &[Records]);
    assert!(!bench.at(FOLLOWER).is_disk_full(), "the leader must send the records again");
    write(&bench, Q, 0, 0);
    assert_eq!(end(&bench, &[marker(P, 6, Commit)]), [OK]);
    bench.catch_up().await;
    write(&bench, Q, 0, 1);
    bench.catch_up().await;
    assert_eq!((log_end(&bench), last_stable(&bench)), (4, [2; 3]));
    assert!(bench.at(FOLLOWER).is_disk_full());
}

#[tokio::test(start_paused = true)]
async fn markers_are_written_and_replicated_when_groups_have_no_space() {
    let bench = bench();
    write(&bench, P, 5, 0);
    bench.catch_up().await;
    fill(&bench, &NODES[1..], &[Records, Cleanup, InternalTopics]);
    assert_eq!(end(&bench, &[marker(P, 6, Commit)]), [OK]);
    bench.leader().append_as_leader(&batch("refused"), Acks::All).unwrap();
    bench.catch_up().await;
    assert_eq!((log_end(&bench), last_stable(&bench)), (2, [2; 3]));

    fill(&bench, &NODES, &[Records, Cleanup, InternalTopics]);
    assert_eq!(end(&bench, &[marker(Q, 1, Abort)]), [OK]);
    fill(&bench, &NODES, &[Records, Cleanup, InternalTopics, InternalCleanup]);
    assert_eq!(
        code(bench.leader().append_markers(&[marker(Q, 2, Abort)], None)),
        ErrorCode::KAFKA_STORAGE_ERROR
    );
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_frees_the_space_of_its_value_on_every_replica() {
    let bench = compacted();
    let rng = Rng::seeded(1);
    let value = Vec::from_iter((0..10_000).flat_map(|_| rng.next_u64().to_be_bytes()));
    assert_eq!(put(&bench, Some(&value)), OK);
    bench.catch_up().await;
    fill(&bench, &NODES, &[Records, Cleanup]);
    assert_eq!(put(&bench, None), ErrorCode::KAFKA_STORAGE_ERROR);
    fill(&bench, &NODES, &[Records]);
    assert_eq!([put(&bench, Some(b"")), put(&bench, None)], [ErrorCode::KAFKA_STORAGE_ERROR, OK]);
    bench.catch_up().await;
    for node in NODES {
        clean(&bench, node).await;
        assert!(bench.at(node).with_log(|log, _| log.size_bytes()) < 1000, "node {node}");
    }
}
