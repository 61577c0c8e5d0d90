//! The directory of a secured cluster. Only its owner can read it.
//!
//! ```text
//! ca.pem          the certificate that clients trust
//! secrets/        the keys of both authorities, and all else from which later files are written
//! node-N/         all files of a node
//! users/NAME/     all files of a client
//! ```

use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_client::{
    config::{ClientFile, Format, create_private},
    users::{generate_password, hash_password},
};
use quorate_consensus::runtime::Rng;
use quorate_core::{
    metadata::{configs::keys, security::ScramMechanism},
    security::{Secret, client_keys},
};
use quorate_tls::{Authority, Validity};

use super::{
    node_config::{ADMIN, FIRST_USERS, KEY_STORE, NODES_CA, USERS_CA, node_name},
    topology::{MUTUAL_PORT, Topology, is_loopback},
};

/// The default lifetime of a certificate.
pub(crate) const DAYS: u32 = 365;
/// Long, because every client has to be changed for another authority.
const AUTHORITY_DAYS: u32 = 20 * 365;

pub(crate) const JAVA_FILE: &str = "client.properties";
pub(crate) const LIBRDKAFKA_FILE: &str = "librdkafka.properties";
pub(super) const USER_KEY_STORE: &str = "user.pem";

const SECRETS: &str = "secrets";
const TOPOLOGY: &str = "cluster.properties";
/// The files in [`SECRETS`], in the order of [`Directory::secrets`].
const SECRET_FILES: [&str; 6] = [NODES_CA, "ca.key", USERS_CA, "users-ca.key", "token.key", "admin.password"];

pub(crate) struct Directory {
    /// Absolute.
    path: PathBuf,
    pub(crate) topology: Topology,
    nodes_authority: Authority,
    users_authority: Authority,
    pub(crate) token_secret: Secret,
    pub(super) admin_password: Secret,
}

impl Directory {
    /// Generates the secrets of a new cluster. Writes nothing.
    pub(crate) fn generate(path: &Path, topology: Topology) -> Result<Self, String> {
        let rng = Rng::system();
        // With equal names, the authority of another cluster would be reported as a wrong signature.
        let cluster = rng.next_u64();
        let authority = |kind| {
            Authority::generate(&format!("Quorate {kind} {cluster:016x}"), Validity::days(AUTHORITY_DAYS))
                .map_err(|error| error.to_string())
        };
        Ok(Self {
            path: std::path::absolute(path).map_err(at(path))?,
            topology,
            nodes_authority: authority("nodes")?,
            users_authority: authority("users")?,
            token_secret: Secret::new(BASE64_STANDARD.encode(rng.bytes::<48>())),
            admin_password: generate_password(&rng),
        })
    }

    /// Returns `None` if [`Directory::save`] has not completed in `path`.
    pub(crate) fn load(path: &Path) -> Result<Option<Self>, String> {
        let secrets = path.join(SECRETS);
        if !secrets.join(TOPOLOGY).try_exists().map_err(at(path))? {
            return Ok(None);
        }
        let read = |name| {
            let file = secrets.join(name);
            fs::read_to_string(&file).map(Secret::new).map_err(at(&file))
        };
        let authority = |certificate: Secret, key: Secret| {
            Authority::from_pem(certificate.expose(), key.expose())
                .map_err(|error| format!("{}: {error}", secrets.display()))
        };
        let [nodes, nodes_key, users, users_key, token_secret, admin_password] = SECRET_FILES.map(read);
        let topology = Topology::parse(read(TOPOLOGY)?.expose());
        Ok(Some(Self {
            path: std::path::absolute(path).map_err(at(path))?,
            topology: topology.ok_or_else(|| format!("invalid {}", secrets.join(TOPOLOGY).display()))?,
            nodes_authority: authority(nodes?, nodes_key?)?,
            users_authority: authority(users?, users_key?)?,
            token_secret: token_secret?,
            admin_password: admin_password?,
        }))
    }

    /// Writes the secrets, the client files of the first user, and last the topology.
    pub(crate) fn save(&self) -> Result<(), String> {
        write(&self.path.join(NODES_CA), self.trusted())?;
        fs::set_permissions(&self.path, Permissions::from_mode(0o700)).map_err(at(&self.path))?;
        for (name, secret) in SECRET_FILES.into_iter().zip(self.secrets()) {
            write(&self.path.join(SECRETS).join(name), secret)?;
        }
        self.write_client(ADMIN, |format| self.admin_file(format))?;
        self.save_topology()
    }

    pub(super) fn save_topology(&self) -> Result<(), String> {
        write(&self.path.join(SECRETS).join(TOPOLOGY), &self.topology.text())
    }

    pub(super) fn node_dir(&self, id: usize) -> PathBuf {
        self.path.join(node_name(id))
    }

    pub(super) fn user_dir(&self, user: &str) -> PathBuf {
        self.path.join("users").join(user)
    }

    pub(crate) fn admin_dir(&self) -> PathBuf {
        self.user_dir(ADMIN)
    }

