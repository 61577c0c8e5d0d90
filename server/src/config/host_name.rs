//! The name that a listener without a host advertises.
//!
//! Clients and the owner of a bucket know a node by that name, so it changes only with DNS. The file `quorate.host-name` in the
//! metadata directory has the local and the canonical name, for a start at which the lookup fails. A node that has run without
//! this file began on 0.3.0 or earlier, and keeps the local name.

use std::{fs, io, net::IpAddr};

use quorate_consensus::runtime::{Disk, replace_file};
use quorate_core::broker::config::ListenerPurpose;
use quorate_tls::{Acceptor, Authentication};

use super::ServerConfig;

const FILE: &str = "quorate.host-name";

/// The name that `hostname` prints, usually without a domain.
pub(crate) fn local() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The name of this host's address, as Java's `getCanonicalHostName`. Blocks for the lookups.
pub(crate) fn canonical() -> Option<String> {
    let addresses_of = |name: &str| dns_lookup::lookup_host(name).map(Vec::from_iter).unwrap_or_default();
    resolve(&local(), addresses_of, |address| dns_lookup::lookup_addr(address).ok())
}

fn resolve(
    host: &str,
    addresses_of: impl Fn(&str) -> Vec<IpAddr>,
    name_of: impl Fn(&IpAddr) -> Option<String>,
) -> Option<String> {
    let address = addresses_of(host).into_iter().min_by_key(IpAddr::is_ipv6)?;
    let name = name_of(&address)?;
    // Clients on other hosts would connect to themselves.
    let is_localhost = address.is_loopback() && name.contains("localhost");
    (!is_localhost && addresses_of(&name).contains(&address)).then_some(name)
}

impl ServerConfig {
    /// Gives the listeners without a host the canonical name. This is no part of reading the configuration, because health
    /// checks and reloads must not wait for DNS.
    pub(crate) fn advertise_canonical_name(&mut self, canonical: impl FnOnce() -> Option<String>) {
        let local = local();
        let stored = fs::read_to_string(self.metadata_dir.join(FILE));
        if stored.is_err() && self.metadata_dir.join("quorate.life").exists() {
            return;
        }
        let names = self.host_names.insert(stored.unwrap_or_default());
        // Several controllers are reached at their addresses in the voters.
        let listeners = Vec::from_iter(self.listeners.iter_mut().filter(|listener| {
            self.listeners_without_host.contains(&listener.name)
                && (listener.purpose != ListenerPurpose::Controller || self.voters.len() == 1)
        }));
        let earlier = names.trim().strip_prefix(&format!("{local} ")).map(str::to_owned);
        // While DNS is down, the system may answer with the local name.
        let found = (!listeners.is_empty()).then(canonical).flatten().filter(|name| *name != local);
        let Some(canonical) = found.or(earlier) else { return };
        *names = format!("{local} {canonical}\n");
        for listener in listeners.into_iter().filter(|listener| listener.advertised.host != canonical) {
            let properties = self.security.properties.of_listener(&listener.name);
            // Earlier releases advertised the local name, so a certificate may have no other.
            let needs_local_name = self.security.protocol(&listener.name).has_tls()
                && Acceptor::read(&properties, Authentication::Sasl).is_ok_and(|tls| {
                    tls.is_valid_for(&listener.advertised.host) && !tls.is_valid_for(&canonical)
                });
            if !needs_local_name {
                listener.advertised.host.clone_from(&canonical);
            }
        }
    }

