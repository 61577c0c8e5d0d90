use quorate_protocol::errors::ErrorCode;
use smallvec::smallvec;

use crate::ids::PartitionEpoch;

use super::*;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);
const LAG: Duration = Duration::from_secs(30);
const START: Moment = Moment(1_000_000_000);

fn after(seconds: u64) -> Moment {
    START.plus(Duration::from_secs(seconds))
}

fn state(isr: &[NodeId], version: i32) -> Partition {
    Partition {
        leader: ONE,
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(version),
        replicas: smallvec![ONE, TWO, THREE],
        isr: isr.iter().copied().collect(),
        ..Partition::default()
    }
}

fn broker_epoch_of(node: NodeId) -> Option<BrokerEpoch> {
    Some(BrokerEpoch(i64::from(node.0) * 100))
}

fn leading(isr: &[NodeId], min_isr: usize, epoch_start: i64) -> LeaderState {
    let limits = LeaderLimits { min_isr, lag_max: LAG };
    LeaderState::begin(ONE, &state(isr, 7), Offset(epoch_start), limits, START, broker_epoch_of)
}

fn fetch(leader: &mut LeaderState, node: NodeId, end: i64, ack_end: i64, hw: i64, now: Moment) {
    let fetch = follower_fetch(node, broker_epoch_of(node).unwrap(), end, &LastRequest::new(now));
    leader.fetched(fetch, Offset(ack_end), Offset(hw), now).unwrap();
}

fn follower_fetch(
    node: NodeId,
    broker_epoch: BrokerEpoch,
    end: i64,
    last_request: &LastRequest,
) -> FollowerFetch {
    FollowerFetch {
        node,
        broker_epoch,
        end: Offset(end),
        log_start: Offset(0),
        is_disk_full: false,
        last_request: last_request.clone(),
    }
}

/// Runs `work`, which must request the positions of followers.
fn checks_positions(leader: &mut LeaderState, work: impl FnOnce(&mut LeaderState)) {
    let before = leader.position_checks();
    work(leader);
    assert_ne!(leader.position_checks(), before, "no check of the followers' positions was requested");
}

fn accept_alter_partition(leader: &mut LeaderState, isr: &[NodeId], version: i32) {
    let request = leader.take_alter_partition().unwrap();
    let result = AlterPartitionResult::Accepted {
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(version),
        isr: isr.iter().copied().collect(),
    };
    assert_eq!(leader.complete_alter_partition(&request, &result, Offset(0)), FollowUp::Done);
}

#[test]
fn the_high_watermark_is_the_smallest_ack_end_of_the_isr() {
    let mut leader = leading(&[ONE, TWO, THREE], 2, 0);
    assert_eq!(leader.high_watermark(Offset(0), Offset(10), START), Offset(0));
    fetch(&mut leader, TWO, 8, 10, 0, START);
    assert_eq!(leader.high_watermark(Offset(0), Offset(10), START), Offset(0), "THREE has not fetched yet");
    fetch(&mut leader, THREE, 5, 10, 0, START);
    assert_eq!(leader.high_watermark(Offset(0), Offset(10), START), Offset(5));
    assert_eq!(leader.high_watermark(Offset(0), Offset(3), START), Offset(3), "the leader's own sync counts");
}

#[test]
fn the_high_watermark_never_decreases() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    fetch(&mut leader, TWO, 4, 10, 0, START);
    assert_eq!(leader.high_watermark(Offset(9), Offset(10), START), Offset(9));
}

#[test]
fn the_high_watermark_does_not_advance_while_the_isr_is_too_small() {
    let leader = leading(&[ONE], 2, 0);
    assert!(!leader.has_min_isr());
    assert_eq!(leader.high_watermark(Offset(3), Offset(10), after(100)), Offset(3));
}

#[test]
fn members_that_are_being_removed_do_not_count_for_acks_all() {
    let mut leader = leading(&[ONE, TWO], 2, 0);
    assert!(leader.can_acknowledge());
    assert!(leader.shrink(Offset(10), after(100_000)));
    assert!(!leader.can_acknowledge(), "with or without an available controller");
    assert!(leader.has_min_isr(), "the high watermark waits for them until the controller has removed them");
}

