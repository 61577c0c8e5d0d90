//! Responses contain nothing that their principal may not describe.

use quorate_protocol::{
    apis::ApiKey,
    bodies::{MetadataRequest, metadata_request::MetadataRequestTopic, text, topic_name},
    errors::ErrorCode,
    offset_fetch::OffsetFetchResponse,
    topics::TopicRef,
    unfinished_transactions::UnfinishedQuery,
};

use super::testing::{AUDITED, Secured, fetch, message, named, offset_commit, offset_fetch};
use crate::{
    ids::ProducerId,
    metadata::security::{CLUSTER_NAME, Operation::*, PermissionType::Allow, ResourceType::*},
};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

fn metadata(topic: MetadataRequestTopic) -> MetadataRequest {
    message!(MetadataRequest { topics = Some(vec![topic]) })
}

#[tokio::test(start_paused = true)]
async fn a_user_without_a_permission_on_the_cluster_finds_no_transaction_by_its_producer() {
    let secured = Secured::start().await;
    let request = UnfinishedQuery { index: 0, producers: [ProducerId(0)].into() }.request();
    let denied = UnfinishedQuery::response(Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
    assert_eq!(secured.client("alice").call(&request, 0).await, denied);
}

#[tokio::test(start_paused = true)]
async fn lists_of_topics_omit_hidden_ones_without_an_audit_event() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Read, Topic, "orders"), (Create, Cluster, CLUSTER_NAME)]).await;
    let mut alice = secured.client("alice");
    AUDITED.take();
    let request = message!(MetadataRequest {
        topics = None, include_topic_authorized_operations = true, include_cluster_authorized_operations = true
    });
    let all = alice.call(&request, 10).await;
    let topics: Vec<_> =
        all.topics.into_iter().map(|topic| (topic.name, topic.topic_authorized_operations)).collect();
    assert_eq!(topics, [(Some(topic_name("orders")), 1 << Read.code() | 1 << Describe.code())]);
    assert_eq!(all.cluster_authorized_operations, 0);
    let page =
        alice.call(&message!(DescribeTopicPartitionsRequest { response_partition_limit = 1 }), 0).await;
    assert_eq!((page.topics.len(), page.next_cursor), (1, None), "the cursor must not name the next topic");
    assert_eq!(AUDITED.take(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_id_of_a_hidden_topic_gives_neither_its_name_nor_its_records() {
    let secured = Secured::start().await;
    let (id, mut alice) = (secured.controller().image().topic("orders").unwrap().id, secured.client("alice"));
    AUDITED.take();
    let topic =
        alice.call(&metadata(MetadataRequestTopic::default().with_topic_id(id.0)), 12).await.topics.remove(0);
    assert_eq!((topic.error_code, topic.name, topic.partitions), (DENIED.0, None, vec![]));
    assert_eq!(alice.fetch(&fetch(TopicRef::Id(id)), 17).await.partitions[0].error, DENIED);
    assert_eq!(AUDITED.take(), ["alice may not Describe orders", "alice may not Read orders"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_automatically_only_with_the_rights_of_the_client() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Describe, Topic, "*"), (Create, Topic, "own")]).await;
    let mut alice = secured.client("alice");
    for (name, error) in
        [("own", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), ("other", DENIED), ("__consumer_offsets", DENIED)]
    {
        let request = metadata(MetadataRequestTopic::default().with_name(Some(topic_name(name))));
        assert_eq!(alice.call(&request, 12).await.topics[0].error_code, error.0);
        alice.call(&message!(FindCoordinatorRequest { key = text("g") }), 3).await;
        secured.settle().await;
        assert_eq!(secured.controller().image().topic(name).is_some(), error != DENIED, "{name}");
    }
    assert!(AUDITED.take().contains(&"alice may Create own".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn lists_of_groups_and_offsets_omit_hidden_ones() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Describe, Group, "g"), (Describe, Topic, "orders")]).await;
    secured.add("monitor", Allow, &[(Describe, Cluster, CLUSTER_NAME)]).await;
    // The node creates the topic of the offsets, which alice may not.
    let (mut alice, mut admin) = (secured.member("alice").await, secured.member("admin").await);
    for topic in ["orders", "payroll"] {
        admin.exchange(ApiKey::OFFSET_COMMIT, 9, |body| offset_commit(named(topic)).encode(body, 9)).await;
    }
    let body = alice.exchange(ApiKey::OFFSET_FETCH, 9, |body| offset_fetch(None).encode(body, 9)).await;
    let group = OffsetFetchResponse::decode(&body.unwrap(), 9).unwrap().groups.remove(0);
    assert_eq!(group.topics.into_iter().map(|(topic, _)| topic).collect::<Vec<_>>(), [named("orders")]);
    for (user, expected) in [("alice", 1), ("monitor", 1), ("stranger", 0)] {
        let mut listed = 0;
        for node in 1..=3 {
            listed += secured
                .connect(node, "INTERNAL", user)
                .call(&message!(ListGroupsRequest {}), 5)
                .await
                .groups
                .len();
        }
        assert_eq!(listed, expected, "{user}");
    }
}
