//! The configuration keys of the consensus backends.

use quorate_core::metadata::configs::{ConfigScope, Key, Kind};

pub(crate) const ETCD_ENDPOINTS: &str = "consensus.etcd.endpoints";
pub(crate) const LISTENER: &str = "consensus.listener";
pub(crate) const LISTENER_PROTECTED: &str = "consensus.listener.protected";
pub(crate) const PEERS: &str = "consensus.peers";
/// The prefix of the keys that define and configure a named backend.
pub(crate) const NAMED: &str = "consensus.backend.";

/// The prefix of a library's path in `consensus`, and of its name in `meta.properties`.
pub(crate) const PLUGIN: &str = "plugin:";
/// Also those that this build lacks.
pub(crate) const BUILT_IN: [&str; 3] = ["raftrs", "openraft", "etcd"];

/// Splits `consensus.backend.NAME.X` into the name and the key `consensus.X`, which a definition lacks.
pub(crate) fn split_named(key: &str) -> Option<(&str, Option<String>)> {
    let rest = key.strip_prefix(NAMED)?;
    Some(
        rest.split_once('.')
            .map_or((rest, None), |(name, option)| (name, Some(format!("consensus.{option}")))),
    )
}

const fn key(name: &'static str, kind: Kind, default: Option<&'static str>, doc: &'static str) -> Key {
    Key { name, kind, default, scope: ConfigScope::ReadOnly, doc }
}

/// The keys of the backends.
pub(super) const KEYS: &[Key] = &[
    key(
        "consensus.backend.*",
        Kind::Text,
        None,
        "Names a backend for consensus=NAME and for a switch: consensus.backend.NAME is raftrs, openraft, etcd or plugin:/path. \
         consensus.backend.NAME.X replaces consensus.X for that backend; an empty text removes it.",
    ),
    key(
        ETCD_ENDPOINTS,
        Kind::List(&[]),
        None,
        "etcd's client URLs, http://host:port or https://host:port. Required with consensus=etcd.",
    ),
    key(
        "consensus.etcd.lease.ttl.s",
        Kind::Int(2, 60),
        Some("6"),
        "The time to live of the controller's lease in etcd, in seconds. A paused or isolated controller is replaced after about a quarter of it, at least 1.5 s.",
    ),
    key("consensus.etcd.password", Kind::Password, None, "The password for consensus.etcd.username."),
    key(
        "consensus.etcd.prefix",
        Kind::Text,
        Some("/quorate/default"),
        "The prefix of the cluster's keys in etcd. Clusters that share an etcd need different prefixes.",
    ),
    key(
        "consensus.etcd.quota.bytes",
        Kind::Long(1, i64::MAX),
        Some("2147483648"),
        "The value of etcd's --quota-backend-bytes, for the warning before etcd is full. Read from etcd itself since etcd 3.6.",
    ),
    key(
        "consensus.etcd.tls.ca.file",
        Kind::Text,
        None,
        "The CA certificates that etcd's certificate is verified with (PEM). By default the system's.",
    ),
    key(
        "consensus.etcd.tls.cert.file",
        Kind::Text,
        None,
        "The client certificate of this node for etcd (PEM).",
    ),
    key(
        "consensus.etcd.tls.key.file",
        Kind::Text,
        None,
        "The private key of consensus.etcd.tls.cert.file (PEM).",
    ),
    key(
        "consensus.etcd.tls.server.name",
        Kind::Text,
        None,
        "The host name in etcd's certificate, if it differs from the host of the endpoint.",
    ),
    key("consensus.etcd.username", Kind::Text, None, "The etcd user that this node authenticates as."),
    key(
        LISTENER,
        Kind::Text,
        None,
        "The address at which a plugin (consensus=plugin:…) listens for its peers, host:port. Requires consensus.peers.",
    ),
    key(
        LISTENER_PROTECTED,
        Kind::Boolean,
        Some("false"),
        "Confirms that the plugin or the network admits only controllers to consensus.listener. A secured node requires it.",
    ),
    key(
        PEERS,
        Kind::List(&[]),
        None,
        "The addresses of the plugin on all nodes of controller.quorum.voters, id@host:port,…",
    ),
    key(
        "consensus.plugin.*",
        Kind::Text,
        None,
        "Options of the plugin. It receives each by its name without the prefix consensus.plugin.",
    ),
    key(
        "consensus.plugin.secret.*",
        Kind::Password,
        None,
        "Secret options of the plugin, which are never shown. It receives each as secret.NAME.",
    ),
];
