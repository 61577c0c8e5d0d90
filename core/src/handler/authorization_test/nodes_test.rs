//! The permissions of other nodes, and requests that arrive before the ACLs.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{apis::ApiKey, errors::ErrorCode, fetch::FetchRequest, internal::ConnectionPurpose};

use super::testing::{Secured, acl, connect, fetch, message, named, security};
use crate::{
    broker::{Broker, cluster_test::SimulatedCluster},
    handler::{
        Handlers,
        testing::{self, Bench},
    },
    ids::NodeId,
    metadata::{
        Image,
        image::DurabilityLevel,
        security::{
            CLUSTER_NAME,
            Operation::*,
            PermissionType::{Allow, Deny},
            ResourceType::*,
        },
    },
};

/// A node without an image.
fn starting(configs: &[(&str, &str)]) -> Arc<Handlers> {
    let open = testing::broker();
    Handlers::new(Broker::with_security(open.config.clone(), security(configs), open.runtime.clone()))
}

#[tokio::test(start_paused = true)]
async fn a_super_user_needs_no_image_and_claims_only_its_own_node_id() {
    let handlers = starting(&[("quorate.node.principal", "User:node-{id}")]);
    let denied = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    for (user, expected) in [("node-2", ErrorCode::NONE), ("node-3", denied), ("admin", denied)] {
        let mut peer = connect(&handlers, "INTERNAL", user);
        assert_eq!(peer.hello(2, ConnectionPurpose::Replication).await, expected, "{user}");
        let request = FetchRequest { replica: NodeId(2), ..fetch(named("t")) };
        assert_eq!(peer.fetch(&request, 12).await.error, expected, "{user}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_neither_allowed_nor_denied_by_an_outdated_image() {
    let handlers = starting(&[("allow.everyone.if.no.acl.found", "true")]);
    let broker = &handlers.broker;
    let mut image = Image::clone(&Bench::new(DurabilityLevel::Synced, &[1]).handlers.broker.image());
    broker.publish(Arc::new(image.clone()));
    let (mut early, request) = (connect(&handlers, "PLAINTEXT", "alice"), fetch(named("t")));
    assert_eq!(early.call(&message!(ApiVersionsRequest {}), 0).await.error_code, 0);
    assert_eq!(early.exchange(ApiKey::FETCH, 12, |body| request.encode(body, 12)).await, None);
    let mut later = connect(&handlers, "PLAINTEXT", "alice");
    let join = async {
        broker.runtime.clock.sleep(Duration::from_secs(10)).await;
        Arc::make_mut(&mut image.security).acls.insert(acl("bob", Allow, (Read, Topic, "t")));
        Arc::make_mut(image.brokers.get_mut(&NodeId(1)).unwrap()).incarnation = broker.incarnation;
        broker.publish(Arc::new(image));
    };
    let (response, ()) = tokio::join!(later.fetch(&request, 12), join);
    assert_eq!(response.partitions[0].error, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}

#[tokio::test(start_paused = true)]
async fn each_fetch_of_a_replica_needs_cluster_action() {
    let secured = Secured::start().await;
    let follower = secured.controller().image().topic("orders").unwrap().partition(0).unwrap().replicas[1];
    let hello = secured.cluster.broker(follower.0).hello(ConnectionPurpose::Replication);
    let request = FetchRequest { replica: follower, ..fetch(named("orders")) };
    secured.add("broker", Allow, &[(ClusterAction, Cluster, CLUSTER_NAME)]).await;
    let mut peer = secured.client("broker");
    peer.exchange(ApiKey::HELLO, 0, |body| hello.encode(body)).await;
    assert_eq!(peer.fetch(&request, 12).await.partitions[0].error, ErrorCode::NONE);
    secured.add("broker", Allow, &[(Read, Topic, "orders")]).await;
    secured.add("broker", Deny, &[(ClusterAction, Cluster, CLUSTER_NAME)]).await;
    assert_eq!(peer.fetch(&request, 12).await.partitions[0].error, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}

#[tokio::test(start_paused = true)]
async fn controllers_without_brokers_decide_requests() {
    let mut cluster = SimulatedCluster::new(3);
    cluster.security = |_| security(&[]);
    cluster.configure = |config| config.roles.broker = false;
    for node in 1..=3 {
        cluster.start(node).await;
    }
    for node in 1..=3 {
        let mut alice = connect(&Handlers::new(cluster.broker(node).clone()), "CONTROLLER", "alice");
        let response = alice.call(&message!(DescribeQuorumRequest {}), 2).await;
        assert_eq!(response.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED.0);
    }
}
