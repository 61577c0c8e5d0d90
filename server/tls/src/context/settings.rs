//! The `ssl.*` keys that both sides read, except those of the stores.

use std::sync::Arc;

use quorate_metadata::configs::{
    Key,
    keys::{self, SSL_CIPHER_SUITES, SSL_ENABLED_PROTOCOLS},
};
use quorate_security::{InvalidProperty, Properties, client_keys};
use rustls::{
    SupportedCipherSuite, SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
    version::{TLS12, TLS13},
};

use crate::stores::non_empty;

/// Parts of the names of Java's suites that rustls omits.
const OLD_SUITES: [&str; 5] = ["_CBC_", "TLS_DHE_", "TLS_ECDH_", "TLS_RSA_", "_SCSV"];

/// Keys that select nothing here, with the values that ask for no more than what is done anyway.
const FIXED: [(&str, &[&str]); 10] = [
    (keys::SSL_KEYSTORE_TYPE.key.name, &["PEM", "PKCS12", "JKS", "JCEKS"]),
    (keys::SSL_TRUSTSTORE_TYPE.key.name, &["PEM", "PKCS12", "JKS", "JCEKS"]),
    (keys::SSL_PROTOCOL.key.name, &["SSL", "TLS", "TLSv1.2", "TLSv1.3"]),
    ("ssl.provider", &["SunJSSE"]),
    ("ssl.engine.factory.class", &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]),
    ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"]),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunX509"]),
    ("ssl.secure.random.implementation", &["SHA1PRNG", "NativePRNG", "NativePRNGNonBlocking", "DRBG"]),
    (client_keys::ENABLE_SSL_CERTIFICATE_VERIFICATION, &["true"]),
    (client_keys::SSL_CRL_LOCATION, &[]),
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
            if let Some(value) = non_empty(properties, key) {
                choice(properties, key, value, &values.iter().map(|value| (*value, ())).collect::<Vec<_>>())?;
            }
        }
        let (mut versions, mut cipher_suites) = (versions(properties)?, suites(properties)?);
        cipher_suites.retain(|suite| versions.contains(&suite.version()));
        versions.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
        if versions.is_empty() {
            let reason = format!("no suite fits {}; add one", SSL_ENABLED_PROTOCOLS.name);
            return Err(properties.invalid(SSL_CIPHER_SUITES.name, reason));
        }
        #[expect(deprecated, reason = "ring lacks only post-quantum key exchange")]
        let provider = CryptoProvider { cipher_suites, ..ring::default_provider() };
        Ok(Self {
            provider: Arc::new(provider),
            versions,
            checks_host: checks_host(properties)?,
            allows_subject_change: flag(properties, keys::SSL_ALLOW_DN_CHANGES)?,
            allows_host_loss: flag(properties, keys::SSL_ALLOW_SAN_CHANGES)?,
        })
    }
}

/// Parses the value of a key with a fixed set of values, in any case.
pub(super) fn choice<T: Copy>(
    properties: &Properties,
    key: &str,
    value: &str,
    choices: &[(&str, T)],
) -> Result<T, InvalidProperty> {
    if let Some((_, chosen)) = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value)) {
        return Ok(*chosen);
    }
    let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
    let remedy =
        if names.is_empty() { "remove the key".to_owned() } else { format!("use {}", names.join(" or ")) };
    Err(properties.invalid(key, format!("{value:?} is not supported; {remedy}")))
}

fn flag(properties: &Properties, key: &Key) -> Result<bool, InvalidProperty> {
    choice(properties, key.name, properties.non_empty_or_default(key), &[("true", true), ("false", false)])
}

fn checks_host(properties: &Properties) -> Result<bool, InvalidProperty> {
    let key = keys::SSL_ENDPOINT_IDENTIFICATION_ALGORITHM;
    let value = properties.get_or_default(key);
    // `none` is librdkafka's word for Java's empty value.
    Ok(!value.is_empty() && choice(properties, key.name, value, &[("https", true), ("none", false)])?)
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn versions(properties: &Properties) -> Result<Vec<&'static SupportedProtocolVersion>, InvalidProperty> {
    let unsupported =
        || properties.invalid(SSL_ENABLED_PROTOCOLS.name, "only TLSv1.2 and TLSv1.3 are supported");
    let mut versions = Vec::new();
    for name in list(properties.non_empty_or_default(SSL_ENABLED_PROTOCOLS)) {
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
    let Some(names) = non_empty(properties, SSL_CIPHER_SUITES.name) else {
        // AES-128 has 10 rounds, AES-256 has 14.
        let (fast, others): (Vec<_>, Vec<_>) = all().partition(|suite| iana_name(*suite).contains("AES_128"));
        return Ok([fast, others].concat());
    };
    let find = |name| {
        all().find(|suite| iana_name(*suite) == name).ok_or_else(|| {
            let supported = all().map(iana_name).collect::<Vec<_>>().join(", ");
            properties.invalid(
                SSL_CIPHER_SUITES.name,
                format!("{name:?} is not supported; choose from {supported}"),
            )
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
