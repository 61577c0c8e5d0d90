//! The server's side of SCRAM, for users and delegation tokens. An unknown name fails only at the last step.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_metadata::security::{ScramCredential, ScramMechanism, SecurityMetadata};
use subtle::ConstantTimeEq as _;

use super::{
    decoy,
    keys::{self, ITERATIONS_MIN},
    messages::{ClientFinal, ClientFirst},
};
use crate::sasl::{
    identity::{Failure, Identity, StoredCredential, check_authorization_id},
    token_key::TokenKey,
};

/// Checks a password against the user's SCRAM credentials. It takes milliseconds, also for an unknown user.
#[must_use]
pub fn verify_password(metadata: &SecurityMetadata, user: &str, password: &str) -> bool {
    [ScramMechanism::Sha512, ScramMechanism::Sha256].into_iter().any(|mechanism| {
        let stored = stored_or_decoy(metadata, user, mechanism);
        let salted = keys::salted_password(mechanism, password, &stored.salt, stored.iterations);
        is_client_key(mechanism, &stored, &keys::client_key(mechanism, &salted))
    })
}

/// The state after the server's first message.
#[derive(Debug)]
pub(crate) struct Challenge {
    mechanism: ScramMechanism,
    first: ClientFirst,
    /// The client's nonce, followed by the server's.
    nonce: String,
    message: String,
}

impl Challenge {
    pub(crate) fn new(
        mechanism: ScramMechanism,
        client_first: &str,
        server_nonce: &str,
        metadata: &SecurityMetadata,
    ) -> Result<Self, Failure> {
        let first =
            ClientFirst::parse(client_first).ok_or_else(|| Failure::new("malformed first SCRAM message"))?;
        check_authorization_id(&first.authorization_id, &first.user)?;
        let (salt, iterations) = if first.is_token {
            (token_salt(&first.user), ITERATIONS_MIN)
        } else {
            let credential = stored_or_decoy(metadata, &first.user, mechanism);
            (credential.salt.clone(), credential.iterations)
        };
        let nonce = format!("{}{server_nonce}", first.nonce);
        let message = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
        Ok(Self { mechanism, first, nonce, message })
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn is_for_token(&self) -> bool {
        self.first.is_token
    }

    /// Checks the client's proof against the current credential. Returns the server's last message.
    pub(crate) fn verify(
        &self,
        client_final: &str,
        metadata: &SecurityMetadata,
        token_key: Option<&TokenKey>,
        now_ms: i64,
    ) -> Result<(String, Identity), Failure> {
        let verified = if self.first.is_token {
            self.verify_token(client_final, metadata, token_key, now_ms)
        } else {
            self.verify_user(client_final, metadata)
        };
        verified.map_err(|reason| Failure::of_user(&self.first.user, reason))
    }

    fn verify_user(
        &self,
        client_final: &str,
        metadata: &SecurityMetadata,
    ) -> Result<(String, Identity), &'static str> {
        let user = &self.first.user;
        let credential = stored_or_decoy(metadata, user, self.mechanism);
        let server_final = self.verify_proof(client_final, &credential);
        metadata
            .users
            .get(user, self.mechanism)
            .ok_or("unknown user, or no credential for this mechanism")?;
        let stored = Some(StoredCredential::User(self.mechanism, credential));
        Ok((server_final?, Identity { stored, ..Identity::user(user) }))
    }

    fn verify_token(
        &self,
        client_final: &str,
        metadata: &SecurityMetadata,
        key: Option<&TokenKey>,
        now_ms: i64,
    ) -> Result<(String, Identity), &'static str> {
        let id = self.first.user.as_str();
        let key = key.ok_or("delegation tokens are disabled: delegation.token.secret.key is not set")?;
        // Ids cannot be guessed, so an unknown one need not take the time of a derivation.
        let token = metadata.tokens.get(id).filter(|token| !token.is_expired(now_ms));
        let token = token.ok_or("unknown or expired delegation token")?;
        let salt = token_salt(id);
        let salted = keys::salted_password(self.mechanism, key.password(id).expose(), &salt, ITERATIONS_MIN);
        let credential = keys::credential(self.mechanism, &salted, &salt, ITERATIONS_MIN);
        let server_final = self.verify_proof(client_final, &credential)?;
        let owner =
            token.owner.strip_prefix("User:").ok_or("the owner of the delegation token is not a user")?;
        let stored = Some(StoredCredential::Token { id: id.to_owned() });
        let mut identity = Identity { stored, expiry_ms: Some(token.expiry_ms), ..Identity::user(owner) };
        identity.principal.by_token = true;
        Ok((server_final, identity))
    }

    fn verify_proof(&self, client_final: &str, credential: &ScramCredential) -> Result<String, &'static str> {
        let last =
            ClientFinal::parse(client_final).filter(|last| last.proof.len() == self.mechanism.key_length());
        let last = last.ok_or("malformed final SCRAM message")?;
        if last.channel_binding != self.first.header.as_bytes() {
            return Err("the SCRAM channel binding differs from the header of the first message");
        }
        // librdkafka before 2.6.1 repeats its own nonce before the whole one. Neither is a secret.
        let repeated = last.nonce.strip_suffix(&self.nonce);
        if !repeated.is_some_and(|repeated| repeated.is_empty() || repeated == self.first.nonce) {
            return Err("wrong SCRAM nonce");
        }
        let auth_message = format!("{},{},{}", self.first.bare, self.message, last.without_proof);
        let client_key = keys::mask(self.mechanism, &credential.stored_key, &auth_message, &last.proof);
        if !is_client_key(self.mechanism, credential, &client_key) {
            return Err("wrong password");
        }
        Ok(format!(
            "v={}",
            STANDARD.encode(keys::sign(self.mechanism, &credential.server_key, &auth_message))
        ))
    }
}

fn stored_or_decoy(
    metadata: &SecurityMetadata,
    user: &str,
    mechanism: ScramMechanism,
) -> Arc<ScramCredential> {
    // Computed for known users too, so that both take the same time.
    let decoy = Arc::new(decoy::credential(metadata, user, mechanism));
    metadata.users.get(user, mechanism).cloned().unwrap_or(decoy)
}

fn is_client_key(mechanism: ScramMechanism, credential: &ScramCredential, client_key: &[u8]) -> bool {
    keys::hash(mechanism, client_key).ct_eq(&credential.stored_key).into()
}

/// The id of a token is random, so it can provide the salt.
fn token_salt(id: &str) -> Vec<u8> {
    keys::hash(ScramMechanism::Sha256, id.as_bytes())
}
