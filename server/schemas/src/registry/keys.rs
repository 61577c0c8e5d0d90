//! The two spellings of the keys of Confluent's clients.

use quorate_security::{Properties, sasl::config};

pub(super) const PREFIX: &str = "schema.registry.";

/// Returns the value of `key` with the prefix, or else without it, unless it is empty.
pub(super) fn get<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    config::text(properties, &format!("{PREFIX}{key}")).or_else(|| config::text(properties, key))
}