#[test]
fn a_minimum_above_the_number_of_replicas_means_all_replicas() {
    let mut leader = leading(&[ONE, TWO, THREE], 5, 0);
    assert!(leader.has_min_isr());
    fetch(&mut leader, TWO, 10, 10, 0, START);
    fetch(&mut leader, THREE, 10, 10, 0, START);
    assert_eq!(leader.high_watermark(Offset(0), Offset(10), START), Offset(10));
}

#[test]
fn the_high_watermark_waits_for_a_replica_that_is_being_added() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 5, START);
    fetch(&mut leader, THREE, 5, 10, 5, START);
    assert_eq!(leader.in_sync().maximal().as_slice(), [ONE, TWO, THREE]);
    assert_eq!(leader.high_watermark(Offset(5), Offset(10), after(100)), Offset(5));
}

#[test]
fn the_high_watermark_waits_for_a_removed_replica_until_the_controller_confirms() {
    let mut leader = leading(&[ONE, TWO, THREE], 2, 0);
    fetch(&mut leader, TWO, 10, 10, 0, after(40));
    assert!(leader.shrink(Offset(10), after(40)));
    assert_eq!(leader.high_watermark(Offset(0), Offset(10), after(40)), Offset(0));
    accept_alter_partition(&mut leader, &[ONE, TWO], 8);
    assert_eq!(leader.high_watermark(Offset(0), Offset(10), after(40)), Offset(10));
}

#[test]
fn the_high_watermark_waits_for_a_caught_up_replica_outside_of_the_isr() {
    let mut leader = leading(&[ONE], 1, 100);
    // The replica has not reached the start of the epoch, so that it may not join yet, but it has just fetched all
    // records.
    fetch(&mut leader, TWO, 90, 90, 90, START);
    assert!(!leader.in_sync().is_changing());
    assert_eq!(leader.high_watermark(Offset(90), Offset(120), after(1)), Offset(90));
    assert_eq!(leader.high_watermark(Offset(90), Offset(120), after(31)), Offset(120));

    leader.brokers_changed(|node| broker_epoch_of(node).filter(|_| node != TWO));
    assert_eq!(leader.high_watermark(Offset(90), Offset(120), after(1)), Offset(120), "a fenced broker");
}

#[test]
fn a_follower_joins_at_the_high_watermark_and_the_start_of_the_epoch() {
    let mut leader = leading(&[ONE], 1, 100);
    fetch(&mut leader, TWO, 99, 150, 50, START);
    assert!(!leader.in_sync().is_changing(), "below the start of the epoch");
    fetch(&mut leader, TWO, 119, 150, 120, START);
    assert!(!leader.in_sync().is_changing(), "below the high watermark");
    fetch(&mut leader, TWO, 120, 150, 120, START);
    assert!(leader.in_sync().may_contain(TWO));
}

#[test]
fn an_isr_below_its_minimum_grows_although_the_high_watermark_lags() {
    let mut leader = leading(&[ONE], 2, 100);
    assert!(!leader.is_high_watermark_known(Offset(50)));
    fetch(&mut leader, TWO, 100, 100, 50, START);
    accept_alter_partition(&mut leader, &[ONE, TWO], 8);
    assert_eq!(leader.high_watermark(Offset(50), Offset(100), START), Offset(100));
    assert!(leader.is_high_watermark_known(Offset(100)));
}

#[test]
fn fenced_brokers_do_not_join() {
    let limits = LeaderLimits { min_isr: 1, lag_max: LAG };
    let mut leader = LeaderState::begin(ONE, &state(&[ONE], 7), Offset(0), limits, START, |node| {
        broker_epoch_of(node).filter(|_| node != TWO)
    });
    fetch(&mut leader, TWO, 10, 10, 0, START);
    assert!(!leader.in_sync().is_changing());
    leader.brokers_changed(broker_epoch_of);
    fetch(&mut leader, TWO, 10, 10, 0, START);
    assert!(leader.in_sync().may_contain(TWO));
}

