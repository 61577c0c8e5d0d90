//! `consensus=plugin:/path`: a consensus backend from a shared library.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use quorate_consensus::{
    Consensus,
    ids::{DirectoryId, NodeId},
};
pub(crate) use quorate_consensus_plugin::Library;
use quorate_consensus_plugin::PluginConfig;
use quorate_core::{broker::storage::log_dirs::CONSENSUS_DIR, security::Secret};

use crate::config::{
    ServerConfig,
    consensus_keys::{LISTENER, LISTENER_PROTECTED, PEERS},
    endpoints::{Endpoint, parse_voters},
};

/// The prefix of the library's path in `consensus`.
pub(crate) const PREFIX: &str = "plugin:";

const OPTIONS: &str = "consensus.plugin.";

/// Loads the shared library.
///
/// # Errors
/// Names the file.
pub(crate) fn open(path: &str) -> Result<Arc<Library>, String> {
    Library::open(Path::new(path)).map_err(|error| format!("consensus={PREFIX}{path}: {error}"))
}

/// Constructs a backend, which is not started yet.
///
/// # Errors
/// Names the key whose value is invalid.
pub(crate) fn construct(
    library: &Arc<Library>,
    config: &ServerConfig,
    directory_id: DirectoryId,
) -> Result<Box<dyn Consensus>, String> {
    let text = plugin_config(library.name(), config, directory_id)?.to_json();
    library.construct(&text).map_err(|error| format!("consensus={}: {error}", config.consensus.name))
}

fn plugin_config(
    name: &str,
    config: &ServerConfig,
    directory_id: DirectoryId,
) -> Result<PluginConfig, String> {
    let set =
        |key: &str| config.consensus.options.get(key).map(Secret::expose).filter(|text| !text.is_empty());
    let listener = set(LISTENER).map(Endpoint::parse).transpose();
    let listener = listener.map_err(|problem| format!("{LISTENER}: {problem}"))?;
    let peers = set(PEERS).map(parse_voters).transpose().map_err(|problem| format!("{PEERS}: {problem}"))?;
    if listener.is_some() != peers.is_some() {
        return Err(format!("{LISTENER} and {PEERS} must be set together"));
    }
    if listener.is_some() && config.security.is_secured() && set(LISTENER_PROTECTED) != Some("true") {
        return Err(format!(
            "{LISTENER}: the TLS, SASL and ACLs of this node do not apply to it, and its peers can change all metadata: \
             restrict it to the controllers, see docs/plugin.md, and set {LISTENER_PROTECTED}=true"
        ));
    }
    let same = |peers: &BTreeMap<NodeId, Endpoint>| peers.keys().eq(config.voters.keys());
    if !peers.as_ref().is_none_or(same) {
        return Err(format!("{PEERS} must contain the same nodes as controller.quorum.voters"));
    }
    let dir = config.metadata_dir.join(CONSENSUS_DIR).join(format!("plugin-{name}-1"));
    let dir = std::path::absolute(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let options = config.consensus.options.iter().filter_map(|(key, value)| {
        key.strip_prefix(OPTIONS).map(|option| (option.to_owned(), value.expose().to_owned()))
    });
    Ok(PluginConfig {
        node: config.node,
        directory_id,
        folder: dir,
        listener: listener.map(|endpoint| endpoint.to_string()),
        // Without addresses of its own, the plugin receives those of the controllers.
        peers: peers
            .as_ref()
            .unwrap_or(&config.voters)
            .iter()
            .map(|(id, at)| (*id, at.to_string()))
            .collect(),
        options: options.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::{Settings, Sources};

    const NODE: &str = "node.id=1\nprocess.roles=broker,controller\nlog.dirs=/d\ncontroller.listener.names=C\n\
        listeners=PLAINTEXT://h:1,C://h:2\ncontroller.quorum.voters=1@h:2,2@i:2\n";

    fn made(text: &str) -> Result<PluginConfig, String> {
        let text = format!("{NODE}{text}");
        let sources = Sources { file: Some((Path::new("f"), &text)), ..Sources::default() };
        let settings = Settings::gather(&sources).map_err(|error| error.to_string())?;
        let config = ServerConfig::from_settings(&settings).map_err(|error| error.to_string())?;
        plugin_config("x", &config, DirectoryId::default())
    }

    #[test]
    fn a_plugin_receives_its_directory_its_peers_and_its_options() {
        let config = made(
            "consensus.listener=h:3\nconsensus.peers=1@h:3,2@i:3\nconsensus.plugin.a.b=c\n\
             consensus.plugin.secret.key=s",
        );
        let config = config.unwrap();
        assert_eq!((config.node, config.listener.as_deref()), (NodeId(1), Some("h:3")));
        assert_eq!(config.folder, Path::new("/d/consensus/plugin-x-1"));
        assert_eq!(config.peers.get(&NodeId(2)).map(String::as_str), Some("i:3"));
        assert_eq!((config.option("a.b"), config.option("secret.key")), (Some("c"), Some("s")));
    }

    #[test]
    fn without_addresses_of_its_own_a_plugin_receives_the_voters() {
        let config = made("").unwrap();
        assert_eq!((config.listener, config.peers.len()), (None, 2));
    }

    #[test]
    fn a_secured_node_requires_the_confirmation_that_the_listener_is_protected() {
        let text =
            "consensus.listener=h:3\nconsensus.peers=1@h:3,2@i:3\nlistener.security.protocol.map=C:SSL\n";
        assert!(made(text).unwrap_err().contains("set consensus.listener.protected=true"));
        made(&format!("{text}consensus.listener.protected=true")).unwrap();
    }

    #[test]
    fn inconsistent_addresses_are_errors() {
        for (text, sentence) in [
            ("consensus.listener=h:3", "must be set together"),
            ("consensus.listener=h\nconsensus.peers=1@h:3,2@i:3", "consensus.listener: 'h' is not host:port"),
            ("consensus.listener=h:3\nconsensus.peers=1@h:3", "the same nodes"),
            ("consensus.listener=h:3\nconsensus.peers=1", "consensus.peers: '1' is not id@host:port"),
        ] {
            let error = made(text).unwrap_err();
            assert!(error.contains(sentence), "{error}");
        }
    }
}
