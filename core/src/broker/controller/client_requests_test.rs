//! Clients that change metadata while controllers and brokers come and go.

use std::{cell::Cell, time::Duration};

use quorate_protocol::{
    bodies::{
        CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
        create_partitions_request::CreatePartitionsTopic, create_topics_request::CreatableTopic,
        delete_topics_request::DeleteTopicState, topic_name,
    },
    errors::ErrorCode,
};

use super::client_request::PARTS_PER_STEP;
use crate::{
    broker::cluster_test::{SimulatedCluster, client_identity},
    ids::NodeId,
    metadata::{Command, command::FenceBroker},
    runtime::Rng,
};

/// Longer than any trouble here lasts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Creates a topic of three partitions by way of the broker `at`, and returns the error code with its message.
async fn create(cluster: &SimulatedCluster, at: i32, name: &str, replicas: i16) -> (i16, Option<String>) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name.to_owned()))
        .with_num_partitions(3)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let deadline = cluster.clock.now().plus(REQUEST_TIMEOUT);
    let response = cluster.broker(at).forward(&request, &client_identity(), deadline).await.unwrap();
    let topic = &response.topics[0];
    (topic.error_code, topic.error_message.as_ref().map(ToString::to_string).filter(|text| !text.is_empty()))
}

async fn delete(cluster: &SimulatedCluster, at: i32, name: &str) -> i16 {
    let topic = DeleteTopicState::default().with_name(Some(topic_name(name.to_owned())));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]);
    let deadline = cluster.clock.now().plus(REQUEST_TIMEOUT);
    let response = cluster.broker(at).forward(&request, &client_identity(), deadline).await.unwrap();
    response.responses[0].error_code
}

