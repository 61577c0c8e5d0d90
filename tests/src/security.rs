//! The certificates, users and settings of a secured test cluster, for Quorate and for Apache Kafka.
//!
//! | listener | port | login |
//! |---|---|---|
//! | `CLIENT` | the node's port | PLAIN or SCRAM, over TLS |
//! | `CONTROLLER`, `INTERNAL` | 1 and 3 above | the certificate of a node |
//! | `MUTUAL` | 5 above | the certificate of a user |

use std::{collections::BTreeMap, fs, io::Write as _, path::PathBuf, process::Command};

use parking_lot::Mutex;
use tempfile::{NamedTempFile, TempDir};

use crate::certificates::Certificates;

/// The only super user besides the nodes.
pub const ADMIN: &str = "admin";
/// Each has a [`password`] for PLAIN and both SCRAM mechanisms, and no ACL.
pub const USERS: [&str; 5] = [ADMIN, "alice", "bob", "carol", "dave"];

pub(crate) const MUTUAL_TLS_PORT_OFFSET: u16 = 5;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const BEARER_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const BEARER_HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";

/// The password of one of the [`USERS`].
#[must_use]
pub fn password(user: &str) -> String {
    format!("secret-of-{user}")
}

/// The authentication of a client.
#[derive(Clone, Debug)]
pub enum Login {
    /// PLAIN or SCRAM.
    Password { mechanism: &'static str, user: String, password: String },
    /// A certificate with this common name, for the listener `MUTUAL`.
    Certificate(String),
    /// As `Certificate`, with a PEM file that has key and certificate.
    KeyStore(PathBuf),
    /// OAUTHBEARER with this JWT.
    Bearer(String),
    /// SCRAM-SHA-256 with a delegation token, whose HMAC is in Base64.
    DelegationToken { id: String, hmac: String },
}

impl Login {
    /// One of the [`USERS`] with PLAIN.
    #[must_use]
    pub fn plain(user: &str) -> Self {
        Self::Password { mechanism: "PLAIN", user: user.to_owned(), password: password(user) }
    }

    /// One of the [`USERS`] with SCRAM-SHA-512.
    #[must_use]
    pub fn scram(user: &str) -> Self {
        Self::Password { mechanism: "SCRAM-SHA-512", user: user.to_owned(), password: password(user) }
    }

    /// Any user with mutual TLS.
    #[must_use]
    pub fn certificate(user: &str) -> Self {
        Self::Certificate(user.to_owned())
    }
}

/// The security settings of a client, without `bootstrap.servers`.
#[derive(Clone, Debug)]
pub struct ClientFiles {
    /// For the Java client and for `--command-config`.
    pub java: PathBuf,
    /// For librdkafka and the drivers of other clients; see `tests/clients/README.md`.
    pub librdkafka: PathBuf,
}

impl ClientFiles {
    /// Makes kcat or the Go client use these settings.
    pub fn apply(&self, command: &mut Command) {
        command.env("KCAT_CONFIG", &self.librdkafka).env("CLIENT_CONFIG", &self.librdkafka);
    }
}

/// The certificate authority of a cluster, and the files of its nodes and clients.
///
/// The methods panic if a file cannot be written.
pub struct Credentials {
    /// Signing writes files with fixed names.
    authority: Mutex<Certificates>,
    directory: TempDir,
}

impl Credentials {
    /// Creates a certificate authority.
    #[must_use]
    pub fn generate() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        Self { authority: Mutex::new(Certificates::authority()), directory }
    }

    /// The path of the authority's certificate.
    #[must_use]
    pub fn authority_file(&self) -> PathBuf {
        self.authority.lock().authority_file()
    }

    /// Signs a new certificate for the common name `name`, and returns a PEM file with it and its key. An earlier file
    /// of that name is replaced atomically, so `node-1` renews the certificate of node 1.
    pub fn key_store(&self, name: &str) -> PathBuf {
        let authority = self.authority.lock();
        let signed = authority.sign(name);
        let parts = [signed.key, signed.cert].map(|file| fs::read_to_string(file).expect("a PEM file"));
        let path = self.directory.path().join(format!("{name}.pem"));
        fs::rename(self.write(&parts.concat()), &path).expect("the key store");
        path
    }

    /// Writes the settings of a client.
    #[must_use]
    pub fn client_files(&self, login: &Login) -> ClientFiles {
        let authority = self.authority_file().display().to_string();
        let (java, librdkafka) = self.login_settings(login);
        ClientFiles {
            java: self
                .write(&format!("{java}ssl.truststore.type=PEM\nssl.truststore.location={authority}\n")),
            librdkafka: self.write(&format!("{librdkafka}ssl.ca.location={authority}\n")),
        }
    }

