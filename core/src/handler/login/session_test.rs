use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use quorate_protocol::{apis::ApiKey, internal::ConnectionPurpose};

use super::testing::{ALICE, Node, authenticate_body};
use crate::{
    handler::testing::Peer,
    metadata::{
        command::SecurityProtocol,
        security::{DelegationToken, ScramMechanism},
    },
};

const LIMITED: &str = "connections.max.reauth.ms=60000";

#[tokio::test(start_paused = true)]
async fn an_expired_session_can_only_be_renewed() {
    let node = Node::joined(LIMITED);
    let mut peer = node.connect();
    for _ in 0..2 {
        assert_eq!(peer.plain(ALICE).await.session_lifetime_ms, 60_000);
        node.sleep(59).await;
        assert!(peer.is_served().await);
        node.sleep(2).await;
    }
    assert!(!peer.is_served().await);
}

#[tokio::test(start_paused = true)]
async fn a_reauthentication_between_pipelined_requests_keeps_the_order_of_responses() {
    let node = Node::without_image(SecurityProtocol::SaslPlaintext, LIMITED);
    let mut peer = node.connect();
    peer.plain(ALICE).await;
    for id in [0, 3, 6] {
        peer.send(ApiKey::METADATA, 1, id, &[0; 4]).await;
        peer.send(ApiKey::SASL_HANDSHAKE, 1, id + 1, b"\0\x05PLAIN").await;
        peer.send(ApiKey::SASL_AUTHENTICATE, 1, id + 2, &authenticate_body(ALICE)).await;
    }
    // The first request waits for the image.
    node.sleep(5).await;
    node.load_image(true);
    let clock = &node.handlers.broker.runtime.clock;
    let loaded = clock.now();
    for id in 0..9 {
        assert_eq!(peer.receive().await.unwrap().get_i32(), id);
    }
    assert_eq!(clock.now().since(loaded).as_secs(), 2, "one re-authentication a second");
    node.assert_events(&["User:alice", "Reauthentication", "Reauthentication", "Reauthentication"]);
}

#[tokio::test(start_paused = true)]
async fn a_reauthentication_needs_the_same_principal_and_mechanism_and_a_valid_password() {
    let node = Node::joined(LIMITED);
    for message in [Some("\0node-2\0swordfish"), Some("\0alice\0wrong"), None] {
        let mut peer = node.connect();
        peer.plain(ALICE).await;
        let response = match message {
            Some(message) => peer.plain(message).await,
            None => peer.scram("alice", "swordfish", false).await.unwrap(),
        };
        assert_eq!((response.error_code, peer.is_served().await), (58, false), "{message:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_reauthentication_is_named_in_the_error() {
    let node = Node::joined(LIMITED);
    let (new, mut served) = (node.connect(), node.connect());
    served.scram("alice", "swordfish", false).await.unwrap();
    for (mut peer, phase) in [(new, "authentication"), (served, "re-authentication")] {
        let message = peer.scram("alice", "wrong", false).await.unwrap().error_message.unwrap();
        assert!(message.starts_with(&format!("Authentication failed during {phase} due to")), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_session_of_a_node_outlasts_its_lifetime_and_its_password_but_not_its_user() {
    let node = Node::joined(LIMITED);
    let (mut peer, mut hello) = (Peer::connect(&node.handlers, "INTERNAL"), BytesMut::new());
    peer.scram("alice", "swordfish", false).await.unwrap();
    node.handlers.broker.hello(ConnectionPurpose::Replication).encode(&mut hello);
    peer.send(ApiKey::HELLO, 0, 0, &hello).await;
    peer.receive().await.unwrap();
    node.set_password("alice", "next");
    node.sleep(100).await;
    assert!(peer.is_served().await);
    node.change(|metadata| metadata.users.set("alice", ScramMechanism::Sha256, None));
    assert!(!peer.is_served().await);
}

#[tokio::test(start_paused = true)]
async fn a_new_password_ends_only_the_connections_of_its_user_also_idle_ones() {
    let node = Node::joined("");
    let (mut busy, mut idle) = (node.connect(), node.connect());
    for peer in [&mut busy, &mut idle] {
        peer.scram("alice", "swordfish", false).await.unwrap();
    }
    node.set_password("bob", "other");
    // A snapshot replaces the credential by an equal one.
    node.set_password("alice", "swordfish");
    assert!(busy.is_served().await);
    node.set_password("alice", "other");
    assert!(!busy.is_served().await);
    node.sleep(11).await;
    node.set_password("alice", "swordfish");
    assert!(!idle.is_served().await);
}

#[tokio::test(start_paused = true)]
async fn a_delegation_token_acts_for_its_owner_until_it_expires() {
    let node = Node::joined(LIMITED);
    let broker = &node.handlers.broker;
    let expire_in = |lifetime_ms: i64| {
        let (owner, expiry_ms) = ("User:bob".to_owned(), broker.runtime.clock.wall_ms() + lifetime_ms);
        let token =
            Arc::new(DelegationToken { owner, expiry_ms, max_ms: expiry_ms, ..DelegationToken::default() });
        node.change(|metadata| drop(metadata.tokens.insert("id".into(), token)));
    };
    let (password, mut peer) = (broker.security.token_key().unwrap().password("id"), node.connect());
    let fails = async |password, is_token| {
        node.connect().scram("id", password, is_token).await.unwrap().error_code == 58
    };
    expire_in(30_000);
    assert_eq!(peer.scram("id", password.expose(), true).await.unwrap().session_lifetime_ms, 30_000);
    node.assert_events(&["\"User:bob\", by_token: true"]);
    assert!(fails("wrong", true).await && fails(password.expose(), false).await);
    expire_in(1000);
    assert!(peer.is_served().await);
    node.sleep(2).await;
    assert!(!peer.is_served().await && fails(password.expose(), true).await);
}
