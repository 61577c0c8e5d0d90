//! The openraft backend as a shared library, `plugin:…/libopenraft_library.so`. It has its own runtime, thread
//! and listener.

use quorate_consensus::{StartError, runtime::Runtime};
use quorate_consensus_kit::{config::parse_catch_up_entries, own_listener::WithListener};
use quorate_consensus_openraft::{Openraft, OpenraftConfig, Timings};
use quorate_consensus_plugin::{PluginConfig, export_consensus};

export_consensus! {
    name: "openraft",
    version: env!("CARGO_PKG_VERSION"),
    capabilities: [Bootstrap, Votes, LeadershipTransfer, PreVote, Folder, Membership],
    new: new,
}

fn new(config: PluginConfig) -> Result<WithListener<Openraft>, StartError> {
    let runtime = Runtime::real();
    let timings = Timings::parse_election_timeout(config.option("election.timeout.ms"))?;
    let catch_up_entries = parse_catch_up_entries(config.option("tail"))?;
    WithListener::new(config.listener.clone().as_deref(), &runtime.clone(), |incoming| {
        Openraft::new(OpenraftConfig {
            node: config.node,
            directory_id: config.directory_id,
            dir: config.folder,
            voters: config.peers,
            incoming,
            timings,
            catch_up_entries,
            runtime,
        })
    })
}
