//! A certificate authority for the nodes and users of one cluster.
//!
//! Keys are ECDSA P-256, which every client supports. Certificates have the key usages and key identifiers that
//! OpenSSL's strict verification demands.

use std::{fmt, time::Duration};

use quorate_security::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData as _,
};
use rustls::pki_types::ServerName;

use crate::certificate::{Certificate, InvalidCertificate, Validity};

/// The end of the year 9999, the last time that X.509 can express.
const TIME_MAX_MS: i64 = 253_402_300_799_000;

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: Issued,
}

/// A certificate and its PKCS#8 key, both in PEM.
#[derive(Clone, Debug)]
pub struct Issued {
    pub certificate: String,
    pub key: Secret,
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IssueError {
    #[error("{0:?} is neither a DNS name nor an IP address")]
    InvalidHost(String),
    #[error("the CA's certificate is {0}")]
    InvalidCertificate(#[from] InvalidCertificate),
    #[error("the certificate is not that of a CA")]
    NotAnAuthority,
    #[error(
        "the CA's key is not unencrypted PKCS#8; convert it: openssl pkcs8 -topk8 -nocrypt -in OLD -out NEW"
    )]
    InvalidKey,
    #[error("the CA's key does not belong to its certificate")]
    KeyMismatch,
    #[error("cannot generate the certificate: {0}")]
    Generation(#[from] rcgen::Error),
}

impl Issued {
    /// Key and certificate in one text, for `ssl.keystore.location`.
    #[must_use]
    pub fn key_store(&self) -> Secret {
        Secret::new([self.key.expose(), &self.certificate].concat())
    }
}

impl Authority {
    /// Generates a self-signed CA.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub fn generate(common_name: &str, validity: Validity) -> Result<Self, IssueError> {
        let mut params = params(common_name, &[], validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let pem =
            Issued { certificate: params.self_signed(&key)?.pem(), key: Secret::new(key.serialize_pem()) };
        Ok(Self { issuer: Issuer::new(params, key), pem })
    }

    /// Opens an existing CA.
    ///
    /// # Errors
    /// If the texts are not the certificate and the key of one CA.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, IssueError> {
        let parsed = Certificate::from_pem(certificate)?;
        let key_pair = KeyPair::from_pem(key).map_err(|_| IssueError::InvalidKey)?;
        if !parsed.is_authority {
            return Err(IssueError::NotAnAuthority);
        }
        if parsed.public_key != key_pair.subject_public_key_info() {
            return Err(IssueError::KeyMismatch);
        }
        let pem = Issued { certificate: certificate.to_owned(), key: Secret::new(key) };
        Ok(Self { issuer: Issuer::from_ca_cert_pem(certificate, key_pair)?, pem })
    }

    /// The CA's own certificate and key.
    #[must_use]
    pub fn pem(&self) -> &Issued {
        &self.pem
    }

    /// Issues a certificate for a server at `hosts` that is also a client.
    ///
    /// # Errors
    /// [`IssueError::InvalidHost`].
    pub fn issue_node(
        &self,
        common_name: &str,
        hosts: &[&str],
        validity: Validity,
    ) -> Result<Issued, IssueError> {
        let mut params = params(common_name, hosts, validity)?;
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        self.issue(params)
    }

    /// Issues a certificate that only a client can use.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub fn issue_user(&self, common_name: &str, validity: Validity) -> Result<Issued, IssueError> {
        self.issue(params(common_name, &[], validity)?)
    }

    fn issue(&self, mut params: CertificateParams) -> Result<Issued, IssueError> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.signed_by(&key, &self.issuer)?.pem();
        Ok(Issued { certificate, key: Secret::new(key.serialize_pem()) })
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Authority").finish_non_exhaustive()
    }
}

fn params(common_name: &str, hosts: &[&str], validity: Validity) -> Result<CertificateParams, IssueError> {
    let checked = |host: &&str| {
        let host = host.trim_matches(['[', ']']);
        match ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)) {
            Ok(_) => Ok(host.trim_end_matches('.').to_owned()),
            Err(_) => Err(IssueError::InvalidHost(host.to_owned())),
        }
    };
    let time = |ms: i64| {
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(ms.clamp(0, TIME_MAX_MS).unsigned_abs() / 1000)
    };
    let mut params = CertificateParams::new(hosts.iter().map(checked).collect::<Result<Vec<_>, _>>()?)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    (params.not_before, params.not_after) = (time(validity.not_before_ms), time(validity.not_after_ms));
    Ok(params)
}
