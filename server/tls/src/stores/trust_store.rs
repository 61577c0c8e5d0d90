//! The CAs that may sign the certificates of peers, and the certificates of single peers.

use std::{collections::BTreeMap, sync::Arc};

use quorate_security::{InvalidProperty, Properties};
use rustls::{DistinguishedName, RootCertStore, pki_types::CertificateDer};

use super::{
    pkcs12,
    source::{Content, Source, TRUST_STORE_LOCATION, certificates, non_empty},
};
use crate::certificate::Certificate;

const PASSWORD: &str = "ssl.truststore.password";

#[derive(Clone, Debug)]
pub(crate) struct TrustStore {
    /// Only CAs: rustls lets every root sign, whatever its extensions say.
    pub(crate) roots: Arc<RootCertStore>,
    /// Clients choose their certificate by these names.
    pub(crate) subjects: Vec<DistinguishedName>,
    /// All certificates, by their DER.
    listed: BTreeMap<Vec<u8>, Certificate>,
    /// The earliest expiry of a certificate.
    pub(crate) expiry_ms: i64,
}

impl TrustStore {
    /// Leaves out expired CAs, whose dates rustls does not check.
    pub(crate) fn parse(
        source: &Source,
        properties: &Properties,
        now_ms: i64,
    ) -> Result<Self, InvalidProperty> {
        let all = match source.content(properties, PASSWORD)? {
            Content::Pem(sections) => certificates(&sections),
            Content::Pkcs12(store) => pkcs12::trusted(store, non_empty(properties, PASSWORD))
                .map_err(|error| source.invalid(pkcs12::explain(&error, PASSWORD)))?,
        };
        if all.is_empty() {
            return Err(source.invalid("no certificate; add that of the CA"));
        }
        let (mut roots, mut peers, mut listed) =
            (RootCertStore::empty(), RootCertStore::empty(), BTreeMap::new());
        for der in all {
            let certificate = Certificate::from_der(&der).map_err(|error| source.invalid(error))?;
            if certificate.validity.not_after_ms >= now_ms {
                let store = if certificate.may_sign { &mut roots } else { &mut peers };
                store.add(der.clone()).map_err(|error| {
                    source.invalid(format!("{:?} cannot be used ({error}); remove it", certificate.subject))
                })?;
                listed.insert(der.to_vec(), certificate);
            }
        }
        let Some(expiry_ms) = listed.values().map(|one| one.validity.not_after_ms).min() else {
            return Err(source.invalid("every certificate has expired; add the renewed CA"));
        };
        let subjects = [roots.subjects(), peers.subjects()].concat();
        Ok(Self { roots: Arc::new(roots), subjects, listed, expiry_ms })
    }

    /// Returns a certificate that is in the store itself.
    pub(crate) fn find(&self, der: &[u8]) -> Option<&Certificate> {
        self.listed.get(der)
    }

    /// The CAs of the operating system.
    pub(crate) fn of_system(properties: &Properties) -> Result<Self, InvalidProperty> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            let reason =
                "the system has no CA certificates; set this key, or install the package ca-certificates";
            return Err(properties.invalid(TRUST_STORE_LOCATION, reason));
        }
        Ok(Self { roots: Arc::new(roots), ..Self::empty() })
    }

    pub(crate) fn empty() -> Self {
        let roots = Arc::new(RootCertStore::empty());
        Self { roots, subjects: Vec::new(), listed: BTreeMap::new(), expiry_ms: i64::MAX }
    }

    /// Adds the certificates of a chain, for verifying servers.
    pub(crate) fn with(mut self, chain: &[CertificateDer<'static>], now_ms: i64) -> Self {
        for der in chain {
            let Ok(certificate) = Certificate::from_der(der) else { continue };
            if certificate.may_sign && certificate.validity.not_after_ms >= now_ms {
                Arc::make_mut(&mut self.roots).add_parsable_certificates([der.clone()]);
            }
            self.listed.insert(der.to_vec(), certificate);
        }
        self
    }
}
