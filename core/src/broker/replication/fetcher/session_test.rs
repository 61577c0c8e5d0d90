use std::{path::Path, sync::Arc, time::Duration};

use quorate_protocol::{builder::BatchBuilder, compression::Codec};
use smallvec::smallvec;

use crate::{
    ids::{LeaderEpoch, Offset},
    log::{FileCache, Log, LogContext, RecoveryOptions},
    metadata::image::Partition,
    partition::{replica::WorkQueues, settings::Settings},
    runtime::{Clock, Rng, TaskScope, simulated::SimulatedDisk},
};

use super::{super::truncation, *};

const LEADER: NodeId = NodeId(2);
const OWN: (NodeId, BrokerEpoch) = (NodeId(1), BrokerEpoch(100));
const LIMITS: FetcherSettings = FetcherSettings {
    wait_ms: 500,
    idle_wait_ms: 10_000,
    bytes_min: 1,
    bytes_max: 1 << 20,
    partition_bytes_max: 1 << 20,
    timeout: Duration::from_secs(30),
};
const NOW: Moment = Moment(1_000_000_000);

/// A replica on this node that follows `leader`.
fn follower(index: i32, leader: NodeId) -> Arc<Replica> {
    let (clock, _) = Clock::simulated(0);
    let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(1));
    disk.mount(Path::new("/data/orders")).unwrap();
    let parts = LogContext {
        disk: Arc::new(disk),
        file_cache: FileCache::new(4),
        clock: clock.clone(),
        shared: Arc::default(),
    };
    let settings = Settings::default();
    let (log, _) =
        Log::open(Path::new("/data/orders"), settings.log, &parts, RecoveryOptions::unknown()).unwrap();
    let partition = PartitionId { topic: TopicId(uuid::Uuid::from_u128(7)), index };
    let place = (OWN.0, clock);
    let replica =
        Replica::new(partition, "orders".into(), log, settings, place, WorkQueues::default()).unwrap();
    follow(&replica, leader, 1);
    replica
}

fn follow(replica: &Arc<Replica>, leader: NodeId, epoch: i32) {
    let state = Partition {
        leader,
        leader_epoch: LeaderEpoch(epoch),
        replicas: smallvec![leader, OWN.0],
        isr: smallvec![leader, OWN.0],
        ..Partition::default()
    };
    replica.apply_partition_state(&state, |_| None);
}

fn session(replicas: &[&Arc<Replica>]) -> FetchSessionHandler {
    let backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(640));
    let mut session = FetchSessionHandler::new(LEADER, backoff.with_jitter(Rng::seeded(3)));
    replicas.iter().for_each(|replica| session.update((*replica).clone()));
    session
}

fn positions(sent: &SentRequest) -> Vec<(i32, i64)> {
    sent.request.partitions.iter().map(|partition| (partition.index, partition.offset.0)).collect()
}

fn response(session_id: i32, partitions: Vec<FetchedPartition>) -> FetchResponse {
    FetchResponse { session_id, partitions, ..FetchResponse::default() }
}

fn with_records(replica: &Replica, base: i64) -> FetchedPartition {
    let bytes = BatchBuilder::new(Codec::None.into())
        .position(Offset(base), LeaderEpoch(1))
        .simple(0, None, Some(b"x"))
        .build()
        .unwrap();
    let mut fetched = failed(replica, ErrorCode::NONE);
    (fetched.high_watermark, fetched.log_start) = (Offset(0), Offset(0));
    fetched.records = bytes::Bytes::from(bytes).into();
    fetched
}

fn failed(replica: &Replica, error: ErrorCode) -> FetchedPartition {
    let partition = replica.partition;
    FetchedPartition::failed(TopicRef::Id(partition.topic), partition.index, error)
}

