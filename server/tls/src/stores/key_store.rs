//! The local keys and their certificates.

use std::{fmt::Display, sync::Arc};

use p12_keystore::error::Error as Pkcs12Error;
use quorate_metadata::configs::keys::{SSL_KEY_PASSWORD, SSL_KEYSTORE_PASSWORD};
use quorate_security::{InvalidProperty, Properties};
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    pki_types::PrivateKeyDer,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use zeroize::Zeroizing;

use super::{
    Chain, jks, pkcs12,
    source::{Content, KeySources, Origin, certificates, non_empty},
};
use crate::{
    certificate::{Certificate, Side},
    pem::Section,
    signatures,
};

const NO_KEY: &str = "no private key; a key store needs a key and its certificate";

#[derive(Debug)]
pub(crate) struct KeyStore {
    /// The entry that checks and messages refer to. One that a server can present comes first.
    pub(crate) first: Entry,
    others: Vec<Entry>,
    origin: Origin,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) certificate: Certificate,
    /// The rest of the chain.
    issuers: Vec<Certificate>,
}

impl KeyStore {
    pub(crate) fn parse(
        sources: &KeySources,
        properties: &Properties,
        now_ms: i64,
    ) -> Result<Self, InvalidProperty> {
        let parsed =
            decode(sources, properties)?.into_iter().map(|(key, chain)| Entry::new(key, chain, sources));
        let (mut entries, mut fault) = (Vec::new(), None);
        // An unusable key, such as one for DSA, matters only if there is no other.
        for entry in parsed {
            entries.extend(entry.map_err(|error| fault = Some(error)).ok());
        }
        entries.sort_by_key(|Entry { certificate, .. }| {
            (!certificate.validity.contains(now_ms), certificate.missing_usage(Side::Server).is_some())
        });
        let mut entries = entries.into_iter();
        let first = entries.next().ok_or_else(|| fault.unwrap_or_else(|| sources.key.invalid(NO_KEY)))?;
        Ok(Self { first, others: entries.collect(), origin: sources.chain.origin.clone() })
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> + Clone {
        [&self.first].into_iter().chain(&self.others)
    }

    /// The earliest expiry in the chains. A store may have an expired key or cross-signature that no peer needs.
    pub(crate) fn expiry_ms(&self, now_ms: i64) -> i64 {
        let expiries = self.entries().flat_map(Entry::chain).map(|link| link.validity.not_after_ms);
        expiries.filter(|ms| *ms >= now_ms).fold(self.first.certificate.validity.not_after_ms, i64::min)
    }

    /// Returns an error that begins with the file and "the certificate NAME".
    pub(crate) fn invalid(&self, fault: impl Display) -> InvalidProperty {
        self.origin.invalid(about(&self.first.certificate, fault))
    }
}

impl ResolvesServerCert for KeyStore {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let usable = self.entries().find(|entry| entry.can_sign(hello.signature_schemes()));
        Some(usable.unwrap_or(&self.first).key.clone())
    }
}

impl ResolvesClientCert for KeyStore {
    /// Prefers a certificate from one of the server's CAs. With another one, the server's alert names the fault.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let rank = |entry: &&Entry| {
            let is_known = entry.chain().any(|link| authorities.contains(&link.issuer_der.as_slice()));
            (!entry.can_sign(schemes), !is_known, entry.certificate.missing_usage(Side::Client).is_some())
        };
        self.entries().min_by_key(rank).map(|entry| entry.key.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Entry {
    fn new(key: PrivateKeyDer<'static>, chain: Chain, sources: &KeySources) -> Result<Self, InvalidProperty> {
        let (key, file) = (Zeroizing::new(key), &sources.chain);
        let parsed: Result<Vec<_>, _> = chain.iter().map(|der| Certificate::from_der(der)).collect();
        let mut parsed = parsed.map_err(|error| file.invalid(error))?.into_iter();
        let certificate =
            parsed.next().ok_or_else(|| file.invalid("no certificate; append that of the key"))?;
        let key = signatures::signing_key(&key).map_err(|fault| sources.key.invalid(fault))?;
        if !signatures::is_pair(&*key, &certificate.public_key) {
            let fault = "does not match the key; put the key's own certificate first";
            return Err(file.invalid(about(&certificate, fault)));
        }
        Ok(Self { key: Arc::new(CertifiedKey::new(chain, key)), certificate, issuers: parsed.collect() })
    }

    fn chain(&self) -> impl Iterator<Item = &Certificate> {
        [&self.certificate].into_iter().chain(&self.issuers)
    }

    fn can_sign(&self, schemes: &[SignatureScheme]) -> bool {
        self.key.key.choose_scheme(schemes).is_some()
    }
}

fn about(certificate: &Certificate, fault: impl Display) -> String {
    format!("the certificate {:?} {fault}", certificate.subject)
}

fn decode(
    sources: &KeySources,
    properties: &Properties,
) -> Result<Vec<(PrivateKeyDer<'static>, Chain)>, InvalidProperty> {
    let KeySources { key, chain } = sources;
    let password_key = SSL_KEYSTORE_PASSWORD.name;
    let (password, key_password) =
        (non_empty(properties, password_key), non_empty(properties, SSL_KEY_PASSWORD.name));
    let keys = match (key.content(properties, password_key)?, chain.content(properties, password_key)?) {
        (Content::Pem(sections), Content::Pem(chain)) => decode_key(&sections, key_password)
            .map(|key| vec![(key, certificates(&chain))])
            .map_err(str::to_owned),
        (Content::Pkcs12(store), _) if key == chain => {
            pkcs12::keys(store, password, key_password).map_err(|error| pkcs12::explain(&error, password_key))
        }
        (Content::Jks(store), _) if key == chain => {
            jks::keys(store, password, key_password).map_err(|error| error.explain(password_key))
        }
        _ => Err("key and certificate must be PEM; for PKCS12 or JKS set ssl.keystore.location".to_owned()),
    };
    keys.map_err(|reason| key.invalid(reason))
}

fn decode_key(
    sections: &[Section<'_>],
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, &'static str> {
    let mut keys = sections.iter().filter(|section| section.label.ends_with("PRIVATE KEY"));
    let Section { label, der } = keys.next().ok_or(NO_KEY)?;
    match *label {
        _ if keys.next().is_some() => Err("several private keys in PEM; keep only one"),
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
