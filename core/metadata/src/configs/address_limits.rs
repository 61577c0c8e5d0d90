//! Limits of client connections by address, from a config file or a request.

use std::collections::BTreeMap;

use super::{items, keys};

/// Numbers of connections that are accepted from one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressLimits {
    /// `max.connections.per.ip`: applies to addresses without an override.
    pub default_max: usize,
    /// `max.connections.per.ip.overrides`, by host name or address.
    pub overrides: BTreeMap<String, usize>,
}

impl AddressLimits {
    /// The keys that [`AddressLimits::parse`] reads.
    pub const KEYS: [&'static str; 2] =
        [keys::MAX_CONNECTIONS_PER_IP.key.name, keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.key.name];

    /// Parses `max.connections.per.ip` and `max.connections.per.ip.overrides`.
    ///
    /// # Errors
    /// The invalid key and the reason.
    pub fn parse(default_max: &str, overrides: &str) -> Result<Self, (&'static str, String)> {
        let [default_key, overrides_key] = Self::KEYS;
        let default_max = default_max.parse::<usize>().map_err(|error| (default_key, error.to_string()))?;
        let overrides = parse_counts(overrides).map_err(|problem| (overrides_key, problem))?;
        if default_max == 0 && overrides.is_empty() {
            return Err((default_key, format!("0 rejects every client: add overrides to {overrides_key}")));
        }
        Ok(Self { default_max, overrides })
    }
}

/// Parses `host:count,…`. The count follows the last colon, so that an IPv6 address needs no brackets. The last count of
/// a host applies, as in Kafka.
///
/// # Errors
/// The first malformed item.
fn parse_counts(text: &str) -> Result<BTreeMap<String, usize>, String> {
    let mut counts = BTreeMap::new();
    for item in items(text) {
        let (host, count) = item.rsplit_once(':').ok_or_else(|| format!("'{item}' is not host:count"))?;
        let count: u32 = count.trim().parse().map_err(|_| format!("invalid count '{count}' in '{item}'"))?;
        let host = host.trim();
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if host.is_empty() {
            return Err(format!("the host is missing in '{item}'"));
        }
        counts.insert(host.to_owned(), usize::try_from(count).unwrap_or(usize::MAX));
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_are_parsed_for_host_names_and_addresses() {
        let counts = parse_counts("a.b:4,a.b:5, 10.0.0.1:0,::1:7,[::2]:8").unwrap();
        let expected = [("a.b", 5), ("10.0.0.1", 0), ("::1", 7), ("::2", 8)];
        assert_eq!(counts, expected.map(|(host, count)| (host.to_owned(), count)).into());
        for (text, reason) in [
            ("a", "host:count"),
            ("a:x", "invalid count"),
            ("a:-1", "invalid count"),
            (":1", "host is missing"),
        ] {
            let error = parse_counts(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
