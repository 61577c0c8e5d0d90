//! Plans the nodes of `quorate dev`: ports, directories and configuration. Pure.

use std::path::{Path, PathBuf};

use quorate_core::{metadata::configs::keys, security::Secret};

use crate::{
    commands::secure::{
        node_config::{self, Configs, KEY_STORE, NODES_CA},
        topology::MUTUAL_PORT,
    },
    config::{
        consensus::ConsensusConfig,
        consensus_keys::{self, NAMED, PLUGIN},
        endpoints::Endpoint,
        settings::Settings,
    },
};

/// The ports reserved for each node.
const PORTS_PER_NODE: u16 = 10;
/// The offsets of the ports for the plugins of `consensus.backend.NAME`: enough for the source and the target of a switch.
const NAMED_PLUGIN_PORTS: [u16; 2] = [7, 8];

/// Configs that `dev` sets for each node, and that cannot be overridden.
const RESERVED_KEYS: [&str; 13] = [
    keys::NODE_ID.key.name,
    keys::BROKER_ID.key.name,
    keys::PROCESS_ROLES.key.name,
    keys::LISTENERS.key.name,
    keys::ADVERTISED_LISTENERS.key.name,
    keys::LISTENER_SECURITY_PROTOCOL_MAP.key.name,
    keys::CONTROLLER_LISTENER_NAMES.key.name,
    keys::INTER_BROKER_LISTENER_NAME.key.name,
    keys::CONTROLLER_QUORUM_VOTERS.key.name,
    keys::LOG_DIRS.key.name,
    keys::QUORATE_HTTP_LISTENER.key.name,
    consensus_keys::LISTENER,
    consensus_keys::PEERS,
];

/// A local cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The absolute path of the data directory.
    pub(crate) dir: PathBuf,
    /// The value of `consensus` at the first start.
    pub(crate) consensus: String,
    /// The first port.
    pub(crate) port: u16,
    pub(crate) nodes: Vec<NodePlan>,
    /// The binary of the private etcd, if one is started.
    pub(crate) etcd: Option<PathBuf>,
    /// Configs for all nodes from the command line and the environment.
    pub(crate) extra: Vec<(String, String)>,
    /// The addresses of the source of `--mirror`.
    pub(crate) mirror_source: Option<String>,
    /// The directory of `--tiered`.
    pub(crate) bucket: Option<PathBuf>,
    /// The keys `consensus.backend.NAME` that define plugins.
    named_plugins: Vec<String>,
    /// `delegation.token.secret.key`; `None` for an open cluster.
    token_secret: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodePlan {
    /// `node.id`, from 1.
    pub(crate) node: u16,
    pub(crate) port: u16,
    pub(crate) dir: PathBuf,
    /// The backend that the node has switched to.
    pub(crate) switched: Option<String>,
}

pub(crate) fn node_dir(data_dir: &Path, node: u16) -> PathBuf {
    data_dir.join(format!("node-{node}"))
}

pub(crate) fn log_dir(node_dir: &Path) -> PathBuf {
    node_dir.join("data")
}

impl NodePlan {
    /// The client listener.
    pub(crate) fn address(&self) -> String {
        self.endpoint().to_string()
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint { host: "127.0.0.1".to_owned(), port: self.port }
    }

    /// The HTTP listener.
    pub(crate) fn http(&self) -> String {
        format!("127.0.0.1:{}", self.port + 2)
    }

