use bytes::BytesMut;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{self, SaslAuthenticateResponse},
    unbuffered::{read_frame, write_frame},
};

use super::*;

const SCRAM: &str = "sasl.mechanisms=SCRAM-SHA-256\nsasl.username=alice\nsasl.password=swordfish";

fn properties(lines: &str) -> Properties {
    lines.lines().filter_map(|line| line.split_once('=')).collect()
}

/// Logs in at a server that computes error code and text of each response from the request.
async fn failure(handshake_error: u8, respond: fn(&str) -> (i16, String)) -> String {
    let (near, mut far) = tokio::io::duplex(4096);
    let server = async {
        let mut frame = BytesMut::from(&[0, 0, 0, 0, 0, handshake_error, 0, 0, 0, 1, 0, 1, b'X'][..]);
        while let Ok(request) = read_frame(&mut far, 4096).await {
            if request[1] == 36 {
                let (code, text) = respond(&String::from_utf8_lossy(&request));
                let response = SaslAuthenticateResponse::default().with_error_code(code);
                let response =
                    response.with_error_message(Some(bodies::text(&text))).with_auth_bytes(text.into());
                frame.truncate(4);
                bodies::encode(&mut frame, &response, ApiKey::SASL_AUTHENTICATE, 1).unwrap();
            }
            write_frame(&mut far, &frame).await.unwrap();
        }
    };
    let login = Login::of_client(&properties(SCRAM)).unwrap();
    let client = async { login.authenticate(&mut Connection::Memory(near)).await };
    tokio::join!(server, client).1.unwrap_err().to_string()
}

const CONTROLLER_KEY: &str = "sasl.mechanism.controller.protocol";

#[tokio::test]
async fn a_server_without_the_credential_is_refused() {
    let accept_all = |request: &str| match request.split_once("n=alice,") {
        Some((_, nonce)) => (0, format!("{nonce}S,s=AAAA,i=4096")),
        None => (0, format!("v={}=", "A".repeat(43))),
    };
    assert!(failure(0, accept_all).await.contains("server signature"));
}

#[tokio::test]
async fn refusals_are_distinguished_and_their_text_is_printable() {
    let reject = |_: &str| (58, "no\x1b[2J\n".to_owned());
    assert_eq!(failure(0, reject).await, "login rejected: no?[2J?");
    assert!(failure(33, reject).await.ends_with("SCRAM-SHA-256, only X"));
    assert!(failure(34, reject).await.contains("does not use SASL"));
}

#[test]
fn credentials_are_read_in_both_notations_and_never_shown() {
    let jaas = "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
                required username=bob password=swordfish";
    for (lines, user) in [
        (SCRAM, Some("alice")),
        (&format!("{jaas};"), Some("bob")),
        (&format!("{jaas} tokenauth=true;"), None),
    ] {
        let login = Login::of_client(&properties(lines)).unwrap();
        assert!(login.user() == user && !format!("{login:?}").contains("swordfish"));
    }
}

#[test]
fn an_incomplete_login_is_refused_with_the_line_to_add() {
    let error = |mechanism: &str| {
        let listener = properties(&format!("{CONTROLLER_KEY}={mechanism}")).of_listener("C");
        Login::of_listener(&listener, CONTROLLER_KEY).unwrap_err().to_string()
    };
    assert!(error("").ends_with("sasl.mechanism.controller.protocol=PLAIN"));
    assert!(error("GSSAPI").contains("Kerberos"));
    assert!(error("PLAIN").starts_with("listener.name.c.plain.sasl.jaas.config: PLAIN needs"));
    assert!(error("OAUTHBEARER").contains("token.endpoint.url"));
}

#[test]
fn only_another_secret_of_the_same_account_is_a_renewal() {
    let oauth = "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://127.0.0.1/\n\
                 sasl.oauthbearer.client.id=alice\nsasl.oauthbearer.client.secret=swordfish";
    let login = |lines: &str| Login::of_client(&properties(lines)).unwrap();
    for earlier in [SCRAM, oauth] {
        let next = earlier.replace("swordfish", "next");
        assert!(login(&next).renews(&login(earlier)) && !login(earlier).renews(&login(earlier)));
        assert!(!login(&next.replace("alice", "bob")).renews(&login(earlier)));
    }
    assert!(!login(&SCRAM.replace("256", "512").replace("swordfish", "next")).renews(&login(SCRAM)));
}