#[tokio::test(start_paused = true)]
async fn a_change_is_made_once_though_responses_are_lost_and_controllers_change() {
    let cluster = SimulatedCluster::of_three().await;
    let (rng, over) = (Rng::seeded(3), Cell::new(false));
    let trouble = async {
        for _ in 0..60 {
            cluster.clock.sleep(Duration::from_millis(rng.below(80))).await;
            match rng.below(5) {
                0 => cluster.consensus.depose(),
                1 | 2 => cluster.consensus.lose_responses(2),
                _ => drop(cluster.consensus.elect(NodeId(1 + i32::try_from(rng.below(3)).unwrap()))),
            }
        }
        over.set(true);
    };
    let (cluster, over) = (&cluster, &over);
    let client = |at| async move {
        let mut made = 0;
        while !over.get() {
            let name = format!("topic-{at}-{made}");
            assert_eq!(create(cluster, at, &name, 3).await, (0, None), "{name} is new");
            assert_eq!(delete(cluster, at, &name).await, 0, "{name} exists");
            cluster.clock.sleep(Duration::from_millis(20)).await;
            made += 1;
        }
        made
    };
    let ((), first, second, third) = tokio::join!(trouble, client(1), client(2), client(3));
    assert!(first > 5 && second > 5 && third > 5, "{first} {second} {third}");
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_response_is_lost_finds_its_own_topic_at_the_next_controller() {
    let cluster = SimulatedCluster::of_three().await;
    let old = cluster.controller();
    let (at, next) = (old % 3 + 1, (old + 1) % 3 + 1);
    assert_eq!(create(&cluster, at, "connects", 3).await, (0, None));
    cluster.network.cut(&format!("node{old}"), &format!("node{at}"));
    let moving = async {
        cluster.until("it is created", |image| image.topic("new").is_some()).await;
        cluster.consensus.elect(NodeId(next));
    };
    let (created, ()) = tokio::join!(create(&cluster, at, "new", 3), moving);
    assert_eq!(created, (0, None));
    assert_eq!(create(&cluster, at, "new", 3).await.0, ErrorCode::TOPIC_ALREADY_EXISTS.0, "another request");
}

/// With one replica for each of three partitions, every broker is the only replica of one.
#[tokio::test(start_paused = true)]
async fn a_topic_is_placed_again_when_a_broker_is_fenced_meanwhile() {
    let cluster =
        SimulatedCluster::of_three_committing_in(Duration::from_millis(5)..Duration::from_millis(10)).await;
    let controller = cluster.broker(cluster.controller());
    let (image, fenced) = (controller.image_arc(), NodeId(cluster.controller() % 3 + 1));
    let broker_epoch = image.broker_epoch(fenced).0;
    let fence = Command::FenceBroker(FenceBroker { node: fenced.0, broker_epoch });
    let proposal = controller.consensus().unwrap().propose(image.epoch, fence.to_entry());
    let (committed, created) = tokio::join!(proposal, create(&cluster, cluster.controller(), "orders", 1));
    assert_eq!(created, (0, None), "the client has given no assignment");
    let image = controller.image_arc();
    assert!(committed.unwrap() < image.index);
    let partitions = &image.topic("orders").unwrap().partitions;
    assert!(partitions.iter().all(|partition| !partition.has_replica(fenced)), "{partitions:?}");
}

#[tokio::test(start_paused = true)]
async fn of_two_topics_with_colliding_names_that_are_created_at_once_one_is_created() {
    let cluster =
        SimulatedCluster::of_three_committing_in(Duration::from_millis(5)..Duration::from_millis(10)).await;
    let at = cluster.controller();
    let (one, two) = tokio::join!(create(&cluster, at, "a.b", 3), create(&cluster, at, "a_b", 3));
    let mut codes = [one.0, two.0];
    codes.sort_unstable();
    assert_eq!(codes, [0, ErrorCode::INVALID_TOPIC_EXCEPTION.0], "{one:?} {two:?}");
    assert_eq!(cluster.broker(at).image().topics.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_large_request_neither_delays_nor_undoes_later_changes() {
    let cluster =
        SimulatedCluster::of_three_committing_in(Duration::from_millis(5)..Duration::from_millis(6)).await;
    let (at, count) = (cluster.controller(), PARTS_PER_STEP * 6);
    let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
    let topics = (0..count).map(|number| topic.clone().with_name(topic_name(format!("t{number}"))));
    let request = CreateTopicsRequest::default().with_topics(topics.collect());
    let (broker, client) = (cluster.broker(at), client_identity());
    let small = async {
        broker.applied().wait_for(|_| broker.image().topic("t0").is_some()).await.unwrap();
        assert_eq!(create(&cluster, at, "small", 1).await, (0, None));
        assert!(broker.image().topics.len() < count);
    };
    let deadline = cluster.clock.now().plus(REQUEST_TIMEOUT);
    let (large, ()) = tokio::join!(broker.forward(&request, &client, deadline), small);
    assert_eq!(large.unwrap().topics.iter().filter(|topic| topic.error_code == 0).count(), count);

    let topics =
        request.topics.iter().map(|topic| DeleteTopicState::default().with_name(Some(topic.name.clone())));
    let (request, last) =
        (DeleteTopicsRequest::default().with_topics(topics.collect()), format!("t{}", count - 1));
    let recreate = async {
        broker.applied().wait_for(|_| broker.image().topic("t0").is_none()).await.unwrap();
        assert_eq!(delete(&cluster, at, &last).await, 0);
        assert_eq!(create(&cluster, at, &last, 1).await, (0, None));
    };
    tokio::join!(broker.forward(&request, &client, deadline), recreate).0.unwrap();
    assert!(broker.image().topic(&last).is_some());
}

#[tokio::test(start_paused = true)]
async fn the_limit_of_new_partitions_applies_to_all_topics_of_a_request_together() {
    let cluster = SimulatedCluster::of_three().await;
    let mut request = CreatePartitionsRequest::default().with_validate_only(true);
    for name in ["a", "b"] {
        create(&cluster, 1, name, 1).await;
        let topic = CreatePartitionsTopic::default().with_name(topic_name(name));
        request.topics.push(topic.with_count(6000).with_assignments(None));
    }
    let deadline = cluster.clock.now().plus(REQUEST_TIMEOUT);
    let results = cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap().results;
    assert_eq!([results[0].error_code, results[1].error_code], [ErrorCode::POLICY_VIOLATION.0; 2]);
}