    /// The lines for Java and for librdkafka.
    fn login_settings(&self, login: &Login) -> (String, String) {
        let sasl = |mechanism: &str, java: String, librdkafka: String| {
            let common = format!("security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\n");
            (format!("{common}sasl.jaas.config={java}\n"), format!("{common}{librdkafka}\n"))
        };
        match login {
            Login::Password { mechanism, user, password } => {
                let module = if *mechanism == "PLAIN" { PLAIN_MODULE } else { SCRAM_MODULE };
                let java = format!("{module} username={user:?} password={password:?};");
                sasl(mechanism, java, format!("sasl.username={user}\nsasl.password={password}"))
            }
            Login::DelegationToken { id, hmac } => sasl(
                "SCRAM-SHA-256",
                format!("{SCRAM_MODULE} username={id:?} password={hmac:?} tokenauth=true;"),
                format!("sasl.username={id}\nsasl.password={hmac}\nsasl.tokenauth=true"),
            ),
            Login::Bearer(token) => {
                let java = format!(
                    "{BEARER_MODULE};\nsasl.login.callback.handler.class={BEARER_HANDLER}\n\
                     sasl.oauthbearer.token.endpoint.url=file:{}",
                    self.write(token).display()
                );
                sasl("OAUTHBEARER", java, format!("sasl.oauthbearer.config={token}"))
            }
            Login::Certificate(user) => self.login_settings(&Login::KeyStore(self.key_store(user))),
            Login::KeyStore(path) => {
                let (common, path) = ("security.protocol=SSL", path.display());
                (
                    format!("{common}\nssl.keystore.type=PEM\nssl.keystore.location={path}\n"),
                    format!("{common}\nssl.key.location={path}\nssl.certificate.location={path}\n"),
                )
            }
        }
    }

    /// Secures the `server.properties` of node `id` of `count`, whose client listener has `port`. Security keys that
    /// `open` already has keep their values.
    pub(crate) fn secure(&self, open: &str, id: u32, count: u32, port: u16) -> String {
        let mutual = port + MUTUAL_TLS_PORT_OFFSET;
        let clients = format!("CLIENT://127.0.0.1:{port},MUTUAL://127.0.0.1:{mutual}");
        let text =
            self.node_settings(id, count) + &open.replace(&format!("PLAINTEXT://127.0.0.1:{port}"), &clients);
        let lines =
            text.lines().filter(|line| !line.starts_with("listener.security.protocol.map=PLAINTEXT:"));
        let keys: BTreeMap<_, _> = lines.filter_map(|line| line.split_once('=')).collect();
        keys.iter().flat_map(|(key, value)| [key, "=", value, "\n"]).collect()
    }

    fn node_settings(&self, id: u32, count: u32) -> String {
        let nodes: Vec<String> = (1..=count).map(|id| format!("User:node-{id}")).collect();
        let users = USERS.map(|user| format!("user_{user}={:?}", password(user))).join(" ");
        format!(
            "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:SSL,CONTROLLER:SSL\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n\
             ssl.client.auth=required\n\
             ssl.principal.mapping.rules=RULE:^CN=([^,]+)$/$1/,DEFAULT\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512\n\
             listener.name.client.plain.sasl.jaas.config={PLAIN_MODULE} {users};\n\
             listener.name.client.scram-sha-256.sasl.jaas.config={SCRAM_MODULE};\n\
             listener.name.client.scram-sha-512.sasl.jaas.config={SCRAM_MODULE};\n\
             delegation.token.secret.key=secret-of-the-tokens\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:{ADMIN};{}\n\
             quorate.node.principal=User:node-{{id}}\n\
             quorate.first.users.file={}\n",
            self.key_store(&format!("node-{id}")).display(),
            self.authority_file().display(),
            nodes.join(";"),
            self.write(&scram_users().join("\n")).display(),
        )
    }

    /// Writes a new file that only its owner can read.
    fn write(&self, content: &str) -> PathBuf {
        let mut file = NamedTempFile::new_in(&self.directory).expect("a file");
        file.write_all(content.as_bytes()).expect("a written file");
        file.keep().expect("a kept file").1
    }
}

/// The SCRAM credentials of all [`USERS`], in the format of `kafka-storage --add-scram`.
pub(crate) fn scram_users() -> Vec<String> {
    let both =
        |user| [256, 512].map(|bits| format!("SCRAM-SHA-{bits}=[name={user},password={}]", password(user)));
    USERS.into_iter().flat_map(both).collect()
}
