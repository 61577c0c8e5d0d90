//! Principals, and the errors of both sides.

use std::{process::Stdio, sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, Connection};
use quorate_security::Principal;
use quorate_tls::{Acceptor, Authentication, HandshakeError, Validity, is_client_hello};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::fixture::{EXPIRED, Fixture, assert_fails, connect, connect_to, sockets};

const ALICE: &str = "keystore.location=alice.pem";

#[tokio::test]
async fn the_principal_is_the_mapped_subject_of_a_requested_certificate() {
    let fixture = Fixture::new();
    for (server, client, expected) in [
        ("", ALICE, None),
        ("client.auth=requested", "", None),
        ("client.auth=requested", ALICE, Some("CN=alice")),
        ("client.auth=REQUIRED principal.mapping.rules=RULE:^CN=(.*)$/$1/U", ALICE, Some("ALICE")),
    ] {
        let outcome = connect(&fixture.connector(client), &fixture.acceptor(server)).await;
        assert_eq!(outcome.server.unwrap().0, expected.map(Principal::user), "{server}");
    }
    let acceptor = fixture.acceptor("client.auth=required principal.mapping.rules=RULE:CN=bob/bob/");
    assert_fails(connect(&fixture.connector(ALICE), &acceptor).await.server, r#"matches "CN=alice""#);
    assert_eq!(fixture.peer("").unwrap().0.own_principal(), Some(Principal::user("CN=node")));
}

#[tokio::test]
async fn the_anonymous_connector_verifies_the_listener_and_presents_no_certificate() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let acceptor = fixture.peer("client.auth=requested").unwrap().0;
    assert_eq!(connect(&acceptor.anonymous_connector(), &acceptor).await.server.unwrap().0, None);
    assert!(connect(&acceptor.anonymous_connector(), &other.acceptor("")).await.client.is_err());
    fixture.write("ca.crt", other.read("ca.crt"));
    let without_own_authority = fixture.acceptor("");
    assert!(connect(&without_own_authority.anonymous_connector(), &acceptor).await.client.is_ok());
}

#[tokio::test]
async fn with_sasl_only_the_prefixed_client_auth_counts_and_gives_no_principal() {
    let fixture = Fixture::new();
    let acceptor = |pairs| Acceptor::read(&fixture.node(pairs), Authentication::Sasl).unwrap();
    assert!(!acceptor("client.auth=required").requires_certificate());
    let mutual = acceptor("listener.name.in.ssl.client.auth=required");
    assert!(mutual.requires_certificate());
    assert_eq!(connect(&fixture.connector(ALICE), &mutual).await.server.unwrap().0, None);
}

