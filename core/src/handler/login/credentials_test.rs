//! Logins with an outdated image, and the peers that receive the password hashes.

use std::sync::Arc;

use quorate_protocol::{
    errors::ErrorCode,
    generations::{BackupImageRequest, FetchImageRequest},
};

use super::testing::{ALICE, Node};
use crate::{
    handler::testing::Peer,
    metadata::{command::SecurityProtocol, security::DelegationToken},
};

const NODE_LOGIN: &str = "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256
listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username=broker password=swordfish;
super.users=User:admin;User:n{id}";

fn with_users(has_joined: bool) -> Node {
    let node = Node::without_image(SecurityProtocol::SaslPlaintext, NODE_LOGIN);
    node.load_image(has_joined);
    ["admin", "broker", "n2"].into_iter().for_each(|user| node.set_password(user, "swordfish"));
    node
}

async fn log_in(node: &Node, listener: &str, user: &str, password: &str) -> Option<Peer> {
    let mut peer = Peer::connect(&node.handlers, listener);
    assert_eq!(peer.scram(user, password, false).await?.error_code, 0);
    Some(peer)
}

#[tokio::test(start_paused = true)]
async fn an_outdated_image_admits_only_nodes_and_only_for_a_recovery() {
    let node = with_users(false);
    for (listener, user) in
        [("PLAINTEXT", "admin"), ("INTERNAL", "admin"), ("PLAINTEXT", "broker"), ("PLAINTEXT", "n2")]
    {
        assert!(log_in(&node, listener, user, "swordfish").await.is_none(), "{user} on {listener}");
    }
    for user in ["broker", "n2"] {
        let mut peer = log_in(&node, "INTERNAL", user, "swordfish").await.unwrap();
        assert_eq!(peer.call(&FetchImageRequest {}, 0).await.error, ErrorCode::NONE);
        assert!(!peer.is_served().await);
    }
    node.set_password("broker", "older than the file");
    assert!(log_in(&node, "INTERNAL", "broker", "older than the file").await.is_none());
}

#[tokio::test(start_paused = true)]
async fn an_outdated_image_admits_no_token_not_even_that_of_a_node() {
    let node = with_users(false);
    let password = node.handlers.broker.security.token_key().unwrap().password("id");
    let (owner, expiry_ms) = ("User:broker".to_owned(), i64::MAX);
    let token =
        Arc::new(DelegationToken { owner, expiry_ms, max_ms: expiry_ms, ..DelegationToken::default() });
    for (has_joined, result) in [(false, None), (true, Some(0))] {
        node.load_image(has_joined);
        node.set_password("broker", "swordfish");
        node.change(|metadata| drop(metadata.tokens.insert("id".into(), token.clone())));
        let response = Peer::connect(&node.handlers, "INTERNAL").scram("id", password.expose(), true).await;
        assert_eq!(response.map(|response| response.error_code), result);
    }
}

#[tokio::test(start_paused = true)]
async fn without_an_authorizer_only_nodes_and_super_users_get_the_hashes() {
    let (node, denied) = (with_users(true), ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    for (listener, user, is_permitted) in [
        ("INTERNAL", "admin", true),
        ("INTERNAL", "broker", true),
        ("INTERNAL", "n2", true),
        ("INTERNAL", "alice", false),
        ("CONTROLLER", "alice", false),
    ] {
        let mut peer = log_in(&node, listener, user, "swordfish").await.unwrap();
        assert_eq!(peer.call(&FetchImageRequest {}, 0).await.image.is_empty(), !is_permitted, "{user}");
        assert_eq!(peer.call(&BackupImageRequest {}, 0).await.error == denied, !is_permitted, "{user}");
    }
    for (listener, error) in [("INTERNAL", denied), ("CONTROLLER", ErrorCode::NONE)] {
        let mut peer = Peer::connect(&node.handlers, listener);
        peer.plain(ALICE).await;
        assert_eq!(peer.call(&FetchImageRequest {}, 0).await.error, error, "PLAIN on {listener}");
    }
}
