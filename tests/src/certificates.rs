//! TLS certificates for tests, created with the `openssl` command.

use std::{
    fs,
    path::{Path, PathBuf},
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
             -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.pem",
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

    /// As [`Certificates::sign`], without extensions and in X.509 version 1.
    ///
    /// # Panics
    /// If `openssl` fails or writes another version.
    #[must_use]
    pub fn sign_version_1(&self, name: &str) -> Signed {
        let (signed, directory) = (self.sign(name), self.directory.path());
        let signing = format!("-in {name}.csr -CA ca.pem -CAkey ca.key -days 2 -out {name}.pem");
        let is_version_1 =
            || openssl(directory, &format!("x509 -in {name}.pem -text")).contains("Version: 1 ");
        openssl(directory, &format!("x509 -req {signing}"));
        if !is_version_1() {
            // OpenSSL 3.2 and later.
            openssl(directory, &format!("req -x509v1 -config /dev/null {signing}"));
        }
        assert!(is_version_1(), "openssl has written another version");
        signed
    }
}

fn openssl(directory: &Path, arguments: &str) -> String {
    let output =
        crate::cluster::program("openssl").args(arguments.split_whitespace()).current_dir(directory).output();
    let output = output.expect("openssl runs");
    assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