    /// Writes the directory of a node. `config` is the text of its `server.properties`.
    pub(crate) fn write_node(&self, id: usize, config: &str, days: u32) -> Result<(), String> {
        let dir = self.node_dir(id);
        self.write_key_store(id, days)?;
        write(&dir.join(NODES_CA), self.trusted())?;
        write(&dir.join(USERS_CA), &self.users_authority.pem().certificate)?;
        if id <= self.topology.voters {
            write(
                &dir.join(FIRST_USERS),
                &ScramMechanism::VALUES.map(|mechanism| self.first_user(mechanism)).concat(),
            )?;
        }
        write(&dir.join("server.properties"), config)
    }

    /// Writes a new key and certificate of a node.
    pub(super) fn write_key_store(&self, id: usize, days: u32) -> Result<(), String> {
        let host = self.topology.node(id)?.host.as_str();
        let mut hosts = vec![host];
        hosts.extend(
            ["localhost", "127.0.0.1"].into_iter().filter(|alias| is_loopback(host) && *alias != host),
        );
        let issued = self.nodes_authority.issue_node(&node_name(id), &hosts, Validity::days(days));
        write(
            &self.node_dir(id).join(KEY_STORE),
            issued.map_err(|error| error.to_string())?.key_store().expose(),
        )
    }

    /// Writes a new key and certificate of a user, and its client files.
    pub(super) fn write_user(&self, user: &str, days: u32) -> Result<(), String> {
        let issued =
            self.users_authority.issue_user(user, Validity::days(days)).map_err(|error| error.to_string())?;
        let key_store = self.user_dir(user).join(USER_KEY_STORE);
        write(&key_store, issued.key_store().expose())?;
        self.write_client(user, |format| {
            let mut file = self.client_file(user, format, MUTUAL_PORT, "SSL");
            if format == Format::Java {
                file.add(keys::SSL_KEYSTORE_TYPE.name, "PEM");
                file.add(keys::SSL_KEYSTORE_CERTIFICATE_CHAIN.name, &issued.certificate);
                file.add(keys::SSL_KEYSTORE_KEY.name, issued.key.expose());
            } else {
                file.add(client_keys::SSL_CERTIFICATE_LOCATION, &key_store.to_string_lossy());
                file.add(client_keys::SSL_KEY_LOCATION, &key_store.to_string_lossy());
            }
            file
        })
    }

    pub(crate) fn admin_file(&self, format: Format) -> ClientFile {
        let mut file = self.client_file(ADMIN, format, 0, "SASL_SSL");
        file.add_scram_login(ScramMechanism::Sha512, ADMIN, &self.admin_password);
        file
    }

    /// Java's file is complete in itself. That of librdkafka has paths, because its values cannot have several lines.
    fn client_file(&self, user: &str, format: Format, port: u16, protocol: &str) -> ClientFile {
        let mut file = ClientFile::new(format, &self.topology.bootstrap_servers(port), protocol);
        if format == Format::Java {
            file.add(keys::SSL_TRUSTSTORE_TYPE.name, "PEM");
            file.add(keys::SSL_TRUSTSTORE_CERTIFICATES.name, self.trusted());
        } else {
            file.add(client_keys::SSL_CA_LOCATION, &self.user_dir(user).join(NODES_CA).to_string_lossy());
        }
        file
    }

    fn write_client(&self, user: &str, file: impl Fn(Format) -> ClientFile) -> Result<(), String> {
        let dir = self.user_dir(user);
        write(&dir.join(NODES_CA), self.trusted())?;
        write(&dir.join(JAVA_FILE), &file(Format::Java).text())?;
        write(&dir.join(LIBRDKAFKA_FILE), &file(Format::Librdkafka).text())
    }

    fn first_user(&self, mechanism: ScramMechanism) -> String {
        let hash = hash_password(&Rng::system(), ADMIN, mechanism, &self.admin_password);
        let [salt, salted] = [&hash.salt, &hash.salted_password].map(|bytes| BASE64_STANDARD.encode(bytes));
        format!(
            "{mechanism}=[name={ADMIN},salt=\"{salt}\",saltedpassword=\"{salted}\",iterations={}]\n",
            hash.iterations
        )
    }

    fn trusted(&self) -> &str {
        &self.nodes_authority.pem().certificate
    }

    fn secrets(&self) -> [&str; 6] {
        let (nodes, users) = (self.nodes_authority.pem(), self.users_authority.pem());
        let (token, password) = (self.token_secret.expose(), self.admin_password.expose());
        [&nodes.certificate, nodes.key.expose(), &users.certificate, users.key.expose(), token, password]
    }
}

/// Writes a file atomically, because a running node may read it.
fn write(path: &Path, text: &str) -> Result<(), String> {
    let dir = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(at(dir))?;
    let new = dir.join(format!(".{:016x}.new", Rng::system().next_u64()));
    create_private(&new, text)?;
    fs::rename(&new, path).map_err(at(path))
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
