//! Guards, markers and the last stable offset in the replicas of a partition.

use quorate_protocol::{
    batch::BatchHeader,
    transaction::{
        Marker,
        TransactionResult::{self, Abort, Commit},
        TransactionVersion::{self, V0, V2},
    },
};

use super::*;
use crate::{
    log::{
        CompactionConfig, LogConfig,
        cleaner::{MapLimits, Throttler},
    },
    partition::unknown_producers::ProducingSince,
    runtime::TaskScope,
};

#[path = "reserve_test.rs"]
mod reserve;

const P: ProducerId = ProducerId(7);
const Q: ProducerId = ProducerId(8);

const OK: ErrorCode = ErrorCode::NONE;
const EPOCH: ErrorCode = ErrorCode::INVALID_PRODUCER_EPOCH;
const STATE: ErrorCode = ErrorCode::INVALID_TXN_STATE;
const SEQUENCE: ErrorCode = ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER;
const RETRY: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;

fn bench() -> Bench {
    Bench::new(DurabilityLevel::Synced)
}

fn data(producer: ProducerId, epoch: i16, sequence: i32) -> Vec<u8> {
    let builder = BatchBuilder::new(Codec::None.into()).producer(producer, epoch, sequence).transactional();
    builder.simple(1_000_000, Some(b"key"), Some(b"value")).build_uncompressed()
}

fn marker(producer: ProducerId, producer_epoch: i16, result: TransactionResult) -> Marker {
    Marker { producer, producer_epoch, coordinator_epoch: 9, result, version: V2 }
}

fn code<T>(result: Result<T, ProduceError>) -> ErrorCode {
    result.map_or_else(|error| error.error_code(), |_| OK)
}

fn guard(bench: &Bench, epoch: i16, version: TransactionVersion) -> Option<VerificationGuard> {
    bench.leader().verification_guard(P, epoch, version).unwrap()
}

fn append(bench: &Bench, batch: &[u8], guard: Option<VerificationGuard>) -> ErrorCode {
    code(bench.leader().append_in_transaction(ProducingSince::default(), batch, guard))
}

fn write(bench: &Bench, producer: ProducerId, epoch: i16, sequence: i32) {
    let guard = bench.leader().verification_guard(producer, epoch, V2).unwrap();
    assert_eq!(append(bench, &data(producer, epoch, sequence), guard), OK);
}

fn end(bench: &Bench, markers: &[Marker]) -> Vec<ErrorCode> {
    let appended = bench.leader().append_markers(markers, None).unwrap();
    assert_eq!(appended.written.end, bench.leader().progress().log_end);
    appended.results.iter().map(|result| result.map_or_else(TransactionError::error_code, |()| OK)).collect()
}

fn last_stable(bench: &Bench) -> [i64; 3] {
    NODES.map(|node| bench.at(node).progress().last_stable.0)
}

/// The first offsets and the markers.
fn aborted(replica: &Replica) -> Vec<(i64, i64)> {
    let aborted = replica.with_log(|log, _| log.aborted_transactions(log.local_start()..log.end_offset()));
    aborted.unwrap().iter().map(|entry| (entry.first.0, entry.marker.0)).collect()
}

fn context(bench: &Bench) -> LogContext {
    let (disk, clock) = (Arc::new(bench.disks[0].clone()), bench.clock.clone());
    LogContext { disk, file_cache: FileCache::new(16), clock, shared: Arc::default() }
}

/// Replaces the replica of a node, and returns the previous one.
fn replace(bench: &mut Bench, node: NodeId, log: Log) -> Arc<Replica> {
    let (partition, place) = (bench.leader().partition, (node, bench.clock.clone()));
    let replica = Replica::new(partition, "orders".into(), log, bench.settings, place, WorkQueues::default());
    std::mem::replace(&mut bench.replicas[index(node)], replica.unwrap())
}

fn replace_with_empty(bench: &mut Bench, node: NodeId) {
    let log = Log::create("/data/empty-0".as_ref(), TopicId::default(), bench.settings.log, &context(bench));
    replace(bench, node, log);
    bench.apply_state();
}