    /// The path of the configuration file.
    pub(crate) fn properties(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    /// The path of the log file.
    pub(crate) fn log(&self) -> PathBuf {
        self.dir.join("node.log")
    }
}

impl Plan {
    /// Plans `count` nodes with ports from `port`.
    ///
    /// # Errors
    /// If a port is above 65535, or a reserved config is set.
    pub(crate) fn new(
        dir: &Path,
        count: u16,
        port: u16,
        consensus: &str,
        settings: &Settings,
    ) -> Result<Self, String> {
        if dir.to_string_lossy().contains(',') {
            return Err(format!(
                "{}: the path of the data directory must not contain a comma",
                dir.display()
            ));
        }
        let backends = ConsensusConfig::read(settings);
        let named_plugins = backends.defined().filter(|name| backends.resolve(name).name.starts_with(PLUGIN));
        let named_plugins: Vec<String> = named_plugins.map(|name| format!("{NAMED}{name}")).collect();
        if let Some(key) = named_plugins.get(NAMED_PLUGIN_PORTS.len()) {
            return Err(format!("{key}: 'quorate dev' has ports for two named plugins: remove one"));
        }
        let has_plugin = consensus.starts_with(PLUGIN) || !named_plugins.is_empty();
        let highest = if has_plugin { PORTS_PER_NODE - 1 } else { 5 };
        let last = (count - 1).checked_mul(PORTS_PER_NODE).and_then(|offset| port.checked_add(offset));
        if last.and_then(|last| last.checked_add(highest)).is_none() {
            return Err(format!(
                "{count} nodes from port {port} would need ports above 65535: choose a lower --port"
            ));
        }
        let nodes = (1..=count).map(|node| NodePlan {
            node,
            port: port + PORTS_PER_NODE * (node - 1),
            dir: node_dir(dir, node),
            switched: None,
        });
        let mut extra = Vec::new();
        for (key, setting) in settings.all_set().filter(|(key, _)| *key != keys::CONSENSUS.name) {
            let common = consensus_keys::split_named(key).and_then(|(_, common)| common);
            if RESERVED_KEYS.contains(&common.as_deref().unwrap_or(key)) {
                return Err(format!(
                    "{}: {key} is set by 'quorate dev'; use 'quorate server' to configure it",
                    setting.origin
                ));
            }
            extra.push((key.to_owned(), setting.value.clone()));
        }
        let consensus = consensus.to_owned();
        Ok(Self {
            dir: dir.to_owned(),
            consensus,
            port,
            nodes: nodes.collect(),
            etcd: None,
            extra,
            mirror_source: None,
            bucket: None,
            named_plugins,
            token_secret: None,
        })
    }

    /// Plans the listeners and the rules of `quorate secure`.
    pub(crate) fn secure(&mut self, token_secret: Secret) -> Result<(), String> {
        if self.nodes.iter().any(|node| node.port.checked_add(MUTUAL_PORT).is_none()) {
            return Err("--secure would need a port above 65535: choose a lower --port".to_owned());
        }
        self.token_secret = Some(token_secret);
        Ok(())
    }

    pub(crate) fn is_secured(&self) -> bool {
        self.token_secret.is_some()
    }

    /// The console is on by default, unless an override leaves it no listener to log in at.
    pub(crate) fn has_console(&self) -> bool {
        let value = |name| self.extra.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        match value(keys::QUORATE_CONSOLE_ENABLE.name) {
            Some(enable) => enable == "true",
            None if self.is_secured() => !value("listener.name.client.ssl.client.auth")
                .is_some_and(|mode| mode.eq_ignore_ascii_case("required")),
            None => value(keys::AUTHORIZER_CLASS_NAME.name).is_none_or(str::is_empty),
        }
    }

    /// The replication factor of new topics.
    pub(crate) fn replication(&self) -> usize {
        self.nodes.len().min(3)
    }

    pub(crate) fn min_isr(&self) -> usize {
        if self.nodes.len() >= 3 { 2 } else { 1 }
    }

    /// The client listeners of all nodes, for `bootstrap.servers`.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.nodes.iter().map(NodePlan::address).collect();
        addresses.join(",")
    }

    /// The private etcd's ports for clients and peers.
    pub(crate) fn etcd_ports(&self) -> (u16, u16) {
        // A cluster that began on a plugin has its listener at +4.
        (self.port + if self.consensus.starts_with(PLUGIN) { 9 } else { 4 }, self.port + 5)
    }

    pub(crate) fn etcd_url(&self, port: u16) -> String {
        format!("{}://127.0.0.1:{port}", if self.is_secured() { "https" } else { "http" })
    }

    pub(crate) fn etcd_dir(&self) -> PathBuf {
        self.dir.join("etcd")
    }

    pub(crate) fn etcd_log(&self) -> PathBuf {
        self.dir.join("etcd.log")
    }

    /// The value of `consensus` of a node. One that has missed a switch starts on its previous backend.
    pub(crate) fn consensus_of<'a>(&'a self, node: &'a NodePlan) -> &'a str {
        node.switched.as_ref().unwrap_or(&self.consensus)
    }

    /// The prefix of the keys of each plugin, and the offset of the port of its own listener.
    fn plugins(&self) -> impl Iterator<Item = (String, u16)> {
        let first = self.consensus.starts_with(PLUGIN).then(|| ("consensus".to_owned(), 4));
        first.into_iter().chain(self.named_plugins.iter().cloned().zip(NAMED_PLUGIN_PORTS))
    }

