//! Changes of the leader, and failures of the share coordinator and the dead-letter topic.

use futures_util::future::join_all;
use quorate_protocol::{bodies::ElectLeadersRequest, share::StateUpdate};

use super::*;
use crate::ids::LeaderEpoch;

const DEAD_LETTERS: &str = "dlq.workers";

#[tokio::test(start_paused = true)]
async fn a_new_leader_delivers_the_records_that_were_not_accepted() {
    let mut fixture = Fixture::new().await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    fixture.produce(3).await;
    assert_eq!([a.fetch(0).await, b.fetch(0).await], [[(0..10, 1)], [(10..20, 1)]]);
    assert_eq!(b.acknowledge(10..20, Accept).await, ErrorCode::NONE);
    fixture.kill(1).await;
    assert_eq!(fixture.member_at(2, "a").await.fetch_all().await, [(0..10, 1), (20..30, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_confirms_nothing() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce(2).await;
    a.fetch(0).await;
    let next = LeaderEpoch(fixture.leader(0).unwrap().progress().leader_epoch.0 + 1);
    fixture.coordinator().share_state().unwrap().read(&fixture.id(0), next).await.unwrap();
    let accepted = a.topics(0, vec![ranges(0..10, Accept)]);
    let response = a.fetch_with(|request| request.with_topics(accepted)).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(ErrorCode(partition.acknowledge_error_code), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert!(partition.acquired_records.is_empty() && partition.records.is_empty());
    assert_eq!(fixture.summary().await.delivery_complete_count.max(0), 0);
    fixture.sleep(SECOND).await;
    assert_eq!(fixture.cluster.broker(1).share_metrics().partitions.used, 0);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_state_is_dropped_if_a_deposed_leader_has_written_the_next_one() {
    let mut fixture = Fixture::new().await;
    fixture.produce(1).await;
    fixture.kill(1).await;
    let mut a = fixture.member_at(2, "a").await;
    assert_eq!(a.fetch(1000).await, [(0..10, 1)]);
    assert_eq!(a.acknowledge(0..2, Accept).await, ErrorCode::NONE);
    let (client, id) = (fixture.coordinator().share_state().unwrap(), fixture.id(0));
    client.delete(&id).await.unwrap();
    fixture.initialize(0, 1, 0).await;
    client.read(&id, LeaderEpoch(0)).await.unwrap();
    client.write(&id, StateUpdate::new(1, LeaderEpoch(0), 5, 0, Vec::new())).await.unwrap();
    assert_eq!(fixture.member_at(2, "b").await.fetch(1000).await, [(5..10, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_with_the_leadership() {
    let mut fixture = Fixture::new().await;
    fixture.produce(1).await;
    fixture.kill(1).await;
    fixture.cluster.start(1).await;
    let partition = fixture.id(0).partition;
    fixture
        .cluster
        .until("node 1 is in sync", |image| {
            image.partition(partition).is_some_and(|state| state.isr.len() == 2)
        })
        .await;
    let mut members = [fixture.member_at(2, "a").await, fixture.member_at(2, "b").await];
    members[0].fetch(0).await;
    let polls =
        members.iter_mut().map(|member| member.fetch_with(|request| request.with_max_wait_ms(25_000)));
    let ((responses, time), _) = tokio::join!(fixture.timed(join_all(polls)), async {
        fixture.sleep(SECOND).await;
        fixture.forward(&ElectLeadersRequest::default().with_topic_partitions(None)).await
    });
    assert!(time < 2 * SECOND, "{time:?}");
    for response in responses {
        let partition = &response.responses[0].partitions[0];
        assert_eq!(
            (ErrorCode(partition.error_code), partition.current_leader.leader_id),
            (ErrorCode::NOT_LEADER_OR_FOLLOWER, 1)
        );
    }
    assert_eq!(members[0].acknowledge(0..10, Accept).await, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}

#[tokio::test(start_paused = true)]
async fn latest_skips_nothing_if_the_leader_changes_before_the_first_acknowledgement() {
    let mut fixture = Fixture::starting_at(-1, |_| {}).await;
    fixture.produce(1).await;
    assert_eq!(fixture.member("a").await.fetch(0).await, NOTHING);
    fixture.produce(1).await;
    fixture.kill(1).await;
    assert_eq!(fixture.member_at(2, "a").await.fetch(1000).await, [(10..20, 1)]);
}

#[tokio::test(start_paused = true)]
async fn an_unclean_election_lowers_the_state_even_after_the_log_has_grown() {
    let mut fixture = Fixture::new().await;
    fixture.set_config((TOPIC_CONFIG, "t"), "unclean.leader.election.enable", "true").await;
    fixture.produce(1).await;
    fixture.cluster.kill(2);
    fixture.sleep(5 * SECOND).await;
    fixture.produce(2).await;
    let mut a = fixture.member("a").await;
    a.fetch_all().await;
    assert_eq!(
        [a.acknowledge(0..20, Accept).await, a.acknowledge(20..30, Accept).await],
        [ErrorCode::NONE; 2]
    );
    fixture.cluster.kill(1);
    fixture.cluster.start(2).await;
    fixture.cluster.eventually("node 2 leads", || fixture.leader(0).is_some()).await;
    fixture.produce(3).await;
    assert_eq!(fixture.member_at(2, "a").await.fetch_all().await, [(10..40, 1)]);
    assert_eq!(fixture.summary().await.start_offset, 10);
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_can_be_repeated_after_the_coordinator_was_unavailable() {
    let fixture = Fixture::new().await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    fixture.produce(2).await;
    a.fetch(0).await;
    fixture.cluster.block_requests(1, 3);
    assert_eq!(a.acknowledge(0..10, Accept).await, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(b.fetch(0).await, NOTHING);
    assert_eq!(fixture.cluster.broker(1).share_metrics().failed_writes, 1);
    fixture.cluster.network.heal_all();
    assert_eq!(b.fetch(10_000).await, [(10..20, 1)]);
    assert_eq!(a.acknowledge(0..10, Accept).await, ErrorCode::NONE);
}

async fn with_dead_letters() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.cluster.create_assigned(DEAD_LETTERS, &[&[3]]).await;
    fixture.set_config((TOPIC_CONFIG, DEAD_LETTERS), "errors.deadletterqueue.group.enable", "true").await;
    fixture.configure("errors.deadletterqueue.topic.name", DEAD_LETTERS).await;
    fixture.produce(1).await;
    fixture
}

fn dead_letters(fixture: &Fixture) -> i64 {
    let topic = fixture.coordinator().image().topic(DEAD_LETTERS).unwrap().id;
    fixture.coordinator().replica(PartitionId { topic, index: 0 }).unwrap().progress().high_watermark.0
}

#[tokio::test(start_paused = true)]
async fn a_rejected_record_has_a_dead_letter_whenever_the_leader_is_killed() {
    for delay_ms in [0, 1, 3, 6, 12, 50] {
        let mut fixture = with_dead_letters().await;
        let mut a = fixture.member("a").await;
        a.fetch(0).await;
        assert_eq!(a.acknowledge(0..3, Reject).await, ErrorCode::NONE);
        fixture.sleep(Duration::from_millis(delay_ms)).await;
        fixture.kill(1).await;
        let mut b = fixture.member_at(2, "b").await;
        assert_eq!(b.fetch(1000).await, [(3..10, 1)]);
        fixture.sleep(SECOND).await;
        assert!([3, 6].contains(&dead_letters(&fixture)), "{delay_ms}");
        assert_eq!(fixture.summary().await.start_offset, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_wait_for_their_topic_also_after_a_failover() {
    let mut fixture = with_dead_letters().await;
    let enable = "errors.deadletterqueue.group.enable";
    fixture.set_config((TOPIC_CONFIG, DEAD_LETTERS), enable, "false").await;
    fixture.sleep(SECOND).await;
    let mut a = fixture.member("a").await;
    a.fetch(0).await;
    assert_eq!([a.acknowledge(0..3, Reject).await, a.acknowledge(3..10, Accept).await], [ErrorCode::NONE; 2]);
    fixture.kill(1).await;
    assert_eq!(fixture.member_at(2, "b").await.fetch(0).await, NOTHING);
    // Longer than an idle share-partition stays in memory.
    fixture.sleep(200 * SECOND).await;
    assert_eq!(fixture.cluster.broker(2).share_metrics().dead_letters_pending, [(GROUP.into(), 3)]);
    assert_eq!((dead_letters(&fixture), fixture.summary().await.start_offset), (0, 0));
    fixture.set_config((TOPIC_CONFIG, DEAD_LETTERS), enable, "true").await;
    fixture.sleep(11 * SECOND).await;
    assert_eq!((dead_letters(&fixture), fixture.summary().await.start_offset), (3, 10));
    let metrics = fixture.cluster.broker(2).share_metrics();
    assert_eq!((metrics.dead_letters_written, metrics.dead_letters_pending), (3, Vec::new()));
}