#[test]
fn the_position_of_an_unfenced_follower_is_checked_before_it_joins() {
    let mut leader = leading(&[ONE, TWO], 2, 0);
    leader.brokers_changed(|node| broker_epoch_of(node).filter(|_| node != THREE));
    fetch(&mut leader, THREE, 10, 10, 10, START);
    leader.brokers_changed(broker_epoch_of);
    checks_positions(&mut leader, |leader| leader.check_positions(Offset(10)));
    assert!(!leader.has_alter_partition(), "the follower may have lost its connection since its last fetch");
    fetch(&mut leader, THREE, 10, 10, 10, after(1));
    assert!(leader.in_sync().may_contain(THREE));
}

#[test]
fn a_disconnected_follower_leaves_the_isr_and_writes_continue() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 10, START);
    leader.appended(Offset(10), Offset(11), after(1));
    assert_eq!(leader.high_watermark(Offset(10), Offset(11), after(31)), Offset(10));
    assert!(leader.shrink(Offset(11), after(32)));
    let request = leader.take_alter_partition().unwrap();
    let (leader_epoch, partition_epoch) = (LeaderEpoch(4), PartitionEpoch(8));
    let result = AlterPartitionResult::Accepted { leader_epoch, partition_epoch, isr: smallvec![ONE] };
    leader.complete_alter_partition(&request, &result, Offset(10));
    assert_eq!(leader.in_sync().maximal().as_slice(), [ONE]);
    assert_eq!(leader.high_watermark(Offset(10), Offset(11), after(32)), Offset(11));
}

#[test]
fn the_high_watermark_does_not_wait_for_a_disconnected_follower_outside_of_the_isr() {
    let mut leader = leading(&[ONE], 1, 0);
    leader.brokers_changed(|node| broker_epoch_of(node).filter(|_| node != TWO));
    fetch(&mut leader, TWO, 10, 10, 10, START);
    leader.brokers_changed(broker_epoch_of);
    leader.appended(Offset(10), Offset(11), after(100));
    assert_eq!(leader.high_watermark(Offset(10), Offset(11), after(100)), Offset(11));
}

#[test]
fn a_process_with_another_broker_epoch_does_not_join() {
    let mut leader = leading(&[ONE], 1, 0);
    let at = |broker_epoch| follower_fetch(TWO, BrokerEpoch(broker_epoch), 10, &LastRequest::new(START));
    let old = leader.fetched(at(199), Offset(10), Offset(0), START);
    assert_eq!(old, Err(FollowerError::StaleBrokerEpoch));
    assert_eq!(leader.follower_end(TWO), None, "a fetch with an old broker epoch has no effect");
    // The image of this node is older than the registration: the follower joins once the image has it.
    leader.fetched(at(201), Offset(10), Offset(0), START).unwrap();
    assert!(!leader.in_sync().is_changing());
}

#[test]
fn a_broker_without_a_replica_is_not_a_follower() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    let fetch = follower_fetch(NodeId(9), BrokerEpoch(900), 0, &LastRequest::new(START));
    assert_eq!(leader.fetched(fetch, Offset(0), Offset(0), START), Err(FollowerError::UnknownReplica));
}

#[test]
fn members_that_fall_behind_are_removed() {
    let mut leader = leading(&[ONE, TWO, THREE], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 0, after(1));
    fetch(&mut leader, THREE, 9, 10, 0, after(1));
    assert!(!leader.shrink(Offset(10), after(30)), "the lag of THREE counts from the start of the epoch");
    assert!(leader.shrink(Offset(10), after(31)));
    assert_eq!(
        leader.take_alter_partition().unwrap().isr,
        [(ONE, BrokerEpoch(100)), (TWO, BrokerEpoch(200))]
    );
}

