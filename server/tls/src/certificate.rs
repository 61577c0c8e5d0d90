//! The fields of an X.509 certificate that checks, messages and metrics need.

use std::net::IpAddr;

use quorate_consensus::runtime::Clock;
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, ParsedExtension},
};

use crate::{distinguished_name, pem};

const HOUR_MS: i64 = 3_600_000;
/// Extended key usages of Microsoft and Netscape that Java takes for `serverAuth`.
const SERVER_GATED_CRYPTOGRAPHY: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy)]
pub(crate) enum Side {
    Client,
    Server,
}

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

    pub(crate) fn contains(self, ms: i64) -> bool {
        (self.not_before_ms..=self.not_after_ms).contains(&ms)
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
    /// The extended key usage is absent, or permits `serverAuth`.
    pub for_servers: bool,
    /// The extended key usage is absent, or permits `clientAuth`.
    pub for_clients: bool,
    /// It is a CA, and its key usage permits signing certificates.
    pub(crate) may_sign: bool,
    /// The key usage is absent, or has `digitalSignature`.
    may_sign_handshakes: bool,
    /// `nsCertType` is absent, or has `client`.
    has_client_type: bool,
    /// `nsCertType` is absent, or has `server`.
    has_server_type: bool,
    pub(crate) dns_names: Vec<String>,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) subject_der: Vec<u8>,
    pub(crate) issuer_der: Vec<u8>,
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

    /// Returns a usage that this side of a handshake needs, and the certificate lacks.
    pub(crate) fn missing_usage(&self, side: Side) -> Option<&'static str> {
        match side {
            _ if !self.may_sign_handshakes => Some("the key usage digitalSignature"),
            Side::Client if !self.for_clients => Some("the extended key usage clientAuth"),
            Side::Server if !self.for_servers => Some("the extended key usage serverAuth"),
            Side::Client if !self.has_client_type => Some("the nsCertType client"),
            Side::Server if !self.has_server_type => Some("the nsCertType server"),
            _ => None,
        }
    }

    pub(crate) fn from_parsed(parsed: &X509Certificate<'_>) -> Option<Self> {
        let names = parsed.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let usage = parsed.extended_key_usage().ok()?.map(|extension| extension.value);
        let common_name = parsed
            .subject()
            .iter_common_name()
            .last()
            .and_then(|name| distinguished_name::text(name.attr_value()));
        let key_usage = parsed.key_usage().ok()?.map(|extension| extension.value);
        let netscape_type =
            parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
                ParsedExtension::NSCertType(types) => Some(types),
                _ => None,
            });
        let is_gated = |id: String| SERVER_GATED_CRYPTOGRAPHY.contains(&id.as_str());
        Some(Self {
            subject: distinguished_name::format(parsed.subject())?,
            issuer: distinguished_name::format(parsed.issuer())?,
            common_name,
            hosts: names
                .clone()
                .filter_map(|name| dns_name(name).or_else(|| Some(address(name)?.to_string())))
                .collect(),
            dns_names: names.clone().filter_map(dns_name).collect(),
            addresses: names.filter_map(address).collect(),
            validity: Validity {
                not_before_ms: parsed.validity().not_before.timestamp().saturating_mul(1000),
                not_after_ms: parsed.validity().not_after.timestamp().saturating_mul(1000),
            },
            version: parsed.version().0.saturating_add(1),
            is_authority: parsed.is_ca(),
            for_servers: usage.is_none_or(|usage| {
                usage.any || usage.server_auth || usage.other.iter().any(|id| is_gated(id.to_id_string()))
            }),
            for_clients: usage.is_none_or(|usage| usage.any || usage.client_auth),
            may_sign: parsed.is_ca() && key_usage.is_none_or(|usage| usage.key_cert_sign()),
            may_sign_handshakes: key_usage.is_none_or(|usage| usage.digital_signature()),
            has_client_type: netscape_type.is_none_or(|types| types.ssl_client()),
            has_server_type: netscape_type.is_none_or(|types| types.ssl_server()),
            subject_der: parsed.subject().as_raw().to_vec(),
            issuer_der: parsed.issuer().as_raw().to_vec(),
            public_key: parsed.public_key().raw.to_vec(),
        })
    }
}

fn dns_name(name: &GeneralName<'_>) -> Option<String> {
    let GeneralName::DNSName(name) = *name else { return None };
    Some(name.to_owned())
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = *name else { return None };
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
