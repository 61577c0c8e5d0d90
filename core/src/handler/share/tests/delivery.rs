//! Long polls, limits, transactions and start offsets.

use futures_util::future::join_all;
use quorate_protocol::transaction::{Marker, TransactionResult, TransactionVersion};

use super::*;
use crate::{
    ids::{Offset, ProducerId},
    metadata::{
        Image,
        security::{EntityName, QuotaEntity},
    },
    partition::unknown_producers::ProducingSince,
    security::quota::QuotaKey,
};

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_at_new_records_a_release_an_expired_lock_and_free_capacity() {
    let fixture = Fixture::new().await;
    fixture.configure("share.partition.max.record.locks", "100").await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    let poll = async |member: &mut TestMember| {
        let (acquired, time) = fixture.timed(member.fetch(60_000)).await;
        (acquired, (time + SECOND / 2).as_secs())
    };
    let (polled, ()) = tokio::join!(poll(&mut a), async {
        fixture.sleep(SECOND).await;
        fixture.produce(1).await;
    });
    assert_eq!(polled, (vec![(0..10, 1)], 1));
    let (polled, _) = tokio::join!(poll(&mut b), async {
        fixture.sleep(2 * SECOND).await;
        a.acknowledge(0..10, Release).await
    });
    assert_eq!(polled, (vec![(0..10, 2)], 2));
    assert_eq!(poll(&mut a).await, (vec![(0..10, 3)], 30));
    assert_eq!(fixture.cluster.broker(1).share_metrics().lock_timeouts, 10);
    fixture.produce(20).await;
    assert_eq!(a.fetch_all().await, [(10..100, 1)]);
    let (polled, _) = tokio::join!(poll(&mut b), async {
        fixture.sleep(3 * SECOND).await;
        a.acknowledge(50..60, Accept).await
    });
    assert_eq!(polled, (vec![(100..110, 1)], 3));
}