#[tokio::test(start_paused = true)]
async fn the_first_request_is_full_and_the_next_is_incremental() {
    let (one, two) = (follower(0, LEADER), follower(1, LEADER));
    let mut session = session(&[&one, &two]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    assert_eq!(positions(&first), [(0, 0), (1, 0)]);
    assert_eq!((first.request.session_id, first.request.session_epoch), (0, 0));
    assert!(!session.is_open());
    session.handle_response(first.positions, response(9, vec![with_records(&two, 0)]), NOW).unwrap();
    assert!(session.is_open() && session.has_updates(NOW));
    let second = session.next_request(OWN, &LIMITS, NOW);
    assert_eq!(positions(&second), [(1, 1)]);
    assert_eq!((second.request.session_id, second.request.session_epoch), (9, 1));
    assert!(!session.has_updates(NOW), "an idle partition is not sent");
    session.handle_response(second.positions, response(9, Vec::new()), NOW).unwrap();
    assert!(positions(&session.next_request(OWN, &LIMITS, NOW)).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_response_is_read_with_the_positions_of_its_own_request() {
    let one = follower(0, LEADER);
    let mut session = session(&[&one]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(first.positions, response(9, vec![with_records(&one, 0)]), NOW).unwrap();
    let waiting = session.next_request(OWN, &LIMITS, NOW);
    let newer = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(waiting.positions, response(9, vec![with_records(&one, 1)]), NOW).unwrap();
    // Duplicate records are not appended twice.
    session.handle_response(newer.positions, response(9, vec![with_records(&one, 1)]), NOW).unwrap();
    assert_eq!(one.progress().log_end, Offset(2));
    assert_eq!(positions(&session.next_request(OWN, &LIMITS, NOW)), [(0, 2)]);
}

#[tokio::test(start_paused = true)]
async fn records_of_an_older_epoch_are_dropped_and_the_position_is_sent_again() {
    let one = follower(0, LEADER);
    let mut session = session(&[&one]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(first.positions, response(9, Vec::new()), NOW).unwrap();
    let waiting = session.next_request(OWN, &LIMITS, NOW);
    // The same leader, with a new leader epoch.
    follow(&one, LEADER, 2);
    session.update(one.clone());
    let newer = session.next_request(OWN, &LIMITS, NOW);
    assert_eq!((positions(&newer), newer.request.in_flight), (vec![(0, 0)], Some(1)));
    session.handle_response(waiting.positions, response(9, vec![with_records(&one, 0)]), NOW).unwrap();
    assert_eq!(one.progress().log_end, Offset(0));
    assert!(session.has_updates(NOW), "the leader resends the records only after it receives the position");
    let again = session.next_request(OWN, &LIMITS, NOW);
    assert_eq!((positions(&again), again.request.in_flight), (vec![(0, 0)], Some(1)));
    session.handle_response(newer.positions, response(9, vec![with_records(&one, 0)]), NOW).unwrap();
    assert_eq!(one.progress().log_end, Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_failed_partition_leaves_the_session_during_its_backoff() {
    let (one, two) = (follower(0, LEADER), follower(1, LEADER));
    let mut session = session(&[&one, &two]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    let unknown = failed(&one, ErrorCode::UNKNOWN_LEADER_EPOCH);
    session.handle_response(first.positions, response(9, vec![unknown]), NOW).unwrap();
    let second = session.next_request(OWN, &LIMITS, NOW);
    assert!(positions(&second).is_empty());
    assert_eq!(second.request.forgotten, [(TopicRef::Id(one.partition.topic), 0)]);
    assert!(!session.has_updates(NOW));
    let later = session.next_retry().unwrap();
    assert!(later > NOW && session.has_updates(later));
    assert_eq!(positions(&session.next_request(OWN, &LIMITS, later)), [(0, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_batch_is_not_appended_and_is_fetched_again() {
    let one = follower(0, LEADER);
    let mut session = session(&[&one]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    let mut damaged = with_records(&one, 0);
    let mut bytes = damaged.records.to_bytes().unwrap().to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    damaged.records = bytes::Bytes::from(bytes).into();
    session.handle_response(first.positions, response(9, vec![damaged]), NOW).unwrap();
    assert_eq!(one.progress().log_end, Offset(0));
    assert_eq!(positions(&session.next_request(OWN, &LIMITS, session.next_retry().unwrap())), [(0, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_with_another_leader_is_removed() {
    let (one, two) = (follower(0, LEADER), follower(1, LEADER));
    let mut session = session(&[&one, &two]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(first.positions, response(9, Vec::new()), NOW).unwrap();
    follow(&one, NodeId(3), 2);
    session.update(one.clone());
    assert!(session.has_updates(NOW));
    let second = session.next_request(OWN, &LIMITS, NOW);
    assert_eq!(second.request.forgotten, [(TopicRef::Id(one.partition.topic), 0)]);
    two.mark_removed();
    session.update(two);
    assert!(session.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_session_that_the_leader_closed_is_reopened_with_a_full_request() {
    let one = follower(0, LEADER);
    let mut session = session(&[&one]);
    let first = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(first.positions, response(9, Vec::new()), NOW).unwrap();
    let second = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(second.positions, response(0, Vec::new()), NOW).unwrap();
    let third = session.next_request(OWN, &LIMITS, NOW);
    assert_eq!((third.request.session_id, third.request.session_epoch), (0, 0));
    assert_eq!(positions(&third), [(0, 0)]);
    let lost = FetchResponse::failed(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    let lost = session.handle_response(third.positions, lost, NOW);
    assert_eq!(lost, Err(SessionLost(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)));
}

#[tokio::test(start_paused = true)]
async fn a_log_that_starts_inside_of_a_batch_is_truncated_on_another_thread() {
    let replica = follower(0, LEADER);
    replica.truncate_fully_and_start_at(&replica.position().unwrap(), Offset(1), false).unwrap();
    let mut session = session(&[&replica]);
    let sent = session.next_request(OWN, &LIMITS, NOW);
    let batch = BatchBuilder::new(Codec::None.into()).position(Offset(0), LeaderEpoch(1));
    let batch = batch.simple(0, None, None).simple(0, None, None).build().unwrap();
    let mut fetched = failed(&replica, ErrorCode::NONE);
    (fetched.high_watermark, fetched.log_start) = (Offset(2), Offset(1));
    fetched.records = bytes::Bytes::from(batch).into();
    session.handle_response(sent.positions, response(9, vec![fetched]), NOW).unwrap();
    assert_eq!(replica.progress().log_end, Offset(1));
    let results = truncation::run_all(&TaskScope::threaded(), session.take_truncations()).await;
    assert!(matches!(results[..], [(_, Ok(()))]));
    assert_eq!((replica.progress().log_start, replica.progress().log_end), (Offset(1), Offset(2)));
}

#[tokio::test]
async fn a_request_visits_neither_idle_nor_delayed_partitions() {
    let replicas: Vec<_> = (0..100).map(|index| follower(index, LEADER)).collect();
    let mut session = session(&replicas.iter().collect::<Vec<_>>());
    let first = session.next_request(OWN, &LIMITS, NOW);
    let errors = replicas[50..].iter().map(|replica| failed(replica, ErrorCode::UNKNOWN_LEADER_EPOCH));
    session.handle_response(first.positions, response(9, errors.collect()), NOW).unwrap();
    let second = session.next_request(OWN, &LIMITS, NOW);
    session.handle_response(second.positions, response(9, vec![with_records(&replicas[0], 0)]), NOW).unwrap();
    assert_eq!(session.updated.len(), 1);
    assert_eq!(positions(&session.next_request(OWN, &LIMITS, NOW)), [(0, 1)]);

    follow(&replicas[99], NodeId(3), 2);
    session.update(replicas[99].clone());
    let later = NOW.plus(Duration::from_secs(1));
    assert!(!session.has_updates(NOW) && session.has_updates(later));
    assert_eq!(session.next_request(OWN, &LIMITS, later).positions.len(), 49);
    assert_eq!(session.next_retry(), None);
}
