//! Responses contain nothing that their principal may not describe.

use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        MetadataRequest, metadata_request::MetadataRequestTopic, streams_group_heartbeat_request::TopicInfo,
        text, topic_name,
    },
    errors::ErrorCode,
    offset_fetch::OffsetFetchResponse,
    topics::TopicRef,
    unfinished_transactions::UnfinishedQuery,
};

use super::testing::{
    AUDITED, Secured, fetch, message, named, offset_commit, offset_fetch, produce, share_fetch, streams_join,
};
use crate::{
    handler::testing::batch,
    ids::ProducerId,
    metadata::security::{
        CLUSTER_NAME,
        Operation::*,
        PermissionType::{Allow, Deny},
        ResourceType::*,
    },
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

#[tokio::test(start_paused = true)]
async fn descriptions_of_a_share_group_omit_hidden_topics() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Describe, Group, "g"), (Describe, Topic, "orders")]).await;
    let (mut alice, mut admin) = (secured.member("alice").await, secured.member("admin").await);
    let topics = Some(vec![topic_name("orders"), topic_name("payroll")]);
    let join = message!(ShareGroupHeartbeatRequest {
        group_id = text("g").into(), member_id = text("member"), subscribed_topic_names = topics
    });
    // The second join finds the partitions initialized.
    for _ in 0..2 {
        assert_eq!(admin.call(&join, 1).await.error_code, 0);
        secured.settle().await;
    }
    let describe = message!(ShareGroupDescribeRequest { group_ids = vec![text("g").into()] });
    assert_eq!(admin.call(&describe, 1).await.groups[0].members[0].assignment.topic_partitions.len(), 2);
    let group = alice.call(&describe, 1).await.groups.remove(0);
    assert_eq!((group.error_code, group.members), (DENIED.0, vec![]));
    let offsets =
        alice.call(&message!(DescribeShareGroupOffsetsRequest { groups[group_id = text("g")] }), 1).await;
    assert_eq!(Vec::from_iter(offsets.groups[0].topics.iter().map(|topic| &*topic.topic_name)), ["orders"]);
}

#[tokio::test(start_paused = true)]
async fn an_open_share_session_loses_a_topic_with_its_permission() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Read, Group, "g"), (Read, Topic, "orders")]).await;
    let reset = message!(AlterShareGroupOffsetsRequest {
        group_id = text("g").into(), topics[topic_name = topic_name("orders"), partitions[]]
    });
    assert_eq!(secured.member("alice").await.call(&reset, 0).await.responses[0].partitions[0].error_code, 0);
    let append = async || {
        let request = |body: &mut _| produce(named("orders"), batch(1)).encode(body, 9);
        secured.client("admin").exchange(ApiKey::PRODUCE, 9, request).await;
    };
    let (id, mut alice) = (secured.controller().image().topic("orders").unwrap().id, secured.client("alice"));
    append().await;
    let first = alice.call(&share_fetch(id).with_max_wait_ms(5000), 2).await;
    assert_eq!(first.responses[0].partitions[0].acquired_records.len(), 1);

    secured.add("alice", Deny, &[(Read, Topic, "orders")]).await;
    append().await;
    let next = share_fetch(id).with_share_session_epoch(1).with_topics(Vec::new());
    let partition = alice.call(&next, 2).await.responses.remove(0).partitions.remove(0);
    assert_eq!(
        (partition.error_code, partition.records.len(), partition.acquired_records),
        (DENIED.0, 0, vec![])
    );
    let accept = message!(ShareAcknowledgeRequest {
        group_id = next.group_id, member_id = next.member_id, share_session_epoch = 2,
        topics[topic_id = id.0, partitions[acknowledgement_batches[acknowledge_types = vec![1]]]]
    });
    assert_eq!(alice.call(&accept, 2).await.responses[0].partitions[0].error_code, DENIED.0);
}

#[tokio::test(start_paused = true)]
async fn a_topology_is_hidden_with_its_topics_and_creates_only_permitted_ones() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Read, Group, "g"), (Describe, Topic, "*")]).await;
    secured.add("bob", Allow, &[(Describe, Group, "g"), (Describe, Topic, "orders")]).await;
    let mut join = streams_join("orders");
    let changelog = TopicInfo::default().with_name(text("changelog"));
    join.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics.push(changelog);
    for (user, is_created) in [("alice", false), ("admin", true)] {
        assert_eq!(secured.member(user).await.call(&join, 1).await.error_code, 0);
        secured.settle().await;
        assert_eq!(secured.controller().image().topic("changelog").is_some(), is_created, "{user}");
    }
    let describe = message!(StreamsGroupDescribeRequest { group_ids = vec![text("g")] });
    let group = secured.member("bob").await.call(&describe, 1).await.groups.remove(0);
    assert_eq!((group.error_code, group.topology, group.members), (DENIED.0, None, vec![]));
}
