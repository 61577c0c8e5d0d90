//! Producers that wait for the acknowledgement of a batch.

use super::*;

#[tokio::test(start_paused = true)]
async fn acknowledgements_wait_for_the_replicas_of_acks() {
    let bench = Bench::new(DurabilityLevel::Synced);
    let leader = bench.leader().clone();
    let written = leader.append_as_leader(&batch("a"), Acks::All).unwrap();
    assert_eq!((written.base_offset, written.end), (Offset(0), Offset(1)));
    leader.acknowledged(&written, Acks::None).await.unwrap();
    let soon = Duration::from_secs(1);
    assert!(bench.clock.timeout(soon, leader.acknowledged(&written, Acks::Leader)).await.is_err());
    bench.sync(NODES[0]).await;
    leader.acknowledged(&written, Acks::Leader).await.unwrap();
    assert!(bench.clock.timeout(soon, leader.acknowledged(&written, Acks::All)).await.is_err());
    bench.catch_up().await;
    leader.acknowledged(&written, Acks::All).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_fail_when_the_leader_epoch_ends() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let leader = bench.leader().clone();
    let written = leader.append_as_leader(&batch("a"), Acks::All).unwrap();
    let waiting = leader.acknowledged(&written, Acks::All);
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    assert_eq!(waiting.await, Err(AckError::NotLeader));
}

#[tokio::test(start_paused = true)]
async fn acknowledgements_continue_in_the_next_epoch_of_the_same_leader() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let written = bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    bench.elect(NODES[0], &NODES);
    bench.apply_state();
    assert_eq!(bench.leader().acknowledged(&written, Acks::All).now_or_never(), None);
    bench.catch_up().await;
    assert_eq!(bench.leader().acknowledged(&written, Acks::All).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_truncated_batch_is_not_acknowledged_when_its_replica_leads_again() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let written = bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    for (leader, value) in [(NODES[1], "b"), (NODES[0], "c")] {
        bench.elect(leader, &NODES);
        bench.apply_state();
        bench.leader().append_as_leader(&batch(value), Acks::All).unwrap();
        bench.catch_up().await;
    }
    assert_eq!(bench.leader().acknowledged(&written, Acks::All).await, Err(AckError::NotLeader));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_durability_requests_the_positions_of_the_followers() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let leader = bench.leader().clone();
    let written = leader.append_as_leader(&batch("a"), Acks::Leader).unwrap();
    let mut waiting = Box::pin(leader.acknowledged(&written, Acks::Leader));
    assert_eq!(waiting.as_mut().now_or_never(), None);
    let checks = leader.progress().position_checks;
    bench.settings.durability = DurabilityLevel::Replicated;
    leader.reconfigure(bench.settings, bench.state.partition_epoch);
    assert_ne!(leader.progress().position_checks, checks);
    assert_eq!(waiting.now_or_never(), Some(Ok(())), "no sync will follow");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_reload_its_producers_after_a_truncation_acknowledges_no_retry() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let first = bench.leader().clone();
    first.append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
    bench.catch_up().await;
    {
        let state = &mut *first.state.lock();
        state.log.write_producer_snapshot(&state.producers, Offset(1)).unwrap();
    }
    first.append_as_leader(&idempotent("b", 0, 1), Acks::All).unwrap();
    bench.elect(NODES[1], &[NODES[1], NODES[2]]);
    bench.apply_state();
    bench.disks[0].inject(".snapshot", crate::runtime::simulated::Fault::NoDescriptor, 1);
    let diverging = EpochEndOffset { epoch: LeaderEpoch(1), end: Offset(1) };
    assert!(first.truncate(&first.position().unwrap(), diverging).is_err());
    assert!(first.progress().is_out_of_service, "it does not wait for the next tick");
    bench.elect(NODES[0], &NODES);
    bench.apply_state();
    assert!(first.append_as_leader(&idempotent("b", 0, 1), Acks::All).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_lowered_minimum_does_not_apply_to_an_outdated_isr() {
    let mut bench = Bench::new(DurabilityLevel::Synced);
    let change = |bench: &mut Bench, isr: &[NodeId], min_isr| {
        bench.state.isr = isr.iter().copied().collect();
        bench.state.partition_epoch.0 += 1;
        bench.settings.leader.min_isr = min_isr;
        bench.leader().reconfigure(bench.settings, bench.state.partition_epoch);
        bench.apply_state();
    };
    change(&mut bench, &NODES[..2], 3);
    bench.leader().append_as_leader(&batch("a"), Acks::Leader).unwrap();
    for _ in 0..2 {
        bench.sync(NODES[0]).await;
        bench.fetch(NODES[1]).unwrap();
        bench.sync(NODES[1]).await;
    }
    change(&mut bench, &NODES[..1], 2);
    assert_eq!(bench.leader().progress().high_watermark, Offset(0), "node 3 is eligible without the record");
    change(&mut bench, &NODES[..1], 1);
    assert_eq!(bench.leader().progress().high_watermark, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_log_takes_part_in_an_election_once_it_is_as_durable_as_acknowledgements() {
    for (durability, needs_sync) in [(DurabilityLevel::Synced, true), (DurabilityLevel::Replicated, false)] {
        let mut bench = Bench::new(durability);
        bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
        bench.elect(NodeId::NONE, &[]);
        bench.state.log_summaries = Some(Vec::new());
        bench.apply_state();
        let reports =
            || bench.at(NODES[0]).take_alter_partition().is_some_and(|request| request.log.is_some());
        assert_eq!(reports(), !needs_sync);
        bench.sync(NODES[0]).await;
        assert_eq!(reports(), needs_sync);
    }
}