#[test]
fn a_member_that_never_fetches_is_removed_after_the_maximum_lag() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    assert!(!leader.shrink(Offset(0), after(30)));
    assert!(leader.shrink(Offset(0), after(31)));
}

#[test]
fn a_member_that_is_always_a_batch_behind_stays() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    for second in 0..100 {
        let end = i64::try_from(second).unwrap() * 10;
        fetch(&mut leader, TWO, end, end + 10, 0, after(second));
        assert!(!leader.shrink(Offset(end + 20), after(second)), "second {second}");
    }
    assert!(leader.shrink(Offset(2_000), after(200)));
}

#[test]
fn the_lag_on_an_idle_partition_counts_from_the_last_request_of_the_session() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    let session = LastRequest::new(START);
    let fetch = follower_fetch(TWO, broker_epoch_of(TWO).unwrap(), 10, &session);
    leader.fetched(fetch, Offset(10), Offset(0), START).unwrap();
    // The requests of the session do not list this partition.
    session.record(after(3_599));
    assert!(!leader.shrink(Offset(10), after(3_600)));
    leader.appended(Offset(10), Offset(12), after(3_600));
    assert!(!leader.has_alter_partition());
    assert!(!leader.shrink(Offset(12), after(3_629)));
    assert!(leader.shrink(Offset(12), after(3_630)));
}

#[test]
fn the_first_write_after_an_idle_time_removes_a_disconnected_member_at_once() {
    let mut leader = leading(&[ONE, TWO, THREE], 1, 0);
    let silent = LastRequest::new(START);
    for (node, session) in [(TWO, &silent), (THREE, &LastRequest::new(after(3_600)))] {
        let fetch = follower_fetch(node, broker_epoch_of(node).unwrap(), 10, session);
        leader.fetched(fetch, Offset(10), Offset(10), START).unwrap();
    }
    assert!(!leader.shrink(Offset(10), after(3_600)), "the member has all records");
    leader.appended(Offset(10), Offset(11), after(3_600));
    assert_eq!(
        leader.take_alter_partition().unwrap().isr,
        [(ONE, BrokerEpoch(100)), (THREE, BrokerEpoch(300))]
    );
}

#[test]
fn a_session_without_the_partition_keeps_no_follower_in_sync() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    let (session, newer) = (LastRequest::new(START), LastRequest::new(START));
    let fetch = |session| follower_fetch(TWO, broker_epoch_of(TWO).unwrap(), 10, session);
    leader.fetched(fetch(&session), Offset(10), Offset(10), START).unwrap();
    leader.fetched(fetch(&newer), Offset(10), Offset(10), START).unwrap();
    leader.left_session(&session);
    newer.record(after(100));
    leader.appended(Offset(10), Offset(10), after(101));
    assert!(!leader.shrink(Offset(11), after(101)), "the newer session covers the partition");
    leader.left_session(&newer);
    newer.record(after(200));
    assert!(!leader.shrink(Offset(11), after(130)), "requests before the removal count");
    leader.appended(Offset(10), Offset(11), after(201));
    assert!(leader.has_alter_partition());
}

#[test]
fn followers_start_without_a_position_in_each_epoch() {
    let mut leader = leading(&[ONE], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 0, START);
    let newer = Partition { leader_epoch: LeaderEpoch(5), ..state(&[ONE], 8) };
    let limits = LeaderLimits { min_isr: 1, lag_max: LAG };
    let again = LeaderState::begin(ONE, &newer, Offset(10), limits, START, broker_epoch_of);
    assert_eq!(again.follower_end(TWO), None);
    assert!(!again.in_sync().is_changing());
}

#[test]
fn a_replica_that_is_removed_and_added_again_has_no_position() {
    let mut leader = leading(&[ONE, TWO, THREE], 1, 0);
    fetch(&mut leader, THREE, 10, 10, 0, START);
    leader.apply_partition_state(
        &Partition { replicas: smallvec![ONE, TWO], ..state(&[ONE, TWO], 8) },
        START,
        broker_epoch_of,
    );
    leader.apply_partition_state(&state(&[ONE, TWO], 9), START, broker_epoch_of);
    assert_eq!(leader.follower_end(THREE), None);
}

