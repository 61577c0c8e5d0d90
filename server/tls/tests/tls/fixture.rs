//! A directory with a CA and its stores.

use std::{fmt::Debug, fs, process::Command};

use quorate_consensus::runtime::Connection;
use quorate_security::{InvalidProperty, Principal, Properties};
use quorate_tls::{Acceptor, Authentication, Authority, Connector, HandshakeError, Issued, Validity};
use tokio::net::{TcpListener, TcpStream};

pub(crate) const HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];
pub(crate) const EXPIRED: Validity = Validity { not_before_ms: 0, not_after_ms: 86_400_000 };
const NODE: &str = "keystore.location=node.pem truststore.location=ca.crt";

/// Has `.key`, `.crt` and `.pem` (both) of `ca`, `node` and `alice`.
pub(crate) struct Fixture {
    pub(crate) authority: Authority,
    directory: tempfile::TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let authority = Authority::generate("ca", Validity::days(9)).unwrap();
        let fixture = Self { authority, directory: tempfile::tempdir().unwrap() };
        fixture.save("ca", fixture.authority.pem());
        fixture.renew("node", &HOSTS, Validity::days(1));
        fixture.save("alice", &fixture.authority.issue_user("alice", Validity::days(1)).unwrap());
        fixture
    }

    pub(crate) fn renew(&self, name: &str, hosts: &[&str], validity: Validity) {
        self.save("node", &self.authority.issue_node(name, hosts, validity).unwrap());
    }

    pub(crate) fn save(&self, name: &str, issued: &Issued) {
        self.write(&format!("{name}.key"), issued.key.expose());
        self.write(&format!("{name}.crt"), &issued.certificate);
        self.write(&format!("{name}.pem"), issued.key_store().expose());
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    pub(crate) fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(self.directory.path());
        command.env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1");
        command
    }

    pub(crate) fn run(&self, script: &str) {
        let output = self.shell(script).output().unwrap();
        let lacks_program = output.status.code() == Some(127);
        assert!(
            !lacks_program,
            "this test did not run, because openssl or keytool is not installed: run `make deps`"
        );
        assert!(output.status.success(), "{script}: {output:?}");
    }

    /// Parses `key=value` pairs, separated by blanks. Keys lack `ssl.`, and locations are relative.
    pub(crate) fn properties(&self, pairs: &str) -> Properties {
        let complete = |pair: &str| {
            let (key, value) = pair.split_once('=').unwrap();
            let is_path = key.ends_with("location") && !value.is_empty();
            let key = if key.contains("ssl.") { key.to_owned() } else { format!("ssl.{key}") };
            (key, if is_path { self.path(value) } else { value.to_owned() })
        };
        pairs.split_whitespace().map(complete).collect()
    }

    /// The properties of the listener `in`.
    pub(crate) fn node(&self, pairs: &str) -> Properties {
        self.properties(&format!("{NODE} {pairs}")).of_listener("in")
    }

    pub(crate) fn acceptor(&self, pairs: &str) -> Acceptor {
        Acceptor::read(&self.node(pairs), Authentication::Certificate).unwrap()
    }

    pub(crate) fn connector(&self, pairs: &str) -> Connector {
        Connector::read(&self.properties(&format!("truststore.location=ca.crt {pairs}"))).unwrap()
    }

    /// Succeeds only after a mutual handshake with the stores.
    pub(crate) fn peer(&self, pairs: &str) -> Result<(Acceptor, Connector), InvalidProperty> {
        let properties = self.node(&format!("client.auth=required {pairs}"));
        Acceptor::read_with_connector(&properties, Authentication::Certificate, Some("localhost"))
    }
}

/// The sockets of client and server. Their send buffers are smaller than a write.
pub(crate) async fn sockets() -> (TcpStream, std::net::TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let server = listener.accept().await.unwrap().0;
    for socket in [&client, &server] {
        socket.set_nodelay(true).unwrap();
        socket2::SockRef::from(socket).set_send_buffer_size(16 << 10).unwrap();
    }
    (client, server.into_std().unwrap())
}

pub(crate) struct Outcome {
    pub(crate) client: Result<Connection, HandshakeError>,
    pub(crate) server: Result<(Option<Principal>, Connection), HandshakeError>,
}

pub(crate) async fn connect(connector: &Connector, acceptor: &Acceptor) -> Outcome {
    connect_to("localhost:1", connector, acceptor).await
}

/// `endpoint` only names the host that the client expects.
pub(crate) async fn connect_to(endpoint: &str, connector: &Connector, acceptor: &Acceptor) -> Outcome {
    let (client, server) = sockets().await;
    let (client, server) =
        tokio::join!(connector.connect(Connection::Tcp(client), endpoint), acceptor.accept(server));
    Outcome {
        client,
        server: server.map(|accepted| (accepted.principal.clone(), accepted.into_connection().unwrap())),
    }
}

#[track_caller]
pub(crate) fn assert_fails(result: Result<impl Debug, impl ToString>, expected: &str) {
    let error = result.expect_err(expected).to_string();
    assert!(error.contains(expected) && !error.contains("swordfish"), "expected {expected:?}: {error}");
}
