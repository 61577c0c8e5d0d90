//! The nodes of a secured cluster with their ports. Pure.

use std::net::IpAddr;

use crate::config::{endpoints::Endpoint, properties};

/// The offsets of a node's ports from the one for clients. `quorate dev` uses 4, 5 and 7 to 9 for consensus backends.
pub(super) const CONTROLLER_PORT: u16 = 1;
pub(super) const HTTP_PORT: u16 = 2;
pub(super) const INTERNAL_PORT: u16 = 3;
pub(crate) const MUTUAL_PORT: u16 = 6;
const PORTS_PER_NODE: u16 = 10;
const FIRST_PORT: u16 = 9092;

const OVERRIDE_PREFIX: &str = "override.";

/// The address of a node on the command line.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    host: String,
    port: Option<u16>,
}

impl Address {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim().to_lowercase();
        let bare = text.trim_matches(['[', ']']);
        let (host, port) = if bare.parse::<IpAddr>().is_ok() || !text.contains(':') {
            (bare.to_owned(), None)
        } else {
            Endpoint::parse(&text).map(|endpoint| (endpoint.host, Some(endpoint.port)))?
        };
        let is_label =
            |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let is_name = host.split('.').all(is_label) && host.contains(char::is_alphabetic);
        if !host.parse::<IpAddr>().map_or(is_name, |address| !address.is_unspecified()) {
            return Err("use the DNS name or the IP address of one host".to_owned());
        }
        Ok(Self { host, port })
    }
}

/// The cluster of a directory, from which the files of later nodes and users follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topology {
    /// The client listeners, in the order of the node ids from 1.
    pub(crate) nodes: Vec<Endpoint>,
    /// The first so many nodes are in `controller.quorum.voters`.
    pub(crate) voters: usize,
    /// Configs for all nodes.
    pub(crate) overrides: Vec<(String, String)>,
}

impl Topology {
    pub(super) fn new(addresses: &[Address], overrides: Vec<(String, String)>) -> Result<Self, String> {
        // An even number of voters tolerates no more failures than one less.
        let voters = [5, 3].into_iter().find(|voters| *voters <= addresses.len()).unwrap_or(1);
        let mut topology = Self { nodes: Vec::new(), voters, overrides };
        addresses.iter().try_for_each(|address| topology.add(address).map(drop))?;
        Ok(topology)
    }

    /// Adds a node, and returns its id.
    pub(super) fn add(&mut self, Address { host, port }: &Address) -> Result<usize, String> {
        if self.nodes.iter().any(|node| is_loopback(&node.host) != is_loopback(host)) {
            return Err(format!(
                "{host}: other hosts cannot reach a loopback address; use one for all nodes or for none"
            ));
        }
        let neighbours = self.nodes.iter().filter(|node| node.host == *host || is_loopback(host));
        let next = neighbours.clone().map(|node| node.port.saturating_add(PORTS_PER_NODE)).max();
        let node = Endpoint { host: host.clone(), port: port.or(next).unwrap_or(FIRST_PORT) };
        if node.port == 0 || node.port.checked_add(MUTUAL_PORT).is_none() {
            return Err(format!("{node}: use a port from 1 to {}", u16::MAX - MUTUAL_PORT));
        }
        if let Some(other) = neighbours.clone().find(|other| other.port.abs_diff(node.port) <= MUTUAL_PORT) {
            return Err(format!(
                "the ports of {node} and {other} overlap: choose them {PORTS_PER_NODE} apart"
            ));
        }
        self.nodes.push(node);
        Ok(self.nodes.len())
    }

    pub(super) fn node(&self, id: usize) -> Result<&Endpoint, String> {
        let found = id.checked_sub(1).and_then(|index| self.nodes.get(index));
        found.ok_or_else(|| format!("unknown node {id}: the cluster has the nodes 1 to {}", self.nodes.len()))
    }

    /// The listeners of all nodes at a port offset, for `bootstrap.servers`.
    pub(super) fn bootstrap_servers(&self, offset: u16) -> String {
        self.nodes.iter().map(|node| listener(node, offset).to_string()).collect::<Vec<_>>().join(",")
    }

    pub(super) fn text(&self) -> String {
        let (nodes, voters) = (self.bootstrap_servers(0), self.voters);
        let mut lines =
            vec![format!("# The cluster for 'quorate certificate'.\nnodes={nodes}\nvoters={voters}\n")];
        let overrides = self.overrides.iter();
        lines.extend(
            overrides
                .map(|(key, value)| format!("{OVERRIDE_PREFIX}{key}={}\n", properties::escape_value(value))),
        );
        lines.concat()
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut topology = Self::default();
        for properties::Property { key, value, .. } in properties::read(text).ok()? {
            match key.as_str() {
                "nodes" => value
                    .split(',')
                    .try_for_each(|node| topology.add(&Address::parse(node)?).map(drop))
                    .ok()?,
                "voters" => topology.voters = value.parse().ok()?,
                _ => topology.overrides.push((key.strip_prefix(OVERRIDE_PREFIX)?.to_owned(), value)),
            }
        }
        (1..=topology.nodes.len()).contains(&topology.voters).then_some(topology)
    }
}

pub(super) fn listener(node: &Endpoint, offset: u16) -> Endpoint {
    Endpoint { host: node.host.clone(), port: node.port + offset }
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology(nodes: &str) -> Result<Topology, String> {
        let addresses: Result<Vec<_>, _> = nodes.split(',').map(Address::parse).collect();
        Topology::new(&addresses?, vec![("log.dirs".to_owned(), "/a\\b".to_owned())])
    }

    #[test]
    fn nodes_on_one_host_get_their_own_ports() {
        let topology = topology("a, b:100,A,b,fd00::1,[fd00::1]:7").unwrap();
        assert_eq!(topology.bootstrap_servers(0), "a:9092,b:100,a:9102,b:110,[fd00::1]:9092,[fd00::1]:7");
        assert_eq!(Topology::parse(&topology.text()), Some(topology));
    }

    #[test]
    fn the_number_of_voters_is_odd_and_at_most_five() {
        let voters = [1, 2, 3, 4, 5, 9].map(|count| topology(&vec!["a"; count].join(",")).unwrap().voters);
        assert_eq!(voters, [1, 1, 3, 3, 5, 5]);
    }

    #[test]
    fn addresses_that_cannot_work_are_rejected() {
        for nodes in [
            "3",
            "a,",
            "0.0.0.0",
            "*.a",
            "a\nb=c",
            "a:0",
            "a:65530",
            "a,a:9098",
            "a,::1",
            "localhost,127.0.0.1:9092",
        ] {
            assert!(topology(nodes).is_err(), "{nodes}");
        }
    }
}
