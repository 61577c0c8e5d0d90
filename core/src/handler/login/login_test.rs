use quorate_protocol::{apis::ApiKey, bodies::ApiVersionsRequest};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    testing::{ALICE, Node, authenticate_body},
    *,
};
use crate::{
    handler::testing::{Peer, broker, framed},
    metadata::command::SecurityProtocol,
    security::sasl::oauth::{ERROR_CHALLENGE, KeySet},
};

const CLIENT_HELLO: i32 = 0x1603_0102;

/// The frames of alice's login.
fn transcript() -> Vec<u8> {
    let frames = [
        framed(ApiKey::SASL_HANDSHAKE, 1, 0, b"\0\x05PLAIN"),
        framed(ApiKey::SASL_AUTHENTICATE, 0, 0, &authenticate_body(ALICE)),
    ];
    frames.map(|frame| [&(frame.len() as i32).to_be_bytes(), &frame[..]].concat()).concat()
}

/// Returns the unread input if the login succeeds.
async fn login_with(handlers: &Arc<Handlers>, input: &[u8]) -> Option<Vec<u8>> {
    let listener =
        ListenerConfig { protocol: SecurityProtocol::SaslSsl, ..handlers.broker.config.listeners[0].clone() };
    let context = Arc::new(ConnectionContext::new(&listener, "127.0.0.1:9".parse().unwrap()));
    let (near, mut far) = tokio::io::duplex(4096);
    far.write_all(input).await.unwrap();
    far.shutdown().await.unwrap();
    let (mut connection, mut rest) = (Connection::Memory(near), Vec::new());
    let future = login(handlers, &mut connection, &context, &listener);
    assert!(size_of_val(&*future) < 2048, "a silent connection holds {} bytes", size_of_val(&*future));
    let succeeded = future.await;
    assert_eq!(context.principal().map(Principal::name), succeeded.then_some("alice"));
    connection.read_to_end(&mut rest).await.unwrap();
    succeeded.then_some(rest)
}

