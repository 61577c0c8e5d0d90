//! Kafka's `sasl.*` keys: reads their values, and refuses those that would have no effect.

use std::{str::FromStr, time::Duration};

use super::mechanism::{KERBEROS, Mechanism};
use crate::{InvalidProperty, Properties};

/// Keys that hold for all mechanisms of a listener.
const LISTENER_KEYS: &[&str] = &[
    "sasl.enabled.mechanisms",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.server.max.receive.size",
];

const MECHANISM_KEYS: &[&str] = &[
    "sasl.jaas.config",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.window.factor",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.scope",
    // Scopes grant nothing, as with Kafka's own authorizer.
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.oauthbearer.token.endpoint.url",
];

pub(super) const PACKAGE: &str = "org.apache.kafka.common.security.";

/// Keys that name Java classes, with the classes in [`PACKAGE`] whose behaviour is built in.
const CLASS_KEYS: &[(&str, &[&str])] = &[
    ("sasl.client.callback.handler.class", &[]),
    (
        "sasl.login.callback.handler.class",
        &[
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ],
    ),
    ("sasl.login.class", &[]),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &["oauthbearer.BrokerJwtValidator", "oauthbearer.DefaultJwtValidator"],
    ),
    (
        "sasl.server.callback.handler.class",
        &[
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
        ],
    ),
];

/// Checks every `sasl.*` key of a node's file, with any prefix.
pub fn check_node_keys(properties: &Properties) -> Result<(), InvalidProperty> {
    for (key, value) in properties.entries().filter(|(_, value)| !value.is_empty()) {
        check_node_key(key, value).map_err(|reason| InvalidProperty { key: key.to_owned(), reason })?;
    }
    Ok(())
}

/// Checks that a client's file needs no Java class.
pub fn check_client_classes(properties: &Properties) -> Result<(), InvalidProperty> {
    for (key, built_in) in CLASS_KEYS {
        if let Some(class) = text(properties, key) {
            check_class(class, built_in).map_err(|reason| properties.invalid(key, reason))?;
        }
    }
    Ok(())
}

/// Reads a value that is not empty.
#[must_use]
pub fn text<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).filter(|value| !value.is_empty())
}

/// Reads values that are separated by commas.
pub fn list<'a>(properties: &'a Properties, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    properties.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
}

pub fn number<T: FromStr>(properties: &Properties, key: &str, default: T) -> Result<T, InvalidProperty> {
    let number = text(properties, key).map_or(Ok(default), str::parse);
    number.map_err(|_| properties.invalid(key, "expected a number that is not negative"))
}

pub fn milliseconds(properties: &Properties, key: &str, default: u64) -> Result<Duration, InvalidProperty> {
    number(properties, key, default).map(Duration::from_millis)
}

/// Reads a boolean whose default is false.
pub fn flag(properties: &Properties, key: &str) -> Result<bool, InvalidProperty> {
    let flag = text(properties, key).map_or(Ok(false), |value| value.to_lowercase().parse());
    flag.map_err(|_| properties.invalid(key, "expected true or false"))
}

/// Returns the error for a missing mechanism, with the line to add.
#[must_use]
pub fn missing_mechanism(key: &str, example: Mechanism) -> InvalidProperty {
    let reason = format!("not set, and the default {KERBEROS}: add a line such as {key}={example}");
    InvalidProperty { key: key.to_owned(), reason }
}

fn check_node_key(key: &str, value: &str) -> Result<(), String> {
    let Some((mechanism, key)) = split_prefix(key) else { return Ok(()) };
    let has_mechanism = mechanism.map(Mechanism::from_str).transpose()?.is_some();
    if let Some((_, built_in)) = CLASS_KEYS.iter().find(|(name, _)| *name == key) {
        return check_class(value, built_in);
    }
    if key.starts_with("sasl.kerberos.") {
        Err(format!("{KERBEROS}: remove this line"))
    } else if key == "sasl.jaas.config" && !has_mechanism {
        Err("a node reads this key only with the prefix listener.name.LISTENER.MECHANISM., in lower case"
            .to_owned())
    } else if LISTENER_KEYS.contains(&key) && has_mechanism {
        Err("this key holds for the whole listener: remove the mechanism from its prefix".to_owned())
    } else if LISTENER_KEYS.contains(&key) || MECHANISM_KEYS.contains(&key) {
        Ok(())
    } else {
        Err("this key is not supported and would have no effect: remove this line".to_owned())
    }
}

/// Splits a `sasl.*` key into the mechanism of its prefix and the bare key. A listener may be named `sasl`.
fn split_prefix(key: &str) -> Option<(Option<&str>, &str)> {
    let is_bare = |key: &str| key.starts_with("sasl.");
    let Some(prefixed) = key.strip_prefix("listener.name.") else {
        return is_bare(key).then_some((None, key));
    };
    let (_, key) = prefixed.split_once('.')?;
    if is_bare(key) {
        return Some((None, key));
    }
    let (mechanism, key) = key.split_once('.')?;
    is_bare(key).then_some((Some(mechanism), key))
}

fn check_class(class: &str, built_in: &[&str]) -> Result<(), String> {
    if class.strip_prefix(PACKAGE).is_some_and(|class| built_in.contains(&class)) {
        Ok(())
    } else if class.contains("Unsecured") {
        Err("unsecured JWTs are not supported: use signed tokens and sasl.oauthbearer.jwks.endpoint.url"
            .to_owned())
    } else {
        Err("Java classes cannot be loaded: remove this line to use the built-in mechanism".to_owned())
    }
}
