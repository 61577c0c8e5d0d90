//! The certificates of `table.txt` with Kafka's verdicts, and peers that present them whatever their faults.

mod generate;

use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    time::Duration,
};

use openssl::{
    error::ErrorStack,
    ssl::{Ssl, SslContext, SslFiletype, SslMethod, SslVersion},
};
use tempfile::TempDir;

use self::generate::Generator;

pub const VERSIONS: [SslVersion; 2] = [SslVersion::TLS1_2, SslVersion::TLS1_3];

const TIMEOUT: Duration = Duration::from_secs(60);
const API_VERSIONS_REQUEST: &[u8] = b"\0\0\0\x0a\0\x12\0\0\0\0\0\0\xff\xff";

pub struct Verdicts {
    pub cases: Vec<Case>,
    /// The trusted certificates of all cases, as PEM.
    pub trust_store: PathBuf,
    _directory: TempDir,
}

pub struct Case {
    pub line: &'static str,
    /// The key and the presented certificates, as PEM.
    pub key_store: PathBuf,
    /// The host that a client of this server expects.
    pub host: &'static str,
    /// A part of the error of a server that refuses this client.
    pub client_refusal: Option<&'static str>,
    /// A part of the error of a client that refuses this server.
    pub server_refusal: Option<&'static str>,
}

impl Verdicts {
    /// Creates all certificates.
    ///
    /// # Panics
    /// If a line of the table is invalid, or `openssl` fails.
    #[must_use]
    pub fn generate() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut generator = Generator::new(directory.path());
        let lines =
            include_str!("table.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let case = |(number, line): (usize, &'static str)| {
            let (verdict, chain) = line.split_once(" |").expect(line);
            let (client_refusal, server_refusal) = match verdict.split_once(": ") {
                None if verdict == "accepted" => (None, None),
                Some(("refused", cause)) => (Some(cause), Some(cause)),
                Some(("no client", cause)) => (Some(cause), None),
                Some(("no server", cause)) => (None, Some(cause)),
                _ => panic!("unknown verdict: {line}"),
            };
            let host = chain.split(' ').find_map(|word| word.strip_prefix("host=")).unwrap_or("localhost");
            Case { line, key_store: generator.key_store(number, chain), host, client_refusal, server_refusal }
        };
        let cases = lines.enumerate().map(case).collect();
        Self { cases, trust_store: generator.trust_store(), _directory: directory }
    }
}

impl Case {
    /// Returns true if the verdict holds for this version.
    #[must_use]
    pub fn covers(&self, version: SslVersion) -> bool {
        version == SslVersion::TLS1_3 || !self.line.contains(" tls13")
    }

    /// Connects as a client, and returns true if a request gets a response.
    ///
    /// # Panics
    /// If the connection is refused.
    #[must_use]
    pub fn logs_in(&self, address: &str, version: SslVersion) -> bool {
        let socket = TcpStream::connect(address).expect(address);
        socket
            .set_read_timeout(Some(TIMEOUT))
            .and_then(|()| socket.set_nodelay(true))
            .expect("socket options");
        self.session(version).expect(self.line).connect(socket).is_ok_and(|mut stream| {
            stream.write_all(API_VERSIONS_REQUEST).and_then(|()| stream.read_exact(&mut [0; 4])).is_ok()
        })
    }

    /// Serves the handshake of one client, and waits until that closes the connection.
    ///
    /// # Panics
    /// If the listener fails.
    pub fn serve(&self, listener: &TcpListener) {
        let (socket, _) = listener.accept().expect("a client");
        socket
            .set_read_timeout(Some(TIMEOUT))
            .and_then(|()| socket.set_nodelay(true))
            .expect("socket options");
        // The client has the verdict.
        if let Ok(mut stream) = self.session(SslVersion::TLS1_3).expect(self.line).accept(socket) {
            let _ = stream.read(&mut [0]);
        }
    }

    fn session(&self, version: SslVersion) -> Result<Ssl, ErrorStack> {
        let mut context = SslContext::builder(SslMethod::tls())?;
        context.set_security_level(0);
        context.set_max_proto_version(Some(version))?;
        context.set_certificate_chain_file(&self.key_store)?;
        context.set_private_key_file(&self.key_store, SslFiletype::PEM)?;
        Ssl::new(&context.build())
    }
}
