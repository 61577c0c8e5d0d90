//! The client's side of SCRAM.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_metadata::security::ScramMechanism;
use subtle::ConstantTimeEq as _;

use super::{
    keys::{self, ITERATIONS_MAX, ITERATIONS_MIN},
    messages::{ServerFirst, TOKEN_EXTENSION, parse_server_final},
};
use crate::{Secret, sasl::gs2};

pub struct Client {
    mechanism: ScramMechanism,
    nonce: String,
    first_bare: String,
}

/// The signature with which the server must prove that it has the user's credential.
#[must_use]
pub struct ServerSignature(Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidServer {
    #[error("malformed SCRAM message")]
    Malformed,
    #[error("the SCRAM nonce does not extend that of the client")]
    Nonce,
    #[error("{0} SCRAM iterations are outside of {ITERATIONS_MIN} to {ITERATIONS_MAX}")]
    Iterations(u32),
    #[error("wrong SCRAM server signature: the server does not have this user's credential")]
    Signature,
}

impl Client {
    /// With `is_token`, `user` is the id of a delegation token.
    #[must_use]
    pub fn new(mechanism: ScramMechanism, user: &str, is_token: bool, nonce: &str) -> Self {
        let extension = if is_token { format!(",{TOKEN_EXTENSION}") } else { String::new() };
        let first_bare = format!("n={},r={nonce}{extension}", gs2::escape(user));
        Self { mechanism, nonce: nonce.to_owned(), first_bare }
    }

    #[must_use]
    pub fn first_message(&self) -> String {
        format!("{}{}", gs2::HEADER, self.first_bare)
    }

    /// Responds to the server's first message, which takes milliseconds.
    pub fn final_message(
        self,
        server_first: &str,
        password: &Secret,
    ) -> Result<(String, ServerSignature), InvalidServer> {
        let ServerFirst { nonce, salt, iterations } =
            ServerFirst::parse(server_first).ok_or(InvalidServer::Malformed)?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(InvalidServer::Nonce);
        }
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return Err(InvalidServer::Iterations(iterations));
        }
        let mechanism = self.mechanism;
        let salted = keys::salted_password(mechanism, password.expose(), &salt, iterations);
        let credential = keys::credential(mechanism, &salted, &salt, iterations);
        let without_proof = format!("c={},r={nonce}", STANDARD.encode(gs2::HEADER));
        let auth_message = format!("{},{server_first},{without_proof}", self.first_bare);
        let proof = keys::mask(
            mechanism,
            &credential.stored_key,
            &auth_message,
            &keys::client_key(mechanism, &salted),
        );
        let signature = keys::sign(mechanism, &credential.server_key, &auth_message);
        Ok((format!("{without_proof},p={}", STANDARD.encode(proof)), ServerSignature(signature)))
    }
}

impl ServerSignature {
    pub fn verify(self, server_final: &str) -> Result<(), InvalidServer> {
        let signature = parse_server_final(server_final).ok_or(InvalidServer::Malformed)?;
        if signature.ct_eq(&self.0).into() { Ok(()) } else { Err(InvalidServer::Signature) }
    }
}
