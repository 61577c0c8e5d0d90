//! TLS to etcd. The files are read for every connection, so that renewed certificates need no restart.

use std::{
    io,
    path::Path,
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Connection, Disk, Open, Runtime};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, Error, InconsistentKeys, RootCertStore,
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
        sign::{CertifiedKey, SingleCertAndKey},
    },
};

use crate::config::Tls;

/// The largest PEM file that is read.
const PEM_BYTES_MAX: u64 = 1 << 20;

/// The client's side of TLS.
pub(super) struct TlsClient {
    files: Tls,
    /// Serves while the files are invalid, as between the replacement of a certificate and of its key.
    last_valid: Mutex<ClientConfig>,
}

impl TlsClient {
    /// Fails if a file is unreadable or invalid.
    pub(super) fn new(files: Tls, disk: &dyn Disk) -> Result<Self, String> {
        Ok(Self { last_valid: Mutex::new(load(&files, disk)?), files })
    }

    /// Returns the configuration in the files.
    pub(super) async fn reload(&self, runtime: &Runtime) -> ClientConfig {
        let (files, disk) = (self.files.clone(), runtime.disk.clone());
        match runtime.tasks.run_blocking(move || load(&files, &*disk)).await {
            Some(Ok(config)) => *self.last_valid.lock() = config,
            Some(Err(error)) => {
                tracing::warn!("{error}; using the certificates for etcd that were read before")
            }
            None => {}
        }
        self.last_valid.lock().clone()
    }

    /// Performs the handshake with the etcd at `host:port`.
    pub(super) async fn handshake(
        &self,
        config: ClientConfig,
        address: &str,
        connection: Connection,
    ) -> io::Result<TlsStream<Connection>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = self.files.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name.to_owned())
            .map_err(|error| io::Error::other(format!("'{name}': {error}")))?;
        TlsConnector::from(Arc::new(config)).connect(name, connection).await
    }
}

fn load(files: &Tls, disk: &dyn Disk) -> Result<ClientConfig, String> {
    #[expect(deprecated, reason = "ring lacks only post-quantum key exchange")]
    let provider = Arc::new(ring::default_provider());
    let roots = match &files.ca_file {
        Some(file) => Arc::new(roots(certificates(disk, file)?)),
        None => system_roots(),
    };
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?.with_root_certificates(roots);
    let (Some(cert), Some(key)) = (&files.cert_file, &files.key_file) else {
        return Ok(builder.with_no_client_auth());
    };
    let identity = SingleCertAndKey::from(identity(disk, cert, key, &provider)?);
    Ok(builder.with_client_cert_resolver(Arc::new(identity)))
}

/// Reads the client's certificate and key. Only etcd validates the certificate: it accepts X.509 v1, which `openssl x509
/// -req` writes without extensions, and which rustls cannot parse.
fn identity(
    disk: &dyn Disk,
    cert: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, String> {
    let chain = certificates(disk, cert)?;
    let invalid = |error: &dyn std::error::Error| {
        format!(
            "{} contains no usable private key ({error}): it must be PEM without a passphrase",
            key.display()
        )
    };
    let private = PrivateKeyDer::from_pem_slice(&read(disk, key)?).map_err(|error| invalid(&error))?;
    let private = provider.key_provider.load_private_key(private).map_err(|error| invalid(&error))?;
    let identity = CertifiedKey::new(chain, private);
    match identity.keys_match() {
        Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(format!("{} is not the key of the certificate {}", key.display(), cert.display()))
        }
        Ok(()) | Err(_) => Ok(identity),
    }
}

fn roots(certificates: Vec<CertificateDer<'static>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    roots
}

/// Read once, because there are hundreds.
fn system_roots() -> Arc<RootCertStore> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    ROOTS.get_or_init(|| Arc::new(roots(rustls_native_certs::load_native_certs().certs))).clone()
}

fn certificates(disk: &dyn Disk, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(&read(disk, path)?).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Err(format!("{} contains no certificate in PEM", path.display())),
        Ok(found) => Ok(found),
        Err(error) => Err(format!("{} is not valid PEM: {error}", path.display())),
    }
}

fn read(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, String> {
    let failed = |error: io::Error| format!("cannot read {}: {error}", path.display());
    let file = disk.open(path, Open::Read).map_err(failed)?;
    let len = file.len().map_err(failed)?.min(PEM_BYTES_MAX);
    let mut contents = vec![0; usize::try_from(len).unwrap_or(0)];
    let count = file.read_at(&mut contents, 0).map_err(failed)?;
    contents.truncate(count);
    Ok(contents)
}
