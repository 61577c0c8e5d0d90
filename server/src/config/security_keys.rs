//! Decides which keys concern security. A secured node does not start if ignoring one would lose a protection.

use quorate_core::metadata::configs::{self, Key, LISTENER_PREFIX, keys};

use super::{ignored_keys, keys::normalized};

/// Keys that name Java classes. The readers of TLS, SASL and the authorizer check their own.
pub(super) const CLASS_KEYS: [&str; 3] =
    ["client.quota.callback.class", "principal.builder.class", "security.providers"];

/// Keys without which a listener admits more peers, for longer or under other names, or weaker encryption.
pub(super) const RESTRICTIONS: [&str; 9] = [
    keys::CONNECTIONS_MAX_REAUTH_MS.key.name,
    keys::SASL_ENABLED_MECHANISMS.key.name,
    keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME.key.name,
    keys::SSL_CIPHER_SUITES.key.name,
    keys::SSL_CLIENT_AUTH.key.name,
    keys::SSL_ENABLED_PROTOCOLS.key.name,
    keys::SSL_PRINCIPAL_MAPPING_RULES.key.name,
    keys::SSL_TRUSTSTORE_CERTIFICATES.key.name,
    keys::SSL_TRUSTSTORE_LOCATION.key.name,
];

const FAMILIES: [&str; 6] = ["authorizer.", "delegation.token.", "principal.", "sasl.", "security.", "ssl."];

/// Returns true if `key`, which the file has as `name`, is a config of Kafka that has no effect on an open node. The
/// other security configs themselves request a protection.
pub(super) fn is_inert_if_open(key: &Key, name: &str) -> bool {
    let requests = [keys::AUTHORIZER_CLASS_NAME.name, keys::SECURITY_INTER_BROKER_PROTOCOL.name];
    (name.starts_with(LISTENER_PREFIX) || configs::security_keys().any(|other| other.name == key.name))
        && !key.name.starts_with("quorate.")
        && !requests.contains(&key.name)
}

/// Returns true if an unknown key, after any prefix, is a misspelling of one of [`RESTRICTIONS`] that is not set.
pub(super) fn misspells_restriction(name: &str, is_set: impl Fn(&str) -> bool) -> bool {
    let mut splits = name.match_indices('.').map(|(at, _)| at + 1).chain([0]).map(|at| name.split_at(at));
    splits.any(|(prefix, rest)| {
        let near = configs::nearest(&normalized(rest), 0, RESTRICTIONS.into_iter());
        near.is_some_and(|near| near == rest || !is_set(&format!("{prefix}{near}")))
    })
}

/// Returns true if an unknown key seems to be meant as a security config of the broker.
pub(super) fn resembles(name: &str) -> bool {
    let name = normalized(name);
    let is_bare = |name: &str| {
        ignored_keys::reason(name).is_none()
            && (FAMILIES.iter().any(|family| name.starts_with(family))
                || configs::nearest(name, 0, configs::security_keys().map(|key| key.name)).is_some())
    };
    let first_word = name.split('.').next().unwrap_or_default();
    let has_prefix =
        first_word == "cfg" || configs::nearest(first_word, 0, ["listener"].into_iter()).is_some();
    if !has_prefix {
        return is_bare(&name) || name == "delegation.token.master.key";
    }
    let mut rests = name.match_indices('.').filter_map(|(at, _)| name.get(at + 1..));
    // A listener may be named SSL.
    let is_other_key = rests.clone().any(|rest| configs::broker_key(rest).is_ok() && !is_bare(rest));
    !is_other_key && rests.any(is_bare)
}
