//! Finds and reads the bytes of the stores, in files or inline.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Read as _},
    path::Path,
};

use quorate_metadata::configs::keys::{
    SSL_KEYSTORE_CERTIFICATE_CHAIN, SSL_KEYSTORE_KEY, SSL_KEYSTORE_LOCATION, SSL_TRUSTSTORE_CERTIFICATES,
    SSL_TRUSTSTORE_LOCATION,
};
use quorate_security::{
    InvalidProperty, Properties,
    client_keys::{
        SSL_CA_LOCATION, SSL_CA_PEM, SSL_CERTIFICATE_LOCATION, SSL_CERTIFICATE_PEM, SSL_KEY_LOCATION,
        SSL_KEY_PEM,
    },
};
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

use crate::pem::{self, Section};

/// All public CAs together take 250 KB.
const STORE_BYTES_MAX: usize = 8 << 20;

/// The bytes of all stores. A reload compares them.
#[derive(PartialEq)]
pub(crate) struct Sources {
    pub(crate) key_store: Option<KeySources>,
    pub(crate) trust_store: Option<Source>,
}

#[derive(PartialEq)]
pub(crate) struct KeySources {
    pub(super) key: Source,
    pub(super) chain: Source,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Source {
    pub(super) origin: Origin,
    bytes: Zeroizing<Vec<u8>>,
}

/// The key and the file of a store, for errors.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Origin {
    key: String,
    path: Option<String>,
}

pub(super) enum Content<'a> {
    Pem(Vec<Section<'a>>),
    Pkcs12(&'a [u8]),
    /// Also JCEKS.
    Jks(&'a [u8]),
}

/// An empty value unsets a key, so that a listener can cancel a bare one.
pub(crate) fn non_empty<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).filter(|value| !value.is_empty())
}

impl Sources {
    /// Java's keys take precedence over librdkafka's.
    pub(crate) fn read(properties: &Properties) -> Result<Self, InvalidProperty> {
        let is_set = |key| non_empty(properties, key).is_some();
        for (file, inline) in [
            (SSL_KEYSTORE_LOCATION.name, SSL_KEYSTORE_KEY.name),
            (SSL_KEYSTORE_LOCATION.name, SSL_KEYSTORE_CERTIFICATE_CHAIN.name),
            (SSL_TRUSTSTORE_LOCATION.name, SSL_TRUSTSTORE_CERTIFICATES.name),
        ] {
            if is_set(file) && is_set(inline) {
                return Err(properties.invalid(file, format!("{inline} is set too; remove one of them")));
            }
        }
        let first = |keys: &[&str]| keys.iter().find_map(|key| Source::read(properties, key)).transpose();
        let (key, chain) = match first(&[SSL_KEYSTORE_LOCATION.name])? {
            Some(store) => (Some(store.clone()), Some(store)),
            None => (
                first(&[SSL_KEYSTORE_KEY.name, SSL_KEY_LOCATION, SSL_KEY_PEM])?,
                first(&[SSL_KEYSTORE_CERTIFICATE_CHAIN.name, SSL_CERTIFICATE_LOCATION, SSL_CERTIFICATE_PEM])?,
            ),
        };
        let key_store = match (key, chain) {
            (Some(key), Some(chain)) => Some(KeySources { key, chain }),
            (Some(key), None) => {
                return Err(key.invalid(format!(
                    "its certificate is missing; set {}",
                    SSL_KEYSTORE_CERTIFICATE_CHAIN.name
                )));
            }
            (None, Some(chain)) => {
                return Err(chain.invalid(format!("its key is missing; set {}", SSL_KEYSTORE_KEY.name)));
            }
            (None, None) => None,
        };
        let trust_store = first(&[
            SSL_TRUSTSTORE_LOCATION.name,
            SSL_TRUSTSTORE_CERTIFICATES.name,
            SSL_CA_LOCATION,
            SSL_CA_PEM,
        ])?;
        Ok(Self { key_store, trust_store })
    }
}

impl Source {
    fn read(properties: &Properties, key: &str) -> Option<Result<Self, InvalidProperty>> {
        // `probe` is librdkafka's name for the system's CAs.
        let value = non_empty(properties, key).filter(|value| (key, *value) != (SSL_CA_LOCATION, "probe"))?;
        let mut origin = Origin { key: properties.invalid(key, "").key, path: None };
        let mut bytes = Zeroizing::new(Vec::new());
        if !key.ends_with(".location") {
            bytes.extend_from_slice(value.as_bytes());
        } else if value.contains(pem::BEGIN) {
            return Some(Err(origin.invalid("expected the path of a file, not its content")));
        } else {
            origin.path = Some(value.to_owned());
            let is_directory = key == SSL_CA_LOCATION && Path::new(value).is_dir();
            let append = if is_directory { append_directory } else { append_file };
            if let Err(error) = append(Path::new(value), &mut bytes) {
                return Some(Err(origin.invalid(format!("cannot read the file: {error}"))));
            }
        }
        Some(Ok(Self { origin, bytes }))
    }

    /// Recognizes the format. `password_key` must be unset for PEM, which such a password would not protect.
    pub(super) fn content(
        &self,
        properties: &Properties,
        password_key: &str,
    ) -> Result<Content<'_>, InvalidProperty> {
        match self.bytes.as_slice() {
            bytes @ ([0xFE, 0xED, 0xFE, 0xED, ..] | [0xCE, 0xCE, 0xCE, 0xCE, ..]) => Ok(Content::Jks(bytes)),
            // A sequence with a length in the long form, which no UTF-8 text begins with.
            bytes @ [0x30, 0x80..=0x84, ..] => Ok(Content::Pkcs12(bytes)),
            bytes => {
                let mut sections = Vec::new();
                // Comments between the sections may have any encoding.
                for chunk in bytes.utf8_chunks() {
                    sections.extend(pem::sections(chunk.valid()).map_err(|error| self.invalid(error))?);
                }
                if sections.is_empty() {
                    return Err(self.invalid("the content is empty, or neither PEM nor PKCS12 nor JKS"));
                }
                if non_empty(properties, password_key).is_some() {
                    let reason =
                        "a PEM store has no password; remove it (an encrypted key takes ssl.key.password)";
                    return Err(properties.invalid(password_key, reason));
                }
                Ok(Content::Pem(sections))
            }
        }
    }

    pub(super) fn invalid(&self, reason: impl Display) -> InvalidProperty {
        self.origin.invalid(reason)
    }
}

impl Origin {
    pub(super) fn invalid(&self, reason: impl Display) -> InvalidProperty {
        let file = self.path.as_ref().map(|path| format!("{path:?}: ")).unwrap_or_default();
        InvalidProperty { key: self.key.clone(), reason: format!("{file}{reason}") }
    }
}

pub(super) fn certificates(sections: &[Section<'_>]) -> Vec<CertificateDer<'static>> {
    let found = sections.iter().filter(|section| section.label == pem::CERTIFICATE);
    found.map(|section| section.der.to_vec().into()).collect()
}

fn append_file(path: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    File::open(path)?.take(STORE_BYTES_MAX as u64 + 1).read_to_end(bytes)?;
    if bytes.len() > STORE_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(()) }
}

fn append_directory(directory: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_file() {
            append_file(&path, bytes)?;
        }
    }
    Ok(())
}
