//! The fields of an X.509 certificate that checks, messages and metrics need.

use std::net::IpAddr;

use quorate_consensus::runtime::Clock;
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

use crate::{distinguished_name, pem};

const HOUR_MS: i64 = 3_600_000;

/// The period in which a certificate is valid, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before_ms: i64,
    pub not_after_ms: i64,
}

impl Validity {
    /// Ends `days` from now. It begins an hour ago, for peers whose clock is behind.
    #[must_use]
    pub fn days(days: u32) -> Self {
        let now_ms = Clock::system().wall_ms();
        Self { not_before_ms: now_ms - HOUR_MS, not_after_ms: now_ms + i64::from(days) * 24 * HOUR_MS }
    }
}

/// A parsed certificate. Its names are the text of its issuer, which a log line must escape.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Certificate {
    /// The distinguished name, as Java writes it.
    pub subject: String,
    pub issuer: String,
    pub common_name: Option<String>,
    /// The DNS names and IP addresses among the subject alternative names.
    pub hosts: Vec<String>,
    pub validity: Validity,
    /// 1 to 3.
    pub version: u32,
    pub is_authority: bool,
    /// The extended key usage is absent, or has `serverAuth`.
    pub for_servers: bool,
    /// The extended key usage is absent, or has `clientAuth`.
    pub for_clients: bool,
    /// It may sign certificates. Version 1 has no extensions, so there a root counts.
    pub(crate) may_sign: bool,
    /// The DER of the `SubjectPublicKeyInfo`.
    pub(crate) public_key: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a valid X.509 certificate")]
pub struct InvalidCertificate;

impl Certificate {
    /// Parses the first certificate of `text`.
    ///
    /// # Errors
    /// If there is none, or it is malformed.
    pub fn from_pem(text: &str) -> Result<Self, InvalidCertificate> {
        let sections = pem::sections(text).map_err(|_| InvalidCertificate)?;
        let first = sections.iter().find(|section| section.label == pem::CERTIFICATE);
        Self::from_der(&first.ok_or(InvalidCertificate)?.der)
    }

    /// # Errors
    /// If `der` is malformed.
    pub fn from_der(der: &[u8]) -> Result<Self, InvalidCertificate> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).map_err(|_| InvalidCertificate)?;
        Self::from_parsed(&parsed).ok_or(InvalidCertificate)
    }

    fn from_parsed(parsed: &X509Certificate<'_>) -> Option<Self> {
        let names = parsed.subject_alternative_name().ok()?;
        let usage = parsed.extended_key_usage().ok()?.map(|extension| extension.value);
        let common_name = parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        let is_old_root = parsed.version().0 == 0 && parsed.subject().as_raw() == parsed.issuer().as_raw();
        let key_may_sign =
            parsed.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        Some(Self {
            subject: distinguished_name::format(parsed.subject())?,
            issuer: distinguished_name::format(parsed.issuer())?,
            common_name: common_name.map(str::to_owned),
            hosts: names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect(),
            validity: Validity {
                not_before_ms: parsed.validity().not_before.timestamp().saturating_mul(1000),
                not_after_ms: parsed.validity().not_after.timestamp().saturating_mul(1000),
            },
            version: parsed.version().0.saturating_add(1),
            is_authority: parsed.is_ca(),
            for_servers: usage.is_none_or(|usage| usage.server_auth),
            for_clients: usage.is_none_or(|usage| usage.client_auth),
            may_sign: is_old_root || (parsed.is_ca() && key_may_sign),
            public_key: parsed.public_key().raw.to_vec(),
        })
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            Some(v4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    }
}
