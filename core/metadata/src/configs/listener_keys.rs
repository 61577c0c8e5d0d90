//! Broker keys with the prefix `listener.name.NAME.` or `listener.name.NAME.MECHANISM.`, which override the bare key.

use super::{Key, broker_keys, keys};

/// The beginning of the prefix.
pub const LISTENER_PREFIX: &str = "listener.name.";

/// The keys that take the prefix, besides those of TLS and SASL.
const OTHER_KEYS: [&str; 5] = [
    keys::CONNECTIONS_MAX_REAUTH_MS.key.name,
    keys::MAX_CONNECTION_CREATION_RATE.key.name,
    keys::MAX_CONNECTIONS.key.name,
    "principal.builder.class",
    keys::QUORATE_TLS_MODE.key.name,
];

/// Splits a prefixed name into `NAME` or `NAME.MECHANISM`, and the key. The name of a listener may contain dots.
#[must_use]
pub fn listener_key(name: &str) -> Option<(&str, &'static Key)> {
    let rest = name.strip_prefix(LISTENER_PREFIX)?;
    let takes_prefix = |key: &&Key| {
        key.name.starts_with("ssl.") || key.name.starts_with("sasl.") || OTHER_KEYS.contains(&key.name)
    };
    broker_keys()
        .filter(takes_prefix)
        .find_map(|key| Some((rest.strip_suffix(key.name)?.strip_suffix('.')?, key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefixed_name_is_split_before_its_key() {
        let split = |name| listener_key(name).map(|(listener, key)| (listener, key.name));
        assert_eq!(split("listener.name.ssl.ssl.protocol"), Some(("ssl", "ssl.protocol")));
        assert_eq!(
            split("listener.name.a.b.plain.sasl.jaas.config"),
            Some(("a.b.plain", "sasl.jaas.config"))
        );
        for name in ["ssl.protocol", "listener.name.ssl.protocol", "listener.name.a.super.users"] {
            assert_eq!(split(name), None);
        }
    }
}
