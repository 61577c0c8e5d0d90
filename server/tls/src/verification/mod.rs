//! Verifies the certificate of a peer, with the verdict of Java's trust manager.

mod algorithms;
mod names;
mod path;
mod policies;

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ProtocolVersion, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

pub(crate) use self::{algorithms::unsupported_curve, names::is_valid_for};
use crate::{
    certificate::{Certificate, Side},
    error::unacceptable,
    signatures,
    stores::TrustStore,
};

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) store: Arc<TrustStore>,
    pub(crate) checks_host: bool,
}

#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pub(crate) store: Arc<TrustStore>,
    pub(crate) is_required: bool,
}

/// A certificate that is in the trust store itself is accepted, whatever its dates and usages.
fn verify(
    store: &TrustStore,
    der: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    side: Side,
) -> Result<Certificate, CertificateError> {
    let certificate = Certificate::from_der(der).map_err(unacceptable)?;
    if store.contains(der) {
        return Ok(certificate);
    }
    path::validate(store, der, intermediates)?;
    match certificate.missing_usage(side) {
        Some(usage) => Err(unacceptable(format!("{:?} lacks {usage}", certificate.subject))),
        None => Ok(certificate),
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = verify(&self.store, certificate, intermediates, Side::Server)?;
        if self.checks_host && !is_valid_for(&certificate, &host.to_str()) {
            let (expected, presented) = (host.to_owned(), certificate.hosts);
            return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify(ProtocolVersion::TLSv1_2, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify(ProtocolVersion::TLSv1_3, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.store.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        verify(&self.store, certificate, intermediates, Side::Client)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify(ProtocolVersion::TLSv1_2, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::verify(ProtocolVersion::TLSv1_3, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}
