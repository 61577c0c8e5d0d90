//! The messages of RFC 7628, section 3.

use crate::{Secret, sasl::gs2};

/// The server's response to every invalid token. The login fails when the client has acknowledged it.
pub const ERROR_CHALLENGE: &str = r#"{"status":"invalid_token"}"#;

/// The first message of a client.
#[must_use]
pub fn client_message(token: &Secret, extensions: &[(String, String)]) -> Secret {
    let extensions: Vec<String> =
        extensions.iter().map(|(key, value)| format!("{key}={value}\x01")).collect();
    Secret::new(format!("{}\x01auth=Bearer {}\x01{}\x01", gs2::HEADER, token.expose(), extensions.concat()))
}

/// Returns the authorization id, which may be empty, and the token. Extensions have no effect.
pub(super) fn parse(message: &str) -> Option<(String, &str)> {
    let (authorization_id, rest) = gs2::split_header(message)?;
    let pairs = rest.strip_prefix('\x01')?.strip_suffix("\x01\x01")?;
    let mut credentials = pairs.split('\x01').filter_map(|pair| pair.strip_prefix("auth="));
    let (scheme, token) = credentials.next()?.split_once(' ')?;
    let is_valid = scheme.eq_ignore_ascii_case("bearer") && credentials.next().is_none();
    is_valid.then(|| (authorization_id, token.trim_start_matches(' ')))
}
