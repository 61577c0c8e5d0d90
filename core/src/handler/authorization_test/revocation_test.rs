//! A change of ACLs applies to the next request of an open connection.

use quorate_protocol::{
    apis::ApiKey,
    bodies::text,
    builder::BatchBuilder,
    compression::Codec,
    errors::ErrorCode,
    fetch::FetchRequest,
    produce::{ProduceRequest, ProduceResponse},
};

use super::testing::{Secured, fetch, message, named, produce};
use crate::{
    handler::testing::{Peer, batch},
    ids::ProducerId,
    metadata::security::{
        Operation::*,
        PermissionType::{Allow, Deny},
        ResourceType::*,
    },
};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// Returns `None` if the connection was closed.
async fn write(peer: &mut Peer, request: &ProduceRequest) -> Option<ErrorCode> {
    let body = peer.exchange(ApiKey::PRODUCE, 12, |body| request.encode(body, 12)).await?;
    Some(ProduceResponse::decode(&body, 12).unwrap().partitions[0].error)
}

#[tokio::test(start_paused = true)]
async fn a_producer_loses_its_topic_and_with_it_the_right_to_an_id() {
    let secured = Secured::start().await;
    let (mut alice, request) = (secured.client("alice"), produce(named("orders"), batch(1)));
    let init = message!(InitProducerIdRequest { transactional_id = None });
    for (permission, error, init_error) in [(Allow, ErrorCode::NONE, 0), (Deny, DENIED, 31)] {
        secured.add("alice", permission, &[(Write, Topic, "orders")]).await;
        assert_eq!(write(&mut alice, &request).await, Some(error));
        assert_eq!(alice.call(&init, 4).await.error_code, init_error);
    }
    assert_eq!(write(&mut alice, &ProduceRequest { acks: 0, ..request }).await, None);
    let read = secured.client("admin").fetch(&fetch(named("orders")), 12).await;
    assert_eq!(read.partitions[0].high_watermark.0, 1);
}

#[tokio::test(start_paused = true)]
async fn any_transactional_batch_needs_the_right_to_its_id() {
    let secured = Secured::start().await;
    secured.add("alice", Allow, &[(Write, Topic, "orders"), (Write, TransactionalId, "own")]).await;
    let builder = BatchBuilder::new(Codec::None.into()).producer(ProducerId(1), 0, 0).simple(1, None, None);
    let second = builder.attributes(|attributes| attributes.with_transactional(true)).build().unwrap();
    let mut request = produce(named("orders"), [&batch(1)[..], &second].concat().into());
    for id in [None, Some("other"), Some("own")] {
        request.transactional_id = id.map(text);
        let error = write(&mut secured.client("alice"), &request).await.unwrap();
        assert_eq!(error == ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, id != Some("own"), "{id:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_session_belongs_to_its_principal_and_loses_an_idle_partition() {
    let secured = Secured::start().await;
    secured.add("*", Allow, &[(Read, Topic, "orders")]).await;
    let (mut alice, mut bob) = (secured.client("alice"), secured.client("bob"));
    let session_id =
        alice.fetch(&FetchRequest { session_epoch: 0, ..fetch(named("orders")) }, 12).await.session_id;
    let next = |session_epoch| FetchRequest { session_id, session_epoch, ..FetchRequest::default() };
    assert_eq!(bob.fetch(&next(1), 12).await.error, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    bob.fetch(&next(-1), 12).await;
    secured.settle().await;
    let idle = alice.fetch(&next(1), 12).await;
    assert_eq!((idle.error, idle.partitions.len()), (ErrorCode::NONE, 0));
    secured.add("alice", Deny, &[(Read, Topic, "orders")]).await;
    assert_eq!(alice.fetch(&next(2), 12).await.partitions[0].error, DENIED);
}

#[tokio::test(start_paused = true)]
async fn a_regular_expression_gets_the_topics_that_its_member_may_describe() {
    let secured = Secured::start().await;
    secured.add("*", Allow, &[(Read, Group, "g")]).await;
    secured.add("alice", Allow, &[(Read, Topic, "orders")]).await;
    let mut alice = secured.member("alice").await;
    let mut heartbeat = message!(ConsumerGroupHeartbeatRequest {
        group_id = text("g").into(), member_id = text("a"), rebalance_timeout_ms = 60_000,
        subscribed_topic_regex = Some(text(".*")), topic_partitions = Some(Vec::new())
    });
    let mut assigned = async || {
        let response = alice.call(&heartbeat, 1).await;
        heartbeat.member_epoch = response.member_epoch;
        response.assignment.unwrap().topic_partitions.iter().map(|topic| topic.topic_id).collect::<Vec<_>>()
    };
    assert_eq!(assigned().await, [secured.controller().image().topic("orders").unwrap().id.0]);
    let describe = message!(ConsumerGroupDescribeRequest { group_ids = vec![text("g").into()] });
    let group = secured.member("bob").await.call(&describe, 1).await.groups.remove(0);
    assert_eq!((group.error_code, group.members), (DENIED.0, vec![]));
    secured.add("alice", Deny, &[(All, Topic, "orders")]).await;
    assert!(assigned().await.is_empty());
}
