//! OAUTHBEARER (RFC 7628) with signed JWTs, whose keys an identity provider publishes (KIP-768).

mod claims;
mod encoding;
mod jwt;
mod key_cache;
mod key_set;
mod message;
mod signature;
mod validator;

pub use encoding::parse_json;
pub use jwt::expiry_ms;
pub use key_cache::{KeyCache, RefreshRequest};
pub use key_set::KeySet;
pub use message::{ERROR_CHALLENGE, client_message};
pub use validator::{JWKS_URL_KEY, Validator};

#[cfg(test)]
#[path = "oauth_test.rs"]
mod tests;
