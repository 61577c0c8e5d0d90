//! The configuration of a secured node. Pure.
//!
//! Nodes and users have separate certificate authorities, and the listeners between nodes trust only that of the nodes. The
//! principal of a node contains `=`, which the mapping rule for the certificates of users never yields.

use quorate_core::metadata::configs::keys;

use super::topology::{
    CONTROLLER_PORT, HTTP_PORT, INTERNAL_PORT, MUTUAL_PORT, Topology, is_loopback, listener,
};
use crate::config::{endpoints::Endpoint, properties::escape_value};

/// The first user, which is a super user.
pub(super) const ADMIN: &str = "admin";

/// The files beside `server.properties`.
pub(crate) const KEY_STORE: &str = "node.pem";
pub(crate) const NODES_CA: &str = "ca.pem";
pub(super) const USERS_CA: &str = "users-ca.pem";
pub(super) const FIRST_USERS: &str = "first-users";

const NODE_NAME: &str = "node-{id}";

pub(crate) type Configs = Vec<(&'static str, String)>;

/// The common name in the certificate of a node, and the name of its directory.
pub(super) fn node_name(id: usize) -> String {
    NODE_NAME.replace("{id}", &id.to_string())
}

/// Returns the text of `server.properties`.
pub(super) fn text(
    topology: &Topology,
    id: usize,
    is_controller: bool,
    token_secret: &str,
) -> Result<String, String> {
    let node = topology.node(id)?;
    // A controller must be in its own list, also before it is added to the quorum.
    let later_voter = (is_controller && id > topology.voters).then_some((id, node));
    let voters = (1..=topology.voters).zip(&topology.nodes).chain(later_voter);
    let voters: Vec<_> =
        voters.map(|(id, voter)| format!("{id}@{}", listener(voter, CONTROLLER_PORT))).collect();
    // Later nodes must get the same values as the first ones.
    let (replicas, min_isr) = if topology.voters >= 3 { ("3", "2") } else { ("1", "1") };
    let mut configs = vec![
        (keys::NODE_ID.name, id.to_string()),
        (keys::PROCESS_ROLES.name, if is_controller { "broker,controller" } else { "broker" }.to_owned()),
        (keys::CONTROLLER_QUORUM_VOTERS.name, voters.join(",")),
        (keys::LOG_DIRS.name, beside("data")),
        (keys::QUORATE_HTTP_LISTENER.name, format!("127.0.0.1:{}", node.port + HTTP_PORT)),
        (keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name, replicas.to_owned()),
    ];
    if is_controller {
        configs.push((keys::DEFAULT_REPLICATION_FACTOR.name, replicas.to_owned()));
    }
    configs.push((keys::MIN_INSYNC_REPLICAS.name, min_isr.to_owned()));
    configs.extend(listeners(node, is_controller));
    configs.extend(security(id <= topology.voters, token_secret));
    Ok(format!(
        "# Node {id} of 'quorate secure'. It contains a secret.\n{}",
        lines(&configs, &topology.overrides)
    ))
}

/// Formats the configs that have no override, and then the overrides.
pub(crate) fn lines(configs: &Configs, overrides: &[(String, String)]) -> String {
    let line = |key: &str, value: &str| format!("{key}={}\n", escape_value(value));
    let kept = configs.iter().filter(|(key, _)| overrides.iter().all(|(overridden, _)| overridden != key));
    kept.map(|(key, value)| line(key, value))
        .chain(overrides.iter().map(|(key, value)| line(key, value)))
        .collect()
}

pub(crate) fn listeners(node: &Endpoint, is_controller: bool) -> Configs {
    // On its own host, a name often resolves to a loopback address, and a public address belongs to no interface.
    let bound = match node.host.as_str() {
        host if is_loopback(host) => host,
        host if host.contains(':') => "::",
        _ => "",
    };
    let list = |node: &Endpoint| {
        let ports = [("CLIENT", 0), ("MUTUAL", MUTUAL_PORT), ("INTERNAL", INTERNAL_PORT)];
        let ports = ports.into_iter().chain(is_controller.then_some(("CONTROLLER", CONTROLLER_PORT)));
        ports
            .map(|(name, offset)| format!("{name}://{}", listener(node, offset)))
            .collect::<Vec<_>>()
            .join(",")
    };
    vec![
        (keys::LISTENERS.name, list(&Endpoint { host: bound.to_owned(), port: node.port })),
        (keys::ADVERTISED_LISTENERS.name, list(node)),
        (
            keys::LISTENER_SECURITY_PROTOCOL_MAP.name,
            "CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:SSL,CONTROLLER:SSL".to_owned(),
        ),
        (keys::CONTROLLER_LISTENER_NAMES.name, "CONTROLLER".to_owned()),
        (keys::INTER_BROKER_LISTENER_NAME.name, "INTERNAL".to_owned()),
    ]
}

pub(crate) fn security(has_first_users: bool, token_secret: &str) -> Configs {
    let node_principal = format!("User:CN={NODE_NAME}");
    let mut configs = vec![
        (keys::SSL_KEYSTORE_TYPE.name, "PEM".to_owned()),
        (keys::SSL_KEYSTORE_LOCATION.name, beside(KEY_STORE)),
        (keys::SSL_TRUSTSTORE_TYPE.name, "PEM".to_owned()),
        (keys::SSL_TRUSTSTORE_LOCATION.name, beside(NODES_CA)),
        ("listener.name.controller.ssl.client.auth", "required".to_owned()),
        ("listener.name.internal.ssl.client.auth", "required".to_owned()),
        ("listener.name.mutual.ssl.client.auth", "required".to_owned()),
        ("listener.name.mutual.ssl.truststore.location", beside(USERS_CA)),
        ("listener.name.mutual.ssl.principal.mapping.rules", "RULE:^CN=([^=]+)$/$1/".to_owned()),
        (keys::SASL_ENABLED_MECHANISMS.name, "SCRAM-SHA-512,SCRAM-SHA-256".to_owned()),
        (keys::DELEGATION_TOKEN_SECRET_KEY.name, token_secret.to_owned()),
        (
            keys::AUTHORIZER_CLASS_NAME.name,
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        ),
        (keys::SUPER_USERS.name, format!("User:{ADMIN};{node_principal}")),
        (keys::QUORATE_NODE_PRINCIPAL.name, node_principal),
        (keys::QUORATE_AUDIT_LOG_FILE.name, beside("audit.log")),
    ];
    configs.extend(has_first_users.then(|| (keys::QUORATE_FIRST_USERS_FILE.name, beside(FIRST_USERS))));
    configs
}

/// A path in the directory of `server.properties`, wherever that is copied.
fn beside(name: &str) -> String {
    format!("${{quorate.config.dir}}/{name}")
}
