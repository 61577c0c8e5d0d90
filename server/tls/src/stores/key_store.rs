//! The local key and its certificates, with the checks that peers would make.

use std::{fmt::Display, sync::Arc};

use p12_keystore::error::Error as Pkcs12Error;
use quorate_security::{InvalidProperty, Properties};
use rustls::{
    Error,
    crypto::ring::sign::any_supported_type,
    pki_types::PrivateKeyDer,
    sign::{CertifiedKey, SingleCertAndKey},
};
use x509_parser::time::ASN1Time;
use zeroize::Zeroizing;

use super::{
    pkcs12::{self, Chain},
    source::{Content, KeySources, Origin, certificates, non_empty},
};
use crate::{certificate::Certificate, pem::Section};

const STORE_PASSWORD: &str = "ssl.keystore.password";
const KEY_PASSWORD: &str = "ssl.key.password";

pub(crate) struct KeyStore {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) certificate: Certificate,
    /// The earliest expiry in the chain.
    pub(crate) expiry_ms: i64,
    origin: Origin,
}

impl KeyStore {
    pub(crate) fn parse(
        sources: &KeySources,
        properties: &Properties,
        now_ms: i64,
    ) -> Result<Self, InvalidProperty> {
        let (key, chain) = decode(sources, properties)?;
        let (key, origin) = (Zeroizing::new(key), sources.chain.origin.clone());
        let parsed: Result<Vec<_>, _> = chain.iter().map(|der| Certificate::from_der(der)).collect();
        let parsed = parsed.map_err(|error| origin.invalid(error))?;
        let certificate =
            parsed.first().ok_or_else(|| origin.invalid("no certificate; append that of the key"))?;
        // A chain may end with an expired cross-signature that no peer needs.
        let expiries = parsed.iter().map(|link| link.validity.not_after_ms).filter(|ms| *ms >= now_ms);
        let key = any_supported_type(&key).map_err(|_| {
            sources
                .key
                .invalid("unsupported key; use RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519")
        })?;
        let store = Self {
            key: Arc::new(CertifiedKey::new(chain, key)),
            certificate: certificate.clone(),
            expiry_ms: expiries.fold(certificate.validity.not_after_ms, i64::min),
            origin,
        };
        match store.fault(now_ms) {
            Some(fault) => Err(store.invalid(fault)),
            None => Ok(store),
        }
    }

    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.key.clone().into())
    }

    /// Returns an error that begins with the file and "the certificate NAME".
    pub(crate) fn invalid(&self, fault: impl Display) -> InvalidProperty {
        self.origin.invalid(format!("the certificate {:?} {fault}", self.certificate.subject))
    }

    fn fault(&self, now_ms: i64) -> Option<String> {
        let Certificate { version, is_authority, validity, .. } = self.certificate;
        Some(match self.key.keys_match() {
            _ if version < 3 => format!(
                "is X.509 v{version}; issue it as v3, with extensions: openssl x509 -req -extfile FILE"
            ),
            Err(Error::InconsistentKeys(_)) => {
                "does not match the key; put the key's own certificate first".to_owned()
            }
            Err(error) => format!("is not acceptable ({error}); issue it again"),
            _ if is_authority => "is that of a CA; issue one with basicConstraints=CA:FALSE".to_owned(),
            _ if validity.not_after_ms < now_ms => {
                format!("expired on {}; renew it", date(validity.not_after_ms))
            }
            _ if validity.not_before_ms > now_ms => {
                format!("is not valid before {}; check the clock", date(validity.not_before_ms))
            }
            Ok(()) => return None,
        })
    }
}

fn date(ms: i64) -> String {
    ASN1Time::from_timestamp(ms / 1000).map_or_else(|_| format!("{ms} ms"), |time| time.to_string())
}

fn decode(
    sources: &KeySources,
    properties: &Properties,
) -> Result<(PrivateKeyDer<'static>, Chain), InvalidProperty> {
    let KeySources { key, chain } = sources;
    match (key.content(properties, STORE_PASSWORD)?, chain.content(properties, STORE_PASSWORD)?) {
        (Content::Pem(sections), Content::Pem(chain)) => {
            let decoded = decode_key(&sections, non_empty(properties, KEY_PASSWORD));
            Ok((decoded.map_err(|reason| key.invalid(reason))?, certificates(&chain)))
        }
        (Content::Pkcs12(store), _) if key == chain => {
            let keys = pkcs12::keys(store, non_empty(properties, STORE_PASSWORD));
            let keys = keys.map_err(|error| key.invalid(pkcs12::explain(&error, STORE_PASSWORD)))?;
            only_key(keys).map_err(|reason| key.invalid(reason))
        }
        _ => Err(key.invalid("key and certificate must be PEM; for PKCS12 set ssl.keystore.location")),
    }
}

fn decode_key(
    sections: &[Section<'_>],
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, &'static str> {
    let Section { label, der } =
        only_key(sections.iter().filter(|section| section.label.ends_with("PRIVATE KEY")))?;
    match *label {
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.to_vec().into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.to_vec().into())),
        "ENCRYPTED PRIVATE KEY" => pkcs12::decrypt_key(der, password.unwrap_or_default()).map_err(|error| match error {
            Pkcs12Error::UnsupportedEncryptionScheme | Pkcs12Error::InvalidParameters => {
                "the key's encryption is not supported; convert it: openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW"
            }
            _ => "the key is encrypted, and ssl.key.password is missing or wrong",
        }),
        _ => Ok(PrivateKeyDer::Pkcs8(der.to_vec().into())),
    }
}

fn only_key<T>(keys: impl IntoIterator<Item = T>) -> Result<T, &'static str> {
    let mut keys = keys.into_iter();
    match (keys.next(), keys.next()) {
        (Some(key), None) => Ok(key),
        (None, _) => Err("no private key; a key store needs a key and its certificate"),
        _ => Err("several private keys; keep only one"),
    }
}