#[tokio::test(start_paused = true)]
async fn new_records_reach_as_many_waiting_members_as_they_suffice_for() {
    let fixture = Fixture::new().await;
    let mut members = join_all((0..40).map(async |id| fixture.member(&id.to_string()).await)).await;
    let polls = join_all(members.iter_mut().map(|member| fixture.timed(member.fetch(10_000))));
    let (polled, ()) = tokio::join!(polls, async {
        fixture.sleep(SECOND).await;
        fixture.produce(25).await;
    });
    let served =
        polled.iter().filter(|(_, time)| *time < 2 * SECOND).map(|(acquired, _)| acquired[0].0.start);
    let mut firsts: Vec<_> = served.collect();
    firsts.sort_unstable();
    assert_eq!(firsts, (0..250).step_by(10).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_min_bytes_without_holding_records() {
    let fixture = Fixture::new().await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    let large =
        |request: ShareFetchRequest| request.with_min_bytes(600).with_max_records(100).with_max_wait_ms(9000);
    let ((polled, time), (), ()) = tokio::join!(
        fixture.timed(a.fetch_with(large)),
        async {
            fixture.sleep(SECOND / 2).await;
            assert_eq!(b.fetch(1000).await, [(0..10, 1)]);
        },
        async {
            for _ in 0..4 {
                fixture.sleep(SECOND).await;
                fixture.produce(1).await;
            }
        }
    );
    assert_eq!((acquired(&polled), time.as_secs()), (vec![(10..40, 1)], 4));
    fixture.produce(1).await;
    let (polled, time) = fixture.timed(a.fetch_with(large)).await;
    assert_eq!((acquired(&polled), time.as_secs()), (vec![(40..50, 1)], 9));
}

#[tokio::test(start_paused = true)]
async fn a_response_has_only_the_batches_of_its_records_within_max_bytes() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce_to(0, 400, 1, 10).await;
    fixture.produce_to(0, 60, 10, 1000).await;
    // The batches leave the cached tail of the log.
    fixture.sleep(120 * SECOND).await;
    assert_eq!(acquired(&a.fetch_with(|request| request.with_max_bytes(1)).await), [(0..1, 1)]);
    assert_eq!(acquired(&a.fetch_with(|request| request.with_max_records(795)).await), [(1..800, 1)]);
    let limited = a.fetch_with(|request| request.with_max_records(500).with_max_bytes(25_000)).await;
    assert_eq!(acquired(&limited), [(800..820, 1)]);
    a.acknowledge(5..6, Release).await;
    a.acknowledge(455..457, Release).await;
    let exact = a.fetch_with(|request| request.with_share_acquire_mode(1).with_max_records(8)).await;
    assert_eq!(acquired(&exact), [(5..6, 2), (455..457, 2), (820..825, 1)]);
}

#[tokio::test(start_paused = true)]
async fn partitions_take_turns() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    let both = [a.topics(1, Vec::new()), a.topics(0, Vec::new())].concat();
    a.fetch_with(|request| request.with_topics(both)).await;
    let mut served = Vec::new();
    for index in 0..2 {
        fixture.produce_to(index, 5, 10, 10).await;
    }
    for _ in 0..4 {
        let response = a.fetch_with(|request| request).await;
        served.extend(response.responses[0].partitions.iter().map(|partition| partition.partition_index));
    }
    assert_eq!(served, [1, 0, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_request_after_a_pause_gets_the_records_of_all_its_partitions() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    let both = [a.topics(1, Vec::new()), a.topics(0, Vec::new())].concat();
    a.fetch_with(|request| request.with_topics(both)).await;
    for (start, min_bytes) in [(0, 0), (10, 1), (20, 2)] {
        for index in 0..2 {
            fixture.produce_to(index, 1, 10, 10).await;
        }
        fixture.sleep(2 * SECOND).await;
        let response = a.fetch_with(|request| request.with_min_bytes(min_bytes).with_max_records(500)).await;
        assert_eq!(acquired(&response), [(start..start + 10, 1), (start..start + 10, 1)], "{min_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn records_beyond_the_quota_stay_available_and_their_acknowledgements_succeed() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce_to(0, 3, 10, 700).await;
    let broker = fixture.cluster.broker(1);
    let mut image = Image::clone(&broker.image());
    let security = Arc::make_mut(&mut image.security);
    let entity = QuotaEntity { client_id: Some(EntityName::Named("test".into())), ..QuotaEntity::default() };
    security.quotas.entry(entity).or_default().set(QuotaKey::ConsumerByteRate, Some(1000.0));
    security.version.0 += 1;
    broker.publish(Arc::new(image));
    assert_eq!(a.fetch(0).await, [(0..10, 1)]);
    let accepted = a.topics(0, vec![ranges(0..10, Accept)]);
    let throttled = a.fetch_with(|request| request.with_topics(accepted)).await;
    assert!(
        throttled.throttle_time_ms > 0 && throttled.responses.len() == 1 && acquired(&throttled).is_empty()
    );
    assert!(fixture.leader(0).unwrap().traffic.counts().fetched_bytes < 8000);
    fixture.sleep(20 * SECOND).await;
    assert_eq!(a.fetch(0).await, [(10..20, 1)]);
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_holds_back_later_records_and_an_aborted_one_never_arrives() {
    let fixture = Fixture::new().await;
    fixture.configure("share.isolation.level", "read_committed").await;
    let (mut a, leader, producer) = (fixture.member("a").await, fixture.leader(0).unwrap(), ProducerId(7));
    let append = |epoch, batches| {
        for sequence in 0..batches {
            let builder =
                BatchBuilder::new(Codec::None.into()).producer(producer, epoch, sequence).transactional();
            let batch = builder.simple(fixture.cluster.clock.wall_ms(), None, None).build().unwrap();
            let guard = leader.verification_guard(producer, epoch, TransactionVersion::V2).unwrap();
            leader.append_in_transaction(ProducingSince::default(), &batch, guard).unwrap();
        }
    };
    let end = |producer_epoch, result| {
        let marker = Marker {
            producer,
            producer_epoch,
            coordinator_epoch: 1,
            result,
            version: TransactionVersion::V2,
        };
        leader.append_markers(&[marker], None).unwrap();
    };
    append(0, 200);
    fixture.produce(1).await;
    assert_eq!(a.fetch(1000).await, NOTHING);
    end(1, TransactionResult::Abort);
    append(1, 2);
    end(2, TransactionResult::Commit);
    fixture.sleep(SECOND).await;
    assert_eq!(
        [a.fetch(1000).await, a.fetch(1000).await],
        [[(200..210, 1)], [(211..213, 1)]],
        "without the markers"
    );
    assert_eq!(fixture.summary().await.start_offset, 200);
}

#[tokio::test(start_paused = true)]
async fn the_stored_start_offset_follows_the_log_start_offset() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce(3).await;
    a.fetch(0).await;
    fixture.leader(0).unwrap().delete_records(Some(Offset(25))).unwrap();
    assert_eq!(a.fetch(1000).await, [(25..30, 1)]);
    assert_eq!(a.acknowledge(0..10, Accept).await, ErrorCode::NONE);
    assert_eq!(fixture.summary().await.start_offset, 25);
}

#[tokio::test(start_paused = true)]
async fn each_strategy_resolves_the_start_offset_and_a_reset_reaches_a_cached_partition() {
    let fixture = Fixture::starting_at(-1, |_| {}).await;
    fixture.produce(1).await;
    fixture.sleep(100 * SECOND).await;
    fixture.produce(1).await;
    let mut members = Vec::new();
    let strategies = [("latest", 20), ("earliest", 0), ("by_duration:PT50S", 10), ("by_duration:PT0S", 20)];
    for (state_epoch, (strategy, start)) in (2..).zip(strategies) {
        fixture.configure("share.auto.offset.reset", strategy).await;
        fixture.initialize(0, state_epoch, -1).await;
        // The sessions of the earlier members stay.
        let mut member = fixture.member(strategy).await;
        assert_eq!(
            member.fetch_all().await,
            Vec::from_iter((start < 20).then_some((start..20, 1))),
            "{strategy}"
        );
        assert_eq!(fixture.summary().await.start_offset, start);
        members.push(member);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_created_again_with_the_same_epoch_starts_again() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce(1).await;
    a.fetch(0).await;
    a.acknowledge(0..10, Accept).await;
    fixture.coordinator().share_state().unwrap().delete(&fixture.id(0)).await.unwrap();
    fixture.initialize(0, 1, 0).await;
    let mut b = fixture.member("b").await;
    assert_eq!(b.fetch(0).await, [(0..10, 1)]);
    fixture.initialize(0, 2, 5).await;
    assert_eq!(b.acknowledge(0..10, Accept).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(b.fetch(0).await, [(5..10, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_reset_reaches_a_session_that_has_outlived_its_membership() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce(1).await;
    a.fetch(0).await;
    a.acknowledge(0..10, Accept).await;
    fixture.initialize(0, 2, 5).await;
    fixture.sleep(SECOND).await;
    assert_eq!(a.fetch(0).await, [(5..10, 1)]);
}