#[tokio::test(start_paused = true)]
async fn a_login_reads_all_of_its_bytes_and_no_other() {
    let (node, transcript) = (Node::joined(""), transcript());
    for cut in 0..transcript.len() {
        assert_eq!(login_with(&node.handlers, &transcript[..cut]).await, None);
    }
    assert_eq!(login_with(&node.handlers, &[&transcript[..], b"raft"].concat()).await.unwrap(), b"raft");
    node.assert_events(&["User:alice"]);
    for bit in 0..transcript.len() * 8 {
        let mut damaged = transcript.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(
            login_with(&node.handlers, &damaged).await.is_none() || bit / 8 < damaged.len() - ALICE.len()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_listener_without_settings_accepts_no_login() {
    assert_eq!(login_with(&Handlers::new(broker()), &transcript()).await, None);
}

#[tokio::test(start_paused = true)]
async fn no_other_api_is_served_before_the_login_has_ended() {
    let node = Node::joined("");
    let others = crate::handler::APIS.iter().filter(|api| ![17, 18, 36].contains(&api.key.0));
    for (api, has_handshake) in others.flat_map(|api| [(api, false), (api, true)]) {
        let mut peer = node.connect();
        assert!(!has_handshake || peer.handshake("PLAIN", 1).await == 0);
        peer.send(api.key, api.min, 0, &[0; 64]).await;
        assert_eq!(peer.receive().await, None);
        node.assert_events(&[if has_handshake { "instead of" } else { "security.protocol=SASL_PLAINTEXT" }]);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_out_of_order_and_unknown_mechanisms_fail() {
    let node = Node::joined("");
    assert_eq!(node.connect().authenticate(ALICE).await, None);
    assert_eq!(node.connect().handshake("GSSAPI", 1).await, 33);
    assert_eq!(node.connect().handshake("SCRAM-SHA-512", 1).await, 33);
    let mut peer = node.connect();
    assert_eq!((peer.handshake("PLAIN", 1).await, peer.handshake("PLAIN", 1).await), (0, 34));
    assert_eq!(peer.authenticate(ALICE).await, None);
    node.assert_events(&["before SASL_HANDSHAKE", "Kerberos", "sasl.enabled.mechanisms", "instead of"]);
    let mut peer = node.connect();
    assert_eq!(peer.plain(ALICE).await.session_lifetime_ms, 0);
    assert_eq!(
        (peer.handshake("PLAIN", 1).await, peer.authenticate(ALICE).await.unwrap().error_code),
        (34, 34)
    );
    assert!(peer.is_served().await);
}

#[tokio::test(start_paused = true)]
async fn after_a_handshake_of_version_0_messages_are_bare_frames() {
    let node = Node::joined("");
    for (message, is_valid) in [(ALICE, true), ("\0alice\0wrong", false)] {
        let mut peer = node.connect();
        assert_eq!(peer.handshake("PLAIN", 0).await, 0);
        peer.send_raw(message.as_bytes()).await;
        assert_eq!(peer.receive().await.map(|frame| frame.len()), is_valid.then_some(0));
        assert_eq!(peer.is_served().await, is_valid);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_delayed_and_only_its_event_has_the_cause() {
    let node = Node::joined("connection.failed.authentication.delay.ms=15000");
    let (clock, mut peer) = (&node.handlers.broker.runtime.clock, node.connect());
    let began = clock.now();
    let wrong = peer.scram("alice", "wrong", false).await.unwrap();
    assert_eq!(
        (wrong.error_code, clock.now().since(began).as_secs(), peer.is_served().await),
        (58, 15, false)
    );
    assert_eq!(node.connect().scram("eve", "wrong", false).await.unwrap(), wrong);
    node.assert_events(&["wrong password", "unknown user"]);
}

#[tokio::test(start_paused = true)]
async fn frames_are_limited_and_foreign_protocols_are_named() {
    let (node, limit) = (Node::joined(""), "sasl.server.max.receive.size");
    let http = i32::from_be_bytes(*b"GET ");
    for (length, reason) in [
        (-1, limit),
        (0, "malformed"),
        (3, "malformed"),
        (65_537, limit),
        (512 << 10, limit),
        (i32::MAX, limit),
        (http, "HTTP"),
        (CLIENT_HELLO, "a TLS client"),
    ] {
        let mut peer = node.connect();
        peer.0.write_i64(i64::from(length) << 32).await.unwrap();
        assert_eq!(peer.receive().await, None);
        node.assert_events(&[reason]);
    }
    let open = Node::without_image(SecurityProtocol::Plaintext, "");
    let mut peer = open.connect();
    peer.0.write_i32(CLIENT_HELLO).await.unwrap();
    assert_eq!((peer.receive().await, open.connect().handshake("PLAIN", 1).await), (None, 34));
    open.assert_events(&["security.protocol=PLAINTEXT"]);
}

#[tokio::test(start_paused = true)]
async fn time_and_requests_are_limited() {
    let node = Node::joined("");
    let (mut silent, mut slow, mut flooding) = (node.connect(), node.connect(), node.connect());
    for _ in 0..100_000 {
        flooding.send(ApiKey::API_VERSIONS, 0, 0, &[]).await;
    }
    assert_eq!(slow.call(&ApiVersionsRequest::default(), 0).await.error_code, 0);
    for byte in &transcript()[..4] {
        slow.0.write_u8(*byte).await.unwrap();
        node.sleep(3).await;
    }
    assert!(silent.0.write_u8(0).await.is_err() && slow.0.write_u8(0).await.is_err());
    node.assert_events(&["too many requests", "timed out after 10 s"]);
}

#[tokio::test(start_paused = true)]
async fn scram_waits_for_the_metadata_and_decides_only_with_a_current_image() {
    let node = Node::without_image(SecurityProtocol::SaslPlaintext, "");
    let result =
        async |user| node.connect().scram(user, "swordfish", false).await.map(|response| response.error_code);
    assert_eq!(node.connect().plain(ALICE).await.error_code, 0);
    assert_eq!(result("alice").await, None);
    let load = async {
        node.sleep(2).await;
        node.load_image(false);
    };
    assert_eq!(tokio::join!(result("alice"), load).0, None);
    assert_eq!(result("bob").await, None);
    node.load_image(true);
    assert_eq!(result("alice").await, Some(0));
    assert_eq!(result("bob").await, Some(58));
    node.assert_events(&["PLAIN", "not loaded", "revoked", "may be outdated", "User:alice", "unknown user"]);
}

#[tokio::test(start_paused = true)]
async fn a_token_with_an_unknown_key_is_rejected_only_after_a_later_fetch() {
    let node = Node::joined("");
    let keys = &node.handlers.broker.security.sasl("PLAINTEXT").unwrap().validator().unwrap().keys;
    let login = async || {
        let mut peer = node.connect();
        assert_eq!(peer.handshake("OAUTHBEARER", 1).await, 0);
        let challenge =
            peer.authenticate("n,,\x01auth=Bearer eyJhbGciOiJSUzI1NiJ9.e30.swordfish\x01\x01").await?;
        assert_eq!((challenge.error_code, &challenge.auth_bytes[..]), (0, ERROR_CHALLENGE.as_bytes()));
        Some(peer.authenticate("\x01").await?.error_code)
    };
    for (is_later, result) in [(false, None), (true, Some(58))] {
        let earlier = keys.latest_request();
        let fetch = async {
            keys.requested_after(earlier).await;
            keys.store(if is_later { keys.latest_request() } else { earlier }, KeySet::default());
        };
        assert_eq!(tokio::join!(login(), fetch).0, result);
    }
    node.assert_events(&["cannot be fetched", "signing key is not at"]);
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_node_is_refused_on_a_listener_for_clients() {
    let (node, message) = (Node::joined("quorate.node.principal=User:node-{id}"), "\0node-2\0swordfish");
    assert_eq!(node.connect().plain(message).await.error_code, 58);
    assert_eq!(Peer::connect(&node.handlers, "INTERNAL").plain(message).await.error_code, 0);
}
