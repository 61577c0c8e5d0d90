//! Recognizes secrets that a mistake in the syntax has moved into a key or into another value, so that no message quotes them.

use quorate_core::metadata::configs;

use super::properties::Property;

/// The ends of the keys whose values are secret.
fn secret_keys() -> impl Iterator<Item = &'static str> {
    let keys = configs::security_keys().filter(|key| key.is_sensitive());
    keys.map(|key| key.name).chain([".password", configs::keys::QUORATE_TIERED_S3_SECRET_ACCESS_KEY.name])
}

/// Returns whether the value of a key is secret.
pub(crate) fn is_secret(name: &str) -> bool {
    secret_keys().any(|end| name.ends_with(end))
}

/// Cuts an unknown key after the name of a secret: without a `=`, the value is a part of the key.
pub(super) fn shown_key(name: &str) -> String {
    let end = secret_keys().filter_map(|key| Some(name.find(key)? + key.len())).min();
    match end.and_then(|end| name.split_at_checked(end)) {
        Some((key, rest)) if !rest.is_empty() => format!("{key}…"),
        _ => name.to_owned(),
    }
}

/// Returns the key of a secret whose line a stray backslash has appended to `value`.
pub(super) fn swallowed_key(value: &str) -> Option<&'static str> {
    secret_keys()
        .find(|key| value.split_once(key).is_some_and(|(_, rest)| rest.trim_start().starts_with('=')))
}

/// Removes the lines that continue a secret without a backslash, and returns the number of the first one of each secret.
pub(super) fn remove_fragments(
    properties: &mut Vec<Property>,
    is_known: impl Fn(&str) -> bool,
) -> Vec<usize> {
    /// Parts of the keys of secrets, also of mistyped ones.
    const WORDS: [&str; 5] = ["jaas", "pass", "secret", "ssl.", "sasl."];
    let (mut lines, mut follows_secret, mut follows_fragment) = (Vec::new(), false, false);
    properties.retain(|Property { key, value, line }| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
        let is_config = key.contains('.') && key.chars().all(is_plain) && !value.is_empty();
        let is_fragment = follows_secret && !is_config && !is_known(key);
        lines.extend((is_fragment && !follows_fragment).then_some(*line));
        follows_secret =
            is_fragment || WORDS.iter().any(|word| key.contains(word)) || key.ends_with("LoginModule");
        follows_fragment = is_fragment;
        !is_fragment
    });
    lines
}
