//! The etcd backend as a shared library, `plugin:…/libetcd_library.so`: the same code as in the broker, on a runtime
//! and threads of its own. Its options are the broker's `consensus.etcd.*` without that prefix; the password is
//! `secret.password`.

use quorate_consensus::{StartError, runtime::Runtime};
use quorate_consensus_etcd::{ConfigError, Etcd, EtcdConfig};
use quorate_consensus_plugin::{PluginConfig, export_consensus};

export_consensus! {
    name: "etcd",
    version: env!("CARGO_PKG_VERSION"),
    capabilities: [LeadershipTransfer, PreVote, External],
    new: new,
}

fn new(config: PluginConfig) -> Result<Etcd, StartError> {
    let advertised = config.peers.get(&config.node).cloned().unwrap_or_default();
    let option = |name: &str| {
        let name = if name == "password" { "secret.password" } else { name };
        config.option(name).map(str::to_owned)
    };
    let invalid = |error: ConfigError| StartError::Config(error.to_string());
    let mut etcd = EtcdConfig::parse(config.node, advertised, option, Runtime::real()).map_err(invalid)?;
    etcd.directory_id = config.directory_id;
    Etcd::new(etcd).map_err(invalid)
}
