//! The parts of a signed JWT (RFC 7515, section 7.1).
//!
//! `jsonwebtoken` only verifies the signature: its parser refuses tokens for header fields that have no effect here.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, crypto};
use serde_json::Value;

use super::{
    claims::milliseconds,
    encoding::{decode_base64, parse_json, to_url_safe},
    signature::install_provider,
};

pub(super) struct Jwt<'a> {
    pub(super) header: Value,
    pub(super) algorithm: Algorithm,
    /// The encoded header and claims.
    signed: &'a str,
    signature: &'a str,
}

/// Returns the claim `exp` in milliseconds since 1970, without verifying the token.
#[must_use]
pub fn expiry_ms(token: &str) -> Option<i64> {
    milliseconds(decode_part(token.split('.').nth(1)?)?.get("exp")?)
}

impl<'a> Jwt<'a> {
    /// Returns `None` unless the algorithm is asymmetric, and no extension is critical.
    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let header = decode_part(signed.split_once('.')?.0)?;
        let algorithm = header.get("alg")?.as_str()?.parse().ok()?;
        let is_critical =
            |names: &Value| !names.is_null() && names.as_array().is_none_or(|names| !names.is_empty());
        let is_supported = !AlgorithmFamily::Hmac.algorithms().contains(&algorithm)
            && !header.get("crit").is_some_and(is_critical);
        is_supported.then_some(Self { header, algorithm, signed, signature })
    }

    /// Returns the unchecked claims if `key` has signed them.
    pub(super) fn verify(&self, key: &DecodingKey) -> Option<Value> {
        install_provider();
        let is_valid =
            crypto::verify(&to_url_safe(self.signature), self.signed.as_bytes(), key, self.algorithm);
        is_valid.ok()?.then(|| decode_part(self.signed.split_once('.')?.1))?
    }
}

fn decode_part(part: &str) -> Option<Value> {
    parse_json(&decode_base64(part)?)
}
