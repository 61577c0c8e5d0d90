//! TLS certificates for tests, created with the `openssl` command.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

/// A certificate authority.
pub struct Certificates {
    directory: TempDir,
}

/// A certificate and its private key (PEM).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Certificates {
    /// Creates an authority.
    ///
    /// # Panics
    /// If `openssl` is missing or fails.
    #[must_use]
    pub fn authority() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        openssl(
            directory.path(),
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=authority \
             -keyout ca.key -out ca.pem",
        );
        Self { directory }
    }

    /// The path of the authority's certificate.
    #[must_use]
    pub fn authority_file(&self) -> PathBuf {
        self.directory.path().join("ca.pem")
    }

    /// Creates a certificate with the common name `name`, for a client or for a server on loopback.
    ///
    /// # Panics
    /// If `openssl` fails.
    #[must_use]
    pub fn sign(&self, name: &str) -> Signed {
        let directory = self.directory.path();
        let extensions =
            "subjectAltName=IP:127.0.0.1,DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\n";
        fs::write(directory.join("extensions"), extensions).expect("a file of extensions");
        openssl(
            directory,
            &format!(
                "req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN={name} -keyout {name}.key \
                 -out {name}.csr"
            ),
        );
        openssl(
            directory,
            &format!(
                "x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile extensions \
                 -out {name}.pem"
            ),
        );
        Signed { cert: directory.join(format!("{name}.pem")), key: directory.join(format!("{name}.key")) }
    }
}

fn openssl(directory: &Path, arguments: &str) {
    let output = Command::new("openssl").args(arguments.split_whitespace()).current_dir(directory).output();
    let output = output.expect("openssl is missing; run tests/install.sh");
    assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}
