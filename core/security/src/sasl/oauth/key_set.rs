//! The public keys of an identity provider (RFC 7517). The key decides the algorithm, not the token.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation, decode, decode_header};
use serde_json::Value;

use super::signature::install_provider;

/// Limits the signatures that are verified for a token without a key id.
const CANDIDATES_MAX: usize = 4;

#[derive(Debug, Default)]
pub struct KeySet(Vec<SigningKey>);

#[derive(Debug)]
struct SigningKey {
    id: Option<String>,
    key: DecodingKey,
    algorithms: Vec<Algorithm>,
}

impl KeySet {
    /// Parses a JWKS; `None` if it is not one. Keys that are symmetric, unsupported or not for signatures are left out.
    #[must_use]
    pub fn parse(json: &[u8]) -> Option<Self> {
        let set: Value = serde_json::from_slice(json).ok()?;
        Some(Self(set.get("keys")?.as_array()?.iter().filter_map(SigningKey::parse).collect()))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if only a newer set can verify the token.
    pub(super) fn lacks_key_of(&self, token: &str) -> bool {
        decode_header(token).is_ok_and(|header| self.candidates(header.kid.as_deref()).next().is_none())
    }

    /// Verifies the signature, and returns the unchecked claims.
    pub(super) fn verify(&self, token: &str) -> Result<Value, &'static str> {
        install_provider();
        let header = decode_header(token).map_err(|_| "the token is not a JWT with a supported signature")?;
        let mut failure = "the token's signing key is not at sasl.oauthbearer.jwks.endpoint.url";
        for key in self.candidates(header.kid.as_deref()) {
            match key.verify(token, header.alg) {
                Ok(claims) => return Ok(claims),
                Err(reason) => failure = reason,
            }
        }
        Err(failure)
    }

    fn candidates(&self, id: Option<&str>) -> impl Iterator<Item = &SigningKey> {
        self.0.iter().filter(move |key| id.is_none() || key.id.as_deref() == id).take(CANDIDATES_MAX)
    }
}

impl SigningKey {
    fn parse(jwk: &Value) -> Option<Self> {
        let field = |name: &str| jwk.get(name)?.as_str();
        let number = |name: &str| Some(field(name)?.trim_end_matches('='));
        let operations = jwk.get("key_ops").and_then(Value::as_array);
        if field("use").is_some_and(|usage| usage != "sig")
            || operations.is_some_and(|operations| operations.iter().all(|operation| operation != "verify"))
        {
            return None;
        }
        let point = || Some(DecodingKey::from_ec_components(number("x")?, number("y")?));
        let (key, mut algorithms) = match (field("kty")?, field("crv")) {
            ("RSA", _) => (
                DecodingKey::from_rsa_components(number("n")?, number("e")?),
                AlgorithmFamily::Rsa.algorithms().to_vec(),
            ),
            ("EC", Some("P-256")) => (point()?, vec![Algorithm::ES256]),
            ("EC", Some("P-384")) => (point()?, vec![Algorithm::ES384]),
            ("OKP", Some("Ed25519")) => {
                (DecodingKey::from_ed_components(number("x")?), vec![Algorithm::EdDSA])
            }
            _ => return None,
        };
        if let Some(name) = field("alg") {
            algorithms = vec![name.parse().ok().filter(|named| algorithms.contains(named))?];
        }
        Some(Self { id: field("kid").map(str::to_owned), key: key.ok()?, algorithms })
    }

    fn verify(&self, token: &str, algorithm: Algorithm) -> Result<Value, &'static str> {
        if !self.algorithms.contains(&algorithm) {
            return Err("the token's algorithm is not that of its signing key");
        }
        // The library would check the claims against the system's clock.
        let mut validation =
            Validation { validate_exp: false, validate_aud: false, ..Validation::new(algorithm) };
        validation.required_spec_claims.clear();
        let decoded = decode(token, &self.key, &validation);
        decoded.map(|token| token.claims).map_err(|_| "the token's signature or encoding is invalid")
    }
}
