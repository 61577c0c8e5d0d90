//! The secret from which the passwords of delegation tokens are derived (KIP-48). The metadata holds no such password.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_metadata::configs::keys;
use ring::{digest::SHA512_OUTPUT_LEN, hmac};

use crate::{Properties, Secret};

/// The value of `delegation.token.secret.key`.
#[derive(Clone, Debug)]
pub struct TokenKey(Secret);

impl TokenKey {
    /// Returns `None` if delegation tokens are disabled.
    #[must_use]
    pub fn read(properties: &Properties) -> Option<Self> {
        let key = properties.get(keys::DELEGATION_TOKEN_SECRET_KEY.name);
        key.filter(|key| !key.is_empty()).map(|key| Self(Secret::new(key)))
    }

    /// The HMAC of the token with this id.
    #[must_use]
    pub fn hmac(&self, id: &str) -> [u8; SHA512_OUTPUT_LEN] {
        let key = hmac::Key::new(hmac::HMAC_SHA512, self.0.expose().as_bytes());
        let mut bytes = [0; SHA512_OUTPUT_LEN];
        bytes.copy_from_slice(hmac::sign(&key, id.as_bytes()).as_ref());
        bytes
    }

    /// The SCRAM password of the token with this id.
    #[must_use]
    pub fn password(&self, id: &str) -> Secret {
        Secret::new(STANDARD.encode(self.hmac(id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hmac_is_that_of_rfc_4231_and_an_empty_key_disables_tokens() {
        let read = |key| TokenKey::read(&Properties::from_iter([("delegation.token.secret.key", key)]));
        let hmac = read("Jefe").unwrap().hmac("what do ya want for nothing?");
        assert_eq!(hmac[..8], [0x16, 0x4b, 0x7a, 0x7b, 0xfc, 0xf8, 0x19, 0xe2]);
        assert!(read("").is_none());
    }
}
