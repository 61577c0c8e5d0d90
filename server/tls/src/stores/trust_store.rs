//! The CAs that may sign the certificates of peers.

use std::sync::Arc;

use quorate_security::{InvalidProperty, Properties};
use rustls::RootCertStore;

use super::{
    pkcs12,
    source::{Content, Source, TRUST_STORE_LOCATION, certificates, non_empty},
};
use crate::certificate::Certificate;

const PASSWORD: &str = "ssl.truststore.password";

pub(crate) struct TrustStore {
    pub(crate) roots: Arc<RootCertStore>,
    /// The earliest expiry of a CA.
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
        let (mut roots, mut expiry_ms) = (RootCertStore::empty(), i64::MAX);
        for der in all {
            let Certificate { subject, validity, .. } =
                Certificate::from_der(&der).map_err(|error| source.invalid(error))?;
            if validity.not_after_ms >= now_ms {
                roots.add(der).map_err(|error| {
                    source.invalid(format!("{subject:?} cannot be a CA ({error}); remove it"))
                })?;
                expiry_ms = expiry_ms.min(validity.not_after_ms);
            }
        }
        if roots.is_empty() {
            return Err(source.invalid("every certificate has expired; add the renewed CA"));
        }
        Ok(Self { roots: Arc::new(roots), expiry_ms })
    }

    /// The CAs of the operating system.
    pub(crate) fn system_roots(properties: &Properties) -> Result<Arc<RootCertStore>, InvalidProperty> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            let reason =
                "the system has no CA certificates; set this key, or install the package ca-certificates";
            return Err(properties.invalid(TRUST_STORE_LOCATION, reason));
        }
        Ok(Arc::new(roots))
    }
}
