//! The public keys of an identity provider (RFC 7517). The type of a key limits the algorithms, not the token.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;

use super::{
    encoding::{decode_base64, parse_json},
    jwt::Jwt,
};

/// Limits the signatures that are verified for a token without a key id.
const CANDIDATES_MAX: usize = 4;
/// Fields of both keys and tokens that rank the candidates. As in Kafka, a key with another `alg` is still used.
const HINTS: [&str; 3] = ["x5t", "x5t#S256", "alg"];
/// Precedes the two coordinates of a point (SEC 1, section 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;

#[derive(Debug, Default)]
pub struct KeySet(Vec<SigningKey>);

#[derive(Debug)]
struct SigningKey {
    id: Option<String>,
    hints: [Option<String>; HINTS.len()],
    key: DecodingKey,
    algorithms: &'static [Algorithm],
}

impl KeySet {
    /// Parses a JWKS; `None` if it is not one. Keys that are symmetric, unsupported or not for signatures are left out.
    #[must_use]
    pub fn parse(json: &[u8]) -> Option<Self> {
        Some(Self(parse_json(json)?.get("keys")?.as_array()?.iter().filter_map(SigningKey::parse).collect()))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if only a newer set can verify the token.
    pub(super) fn lacks_key_of(&self, token: &str) -> bool {
        Jwt::parse(token).is_some_and(|token| self.candidates(&token).is_empty())
    }

    /// Verifies the signature, and returns the unchecked claims.
    pub(super) fn verify(&self, token: &str) -> Result<Value, &'static str> {
        let token = Jwt::parse(token).ok_or("the token is not a JWT with a supported signature")?;
        let candidates = self.candidates(&token);
        if candidates.is_empty() {
            return Err("the token's signing key is not at sasl.oauthbearer.jwks.endpoint.url");
        }
        let claims = candidates.iter().find_map(|candidate| token.verify(&candidate.key));
        claims.ok_or("the token's signature or encoding is invalid")
    }

    fn candidates(&self, token: &Jwt<'_>) -> Vec<&SigningKey> {
        let field = |name: &str| token.header.get(name)?.as_str();
        let has_id = |key: &&SigningKey| field("kid").is_none_or(|id| key.id.as_deref() == Some(id));
        let mut keys: Vec<_> =
            self.0.iter().filter(has_id).filter(|key| key.algorithms.contains(&token.algorithm)).collect();
        let named = HINTS.map(field);
        keys.sort_by_key(|key| {
            let pairs = key.hints.iter().zip(named).filter_map(|(own, named)| own.as_deref().zip(named));
            pairs.filter(|(own, named)| own != named).count()
        });
        keys.truncate(CANDIDATES_MAX);
        keys
    }
}

impl SigningKey {
    fn parse(jwk: &Value) -> Option<Self> {
        let field = |name: &str| jwk.get(name)?.as_str();
        let operations = jwk.get("key_ops").and_then(Value::as_array);
        if field("use").is_some_and(|usage| usage != "sig")
            || operations.is_some_and(|operations| operations.iter().all(|operation| operation != "verify"))
        {
            return None;
        }
        // Some providers publish the sign byte of Java's BigInteger, others omit the leading zeros of a coordinate.
        let number = |name: &str| -> Option<Vec<u8>> {
            Some(decode_base64(field(name)?)?.into_iter().skip_while(|byte| *byte == 0).collect())
        };
        let point = |length: usize| {
            let coordinate = |name| {
                let digits = number(name)?;
                Some([vec![0; length.checked_sub(digits.len())?], digits].concat())
            };
            Some(DecodingKey::from_ec_der(
                &[vec![UNCOMPRESSED_POINT], coordinate("x")?, coordinate("y")?].concat(),
            ))
        };
        let (key, algorithms): (_, &[_]) = match (field("kty")?, field("crv")) {
            ("RSA", _) => (
                DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?),
                AlgorithmFamily::Rsa.algorithms(),
            ),
            ("EC", Some("P-256")) => (point(32)?, &[Algorithm::ES256]),
            ("EC", Some("P-384")) => (point(48)?, &[Algorithm::ES384]),
            ("OKP", Some("Ed25519")) => {
                (DecodingKey::from_ed_der(&decode_base64(field("x")?)?), &[Algorithm::EdDSA])
            }
            _ => return None,
        };
        let owned = |name: &str| field(name).map(str::to_owned);
        Some(Self { id: owned("kid"), hints: HINTS.map(owned), key, algorithms })
    }
}
