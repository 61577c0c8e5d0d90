use std::panic::{AssertUnwindSafe, catch_unwind};

use super::*;

/// Returns replicas with the committed offsets 0 and 1. The leader also has offset 2, which awaits its acknowledgement.
async fn with_pending_batch() -> (Bench, AppendedBatch) {
    let bench = Bench::new(DurabilityLevel::Synced);
    for value in ["a", "b"] {
        bench.leader().append_as_leader(&batch(value), Acks::All).unwrap();
    }
    bench.catch_up().await;
    let pending = bench.leader().append_as_leader(&batch("c"), Acks::All).unwrap();
    bench.sync(NODES[0]).await;
    (bench, pending)
}

pub(super) fn violate(replica: &Arc<Replica>, change: fn(&mut State)) {
    change(&mut replica.state.lock());
    // Debug builds also fail an assertion, once.
    assert_eq!(catch_unwind(AssertUnwindSafe(|| replica.tick())).is_err(), cfg!(debug_assertions));
    replica.tick();
}

const VIOLATIONS: [fn(&mut State); 2] = [
    |state| state.high_watermark = state.log.end_offset().plus(1),
    |state| {
        state.high_watermark = Offset(1);
        state.log.raise_log_start(state.log.end_offset());
    },
];

#[tokio::test(start_paused = true)]
async fn a_leader_with_unordered_offsets_acknowledges_nothing_and_withdraws() {
    for change in VIOLATIONS {
        let (bench, pending) = with_pending_batch().await;
        let (leader, before) = (bench.leader(), bench.leader().progress());
        violate(leader, change);
        assert_eq!(leader.progress(), Progress { is_out_of_service: true, ..before });
        assert!(leader.acknowledged(&pending, Acks::All).now_or_never().is_none());
        assert!(leader.append_as_leader(&batch("d"), Acks::All).is_err());
        assert!(consume(leader, 0).is_err());
        assert!(leader.take_alter_partition().unwrap().withdraws);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_unordered_offsets_keeps_its_files_until_it_is_opened_again() {
    for (node, change) in [NODES[0], NODES[1]].into_iter().flat_map(|node| VIOLATIONS.map(|one| (node, one)))
    {
        let (mut bench, _) = with_pending_batch().await;
        let (records, files) = (bench.log_of(node), bench.disks[index(node)].digest());
        violate(bench.at(node), change);
        bench.elect(NODES[2], &[NODES[2]]);
        bench.apply_state();
        let _ = bench.at(node).expire();
        assert!(bench.at(node).progress().is_out_of_service && !bench.at(node).is_replaceable());
        assert_eq!(bench.disks[index(node)].digest(), files);

        bench.replicas[index(node)] = bench.open(node, PageCache::Kept);
        assert_eq!(bench.log_of(node), records);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_does_not_learn_a_rejected_high_watermark() {
    let (bench, _) = with_pending_batch().await;
    bench.fetch(NODES[1]).unwrap();
    bench.leader().state.lock().has_unordered_offsets = true;
    bench.leader().state.lock().high_watermark = Offset(4);
    let _ = bench.fetch(NODES[1]);
    assert!(bench.leader().progress().is_out_of_service);
    assert_eq!(bench.at(NODES[1]).progress().high_watermark, Offset(2));
}