    /// Stores the result of [`Self::advertise_canonical_name`], if it has changed.
    pub(crate) fn store_host_names(&self, disk: &dyn Disk) -> io::Result<()> {
        let path = self.metadata_dir.join(FILE);
        let changed = self.host_names.as_ref().filter(|_| fs::read_to_string(&path).ok() != self.host_names);
        changed.map_or(Ok(()), |names| replace_file(disk, &path, names.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use quorate_tls::{Authority, Validity};

    use super::*;
    use crate::config::container_test::in_image;

    #[test]
    fn the_canonical_name_is_that_of_the_first_ipv4_address_and_leads_back_to_it() {
        for (own, name, of_name, is_canonical) in [
            ("127.0.1.1", Some("a.test"), "127.0.1.1", true),
            ("fe80::1 10.0.0.1 10.0.0.2", Some("a.test"), "10.0.0.1", true),
            ("fd00::1", Some("a.test"), "fd00::1", true),
            ("10.0.0.1", Some("a.test"), "10.0.0.2", false),
            ("127.0.0.1", Some("localhost.localdomain"), "127.0.0.1", false),
            ("10.0.0.1", None, "", false),
            ("", Some("a.test"), "10.0.0.1", false),
        ] {
            let addresses_of = |host: &str| {
                let addresses = if host == "a" { own } else { of_name };
                addresses.split_whitespace().map(|address| address.parse().unwrap()).collect()
            };
            let found = resolve("a", addresses_of, |_| name.map(str::to_owned));
            assert_eq!(found.as_deref(), name.filter(|_| is_canonical), "{own} {of_name}");
        }
    }

    #[test]
    fn only_listeners_without_a_host_get_the_canonical_name() {
        let listeners = "KAFKA_LISTENERS=A://:1,B://0.0.0.0:2,C://c:3,D://:4,E://e:5";
        let mut config = in_image(&format!("{listeners} KAFKA_ADVERTISED_LISTENERS=C://:3,D://d:4")).unwrap();
        config.advertise_canonical_name(|| None);
        assert_eq!(config.listeners[0].advertised.host, local());
        config.advertise_canonical_name(|| Some("a.test".to_owned()));
        let hosts = Vec::from_iter(config.listeners.iter().map(|listener| listener.advertised.host.as_str()));
        assert_eq!(hosts, ["a.test", "a.test", "a.test", "d", "e", "127.0.0.1"]);
        in_image("").unwrap().advertise_canonical_name(|| panic!("a needless lookup"));
    }

    #[test]
    fn neither_an_upgrade_nor_a_failed_lookup_changes_the_name() {
        let dir = tempfile::tempdir().unwrap();
        let start = |canonical: Option<&str>| {
            let mut config = in_image("KAFKA_LISTENERS=A://:1").unwrap();
            config.metadata_dir = dir.path().to_owned();
            config.advertise_canonical_name(|| canonical.map(str::to_owned));
            config.store_host_names(&quorate_consensus::runtime::RealDisk).unwrap();
            fs::write(dir.path().join("quorate.life"), "").unwrap();
            config.listeners[0].advertised.host.clone()
        };
        assert_eq!([None, Some("a.test"), None].map(start), [&*local(), "a.test", "a.test"]);
        assert_eq!(start(Some(&local())), "a.test");
        fs::write(dir.path().join(FILE), "another-host a.test\n").unwrap();
        assert_eq!(start(None), local());
        fs::remove_file(dir.path().join(FILE)).unwrap();
        assert_eq!([Some("a.test"); 2].map(start), [local(), local()]);
    }

    #[test]
    fn a_certificate_with_only_the_local_name_keeps_that_name() {
        let authority = Authority::generate("ca", Validity::days(1)).unwrap();
        let store = tempfile::NamedTempFile::new().unwrap();
        let variables =
            format!("KAFKA_LISTENERS=SSL://:1 KAFKA_SSL_KEYSTORE_LOCATION={}", store.path().display());
        for (hosts, expected) in [(["a", "b"], "a"), (["a", "a.test"], "a.test"), (["b", "c"], "a.test")] {
            let issued = authority.issue_node("node", &hosts, Validity::days(1)).unwrap();
            fs::write(&store, issued.key_store().expose()).unwrap();
            let mut config = in_image(&variables).unwrap();
            config.listeners[0].advertised.host = "a".to_owned();
            config.advertise_canonical_name(|| Some("a.test".to_owned()));
            assert_eq!(config.listeners[0].advertised.host, expected, "{hosts:?}");
        }
    }
}
