//! Credentials of unknown users, so that a login does not disclose which users exist.

use quorate_metadata::security::{ScramCredential, ScramMechanism, SecurityMetadata};

use super::keys::{self, ITERATIONS_MIN};

/// Limits the search for a credential to imitate.
const SEARCHED_USERS_MAX: usize = 64;
const SALT_BYTES_DEFAULT: usize = 32;
/// Java's tools write a salt as a number in this base.
const JAVA_SALT_RADIX: u32 = 36;

/// Returns a credential that no password matches. It is equal on all nodes and at each login, and has the iterations
/// and the form of salt of a real one.
pub(super) fn credential(
    metadata: &SecurityMetadata,
    user: &str,
    mechanism: ScramMechanism,
) -> ScramCredential {
    let users = &metadata.users;
    let model = users.names().take(SEARCHED_USERS_MAX).find_map(|name| users.get(name, mechanism));
    let seed = format!("{} {user}", mechanism.name());
    let mut salt = keys::sign(ScramMechanism::Sha512, metadata.secret.expose(), &seed);
    salt.truncate(model.map_or(SALT_BYTES_DEFAULT, |model| model.salt.len()));
    if model.is_some_and(|model| model.salt.iter().all(u8::is_ascii_alphanumeric)) {
        let digit = |byte: &u8| char::from_digit(u32::from(*byte) % JAVA_SALT_RADIX, JAVA_SALT_RADIX);
        salt = salt.iter().filter_map(digit).collect::<String>().into_bytes();
    }
    let iterations = model.map_or(ITERATIONS_MIN, |model| model.iterations);
    let key = vec![0; mechanism.key_length()];
    ScramCredential { salt, stored_key: key.clone(), server_key: key, iterations }
}
