//! `consensus=plugin:/path`: a consensus backend from a shared library.

use std::sync::Arc;

use quorate_consensus::{Consensus, ids::DirectoryId};
pub(crate) use quorate_consensus_plugin::Library;
use quorate_consensus_plugin::PluginConfig;
use quorate_core::{broker::storage::backend_dirs, metadata::generation::Generation};

use crate::config::{
    ServerConfig,
    consensus::ConsensusConfig,
    consensus_keys::{LISTENER, LISTENER_PROTECTED, PEERS},
    endpoints::{Endpoint, parse_voters},
};

const OPTIONS: &str = "consensus.plugin.";

/// Constructs a backend, which is not started yet.
///
/// # Errors
/// Names the key whose value is invalid.
pub(crate) fn construct(
    library: &Arc<Library>,
    backend: &ConsensusConfig,
    config: &ServerConfig,
    record: Option<&Generation>,
    directory_id: DirectoryId,
) -> Result<Box<dyn Consensus>, String> {
    let text = plugin_config(library.name(), backend, config, record, directory_id)?.to_json();
    library.construct(&text).map_err(|error| format!("consensus={}: {error}", backend.name))
}

fn plugin_config(
    name: &str,
    backend: &ConsensusConfig,
    config: &ServerConfig,
    record: Option<&Generation>,
    directory_id: DirectoryId,
) -> Result<PluginConfig, String> {
    let set = |key: &str| backend.option(key).filter(|text| !text.is_empty());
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
    let mut voters = config.first_voters(record);
    // Without addresses of its own, the plugin receives those of the controllers.
    if let Some(peers) = peers {
        if record.is_none() && !peers.keys().eq(voters.keys()) {
            return Err(format!("{PEERS} must contain the same nodes as controller.quorum.voters"));
        }
        // A voter that has left the cluster since the generation began is in neither list.
        voters.retain(|node, _| {
            config.voters.contains_key(node)
                || peers.contains_key(node)
                || !record.is_some_and(Generation::is_decided)
        });
        for (node, address) in &mut voters {
            *address = peers.get(node).ok_or_else(|| format!("{PEERS} lacks the voter {node}"))?.to_string();
        }
    }
    let dir = backend_dirs::path(&config.metadata_dir, &format!("plugin-{name}"), record);
    let dir = std::path::absolute(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let options = backend.options.iter().filter_map(|(key, value)| {
        key.strip_prefix(OPTIONS).map(|option| (option.to_owned(), value.expose().to_owned()))
    });
    Ok(PluginConfig {
        node: config.node,
        directory_id,
        folder: dir,
        listener: listener.map(|endpoint| endpoint.to_string()),
        peers: voters,
        options: options.collect(),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_consensus::ids::NodeId;

    use super::*;
    use crate::config::settings::{Settings, Sources};

    const NODE: &str = "node.id=1\nprocess.roles=broker,controller\nlog.dirs=/d\ncontroller.listener.names=C\n\
        listeners=PLAINTEXT://h:1,C://h:2\ncontroller.quorum.voters=1@h:2,2@i:2\n";

    fn made(text: &str) -> Result<PluginConfig, String> {
        made_for(None, text)
    }

    fn made_for(record: Option<&Generation>, text: &str) -> Result<PluginConfig, String> {
        let text = format!("{NODE}{text}");
        let sources = Sources { file: Some((Path::new("f"), &text)), ..Sources::default() };
        let settings = Settings::gather(&sources).map_err(|error| error.to_string())?;
        let config = ServerConfig::from_settings(&settings).map_err(|error| error.to_string())?;
        plugin_config("x", &config.consensus, &config, record, DirectoryId::default())
    }

    #[test]
    fn a_later_generation_has_its_own_directory_and_voters() {
        let of = |node| {
            let record = Generation {
                number: 4,
                voters: [(NodeId(node), "j:2".to_owned())].into(),
                ..Generation::default()
            };
            made_for(Some(&record), "consensus.listener=h:3\nconsensus.peers=1@h:3,2@i:3")
        };
        assert_eq!(of(1).unwrap().folder, Path::new("/d/consensus/plugin-x-4.00000000"));
        assert_eq!(of(1).unwrap().peers, [(NodeId(1), "h:3".to_owned())].into());
        assert!(of(3).unwrap_err().contains("consensus.peers lacks the voter 3"));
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
