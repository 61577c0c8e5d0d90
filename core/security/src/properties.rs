//! The security configs of a node or a client, with Kafka's prefixes for listeners and mechanisms.

use std::{collections::BTreeMap, fmt::Display, sync::Arc};

use quorate_metadata::configs::Key;

use crate::Secret;

/// Configs as one listener reads them: a key with its prefix overrides the bare key. `Debug` shows no value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    values: Arc<BTreeMap<String, Secret>>,
    /// The longest one first.
    prefixes: Vec<String>,
}

/// A config that cannot be honoured. The reason names the fault and the remedy, and contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct InvalidProperty {
    pub key: String,
    pub reason: String,
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Properties {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut values = BTreeMap::new();
        values.extend(pairs.into_iter().map(|(key, value)| (key.into(), Secret::new(value))));
        Self { values: Arc::new(values), prefixes: Vec::new() }
    }
}

impl Properties {
    /// Adds the prefix `listener.name.NAME.`.
    #[must_use]
    pub fn of_listener(&self, name: &str) -> Self {
        self.nested(&format!("listener.name.{name}"))
    }

    /// Adds the prefix `listener.name.NAME.MECHANISM.` to the configs of a listener.
    #[must_use]
    pub fn of_mechanism(&self, name: &str) -> Self {
        self.nested(name)
    }

    /// Returns the value without surrounding blanks, as Kafka reads it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.find(key).map(|(_, value)| value.expose().trim())
    }

    /// Returns the value, or the declared default if the key is not set. A key without a default is then empty.
    #[must_use]
    pub fn get_or_default(&self, key: &Key) -> &str {
        self.get(key.name).or(key.default).unwrap_or_default()
    }

    /// As [`Properties::get_or_default`], but an empty value selects the default too.
    #[must_use]
    pub fn non_empty_or_default(&self, key: &Key) -> &str {
        self.get(key.name).filter(|value| !value.is_empty()).or(key.default).unwrap_or_default()
    }

    /// Returns the value only if its key has the longest prefix.
    #[must_use]
    pub fn get_prefixed(&self, key: &str) -> Option<&str> {
        self.values.get(&self.prefixed(key)).map(|value| value.expose().trim())
    }

    /// Returns all keys as the file has them, with their values.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(key, value)| (key.as_str(), value.expose().trim()))
    }

    /// Returns `key` with the longest prefix.
    #[must_use]
    pub fn prefixed(&self, key: &str) -> String {
        format!("{}{key}", self.prefixes.first().map_or("", String::as_str))
    }

    /// Returns an error that names the key as the file has it.
    #[must_use]
    pub fn invalid(&self, key: &str, reason: impl Display) -> InvalidProperty {
        let key = self.find(key).map_or_else(|| self.prefixed(key), |(key, _)| key.clone());
        InvalidProperty { key, reason: reason.to_string() }
    }

    fn find(&self, key: &str) -> Option<(&String, &Secret)> {
        let mut prefixes = self.prefixes.iter().map(String::as_str).chain([""]);
        prefixes.find_map(|prefix| self.values.get_key_value(&format!("{prefix}{key}")))
    }

    fn nested(&self, part: &str) -> Self {
        let mut nested = self.clone();
        nested.prefixes.insert(0, self.prefixed(&format!("{}.", part.to_lowercase())));
        nested
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::configs::keys::SSL_CLIENT_AUTH;

    use super::*;

    #[test]
    fn the_longest_prefix_wins_and_is_named_in_errors() {
        let file =
            [("a", "1"), ("b", "2 "), ("listener.name.out.a", "3"), ("listener.name.out.plain.a", "4")];
        let listener = Properties::from_iter(file).of_listener("OUT");
        assert_eq!(listener.of_mechanism("PLAIN").get("a"), Some("4"));
        let scram = listener.of_mechanism("SCRAM-SHA-256");
        assert_eq!((scram.get("a"), scram.get("b"), scram.get_prefixed("a")), (Some("3"), Some("2"), None));
        assert_eq!(scram.invalid("a", "wrong").to_string(), "listener.name.out.a: wrong");
    }

    #[test]
    fn the_declared_default_replaces_a_missing_value_and_on_request_an_empty_one() {
        let cases =
            [(None, ["none", "none"]), (Some(" "), ["", "none"]), (Some("required"), ["required"; 2])];
        for (value, expected) in cases {
            let file = Properties::from_iter(value.map(|value| (SSL_CLIENT_AUTH.name, value)));
            assert_eq!(
                [file.get_or_default(SSL_CLIENT_AUTH), file.non_empty_or_default(SSL_CLIENT_AUTH)],
                expected
            );
        }
    }

    #[test]
    fn debug_shows_no_value() {
        let text = format!("{:?}", Properties::from_iter([("ssl.key.password", "swordfish")]));
        assert!(text.contains("ssl.key.password") && !text.contains("swordfish"), "{text}");
    }
}
