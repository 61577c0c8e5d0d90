//! PEM as leniently as Kafka reads it: a properties file turns line breaks into blanks, or removes them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

pub(crate) const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

pub(crate) struct Section<'a> {
    pub(crate) label: &'a str,
    pub(crate) der: Zeroizing<Vec<u8>>,
}

/// The messages quote nothing, because the text may be a key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidPem {
    #[error(
        "a PEM section has no END line; in a properties file, end each line but the last with a backslash"
    )]
    Truncated,
    #[error("a PEM section is not valid Base64; export it again")]
    Base64,
    #[error(
        "the key has OpenSSL's traditional encryption; convert it: openssl pkcs8 -topk8 -in OLD -out NEW"
    )]
    TraditionalEncryption,
}

/// Returns all sections. Text between them is ignored.
pub(crate) fn sections(text: &str) -> Result<Vec<Section<'_>>, InvalidPem> {
    text.split(BEGIN).skip(1).map(section).collect()
}

fn section(text: &str) -> Result<Section<'_>, InvalidPem> {
    let (label, rest) = text.split_once(DASHES).ok_or(InvalidPem::Truncated)?;
    let (body, _) = rest.split_once(END).ok_or(InvalidPem::Truncated)?;
    if body.contains("Proc-Type:") {
        return Err(InvalidPem::TraditionalEncryption);
    }
    let mut encoded = Zeroizing::new(String::with_capacity(body.len()));
    // An environment variable keeps the `\n` that a properties file would unescape.
    encoded.extend(body.split("\\n").flat_map(str::split_whitespace));
    let der = STANDARD.decode(encoded.as_bytes()).map_err(|_| InvalidPem::Base64)?;
    Ok(Section { label, der: Zeroizing::new(der) })
}
