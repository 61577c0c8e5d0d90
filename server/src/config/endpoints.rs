//! Parses the addresses of listeners, voters and servers: `NAME://host:port`, `id@host:port`, `host:port`.

use std::{collections::BTreeMap, net::IpAddr};

use quorate_consensus::ids::NodeId;
use quorate_core::metadata::command::SecurityProtocol;
pub(crate) use quorate_core::protocol::endpoint::Endpoint;

/// Parses `NAME://host:port,…`. Names are converted to upper case, as in Kafka.
///
/// # Errors
/// Names the first malformed or duplicate listener.
pub(crate) fn parse_listeners(text: &str) -> Result<Vec<(String, Endpoint)>, String> {
    let mut listeners: Vec<(String, Endpoint)> = Vec::new();
    for item in items(text) {
        let (name, rest) =
            item.split_once("://").ok_or_else(|| format!("'{item}' is not NAME://host:port"))?;
        let name = name.to_uppercase();
        if name.is_empty() || name.contains([' ', ':', '"', '\'']) {
            return Err(format!("'{name}' is not a listener name: use letters, digits, '.', '_' and '-'"));
        }
        let endpoint = Endpoint::parse_kafka(rest)?;
        if listeners.iter().any(|(other, _)| *other == name) {
            return Err(format!("duplicate listener {name}"));
        }
        listeners.push((name, endpoint));
    }
    Ok(listeners)
}

/// Like [`parse_listeners`], for addresses that are bound. Advertised ones may be equal.
///
/// # Errors
/// Also names two listeners with one address.
pub(crate) fn parse_bound_listeners(text: &str) -> Result<Vec<(String, Endpoint)>, String> {
    let listeners = parse_listeners(text)?;
    let mut names = BTreeMap::new();
    for (name, endpoint) in listeners.iter().filter(|(_, endpoint)| endpoint.port != 0) {
        if let Some(other) = names.insert(endpoint, name) {
            return Err(format!("the listeners {other} and {name} have the same address {endpoint}"));
        }
    }
    Ok(listeners)
}

/// Parses `id@host:port,…`.
///
/// # Errors
/// Names the first malformed or duplicate voter.
pub(crate) fn parse_voters(text: &str) -> Result<BTreeMap<NodeId, Endpoint>, String> {
    let mut voters = BTreeMap::new();
    for item in items(text) {
        let (id, rest) = item.split_once('@').ok_or_else(|| format!("'{item}' is not id@host:port"))?;
        let id = id.parse().ok().filter(|id| *id >= 0);
        let node = NodeId(id.ok_or_else(|| format!("the id in '{item}' must be an integer from 0"))?);
        let endpoint = peer(rest)?;
        if voters.contains_key(&node) || voters.values().any(|other| *other == endpoint) {
            return Err(format!("'{item}' has the same id or address as another voter"));
        }
        voters.insert(node, endpoint);
    }
    Ok(voters)
}

/// Does not resolve names, because a configuration may be checked on another host.
pub(crate) fn is_loopback(endpoint: &Endpoint) -> bool {
    endpoint.host == "localhost" || endpoint.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Parses `host:port,…`.
///
/// # Errors
/// Names the first malformed or duplicate server.
pub(crate) fn parse_servers(text: &str) -> Result<Vec<Endpoint>, String> {
    let mut servers = Vec::new();
    for item in items(text) {
        let endpoint = peer(item)?;
        if servers.contains(&endpoint) {
            return Err(format!("duplicate server '{item}'"));
        }
        servers.push(endpoint);
    }
    Ok(servers)
}

/// Parses `NAME:PROTOCOL,…`.
///
/// # Errors
/// Names the first malformed entry or unknown protocol.
pub(crate) fn parse_protocols(text: &str) -> Result<BTreeMap<String, SecurityProtocol>, String> {
    let mut protocols = BTreeMap::new();
    for item in items(text) {
        let (name, protocol) =
            item.split_once(':').ok_or_else(|| format!("'{item}' is not NAME:PROTOCOL"))?;
        let protocol = protocol.trim().to_uppercase();
        let protocol = SecurityProtocol::from_name(&protocol)
            .ok_or_else(|| format!("unknown security protocol '{protocol}'"))?;
        protocols.insert(name.trim().to_uppercase(), protocol);
    }
    Ok(protocols)
}

/// The trimmed, non-empty items of a comma-separated list.
pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Parses the address of another node. As in Kafka, a listener's name before it is ignored, and a connection to all
/// interfaces goes to this host.
fn peer(text: &str) -> Result<Endpoint, String> {
    let mut endpoint = Endpoint::parse_kafka(text.split_once("://").map_or(text, |(_, address)| address))?;
    if endpoint.port == 0 {
        return Err(format!("'{text}' cannot be connected to: it needs a port above 0"));
    }
    if endpoint.is_wildcard() {
        "127.0.0.1".clone_into(&mut endpoint.host);
    }
    Ok(endpoint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: &str, port: u16) -> Endpoint {
        Endpoint { host: host.to_owned(), port }
    }

    #[test]
    fn listeners_have_names_hosts_and_ports() {
        let listeners = parse_listeners("PLAINTEXT://:9092, internal://[::1]:9095,X://h:0").unwrap();
        let expected = [("PLAINTEXT", at("", 9092)), ("INTERNAL", at("::1", 9095)), ("X", at("h", 0))];
        assert_eq!(listeners, expected.map(|(name, endpoint)| (name.to_owned(), endpoint)));
        assert_eq!(listeners[1].1.to_string(), "[::1]:9095");
    }

    #[test]
    fn malformed_listeners_are_rejected_with_a_reason() {
        for (text, reason) in [
            ("h:1", "NAME://host:port"),
            ("A://h", "host:port"),
            ("A://h:70000", "not a port"),
            ("A://a:b:9", "brackets"),
            ("A://h:1,a://g:2", "duplicate listener A"),
            ("A://h:1,B://h:1", "same address h:1"),
            ("://h:1", "listener name"),
        ] {
            let error = parse_bound_listeners(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn voters_need_an_id_and_an_address_of_their_own() {
        let voters = parse_voters("1@a:1,0@b:2").unwrap();
        assert_eq!(voters[&NodeId(0)], at("b", 2));
        for text in ["a:1", "x@a:1", "-1@a:1", "1@a:1,1@b:1", "1@a:1,2@a:1", "1@a:0"] {
            assert!(parse_voters(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_list_is_not_taken_for_an_ipv6_address() {
        assert_eq!(Endpoint::parse("a:1,b:2").unwrap_err(), "'a:1,b:2' is a list, and must be one host:port");
    }

    #[test]
    fn an_empty_host_is_a_wildcard() {
        assert!(at("", 1).is_wildcard() && at("::", 1).is_wildcard() && !at("h", 1).is_wildcard());
    }
}
