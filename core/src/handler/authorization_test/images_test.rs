//! Reports, images and backups on secured nodes, also without a controller or without metadata.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    errors::ErrorCode,
    generations::{BackupImageRequest, FetchImageRequest, ImageResponse},
};

use super::testing::{AUDITED, Secured, connect, security};
use crate::{
    broker::{
        Broker, ControllerLocation, RemoteError, RemoteNode,
        cluster_test::{SimulatedCluster, live},
        config::BrokerConfig,
        security::Security,
    },
    handler::{Handlers, testing},
    ids::{Epoch, NodeId, TopicId},
    metadata::{
        command::SecurityProtocol::{Plaintext, SaslSsl},
        image::Partition,
        security::ScramMechanism::Sha256,
        snapshot,
    },
    runtime::NodeListener,
    security::sasl::scram,
};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to both listeners of node 1.
async fn remotes(cluster: &SimulatedCluster) -> [RemoteNode; 2] {
    let connect = async |listener, port| {
        let endpoint = format!("{}:{port}", cluster.nodes.get(&1).unwrap().machine);
        RemoteNode::connect(&cluster.broker(1).runtime, listener, &endpoint, TIMEOUT).await.unwrap()
    };
    [connect(NodeListener::InterBroker, 9092).await, connect(NodeListener::Controller, 9093).await]
}

async fn back_up(secured: &Secured, node: i32) -> ImageResponse {
    secured.connect(node, "INTERNAL", "admin").call(&BackupImageRequest {}, 0).await
}

#[tokio::test(start_paused = true)]
async fn a_node_without_metadata_reports_that() {
    let mut cluster = SimulatedCluster::new(3);
    cluster.security = |_| security(&[]);
    cluster.start(1).await;
    for remote in remotes(&cluster).await {
        let report = remote.report(TIMEOUT).await.unwrap();
        assert_eq!((report.node, report.index, report.controller), (1, 0, None));
        let error = remote.image(TIMEOUT).await.unwrap_err();
        assert!(
            matches!(error, RemoteError::Rejected { error: ErrorCode::BROKER_NOT_AVAILABLE, .. }),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_controller_sends_its_image_to_nodes_but_not_as_a_backup() {
    let mut secured = Secured::start().await;
    secured.cluster.kill(2);
    secured.cluster.kill(3);
    secured.settle().await;
    let image = secured.cluster.broker(1).image_arc();
    for remote in remotes(&secured.cluster).await {
        assert_eq!(remote.report(TIMEOUT).await.unwrap().index, image.index.0);
        assert_eq!(remote.image(TIMEOUT).await.unwrap(), image);
    }
    let response = back_up(&secured, 1).await;
    assert!(response.image.is_empty() && response.message.unwrap().contains("active controller"));
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_lags_sends_no_backup_until_it_has_every_acknowledged_change() {
    let secured = Secured::start().await;
    let (cluster, controller) = (&secured.cluster, secured.cluster.controller());
    let lagging = controller % 3 + 1;
    cluster.consensus.hold(NodeId(lagging));
    assert_eq!(cluster.create(controller, "late").await.unwrap().topics[0].error_code, 0);
    assert_eq!(back_up(&secured, lagging).await.error, ErrorCode::REQUEST_TIMED_OUT);
    let catch_up = async {
        secured.settle().await;
        cluster.consensus.release(NodeId(lagging));
    };
    let (response, ()) = tokio::join!(back_up(&secured, lagging), catch_up);
    assert!(snapshot::decode(&response.image).unwrap().topic("late").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_controller_without_a_quorum_confirms_no_backup() {
    let secured = Secured::start().await;
    let controller = secured.cluster.controller();
    secured.cluster.cut(controller);
    secured.cluster.consensus.pause(NodeId(controller));
    let response = back_up(&secured, controller).await;
    assert!(response.error.is_retriable() && response.image.is_empty(), "{}", response.error);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_acls_does_not_open_its_image_to_users() {
    let mut cluster = SimulatedCluster::new(1);
    cluster.security = |_| security(&[("allow.everyone.if.no.acl.found", "true")]);
    cluster.start(1).await;
    cluster.until("the broker runs", |image| live(image) == 1).await;
    let handlers = Handlers::new(cluster.broker(1).clone());
    for (user, expected) in [("alice", ErrorCode::CLUSTER_AUTHORIZATION_FAILED), ("admin", ErrorCode::NONE)] {
        let mut peer = connect(&handlers, "INTERNAL", user);
        assert_eq!(peer.call(&FetchImageRequest {}, 0).await.error, expected);
        assert_eq!(peer.call(&BackupImageRequest {}, 0).await.error, expected);
    }
    assert!(AUDITED.take().iter().any(|line| line.starts_with("alice may not Alter")));
}

#[tokio::test(start_paused = true)]
async fn anonymous_peers_of_a_broker_get_the_hashes_only_in_an_open_cluster() {
    let everyone: fn(&BrokerConfig) -> Security =
        |_| security(&[("allow.everyone.if.no.acl.found", "true"), ("super.users", "")]);
    let none: fn(&BrokerConfig) -> Security = |_| Security::default();
    for (security, protocol, is_open) in
        [(everyone, Plaintext, false), (none, SaslSsl, false), (none, Plaintext, true)]
    {
        let mut config = testing::broker().config.clone();
        config.listeners[0].protocol = protocol;
        let broker =
            Broker::with_security(config.clone(), security(&config), testing::broker().runtime.clone());
        let mut image =
            testing::image(broker.incarnation, TopicId(broker.incarnation), &Partition::default(), 0);
        let credential = scram::credential(Sha256, &[1; 32], b"salt", 4096);
        Arc::make_mut(&mut image.security).users.set("alice", Sha256, Some(credential));
        broker.publish(Arc::new(image));
        let handlers = Handlers::new(broker.clone());
        let gets_image = async |listener| {
            !connect(&handlers, listener, "ANONYMOUS").call(&FetchImageRequest {}, 0).await.image.is_empty()
        };
        let backup = connect(&handlers, "INTERNAL", "ANONYMOUS").call(&BackupImageRequest {}, 0).await;
        assert_eq!(backup.error != ErrorCode::CLUSTER_AUTHORIZATION_FAILED, is_open);
        assert_eq!(gets_image("INTERNAL").await, is_open, "an election is no recovery");
        broker.locate_controller(ControllerLocation::Local { epoch: Epoch(1) });
        assert_eq!((gets_image("INTERNAL").await, gets_image("CONTROLLER").await), (is_open, true));
    }
}