#[tokio::test]
async fn a_refused_client_finds_the_reason_at_its_first_read() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    fixture.write("alice.pem", other.read("alice.pem"));
    for (mode, client, expected) in
        [("required", "", "requires a client certificate"), ("requested", ALICE, "unknown CA")]
    {
        let outcome =
            connect(&fixture.connector(client), &fixture.acceptor(&format!("client.auth={mode}"))).await;
        assert_fails(outcome.server, expected);
        let error = outcome.client.unwrap().read_u8().await.unwrap_err();
        assert!(HandshakeError::of(&error).unwrap().to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn the_host_check_can_be_turned_off_but_not_that_of_the_authority() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let (acceptor, any_host) = (fixture.acceptor(""), "endpoint.identification.algorithm=");
    assert_fails(connect_to("other:1", &fixture.connector(""), &acceptor).await.client, r#"host "other""#);
    connect_to("other:1", &fixture.connector(any_host), &acceptor).await.client.unwrap();
    for settings in ["", any_host, "truststore.location="] {
        let outcome = connect(&other.connector(settings), &acceptor).await;
        assert!(matches!(outcome.client, Err(HandshakeError::UnknownAuthority)));
        assert_fails(outcome.server, "refused this side's certificate: unknown CA");
    }
}

#[tokio::test]
async fn protocols_and_suites_restrict_the_peers() {
    let fixture = Fixture::new();
    for (server, client) in [
        ("enabled.protocols=TLSv1.3", "enabled.protocols=TLSv1.2,TLSv1.1"),
        ("cipher.suites=TLS_AES_256_GCM_SHA384", "cipher.suites=TLS_AES_128_GCM_SHA256"),
        (
            "cipher.suites=TLS_DHE_RSA_WITH_AES_256_GCM_SHA384,TLS_AES_256_GCM_SHA384",
            "enabled.protocols=TLSv1.2",
        ),
        ("cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "enabled.protocols=TLSv1.3"),
    ] {
        let acceptor = fixture.acceptor(server);
        connect(&fixture.connector(""), &acceptor).await.client.unwrap();
        let outcome = connect(&fixture.connector(client), &acceptor).await;
        assert_fails(outcome.client, "no common TLS parameters");
        assert_fails(outcome.server, "no common TLS parameters");
    }
}

#[tokio::test]
async fn a_listener_distinguishes_probes_plaintext_and_broken_hellos() {
    let acceptor = Fixture::new().acceptor("");
    for (sent, expected) in [
        (&b""[..], "before its first byte"),
        (b"\0\0\0\x0a\0\x12\0\0\0\0\0\0\xff\xff", "a plaintext client"),
        (b"GET / HTTP/1.1\r\n\r\n", "a plaintext client"),
        (b"\x16\x03\x01\x01\0\x01", "closed the connection during"),
        (b"\x16\x03\x01\0\x05\x01\xff\xff\xff\0", "TLS protocol error"),
    ] {
        let (mut client, server) = sockets().await;
        client.write_all(sent).await.unwrap();
        client.shutdown().await.unwrap();
        assert_fails(acceptor.accept(server).await, expected);
    }
}

#[tokio::test]
async fn a_client_recognizes_a_plaintext_listener() {
    let connector = Fixture::new().connector("");
    for response in ["", "HTTP/1.1 400 Bad Request\r\n\r\n"] {
        let (client, server) = sockets().await;
        let serve = async {
            let mut server = TcpStream::from_std(server).unwrap();
            assert!(is_client_hello(&server.read_u32().await.unwrap().to_be_bytes()));
            server.write_all(response.as_bytes()).await.unwrap();
        };
        let (result, ()) = tokio::join!(connector.connect(Connection::Tcp(client), "localhost:1"), serve);
        assert!(matches!(result, Err(HandshakeError::PlaintextServer)), "{result:?}");
    }
}

/// Returns the listener's result, and the output of a strictly verifying `openssl s_client` as alice.
async fn s_client(fixture: &Fixture, options: &str) -> (Result<Option<Principal>, HandshakeError>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = fixture.shell(&format!(
        "exec openssl s_client -connect {} -ign_eof -CAfile ca.crt -cert alice.pem -x509_strict -verify_return_error \
         -verify_ip 127.0.0.1 {options} 2>&1",
        listener.local_addr().unwrap()
    ));
    let client = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let (socket, _) =
        Clock::system().timeout(Duration::from_secs(60), listener.accept()).await.unwrap().unwrap();
    let serve = async {
        let mut accepted = fixture.acceptor("client.auth=required").accept(socket.into_std()?).await?;
        let principal = accepted.principal.take();
        accepted.into_connection()?.write_all(b"welcome\n").await?;
        Ok(principal)
    };
    (serve.await, String::from_utf8(client.wait_with_output().unwrap().stdout).unwrap())
}

#[tokio::test]
async fn openssl_connects_with_both_versions_gets_aes_128_and_no_session_to_resume() {
    let fixture = Fixture::new();
    for (version, suite) in
        [("-tls1_2", "ECDHE-ECDSA-AES128-GCM-SHA256"), ("-tls1_3", "TLS_AES_128_GCM_SHA256")]
    {
        let (principal, output) = s_client(&fixture, &format!("{version} -sess_out session")).await;
        assert_eq!(principal.unwrap(), Some(Principal::user("CN=alice")));
        assert!(
            [suite, "Verification: OK", "welcome", "closed"].iter().all(|part| output.contains(part)),
            "{output}"
        );
        fixture.run("test ! -e session");
    }
}

#[tokio::test]
async fn a_client_certificate_outside_its_validity_is_refused() {
    let fixture = Fixture::new();
    let future = Validity { not_before_ms: Validity::days(1).not_after_ms, not_after_ms: i64::MAX };
    for (validity, expected) in [(EXPIRED, "has expired"), (future, "not valid yet")] {
        fixture.save("alice", &fixture.authority.issue_user("alice", validity).unwrap());
        assert_fails(s_client(&fixture, "").await.0, expected);
    }
}

#[tokio::test]
async fn a_trusted_certificate_that_is_no_ca_cannot_sign_others() {
    let fixture = Fixture::new();
    let issue = "openssl req -x509 -config /dev/null -addext subjectAltName=DNS:localhost";
    for options in ["", "-CA ca.pem", "-addext basicConstraints=CA:TRUE -addext keyUsage=digitalSignature"] {
        fixture.run(&format!(
            "{issue} -key alice.key -subj /CN=bob {options} > bob.crt; cat ca.crt bob.crt > both.crt
             {issue} -key node.key -subj /CN=admin -CA bob.crt -CAkey alice.key | cat - node.key > admin.pem"
        ));
        let admin = "keystore.location=admin.pem";
        for store in ["truststore.location=bob.crt", "truststore.location=both.crt"] {
            let mutual = fixture.acceptor(&format!("client.auth=required {store}"));
            assert_fails(connect(&fixture.connector(admin), &mutual).await.server, "may not sign");
            assert_fails(
                connect(&fixture.connector(store), &fixture.acceptor(admin)).await.client,
                "may not sign",
            );
        }
    }
}

#[tokio::test]
async fn a_certificate_in_the_trust_store_needs_its_host_but_no_ca_and_no_validity() {
    let fixture = Fixture::new();
    let acceptor = fixture.acceptor("client.auth=required truststore.location=alice.crt");
    let connector = fixture.connector(&format!("{ALICE} truststore.location=node.crt"));
    assert_eq!(connect(&connector, &acceptor).await.server.unwrap().0, Some(Principal::user("CN=alice")));
    assert_fails(connect_to("other:1", &connector, &acceptor).await.client, r#"host "other""#);
    let future = Validity { not_before_ms: Validity::days(1).not_after_ms, not_after_ms: i64::MAX };
    fixture.save("alice", &fixture.authority.issue_user("alice", future).unwrap());
    fixture.run("cat alice.crt >> ca.crt");
    assert_eq!(s_client(&fixture, "").await.0.unwrap(), Some(Principal::user("CN=alice")));
}

/// Presents a certificate, and signs with another key.
#[tokio::test]
async fn a_certificate_without_its_key_is_refused() {
    let fixture = Fixture::new();
    #[expect(deprecated, reason = "ring lacks only post-quantum key exchange")]
    let provider = Arc::new(ring::default_provider());
    let key =
        provider.key_provider.load_private_key(PrivateKeyDer::from_pem_file(fixture.path("ca.key")).unwrap());
    let read = |name| CertificateDer::from_pem_file(fixture.path(name)).unwrap();
    let stolen = Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![read("node.crt")], key.unwrap())));
    for version in rustls::ALL_VERSIONS {
        let mut roots = RootCertStore::empty();
        roots.add(read("ca.crt")).unwrap();
        let config = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
        let config = config.unwrap().with_root_certificates(roots).with_client_cert_resolver(stolen.clone());
        let (acceptor, (client, server)) = (fixture.acceptor("client.auth=required"), sockets().await);
        let client = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), client);
        assert_fails(tokio::join!(client, acceptor.accept(server)).1, "not signed with its key");

        let config = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
        let config = config.unwrap().with_no_client_auth().with_cert_resolver(stolen.clone());
        let (connector, (client, server)) = (fixture.connector(""), sockets().await);
        let server = TlsAcceptor::from(Arc::new(config)).accept(TcpStream::from_std(server).unwrap());
        let client = connector.connect(Connection::Tcp(client), "localhost:1");
        assert_fails(tokio::join!(client, server).0, "not signed with its key");
    }
}
