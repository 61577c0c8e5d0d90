//! The CAs that may sign the certificates of peers, and the certificates of single peers.

use std::collections::BTreeMap;

use quorate_metadata::configs::keys;
use quorate_security::{InvalidProperty, Properties};
use rustls::{DistinguishedName, pki_types::CertificateDer};

use super::{
    jks, pkcs12,
    source::{Content, Source, certificates, non_empty},
};
use crate::certificate::Certificate;

#[derive(Clone, Debug, Default)]
pub(crate) struct TrustStore {
    /// Clients choose their certificate by these names.
    pub(crate) subjects: Vec<DistinguishedName>,
    /// All certificates, by their DER.
    listed: BTreeMap<Vec<u8>, Certificate>,
}

impl TrustStore {
    pub(crate) fn parse(source: &Source, properties: &Properties) -> Result<Self, InvalidProperty> {
        let password_key = keys::SSL_TRUSTSTORE_PASSWORD.name;
        let password = non_empty(properties, password_key);
        let all = match source.content(properties, password_key)? {
            Content::Pem(sections) => Ok(certificates(&sections)),
            Content::Pkcs12(store) => {
                pkcs12::trusted(store, password).map_err(|error| pkcs12::explain(&error, password_key))
            }
            Content::Jks(store) => jks::trusted(store, password).map_err(|error| error.explain(password_key)),
        };
        let mut store = Self::default();
        for der in all.map_err(|reason| source.invalid(reason))? {
            let certificate = Certificate::from_der(&der).map_err(|error| source.invalid(error))?;
            store.subjects.push(certificate.subject_der.clone().into());
            store.listed.insert(der.to_vec(), certificate);
        }
        if store.is_empty() { Err(source.invalid("no certificate; add that of the CA")) } else { Ok(store) }
    }

    /// The CAs of the operating system.
    pub(crate) fn of_system() -> Self {
        Self::default().with(&rustls_native_certs::load_native_certs().certs)
    }

    /// Adds certificates, but not their names for clients.
    pub(crate) fn with(mut self, certificates: &[CertificateDer<'static>]) -> Self {
        let parsed = |der: &CertificateDer<'_>| Some((der.to_vec(), Certificate::from_der(der).ok()?));
        self.listed.extend(certificates.iter().filter_map(parsed));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }

    pub(crate) fn contains(&self, der: &[u8]) -> bool {
        self.listed.contains_key(der)
    }

    /// The certificates with this subject. Case and repeated blanks do not matter.
    pub(crate) fn named<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a Certificate> {
        fn folded(name: &str) -> impl Iterator<Item = char> {
            name.split_whitespace().flat_map(|word| word.chars().chain([' '])).flat_map(char::to_lowercase)
        }
        self.listed.values().filter(move |one| folded(&one.subject).eq(folded(subject)))
    }

    /// The next expiry of a certificate, or else the last one: bundles of public CAs often contain expired ones.
    pub(crate) fn expiry_ms(&self, now_ms: i64) -> Option<i64> {
        let expiries = self.listed.values().map(|one| one.validity.not_after_ms);
        expiries.clone().filter(|ms| *ms >= now_ms).min().or(expiries.max())
    }
}