#[tokio::test(start_paused = true)]
async fn the_log_cleaner_keeps_an_emptied_batch_only_of_the_current_epoch() {
    for (version, epoch, emptied) in [(V2, 6, 0), (V0, 5, 2)] {
        let mut bench = bench();
        bench.settings.log =
            LogConfig { compaction: Some(CompactionConfig::default()), ..LogConfig::default() };
        bench.leader().reconfigure(bench.settings, bench.state.partition_epoch);
        let put = |key: &[u8]| {
            let batch = BatchBuilder::new(Codec::None.into()).simple(1_000_000, Some(key), Some(b"value"));
            bench.leader().append_as_leader(&batch.build().unwrap(), Acks::All).unwrap();
        };
        put(b"first");
        [P, Q].into_iter().for_each(|producer| write(&bench, producer, 5, 0));
        assert_eq!(
            end(&bench, &[P, Q].map(|producer| Marker { version, ..marker(producer, epoch, Commit) })),
            [OK; 2]
        );
        put(b"key");
        bench.catch_up().await;
        bench.leader().with_log(|log, _| {
            log.health().set_full(true);
            assert!(log.roll_if_disk_full_from(1).unwrap());
        });
        let throttler = Throttler::new(bench.clock.clone(), TaskScope::single_threaded());
        let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
        bench.leader().clean(map, &Rng::seeded(1), &throttler).await.unwrap().unwrap();
        let log = bench.log_of(NODES[0]);
        let headers = Vec::from_iter(Batches::of(&log).map(|batch| *batch.unwrap().header()));
        assert_eq!(headers.iter().filter(|header| header.count == 0).count(), emptied, "{version:?}");
        assert_eq!(headers.iter().filter(|header| header.attributes.is_control()).count(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_unstable_until_its_marker_is_replicated_also_after_a_restart() {
    let mut bench = bench();
    bench.leader().append_as_leader(&batch("a"), Acks::All).unwrap();
    write(&bench, P, 5, 0);
    write(&bench, Q, 0, 0);
    bench.catch_up().await;
    assert_eq!(end(&bench, &[marker(P, 6, Abort)]), [OK]);
    bench.fetch(NODES[1]).unwrap();
    assert_eq!(last_stable(&bench), [1; 3]);

    bench.at(NODES[1]).with_log(|log, producers| log.write_producer_snapshot(producers, Offset(4))).unwrap();
    bench.replicas[1] = bench.open(NODES[1], PageCache::Kept);
    bench.at(NODES[1]).restore_high_watermark(Offset(3));
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    assert_eq!(last_stable(&bench), [1; 3]);
    bench.catch_up().await;
    assert_eq!(last_stable(&bench), [2; 3]);
    assert_eq!(NODES.map(|node| aborted(bench.at(node))), [[(1, 3)]; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_truncated_marker_opens_its_transaction_again() {
    let mut bench = bench();
    write(&bench, P, 5, 0);
    bench.catch_up().await;
    end(&bench, &[marker(P, 6, Abort)]);
    bench.elect(NODES[1], &NODES);
    bench.apply_state();
    write(&bench, Q, 0, 0);
    bench.catch_up().await;
    assert_eq!((last_stable(&bench), aborted(bench.at(NODES[0]))), ([0; 3], vec![]));
    end(&bench, &[marker(P, 6, Abort), marker(Q, 1, Commit)]);
    bench.catch_up().await;
    assert_eq!((last_stable(&bench), aborted(bench.at(NODES[0]))), ([4; 3], vec![(0, 2)]));
}

#[tokio::test(start_paused = true)]
async fn markers_are_checked_in_order_and_a_repeated_one_is_not_written() {
    let bench = bench();
    write(&bench, P, 6, 0);
    let commit = marker(P, 7, Commit);
    let (markers, expected): (Vec<_>, Vec<_>) = [
        (marker(P, 6, Abort), EPOCH),
        (commit, OK),
        (commit, OK),
        (Marker { coordinator_epoch: 8, ..commit }, ErrorCode::TRANSACTION_COORDINATOR_FENCED),
        (Marker { version: V0, ..marker(P, 6, Abort) }, EPOCH),
        (marker(ProducerId(-1), 0, Abort), ErrorCode::INVALID_REQUEST),
        (marker(Q, 3, Abort), OK),
    ]
    .into_iter()
    .unzip();
    for _ in 0..2 {
        assert_eq!(end(&bench, &markers), expected);
        assert_eq!((bench.leader().progress().log_end, aborted(bench.leader())), (Offset(3), vec![]));
    }
    assert_eq!(code(bench.leader().verification_guard(Q, 2, V2)), EPOCH, "a marker fences without records");
    let repeated = bench.leader().append_markers(&[commit], None).unwrap().written;
    assert_eq!(bench.leader().acknowledged(&repeated, Acks::All).now_or_never(), None);
    bench.catch_up().await;
    assert_eq!(bench.leader().acknowledged(&repeated, Acks::All).await, Ok(()));
    for (node, epoch) in [(NODES[0], Some(LeaderEpoch(0))), (NODES[1], None)] {
        assert_eq!(code(bench.at(node).append_markers(&[commit], epoch)), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_marker_of_its_own_transaction_voids_a_guard() {
    for (version, producer, epoch, expected) in
        [(V2, P, 6, EPOCH), (V2, P, 5, OK), (V0, P, 5, STATE), (V0, P, 4, OK), (V0, Q, 5, OK)]
    {
        let bench = bench();
        let taken = guard(&bench, 5, version);
        end(&bench, &[Marker { version, ..marker(producer, epoch, Abort) }]);
        assert_eq!(append(&bench, &data(P, 5, 0), taken), expected, "{version:?} {producer} {epoch}");
        if expected == STATE {
            assert_eq!(append(&bench, &data(P, 5, 0), guard(&bench, 5, version)), OK);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_guard_ends_with_its_leader_epoch_its_timeout_and_the_expiry_of_a_marker() {
    let (mut bench, first) = (bench(), data(P, 5, 0));
    let taken = guard(&bench, 5, V0);
    bench.elect(NODES[0], &NODES);
    bench.apply_state();
    assert_eq!(append(&bench, &first, taken), RETRY);

    let taken = guard(&bench, 5, V0);
    bench.clock.sleep(Duration::from_mins(1)).await;
    assert_eq!(append(&bench, &first, taken), RETRY);

    let taken = guard(&bench, 5, V0);
    end(&bench, &[marker(P, 6, Abort)]);
    bench.leader().state.lock().producers.expire(bench.clock.now(), Duration::ZERO);
    assert_eq!(append(&bench, &first, taken), RETRY);
}

#[tokio::test(start_paused = true)]
async fn a_guard_keeps_its_meaning_through_an_eviction() {
    let mut bench = bench();
    replace_with_empty(&mut bench, NODES[0]);
    let (ended, ongoing) = (guard(&bench, 5, V0), guard(&bench, 6, V0));
    assert!(bench.leader().evict(&bench.state));
    assert_eq!(append(&bench, &data(P, 5, 0), ended), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    replace_with_empty(&mut bench, NODES[0]);
    end(&bench, &[Marker { version: V0, ..marker(P, 5, Abort) }]);
    assert_eq!(append(&bench, &data(P, 5, 0), ended), STATE);
    assert_eq!(append(&bench, &data(P, 6, 0), ongoing), OK);
}

#[tokio::test(start_paused = true)]
async fn a_batch_needs_its_transaction_its_epoch_and_its_sequence_number() {
    let bench = bench();
    let (taken, next) = (guard(&bench, 5, V2), guard(&bench, 6, V2));
    let batches = [
        (data(P, 5, 0), None, STATE),
        (data(Q, 5, 0), taken, STATE),
        (data(P, 5, 0), next, STATE),
        (data(P, 5, 1), taken, SEQUENCE),
        (data(P, 5, -1), taken, ErrorCode::INVALID_RECORD),
        (data(P, 5, 0), taken, OK),
        (data(P, 5, 0), taken, OK),
        (data(P, 5, 2), None, SEQUENCE),
        (data(P, 5, 1), None, OK),
        (data(P, 4, 2), None, EPOCH),
        (data(P, 6, 0), next, STATE),
        (idempotent("a", 6, 0), None, STATE),
        (marker(P, 6, Commit).batch(1_000_000), next, ErrorCode::INVALID_RECORD),
    ];
    for (at, (batch, guard, expected)) in batches.into_iter().enumerate() {
        assert_eq!(append(&bench, &batch, guard), expected, "batch {at}");
    }
    assert!(bench.leader().append_as_leader(&data(P, 5, 2), Acks::All).is_err());
    assert_eq!((bench.leader().progress().log_end, guard(&bench, 5, V2)), (Offset(2), None));
    end(&bench, &[marker(P, 6, Commit)]);
    assert_eq!(append(&bench, &data(P, 6, 2), next), SEQUENCE);
    assert_eq!(append(&bench, &data(P, 6, 0), next), OK);
}

#[tokio::test(start_paused = true)]
async fn no_batch_of_an_older_client_passes_one_whose_verification_has_failed() {
    let bench = bench();
    bench.leader().defer_batch(ProducingSince::default(), &BatchHeader::parse(&data(P, 5, 40)).unwrap());
    let results =
        [41, 41, 40, 41].map(|sequence| append(&bench, &data(P, 5, sequence), guard(&bench, 5, V0)));
    assert_eq!(results, [RETRY, RETRY, OK, OK]);
}

#[tokio::test(start_paused = true)]
async fn batches_of_a_coordinator_are_verified_and_never_duplicates() {
    let bench = bench();
    let commit = |guard| {
        code(bench.leader().append_in_transaction_as_coordinator(&data(P, 5, -1), LeaderEpoch(1), guard))
    };
    assert_eq!([None, guard(&bench, 5, V2), None].map(commit), [STATE, OK, OK]);
    end(&bench, &[marker(P, 6, Abort)]);
    assert_eq!((commit(None), aborted(bench.leader())), (EPOCH, vec![(0, 2)]));
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_ages_and_never_expires() {
    let (bench, week) = (bench(), Duration::from_hours(7 * 24));
    assert_eq!(bench.leader().oldest_open_transaction(), None);
    write(&bench, Q, 2, 0);
    bench.catch_up().await;
    bench.leader().tick();
    bench.clock.sleep(week).await;
    write(&bench, P, 5, 0);
    bench.leader().tick();
    let oldest = OpenTransaction {
        producer: Q,
        producer_epoch: 2,
        coordinator_epoch: -1,
        first: Offset(0),
        age: week,
    };
    assert_eq!(bench.leader().oldest_open_transaction(), Some(oldest));
    assert_eq!(bench.leader().open_transactions()[1].age, Duration::ZERO);
    assert_eq!(bench.open(NODES[0], PageCache::Kept).progress().open_transactions, 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_starts_in_the_middle_of_a_transaction() {
    let mut bench = bench();
    (0..3).for_each(|sequence| write(&bench, P, 5, sequence));
    bench.catch_up().await;
    bench.leader().delete_records(Some(Offset(2))).unwrap();
    replace_with_empty(&mut bench, NODES[2]);
    bench.catch_up().await;
    assert_eq!(last_stable(&bench), [2; 3]);
    end(&bench, &[marker(P, 6, Abort)]);
    bench.catch_up().await;
    assert_eq!(last_stable(&bench), [4; 3]);
    assert_eq!(NODES.map(|node| aborted(bench.at(node))), [[(0, 3)], [(0, 3)], [(2, 3)]]);
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_copies_a_compacted_log() {
    let mut bench = bench();
    let compaction = Some(CompactionConfig { dirty_ratio_min: 0.0, ..CompactionConfig::default() });
    bench.settings.log = LogConfig { segment_bytes: 100, compaction, ..LogConfig::default() };
    bench.leader().reconfigure(bench.settings, bench.state.partition_epoch);
    for (epoch, result) in (0..).zip([Abort, Commit, Commit, Abort]) {
        write(&bench, P, epoch, 0);
        end(&bench, &[marker(P, epoch + 1, result)]);
    }
    write(&bench, Q, 0, 0);
    write(&bench, P, 4, 0);
    end(&bench, &[marker(P, 5, Abort)]);
    bench.catch_up().await;
    let throttler = Throttler::new(bench.clock.clone(), TaskScope::single_threaded());
    let map = MapLimits { bytes_max: 1 << 20, load_factor: 0.9 };
    assert!(bench.leader().clean(map, &Rng::seeded(1), &throttler).await.unwrap().is_some());
    replace_with_empty(&mut bench, NODES[2]);
    bench.catch_up().await;
    assert_eq!((last_stable(&bench), aborted(bench.at(NODES[2]))), ([8; 3], vec![(9, 10)]));
}

#[tokio::test(start_paused = true)]
async fn a_move_to_another_directory_keeps_transactions_and_guards() {
    let (mut bench, dir) = (bench(), PathBuf::from("/data/future-0"));
    write(&bench, P, 4, 0);
    end(&bench, &[marker(P, 5, Abort)]);
    write(&bench, Q, 0, 0);
    bench.catch_up().await;
    let ended = guard(&bench, 5, V0);
    end(&bench, &[marker(Q, 1, Abort), Marker { version: V0, ..marker(P, 5, Abort) }]);

    let log = Log::create(&dir, TopicId::default(), bench.settings.log, &context(&bench));
    let mut future = FutureLog::new(bench.leader().clone(), log);
    assert!(bench.leader().close());
    future.complete().unwrap();
    future.sync().await.unwrap();
    let end = Some(future.log().recovery_point());
    let options = RecoveryOptions { recovery_point: end, high_watermark: end, ..RecoveryOptions::unknown() };
    let (log, _) = Log::open(&dir, bench.settings.log, &context(&bench), options).unwrap();
    let closed = replace(&mut bench, NODES[0], log);
    bench.leader().resume(&closed);
    assert_eq!((last_stable(&bench), aborted(bench.leader())), ([2; 3], vec![(0, 1), (2, 3)]));
    assert_eq!(append(&bench, &data(P, 5, 0), ended), STATE);
}

#[tokio::test(start_paused = true)]
async fn a_moved_log_has_a_snapshot_close_below_its_high_watermark() {
    let (bench, dir) = (bench(), PathBuf::from("/data/future-0"));
    for epoch in 0..500 {
        write(&bench, P, epoch, 0);
        end(&bench, &[marker(P, epoch + 1, Commit)]);
    }
    let context = context(&bench);
    let log = Log::create(&dir, TopicId::default(), LogConfig::default(), &context);
    let mut future = FutureLog::new(bench.leader().clone(), log);
    while future.copy_chunk().unwrap().has_more {}
    future.sync().await.unwrap();
    write(&bench, P, 500, 0);
    assert!(bench.leader().close());
    future.complete().unwrap();
    assert!(context.disk.exists(&dir.join("00000000000000001000.snapshot")).unwrap());
}
