//! The `ssl.*` keys that both sides read, except those of the stores.

use std::sync::Arc;

use quorate_security::{InvalidProperty, Properties};
use rustls::{
    SupportedCipherSuite, SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
    version::{TLS12, TLS13},
};

use crate::stores::non_empty;

pub(super) const CIPHER_SUITES: &str = "ssl.cipher.suites";
const ENABLED_PROTOCOLS: &str = "ssl.enabled.protocols";
const ENDPOINT_IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// Parts of the names of Java's suites that rustls omits.
const OLD_SUITES: [&str; 5] = ["_CBC_", "TLS_DHE_", "TLS_ECDH_", "TLS_RSA_", "_SCSV"];

/// Keys that select nothing here, with the values that ask for no more than what is done anyway.
const FIXED: [(&str, &[&str]); 10] = [
    ("ssl.keystore.type", &["PEM", "PKCS12", "JKS", "JCEKS"]),
    ("ssl.truststore.type", &["PEM", "PKCS12", "JKS", "JCEKS"]),
    ("ssl.protocol", &["SSL", "TLS", "TLSv1.2", "TLSv1.3"]),
    ("ssl.provider", &["SunJSSE"]),
    ("ssl.engine.factory.class", &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]),
    ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"]),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunX509"]),
    ("ssl.secure.random.implementation", &["SHA1PRNG", "NativePRNG", "NativePRNGNonBlocking", "DRBG"]),
    ("enable.ssl.certificate.verification", &["true"]),
    ("ssl.crl.location", &[]),
];

pub(super) struct Settings {
    /// Has only suites of `versions`, the preferred one first.
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) checks_host: bool,
    pub(super) allows_subject_change: bool,
    pub(super) allows_host_loss: bool,
}

impl Settings {
    pub(super) fn read(properties: &Properties) -> Result<Self, InvalidProperty> {
        for (key, values) in FIXED {
            choice(properties, key, &values.iter().map(|value| (*value, ())).collect::<Vec<_>>())?;
        }
        let (mut versions, mut cipher_suites) = (versions(properties)?, suites(properties)?);
        cipher_suites.retain(|suite| versions.contains(&suite.version()));
        versions.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
        if versions.is_empty() {
            return Err(
                properties.invalid(CIPHER_SUITES, format!("no suite fits {ENABLED_PROTOCOLS}; add one"))
            );
        }
        let flag = |key| Ok(choice(properties, key, &[("true", true), ("false", false)])?.unwrap_or(false));
        // `none` is librdkafka's word for Java's empty value.
        let checks_host = choice(properties, ENDPOINT_IDENTIFICATION, &[("https", true), ("none", false)])?;
        Ok(Self {
            provider: Arc::new(CryptoProvider { cipher_suites, ..ring::default_provider() }),
            versions,
            checks_host: checks_host.unwrap_or(properties.get(ENDPOINT_IDENTIFICATION).is_none()),
            allows_subject_change: flag("ssl.allow.dn.changes")?,
            allows_host_loss: flag("ssl.allow.san.changes")?,
        })
    }
}

/// Reads a key with a fixed set of values, in any case.
pub(super) fn choice<T: Copy>(
    properties: &Properties,
    key: &str,
    choices: &[(&str, T)],
) -> Result<Option<T>, InvalidProperty> {
    let Some(value) = non_empty(properties, key) else { return Ok(None) };
    if let Some((_, chosen)) = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value)) {
        return Ok(Some(*chosen));
    }
    let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
    let remedy =
        if names.is_empty() { "remove the key".to_owned() } else { format!("use {}", names.join(" or ")) };
    Err(properties.invalid(key, format!("{value:?} is not supported; {remedy}")))
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn versions(properties: &Properties) -> Result<Vec<&'static SupportedProtocolVersion>, InvalidProperty> {
    let unsupported = || properties.invalid(ENABLED_PROTOCOLS, "only TLSv1.2 and TLSv1.3 are supported");
    let mut versions = Vec::new();
    for name in list(non_empty(properties, ENABLED_PROTOCOLS).unwrap_or("TLSv1.2,TLSv1.3")) {
        match name {
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.3" => versions.push(&TLS13),
            // Old files list them, and Java disables them too.
            "TLSv1" | "TLSv1.1" => {}
            _ => return Err(unsupported()),
        }
    }
    if versions.is_empty() { Err(unsupported()) } else { Ok(versions) }
}

fn suites(properties: &Properties) -> Result<Vec<SupportedCipherSuite>, InvalidProperty> {
    let all = || ring::ALL_CIPHER_SUITES.iter().copied();
    let Some(names) = non_empty(properties, CIPHER_SUITES) else {
        // AES-128 has 10 rounds, AES-256 has 14.
        let (fast, others): (Vec<_>, Vec<_>) = all().partition(|suite| iana_name(*suite).contains("AES_128"));
        return Ok([fast, others].concat());
    };
    let find = |name| {
        all().find(|suite| iana_name(*suite) == name).ok_or_else(|| {
            let supported = all().map(iana_name).collect::<Vec<_>>().join(", ");
            properties.invalid(CIPHER_SUITES, format!("{name:?} is not supported; choose from {supported}"))
        })
    };
    // The list permits suites, so it is honoured without the older ones as long as another one remains.
    let is_current = |name: &str| !OLD_SUITES.iter().any(|part| name.contains(part));
    let has_current = list(names).any(is_current);
    list(names).filter(|name| !has_current || is_current(name)).map(find).collect()
}

fn iana_name(suite: SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
