//! The configuration of a client.

use std::sync::Arc;

use quorate_security::{InvalidProperty, Properties};
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use super::settings::{CIPHER_SUITES, Settings};
use crate::stores::{KeyStore, TrustStore};

pub(super) fn config(
    properties: &Properties,
    settings: &Settings,
    key_store: Option<&KeyStore>,
    trust_store: Option<&TrustStore>,
) -> Result<Arc<ClientConfig>, InvalidProperty> {
    let roots = match trust_store {
        Some(store) => store.roots.clone(),
        None => TrustStore::system_roots(properties)?,
    };
    let builder = ClientConfig::builder_with_provider(settings.provider.clone())
        .with_protocol_versions(&settings.versions)
        .map_err(|error| properties.invalid(CIPHER_SUITES, error))?;
    let builder = if settings.checks_host {
        builder.with_root_certificates(roots)
    } else {
        let algorithms = settings.provider.signature_verification_algorithms;
        builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyHostVerifier { roots, algorithms }))
    };
    let mut config = match key_store {
        Some(store) => builder.with_client_cert_resolver(store.resolver()),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

pub(super) fn check_certificate(key_store: &KeyStore) -> Result<(), InvalidProperty> {
    if key_store.certificate.for_clients {
        return Ok(());
    }
    Err(key_store.invalid("lacks the extended key usage clientAuth; issue it with that usage"))
}

/// Verifies everything but the host name.
#[derive(Debug)]
struct AnyHostVerifier {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHostVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