#[test]
fn followers_join_one_after_the_other() {
    let mut leader = leading(&[ONE], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 0, START);
    fetch(&mut leader, THREE, 10, 10, 0, START);
    checks_positions(&mut leader, |leader| accept_alter_partition(leader, &[ONE, TWO], 8));
    fetch(&mut leader, THREE, 10, 10, 0, START);
    accept_alter_partition(&mut leader, &[ONE, TWO, THREE], 9);
    assert!(!leader.has_alter_partition());
}

#[test]
fn a_rejected_replica_is_added_again_only_after_its_next_fetch() {
    let mut leader = leading(&[ONE], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 0, START);
    let request = leader.take_alter_partition().unwrap();
    let rejected = AlterPartitionResult::Rejected(ErrorCode::INELIGIBLE_REPLICA);
    let checks = leader.position_checks();
    assert_eq!(leader.complete_alter_partition(&request, &rejected, Offset(0)), FollowUp::Done);
    assert!(!leader.has_alter_partition() && leader.position_checks() == checks);
    fetch(&mut leader, TWO, 10, 10, 0, after(1));
    assert!(leader.has_alter_partition());
}

#[test]
fn a_leader_completes_its_recovery_before_it_changes_the_isr() {
    let limits = LeaderLimits { min_isr: 1, lag_max: LAG };
    let recovering = Partition { recovering: true, ..state(&[ONE], 7) };
    let mut leader = LeaderState::begin(ONE, &recovering, Offset(5), limits, START, broker_epoch_of);
    fetch(&mut leader, TWO, 5, 5, 0, START);
    assert_eq!(leader.in_sync().maximal().as_slice(), [ONE], "a leader in recovery is alone in the ISR");
    assert_eq!(leader.high_watermark(Offset(2), Offset(5), after(60)), Offset(2));
    checks_positions(&mut leader, |leader| accept_alter_partition(leader, &[ONE], 8));
    fetch(&mut leader, TWO, 5, 5, 0, START);
    assert!(leader.in_sync().may_contain(TWO));
}

#[test]
fn without_a_pending_change_the_maximal_isr_is_the_isr() {
    let mut leader = leading(&[ONE, TWO], 1, 0);
    assert_eq!(leader.in_sync().maximal().as_slice(), leader.in_sync().current());
    fetch(&mut leader, THREE, 0, 0, 0, START);
    accept_alter_partition(&mut leader, &[ONE, TWO, THREE], 8);
    assert_eq!(leader.in_sync().maximal().as_slice(), leader.in_sync().current());
}

#[test]
fn the_position_of_a_new_process_of_a_rejected_replica_is_checked_at_once() {
    let mut leader = leading(&[ONE], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 10, START);
    let request = leader.take_alter_partition().unwrap();
    // The process exits and the next one fetches before the response arrives.
    let next = BrokerEpoch(201);
    leader.brokers_changed(|node| if node == TWO { Some(next) } else { broker_epoch_of(node) });
    let again = follower_fetch(TWO, next, 10, &LastRequest::new(START));
    leader.fetched(again.clone(), Offset(10), Offset(10), START).unwrap();
    let rejected = AlterPartitionResult::Rejected(ErrorCode::INELIGIBLE_REPLICA);
    checks_positions(&mut leader, |leader| {
        assert_eq!(leader.complete_alter_partition(&request, &rejected, Offset(10)), FollowUp::Done);
    });
    leader.fetched(again, Offset(10), Offset(10), START).unwrap();
    assert_eq!(leader.take_alter_partition().unwrap().isr.last(), Some(&(TWO, next)));
}

