//! Listeners and clients have Kafka's verdict on each certificate of the table, and name the cause of a refusal.

use std::{net::TcpListener, thread};

use quorate_consensus::runtime::Connection;
use quorate_core::security::Properties;
use quorate_tests::verdicts::{Case, VERSIONS, Verdicts};
use quorate_tls::{Acceptor, Authentication, HandshakeError};
use tokio::{io::AsyncWriteExt as _, net::TcpStream, runtime::Builder};

fn properties(verdicts: &Verdicts, own: &Case) -> Properties {
    Properties::from_iter([
        ("ssl.keystore.location", own.key_store.to_str().expect("UTF-8")),
        ("ssl.truststore.location", verdicts.trust_store.to_str().expect("UTF-8")),
        ("ssl.client.auth", "required"),
    ])
}

/// Runs `peer` on another thread, and `own` on this one.
fn handshake(
    peer: impl FnOnce() + Send,
    own: impl Future<Output = Result<(), HandshakeError>>,
) -> Result<(), String> {
    thread::scope(|scope| {
        scope.spawn(peer);
        Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime")
            .block_on(own)
            .map_err(|error| error.to_string())
    })
}

#[test]
fn each_certificate_gets_the_verdict_of_kafka_as_a_client_as_a_server_and_in_a_key_store() {
    let verdicts = Verdicts::generate();
    let ordinary = properties(&verdicts, &verdicts.cases[0]);
    let (acceptor, connector) =
        Acceptor::read_with_connector(&ordinary, Authentication::Certificate, None).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut differences = Vec::new();
    for case in &verdicts.cases {
        let mut compare =
            |role: &str, found: Result<(), String>, refusal: Option<&str>| match (&found, refusal) {
                (Ok(()), None) => {}
                (Err(error), Some(cause)) if error.contains(cause) => {}
                _ => differences.push(format!("{}\n  as a {role}: {found:?}", case.line)),
            };
        for version in VERSIONS.into_iter().filter(|version| case.covers(*version)) {
            let accept = async {
                let (socket, _) = listener.accept()?;
                socket.set_nonblocking(true)?;
                let mut connection = acceptor.accept(socket).await?.into_connection()?;
                Ok(connection.write_all(&[0; 4]).await?)
            };
            compare("client", handshake(|| _ = case.logs_in(&address, version), accept), case.client_refusal);
        }
        let connect = async {
            let socket = Connection::Tcp(TcpStream::connect(&address).await?);
            connector.connect(socket, &format!("{}:1", case.host)).await.map(drop)
        };
        compare("server", handshake(|| case.serve(&listener), connect), case.server_refusal);

        // A listener for nodes runs a handshake with itself, in which the host does not count.
        let refusal = case.client_refusal.or(case.server_refusal.filter(|cause| *cause != "host"));
        let node =
            Acceptor::read_with_connector(&properties(&verdicts, case), Authentication::Certificate, None);
        compare(
            "node",
            node.map(drop).map_err(|error| error.to_string()),
            refusal.map(|_| "ssl.keystore.location"),
        );
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
