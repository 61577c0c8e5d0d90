//! Fetch requests that a leader rejects, and the lag of followers.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_replica_fetch_with_another_epoch_is_rejected_without_effect() {
    let bench = Bench::new(DurabilityLevel::Replicated);
    bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    let mut query = FetchQuery {
        reader: reader(NODES[1], BrokerEpoch(200)),
        from: Offset(1),
        leader_epoch: LeaderEpoch(0),
        last_epoch: LeaderEpoch::NONE,
        max_bytes: 1000,
        at_least_one: true,
    };
    assert_eq!(bench.leader().read(&query).unwrap_err().error_code(), ErrorCode::FENCED_LEADER_EPOCH);
    query.leader_epoch = LeaderEpoch(1);
    query.reader = reader(NODES[1], BrokerEpoch(199));
    assert_eq!(bench.leader().read(&query).unwrap_err().error_code(), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    query.reader = reader(NodeId(9), BrokerEpoch(900));
    assert_eq!(bench.leader().read(&query).unwrap_err().error_code(), ErrorCode::UNKNOWN_LEADER_EPOCH);
    assert_eq!(bench.leader().progress().high_watermark, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_diverged_below_the_log_start_does_not_join_the_isr_with_those_records() {
    for later_epochs in [0, 1] {
        let mut bench = Bench::new(DurabilityLevel::Replicated);
        bench.leader().append_as_leader(&batch("diverged"), Acks::All).unwrap();
        bench.elect(NODES[1], &NODES[1..]);
        bench.apply_state();
        bench.leader().append_as_leader(&batch("committed"), Acks::All).unwrap();
        while bench.fetch(NODES[2]).unwrap() {}
        bench.leader().delete_records(Some(Offset(1))).unwrap();
        bench.state.leader_epoch.0 += later_epochs;
        bench.apply_state();
        bench.fetch(NODES[0]).unwrap();
        assert!(bench.leader().take_alter_partition().is_none(), "{later_epochs} epochs later");
        bench.catch_up().await;
        assert_eq!(bench.leader().take_alter_partition().unwrap().isr.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_reports_its_lag_behind_the_high_watermark_until_it_leads() {
    let mut bench = Bench::new(DurabilityLevel::Replicated);
    let follower = bench.at(NODES[1]).clone();
    let response = FetchedData {
        records: &[],
        high_watermark: Offset(7),
        log_start: Offset(0),
        removed_tombstones_end: None,
        cleaned_end: None,
    };
    follower.append_as_follower(&follower.position().unwrap(), &response).unwrap();
    assert_eq!(follower.traffic.follower_lag(), 7);
    bench.elect(NODES[1], &NODES[1..]);
    bench.apply_state();
    assert_eq!(follower.traffic.follower_lag(), 0);
}

#[tokio::test(start_paused = true)]
async fn requests_and_timers_do_not_wait_for_a_truncation() {
    let bench = Bench::new(DurabilityLevel::Synced);
    let replica = bench.leader();
    let _held = replica.state.lock();
    replica.is_truncating.store(true, Ordering::Release);
    assert_eq!(consume(replica, 0).unwrap_err().error_code(), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert!(matches!(replica.append_as_leader(&batch("a"), Acks::All), Err(ProduceError::NotLeader)));
    assert!(replica.inspect_log(|_, _| ()).is_err());
    replica.tick();
    assert!(!replica.is_unwritten() && !replica.is_stopped());
}

#[tokio::test(start_paused = true)]
async fn no_file_is_read_under_the_lock_for_a_consumer_or_a_follower() {
    let bench = Bench::new(DurabilityLevel::Replicated);
    let (leader, disk) = (bench.leader(), &bench.disks[0]);
    for _ in 0..100 {
        leader.append_as_leader(&batch(&"x".repeat(5000)), Acks::All).unwrap();
    }
    bench.catch_up().await;
    let fail_reads = || disk.inject("orders", crate::runtime::simulated::Fault::FailRead, u32::MAX);
    for (reader, from) in [(Reader::Consumer, 3), (reader(NODES[1], BrokerEpoch(200)), 50)] {
        bench.clock.sleep(Duration::from_secs(60)).await;
        assert!(leader.begin_renewal().is_none(), "all batches have expired");
        let (leader_epoch, last_epoch) = (LeaderEpoch::NONE, LeaderEpoch::NONE);
        let query = FetchQuery {
            reader,
            from: Offset(from),
            leader_epoch,
            last_epoch,
            max_bytes: 1,
            at_least_one: true,
        };
        fail_reads();
        let step = leader.begin_read(&query, Isolation::ReadUncommitted, Offset(0), true).unwrap();
        let read::ReadStep::Deferred(_, mut snapshot, request, kind) = step else {
            panic!("it was read under the lock")
        };
        disk.heal();
        let read = snapshot.read(request, kind);
        fail_reads();
        leader.append_as_leader(&batch("between"), Acks::Leader).unwrap();
        let read = leader.with_log(|log, _| log.finish_read(&snapshot, read)).unwrap();
        disk.heal();
        assert_eq!(read.data.region.unwrap().read().unwrap()[..8], from.to_be_bytes());
    }
}
