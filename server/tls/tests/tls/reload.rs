//! Stores change while a listener runs.

use std::time::Duration;

use quorate_consensus::runtime::{Clock, Connection};
use quorate_tls::{Acceptor, Authentication, Authority, Validity};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::fixture::{Fixture, HOSTS, assert_fails, connect, sockets};

#[tokio::test]
async fn a_renewed_certificate_serves_new_connections_and_old_ones_stay() {
    let fixture = Fixture::new();
    let (acceptor, connector) = fixture.peer("").unwrap();
    let old = connect(&connector, &acceptor).await;
    let validity = Validity { not_before_ms: 0, not_after_ms: 7_000_000_000_000 };
    fixture.renew("node", &HOSTS, validity);
    assert_eq!((acceptor.reload(), acceptor.reload()), (Ok(true), Ok(false)));
    assert_eq!(connector.expiry().key_store_ms, Some(validity.not_after_ms));
    let (client, server) = sockets().await;
    let described = connector.connect_and_describe(Connection::Tcp(client), "127.0.0.1:1");
    assert_eq!(tokio::join!(described, acceptor.accept(server)).0.unwrap().1.validity, validity);
    old.client.unwrap().write_u8(7).await.unwrap();
    assert_eq!(old.server.unwrap().1.read_u8().await.unwrap(), 7);
}

#[tokio::test]
async fn an_unusable_store_is_reported_until_it_is_mended_and_the_old_one_serves() {
    let fixture = Fixture::new();
    let (acceptor, intact) = (fixture.acceptor(""), fixture.read("node.pem"));
    fixture.write("node.pem", &intact[..400]);
    assert!(acceptor.reload().is_err() && acceptor.reload().is_err());
    connect(&fixture.connector(""), &acceptor).await.client.unwrap();
    fixture.write("node.pem", intact);
    assert_eq!(acceptor.reload(), Ok(false));
    assert_fails(acceptor.reload_from(&fixture.node("client.auth=required")), "needs a restart");
}

#[test]
fn a_trust_store_is_never_replaced_by_the_cas_of_the_system_by_accident() {
    let fixture = Fixture::new();
    let acceptor = fixture.acceptor("client.auth=required");
    let without = "client.auth=required keystore.type=PEM keystore.location=node.pem";
    assert_fails(acceptor.reload_from(&fixture.properties(without)), "its removal needs a restart");
    let with_password = fixture.properties(&format!("{without} truststore.password=swordfish"));
    assert_fails(Acceptor::read(&with_password, Authentication::Certificate), "is missing, and");
}

#[test]
fn subject_and_hosts_stay_unless_a_change_is_allowed() {
    for (name, hosts, key) in
        [("other", &HOSTS[..], "allow.dn.changes"), ("node", &HOSTS[..1], "allow.san.changes")]
    {
        let fixture = Fixture::new();
        let acceptor = fixture.acceptor("");
        fixture.renew(name, hosts, Validity::days(1));
        assert_fails(acceptor.reload(), key);
        assert_eq!(acceptor.reload_from(&fixture.node(&format!("{key}=true"))), Ok(true));
    }
}

#[tokio::test]
async fn the_authority_of_nodes_is_replaced_in_three_steps_and_then_refused() {
    let (fixture, next) = (Fixture::new(), Fixture::new());
    let (acceptor, old_store) = (fixture.peer("").unwrap().0, fixture.read("node.pem"));
    fixture.write("ca.crt", fixture.read("ca.crt") + &next.read("ca.crt"));
    fixture.write("node.pem", next.read("node.pem"));
    assert_fails(acceptor.reload(), "first add a new CA");
    let alice = fixture.connector("keystore.location=alice.pem");
    for (file, content) in
        [("node.pem", old_store), ("node.pem", next.read("node.pem")), ("ca.crt", next.read("ca.crt"))]
    {
        connect(&alice, &acceptor).await.server.unwrap();
        fixture.write(file, content);
        assert_eq!(acceptor.reload(), Ok(true));
    }
    assert_fails(connect(&alice, &acceptor).await.server, "unknown CA");
}

#[tokio::test]
async fn an_expired_certificate_can_be_renewed_and_an_expired_authority_leaves_the_expiry() {
    let (fixture, clock) = (Fixture::new(), Clock::system());
    let brief = Validity { not_before_ms: 0, not_after_ms: clock.wall_ms() + 5000 };
    fixture.renew("node", &HOSTS, brief);
    fixture.write(
        "both",
        fixture.read("ca.crt") + &Authority::generate("brief", brief).unwrap().pem().certificate,
    );
    let ((acceptor, _), connector) =
        (fixture.peer("").unwrap(), fixture.connector("truststore.location=both"));
    assert_eq!(connector.expiry().trust_store_ms, acceptor.expiry().key_store_ms);
    clock.sleep(Duration::from_secs(6)).await;
    assert_fails(connect(&connector, &acceptor).await.client, "has expired");
    fixture.renew("node", &HOSTS, Validity::days(1));
    assert_eq!((acceptor.reload(), connector.reload()), (Ok(true), Ok(false)));
    assert_eq!(connector.expiry().trust_store_ms, acceptor.expiry().trust_store_ms);
}
