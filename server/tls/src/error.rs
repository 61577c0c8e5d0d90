//! The faults of a handshake, each with its remedy.

use std::{fmt::Display, io, sync::Arc};

use rustls::{AlertDescription, CertificateError, Error, OtherError};

/// Why a TLS connection has failed. The peer's text is escaped in the message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// A probe of the port, which is no failed login.
    #[error("the connection was closed before its first byte")]
    Silent,
    #[error("the peer closed the connection during the TLS handshake; its log may have the reason")]
    Closed,
    #[error("a plaintext client on a TLS listener; set security.protocol=SSL or SASL_SSL in the client")]
    NotTls,
    #[error(
        "no response to the TLS handshake: the listener is plaintext, or at its connection limit; \
         check the port and security.protocol"
    )]
    PlaintextServer,
    #[error(
        "the peer's certificate is signed by an unknown CA; add that CA to the trust store (ssl.truststore.location)"
    )]
    UnknownAuthority,
    #[error("the peer's certificate has expired; renew it")]
    Expired,
    #[error("the peer's certificate is not valid yet; check the clocks of both hosts")]
    NotYetValid,
    #[error(
        "the server's certificate is not valid for the host {host:?}; connect to one of its subject alternative \
         names, or issue it with this one"
    )]
    WrongHost { host: String },
    #[error(
        "the listener requires a client certificate; set ssl.keystore.location in the client to one from a CA that \
         the listener trusts"
    )]
    CertificateMissing,
    #[error("the peer's certificate is not acceptable: {0}")]
    InvalidCertificate(String),
    /// The peer refuses the local certificate.
    #[error("the peer has refused this side's certificate: {0}")]
    Refused(&'static str),
    #[error("no rule of ssl.principal.mapping.rules matches {0:?}; add a rule, or DEFAULT")]
    Unmapped(String),
    #[error(
        "no common TLS parameters ({0}); compare ssl.enabled.protocols, ssl.cipher.suites and ssl.client.auth \
         with the peer's settings"
    )]
    Incompatible(String),
    #[error("TLS protocol error: {0}")]
    Protocol(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl HandshakeError {
    /// Returns the fault behind an I/O error. In TLS 1.3 a refused client certificate fails the client's first read.
    #[must_use]
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    fn of_certificate(error: CertificateError) -> Self {
        match error {
            CertificateError::UnknownIssuer => Self::UnknownAuthority,
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => Self::NotYetValid,
            CertificateError::NotValidForNameContext { expected, .. } => {
                Self::WrongHost { host: expected.to_str().into_owned() }
            }
            CertificateError::Other(other) => Self::InvalidCertificate(other.to_string()),
            other => Self::InvalidCertificate(other.to_string()),
        }
    }

    fn of_alert(alert: AlertDescription) -> Self {
        use AlertDescription as Alert;
        match alert {
            Alert::CertificateRequired => Self::CertificateMissing,
            Alert::UnknownCA | Alert::DecryptError => {
                Self::Refused("unknown CA; add the CA to the peer's trust store")
            }
            Alert::CertificateExpired => {
                Self::Refused("it has expired or is not valid yet; renew it, or check the clocks")
            }
            Alert::BadCertificate | Alert::CertificateUnknown | Alert::UnsupportedCertificate => {
                Self::Refused(
                    "its log has the reason; check its trust store, and the certificate's names and key usages",
                )
            }
            Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity => {
                Self::Incompatible(format!("alert {alert:?}"))
            }
            _ => Self::Protocol(format!("alert {alert:?}")),
        }
    }
}

/// The error of a verifier that becomes [`HandshakeError::InvalidCertificate`].
pub(crate) fn unacceptable(reason: impl Display) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(reason.to_string()))))
}

impl From<Error> for HandshakeError {
    fn from(error: Error) -> Self {
        match error {
            Error::InvalidCertificate(error) => Self::of_certificate(error),
            Error::AlertReceived(alert) => Self::of_alert(alert),
            Error::NoCertificatesPresented => Self::CertificateMissing,
            Error::PeerIncompatible(reason) => Self::Incompatible(format!("{reason:?}")),
            other => Self::Protocol(other.to_string()),
        }
    }
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Io(error) => error,
            HandshakeError::Silent | HandshakeError::Closed | HandshakeError::PlaintextServer => {
                Self::new(io::ErrorKind::ConnectionAborted, error)
            }
            _ => Self::new(io::ErrorKind::InvalidData, error),
        }
    }
}