    fn plugin_listeners(&self, node: &NodePlan) -> impl Iterator<Item = (String, String)> {
        self.plugins().flat_map(move |(prefix, offset)| {
            let listener = |other: &NodePlan| format!("127.0.0.1:{}", other.port + offset);
            let peers: Vec<String> =
                self.nodes.iter().map(|other| format!("{}@{}", other.node, listener(other))).collect();
            [(format!("{prefix}.listener"), listener(node)), (format!("{prefix}.peers"), peers.join(","))]
        })
    }

    /// All ports of the cluster and their use.
    pub(crate) fn ports(&self) -> Vec<(u16, String)> {
        let mut ports = Vec::new();
        for node in &self.nodes {
            let purposes = ["clients", "controller", "HTTP", "inter-broker"];
            let plugins = self.plugins().map(|(_, offset)| (offset, "consensus"));
            for (offset, purpose) in (0..).zip(purposes).chain(plugins) {
                ports.push((node.port + offset, format!("node {}, {purpose}", node.node)));
            }
            if self.is_secured() {
                ports.push((
                    node.port + MUTUAL_PORT,
                    format!("node {}, clients with certificates", node.node),
                ));
            }
        }
        if self.etcd.is_some() {
            let (clients, peers) = self.etcd_ports();
            ports.extend([(clients, "etcd, clients".to_owned()), (peers, "etcd, peers".to_owned())]);
        }
        ports
    }

    /// The text of a node's configuration file.
    pub(crate) fn properties_of(&self, node: &NodePlan) -> String {
        let voters: Vec<String> =
            self.nodes.iter().map(|other| format!("{}@127.0.0.1:{}", other.node, other.port + 1)).collect();
        let (client, controller, internal) = (node.port, node.port + 1, node.port + 3);
        let mut lines = vec![
            (keys::NODE_ID.name, node.node.to_string()),
            (keys::PROCESS_ROLES.name, "broker,controller".to_owned()),
            (
                keys::LISTENERS.name,
                format!(
                    "PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller},\
                     INTERNAL://127.0.0.1:{internal}"
                ),
            ),
            (keys::CONTROLLER_LISTENER_NAMES.name, "CONTROLLER".to_owned()),
            (keys::INTER_BROKER_LISTENER_NAME.name, "INTERNAL".to_owned()),
            (keys::CONTROLLER_QUORUM_VOTERS.name, voters.join(",")),
            (keys::QUORATE_HTTP_LISTENER.name, node.http()),
            (keys::QUORATE_CONSOLE_ENABLE.name, self.has_console().to_string()),
            (keys::LOG_DIRS.name, log_dir(&node.dir).display().to_string()),
            (keys::CONSENSUS.name, self.consensus_of(node).to_owned()),
        ];
        if self.etcd.is_some() {
            lines.push((consensus_keys::ETCD_ENDPOINTS, self.etcd_url(self.etcd_ports().0)));
        }
        let (replication, min_isr) = (self.replication().to_string(), self.min_isr().to_string());
        lines.push((keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name, replication.clone()));
        lines.push((keys::TRANSACTION_STATE_LOG_MIN_ISR.name, min_isr.clone()));
        lines.push((keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR.name, min_isr.clone()));
        // The members of a local group start at once.
        lines.push((keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS.name, "0".to_owned()));
        lines.push((keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name, "0".to_owned()));
        lines.push((keys::DEFAULT_REPLICATION_FACTOR.name, replication));
        lines.push((keys::MIN_INSYNC_REPLICAS.name, min_isr));
        if let Some(token_secret) = &self.token_secret {
            let secured = self.secured_configs(node, token_secret);
            lines.retain(|(key, _)| secured.iter().all(|(replaced, _)| replaced != key));
            lines.extend(secured);
        }
        let extra: Vec<_> = self.plugin_listeners(node).chain(self.extra.iter().cloned()).collect();
        let lines = node_config::lines(&lines, &extra);
        format!("# Node {} of 'quorate dev'. Overwritten at each start.\n{lines}", node.node)
    }

    fn secured_configs(&self, node: &NodePlan, token_secret: &Secret) -> Configs {
        let mut configs = node_config::listeners(&node.endpoint(), true);
        configs.extend(node_config::security(true, token_secret.expose()));
        if self.etcd.is_some() {
            let files = [
                ("consensus.etcd.tls.ca.file", NODES_CA),
                ("consensus.etcd.tls.cert.file", KEY_STORE),
                ("consensus.etcd.tls.key.file", KEY_STORE),
            ];
            configs.extend(files.map(|(key, name)| (key, node.dir.join(name).display().to_string())));
        }
        configs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ServerConfig, settings::Sources};

