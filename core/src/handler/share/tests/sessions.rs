//! Sessions, their ends, and invalid requests.

use quorate_protocol::bodies::share_fetch_request::ForgottenTopic;
use uuid::Uuid;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_disconnect_during_a_long_poll_releases_the_records_at_once() {
    let fixture = Fixture::new().await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    fixture.produce(1).await;
    assert_eq!(a.fetch(0).await, [(0..10, 1)]);
    let disconnect = async move { a.fetch(60_000).await };
    let disconnect = fixture.cluster.clock.timeout(SECOND, disconnect);
    let ((acquired, _), time) = fixture.timed(async { tokio::join!(b.fetch(20_000), disconnect) }).await;
    assert_eq!(acquired, [(0..10, 2)]);
    assert!((SECOND..2 * SECOND).contains(&time), "{time:?}");
    assert_eq!(fixture.cluster.broker(1).share_metrics().sessions.used, 1);
}

#[tokio::test(start_paused = true)]
async fn the_late_disconnect_of_a_replaced_session_releases_nothing() {
    let fixture = Fixture::new().await;
    let (mut old, mut new) = (fixture.member("a").await, fixture.member("a").await);
    fixture.produce(1).await;
    assert_eq!(old.fetch(0).await, [(0..10, 1)]);
    let replace = async {
        fixture.sleep(SECOND).await;
        assert_eq!(new.fetch(0).await, NOTHING);
        fixture.produce(1).await;
    };
    let (outdated, ()) = tokio::join!(old.fetch_with(|request| request.with_max_wait_ms(5000)), replace);
    assert_eq!(ErrorCode(outdated.error_code), ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    drop(old);
    fixture.sleep(SECOND).await;
    assert_eq!(fixture.member("b").await.fetch_all().await, [(10..20, 1)]);
    assert_eq!(new.acknowledge(0..10, Accept).await, ErrorCode::NONE);
}

#[tokio::test(start_paused = true)]
async fn epochs_order_the_requests_and_the_last_one_acknowledges_before_it_releases() {
    let limit = |config: &mut BrokerConfig| {
        _ = config.file.insert("group.share.max.share.sessions".into(), "1".into())
    };
    let fixture = Fixture::starting_at(0, limit).await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    fixture.produce(1).await;
    let first = a.request(0);
    let error_at =
        async |epoch| ErrorCode(a.send(&first.clone().with_share_session_epoch(epoch)).await.error_code);
    assert_eq!([error_at(1).await, error_at(-1).await], [ErrorCode::SHARE_SESSION_NOT_FOUND; 2]);
    let early = first.clone().with_topics(a.topics(0, vec![ranges(0..1, Accept)]));
    assert_eq!(ErrorCode(a.send(&early).await.error_code), ErrorCode::INVALID_REQUEST);
    assert_eq!([error_at(0).await, error_at(1).await], [ErrorCode::NONE; 2]);
    assert_eq!([error_at(1).await, error_at(-2).await], [ErrorCode::INVALID_SHARE_SESSION_EPOCH; 2]);

    let (refused, time) = fixture.timed(b.fetch_with(|request| request.with_max_wait_ms(3000))).await;
    assert_eq!((ErrorCode(refused.error_code), time.as_secs()), (ErrorCode::SHARE_SESSION_LIMIT_REACHED, 3));

    let last = a.acknowledgement(0..4, Accept);
    let initial = a.client.call(&last.clone().with_share_session_epoch(0), TIMEOUT).await.unwrap();
    assert_eq!(ErrorCode(initial.error_code), ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    assert_eq!(a.acknowledge_with(&last.with_share_session_epoch(-1)).await.error_code, 0);
    b.epoch = 0;
    assert_eq!(b.fetch(0).await, [(4..10, 2)]);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_fails_as_a_whole_and_keeps_the_epoch() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    a.fetch(0).await;
    let valid = a.request(0);
    let many = |count| {
        let partitions = (0..count).map(|index| FetchPartition::default().with_partition_index(index));
        vec![FetchTopic::default().with_partitions(partitions.collect())]
    };
    let invalid = [
        valid.clone().with_group_id(None),
        valid.clone().with_member_id(None),
        valid.clone().with_member_id(Some(text(""))),
        valid.clone().with_member_id(Some(text("m".repeat(37)))),
        valid.clone().with_is_renew_ack(true),
        valid.clone().with_share_acquire_mode(2),
        valid.clone().with_topics(many(20_001)),
    ];
    for request in invalid {
        assert_eq!(ErrorCode(a.send(&request).await.error_code), ErrorCode::INVALID_REQUEST);
    }
    let extreme = valid.with_max_wait_ms(i32::MIN).with_min_bytes(i32::MAX).with_batch_size(i32::MIN);
    fixture.produce(2).await;
    assert_eq!(acquired(&a.send(&extreme.with_max_records(i32::MAX)).await), [(0..10, 1), (10..20, 1)]);
    let too_large = a.fetch_with(|request| request.with_topics(many(10_000))).await;
    assert_eq!(ErrorCode(too_large.error_code), ErrorCode::SHARE_SESSION_LIMIT_REACHED);
    assert_eq!(fixture.cluster.broker(1).share_metrics().sessions.used, 0);
}

#[tokio::test(start_paused = true)]
async fn a_malformed_or_foreign_acknowledgement_changes_nothing() {
    let fixture = Fixture::new().await;
    let (mut a, mut b) = (fixture.member("a").await, fixture.member("b").await);
    fixture.produce(2).await;
    assert_eq!([a.fetch(0).await, b.fetch(0).await], [[(0..10, 1)], [(10..20, 1)]]);
    let unknown = |topics: Vec<FetchTopic>| vec![topics[0].clone().with_topic_id(Uuid::max())];
    let cases = [
        (a.topics(0, vec![ranges(5..10, Accept), ranges(0..5, Accept)]), ErrorCode::INVALID_REQUEST),
        (a.topics(0, vec![ranges(0..10, AcknowledgeType::Renew)]), ErrorCode::INVALID_REQUEST),
        (a.topics(0, vec![ranges(0..10, Accept).with_last_offset(i64::MAX)]), ErrorCode::INVALID_REQUEST),
        (a.topics(0, vec![ranges(0..10, Accept), ranges(10..11, Accept)]), ErrorCode::INVALID_RECORD_STATE),
        (a.topics(1, vec![ranges(0..10, Accept)]), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (a.topics(-1, vec![ranges(0..10, Accept)]), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (unknown(a.topics(0, vec![ranges(0..10, Accept)])), ErrorCode::UNKNOWN_TOPIC_ID),
    ];
    for (topics, error) in cases {
        let request = a.acknowledgement(0..1, Accept).with_topics(topics);
        assert_eq!(ErrorCode(a.acknowledge_with(&request).await.error_code), error, "{request:?}");
    }
    let foreign = a.topics(0, vec![ranges(10..20, Reject)]);
    let response = a.fetch_with(|request| request.with_topics(foreign)).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(
        (partition.error_code, ErrorCode(partition.acknowledge_error_code)),
        (0, ErrorCode::INVALID_RECORD_STATE)
    );
    assert_eq!(
        partition.acknowledge_error_message.as_deref(),
        Some("Member is not the owner of batch record")
    );
    assert_eq!(
        [a.acknowledge(0..10, Accept).await, b.acknowledge(10..20, Release).await],
        [ErrorCode::NONE; 2]
    );
    let metrics = fixture.cluster.broker(1).share_metrics();
    assert_eq!(
        metrics.acknowledgements,
        [("gap", 0), ("accept", 10), ("release", 10), ("reject", 0), ("renew", 0)]
    );
    assert_eq!(metrics.records_in_flight, 10);
}

#[tokio::test(start_paused = true)]
async fn each_partition_has_its_own_error() {
    let fixture = Fixture::new().await;
    let (mut a, mut at_follower) = (fixture.member("a").await, fixture.member_at(2, "a").await);
    let mut topics = [a.topics(0, Vec::new()), a.topics(7, Vec::new()), a.topics(0, Vec::new())].concat();
    topics[2].topic_id = Uuid::max();
    let errors = |response: &ShareFetchResponse| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| ErrorCode(partition.error_code)).collect::<Vec<_>>()
    };
    let expected = [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::UNKNOWN_TOPIC_ID];
    assert_eq!(errors(&a.fetch_with(|request| request.with_topics(topics)).await), expected);
    assert_eq!(errors(&a.fetch_with(|request| request).await), expected[1..]);

    let redirected = at_follower.fetch_with(|request| request.with_max_wait_ms(60_000)).await;
    assert_eq!(errors(&redirected), [ErrorCode::NOT_LEADER_OR_FOLLOWER]);
    assert_eq!(redirected.responses[0].partitions[0].current_leader.leader_id, 1);
    assert_eq!(redirected.node_endpoints[0].host.as_str(), "node1");

    let mut stranger = fixture.member("s").await;
    let uninitialized = stranger.fetch_with(|request| request.with_group_id(Some(text("other")))).await;
    assert_eq!(errors(&uninitialized), [ErrorCode::UNKNOWN_SERVER_ERROR]);
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_partition_keeps_its_locks_and_is_dropped_when_idle() {
    let fixture = Fixture::new().await;
    let mut a = fixture.member("a").await;
    fixture.produce(2).await;
    a.fetch(0).await;
    let forgotten = vec![ForgottenTopic::default().with_topic_id(fixture.topic.0).with_partitions(vec![0])];
    let last = a.topics(0, vec![ranges(0..10, Accept)]);
    let response =
        a.fetch_with(|request| request.with_topics(last).with_forgotten_topics_data(forgotten)).await;
    assert_eq!((acquired(&response), response.responses.len()), (Vec::new(), 1));
    let cached = || fixture.cluster.broker(1).share_metrics().partitions.used;
    assert_eq!(cached(), 1);
    fixture.sleep(160 * SECOND).await;
    assert_eq!(cached(), 0);
    assert_eq!(a.fetch(0).await, [(10..20, 1)]);
}
