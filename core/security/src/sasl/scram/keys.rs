//! The key derivation of RFC 5802, section 3.

use std::num::NonZeroU32;

use quorate_metadata::security::{ScramCredential, ScramMechanism};
use ring::{digest, hmac, pbkdf2};
use zeroize::Zeroizing;

pub(super) const ITERATIONS_MIN: u32 = *ScramCredential::ITERATIONS.start();
pub(super) const ITERATIONS_MAX: u32 = *ScramCredential::ITERATIONS.end();

/// Derives SaltedPassword, which takes milliseconds. It is as secret as the password.
#[must_use]
pub fn salted_password(
    mechanism: ScramMechanism,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Zeroizing<Vec<u8>> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut salted = Zeroizing::new(vec![0; mechanism.key_length()]);
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// Derives the keys that a server stores.
#[must_use]
pub fn credential(
    mechanism: ScramMechanism,
    salted_password: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramCredential {
    ScramCredential {
        salt: salt.to_vec(),
        stored_key: hash(mechanism, &client_key(mechanism, salted_password)),
        server_key: sign(mechanism, salted_password, "Server Key"),
        iterations,
    }
}

pub(super) fn client_key(mechanism: ScramMechanism, salted_password: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(sign(mechanism, salted_password, "Client Key"))
}

/// Turns ClientKey into ClientProof, and back.
pub(super) fn mask(
    mechanism: ScramMechanism,
    stored_key: &[u8],
    auth_message: &str,
    bytes: &[u8],
) -> Zeroizing<Vec<u8>> {
    let signature = sign(mechanism, stored_key, auth_message);
    Zeroizing::new(signature.iter().zip(bytes).map(|(left, right)| left ^ right).collect())
}

pub(super) fn sign(mechanism: ScramMechanism, key: &[u8], message: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithm(mechanism), key), message.as_bytes()).as_ref().to_vec()
}

pub(super) fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithm(mechanism).digest_algorithm(), bytes).as_ref().to_vec()
}

fn algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}