    fn plan(count: u16, port: u16, overrides: &[&str]) -> Result<Plan, String> {
        let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
        let settings = Settings::gather(&Sources { overrides: &overrides, ..Sources::default() }).unwrap();
        Plan::new(Path::new("/data"), count, port, "raftrs", &settings)
    }

    #[test]
    fn the_targets_of_a_switch_have_ports_of_their_own() {
        let named = [
            "consensus.backend.a=plugin:/a",
            "consensus.backend.b=plugin:/b",
            "consensus.backend.c=plugin:/c",
        ];
        assert!(plan(2, 9092, &named).unwrap_err().contains("two named plugins"));
        let mut plan = plan(2, 9092, &named[..2]).unwrap();
        (plan.consensus, plan.etcd) = ("plugin:/x.so".to_owned(), Some(PathBuf::from("etcd")));
        plan.secure(Secret::new("s")).unwrap();
        assert_eq!(std::collections::BTreeMap::from_iter(plan.ports()).len(), plan.ports().len());
        assert!(plan.properties_of(&plan.nodes[1]).contains("consensus.backend.b.listener=127.0.0.1:9110\n"));
    }

    #[test]
    fn each_node_has_ten_ports() {
        let mut plan = plan(3, 9092, &[]).unwrap();
        assert_eq!(plan.bootstrap(), "127.0.0.1:9092,127.0.0.1:9102,127.0.0.1:9112");
        plan.etcd = Some(PathBuf::from("etcd"));
        let ports: Vec<u16> = plan.ports().into_iter().map(|(port, _)| port).collect();
        assert_eq!(
            ports,
            [9092, 9093, 9094, 9095, 9102, 9103, 9104, 9105, 9112, 9113, 9114, 9115, 9096, 9097]
        );
    }

    #[test]
    fn a_plugin_gets_a_listener_on_each_node() {
        let mut plan = plan(2, 9092, &[]).unwrap();
        plan.consensus = "plugin:/x.so".to_owned();
        let text = plan.properties_of(&plan.nodes[1]);
        for line in ["consensus.listener=127.0.0.1:9106", "consensus.peers=1@127.0.0.1:9096,2@127.0.0.1:9106"]
        {
            assert!(text.lines().any(|written| written == line), "{text}");
        }
        assert!(plan.ports().contains(&(9106, "node 2, consensus".to_owned())));
    }

    #[test]
    fn replication_follows_the_number_of_nodes() {
        let numbers = |count| {
            let plan = plan(count, 9092, &[]).unwrap();
            (plan.replication(), plan.min_isr())
        };
        assert_eq!([1, 2, 3, 5].map(numbers), [(1, 1), (2, 1), (3, 2), (3, 2)]);
    }

    #[test]
    fn the_configuration_file_is_valid() {
        let plan = plan(3, 9092, &["consensus.etcd.prefix=/a\\b"]).unwrap();
        let text = plan.properties_of(&plan.nodes[1]);
        let path = Path::new("f");
        let settings =
            Settings::gather(&Sources { file: Some((path, &text)), ..Sources::default() }).unwrap();
        let config = ServerConfig::from_settings(&settings).unwrap();
        assert_eq!(
            (config.node.0, config.voters.len(), config.inter_broker_listener.as_str()),
            (2, 3, "INTERNAL")
        );
        assert!(config.listeners.iter().all(|listener| listener.bind.host == "127.0.0.1"));
        assert_eq!(config.http.unwrap().port, 9104);
        assert_eq!(config.log_dirs, [Path::new("/data/node-2/data")]);
        assert_eq!(
            config.consensus.options.get("consensus.etcd.prefix").map(|value| value.expose()),
            Some("/a\\b")
        );
    }

    #[test]
    fn reserved_configs_are_rejected() {
        assert!(plan(1, 9092, &["log.dirs=/x"]).unwrap_err().contains("log.dirs is set by 'quorate dev'"));
    }

    #[test]
    fn ports_above_65535_are_rejected() {
        assert!(plan(3, 65520, &[]).unwrap_err().contains("--port"));
        assert!(plan(1, 65530, &[]).is_ok());
        assert!(plan(1, 65531, &[]).is_err());
    }
}