#[test]
fn a_repeated_request_does_not_add_a_new_process_that_lacks_the_records() {
    let mut leader = leading(&[ONE], 1, 0);
    fetch(&mut leader, TWO, 10, 10, 10, START);
    let request = leader.take_alter_partition().unwrap();
    let next = BrokerEpoch(201);
    leader.brokers_changed(|node| if node == TWO { Some(next) } else { broker_epoch_of(node) });
    leader
        .fetched(follower_fetch(TWO, next, 0, &LastRequest::new(START)), Offset(10), Offset(10), START)
        .unwrap();
    let follow_up = leader.complete_alter_partition(&request, &AlterPartitionResult::Unknown, Offset(10));
    assert_eq!((follow_up, leader.take_alter_partition()), (FollowUp::Retry, Some(request)));
}

#[test]
fn a_follower_with_a_full_disk_leaves_the_isr_at_once_and_joins_when_it_appends_again() {
    let mut leader = leading(&[ONE, TWO], 2, 0);
    let mut full = follower_fetch(TWO, BrokerEpoch(200), 5, &LastRequest::new(START));
    full.is_disk_full = true;
    leader.fetched(full.clone(), Offset(10), Offset(5), START).unwrap();
    accept_alter_partition(&mut leader, &[ONE], 8);
    leader.fetched(full, Offset(10), Offset(5), after(1)).unwrap();
    assert!(!leader.has_alter_partition(), "although it has reached the high watermark");
    fetch(&mut leader, TWO, 10, 10, 5, after(2));
    assert!(leader.has_alter_partition());
}

#[test]
fn a_member_that_is_always_some_fetches_behind_stays_unless_its_lag_grows() {
    let mut leader = leading(&[ONE, TWO, THREE], 2, 0);
    for second in 3..200 {
        let (end, now) = (second as i64 * 10, after(second));
        fetch(&mut leader, TWO, end - 30, end, 0, now);
        fetch(&mut leader, THREE, end / 2, end, 0, now);
    }
    assert!(leader.shrink(Offset(2000), after(200)));
    let isr = leader.take_alter_partition().unwrap().isr;
    assert_eq!(isr.iter().map(|(node, _)| *node).collect::<Vec<_>>(), [ONE, TWO]);
}

#[test]
fn a_follower_that_joins_at_the_high_watermark_has_time_to_reach_the_log_end() {
    let mut leader = leading(&[ONE], 2, 0);
    fetch(&mut leader, TWO, 5, 100, 5, after(100));
    accept_alter_partition(&mut leader, &[ONE, TWO], 8);
    assert!(!leader.shrink(Offset(100), after(129)));
    assert!(leader.shrink(Offset(100), after(131)));
}

#[test]
fn a_demoted_follower_leaves_with_the_next_append_and_returns_when_it_is_needed() {
    let mut leader = leading(&[ONE, TWO, THREE], 2, 0);
    leader.set_demoted(&[THREE]);
    [TWO, THREE].into_iter().for_each(|node| fetch(&mut leader, node, 5, 5, 5, START));
    assert!(!leader.shrink(Offset(5), START));
    leader.appended(Offset(5), Offset(6), START);
    accept_alter_partition(&mut leader, &[ONE, TWO], 8);
    fetch(&mut leader, TWO, 7, 7, 6, START);
    fetch(&mut leader, THREE, 6, 7, 6, START);
    assert!(!leader.has_alter_partition());
    assert_eq!(leader.high_watermark(Offset(6), Offset(7), START), Offset(7));
    leader.apply_partition_state(&state(&[ONE], 9), START, broker_epoch_of);
    fetch(&mut leader, THREE, 7, 7, 7, START);
    assert!(leader.in_sync().may_contain(THREE));
}

#[test]
fn a_demotion_leaves_two_replicas_and_the_minimum_in_the_isr() {
    for (isr, min_isr) in [(&[ONE, THREE][..], 1), (&[ONE, TWO, THREE], 3)] {
        let mut leader = leading(isr, min_isr, 0);
        leader.set_demoted(&[THREE]);
        fetch(&mut leader, THREE, 5, 5, 5, START);
        assert!(!leader.shrink(Offset(6), START), "{isr:?}");
    }
}
