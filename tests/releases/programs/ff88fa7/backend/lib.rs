//! A consensus backend for processes on one machine that share a folder.
//!
//! Each transaction holds an exclusive lock on the file `lock`. The leader is the node that last wrote its random token
//! to the file `leader`. Each transaction of a leader checks this token first, which fences a leader that was paused
//! and replaced. The file `lease` has the time until which no other node campaigns: it prevents needless elections, and
//! the safety does not depend on it. Entries are in the file `log`, and are synced before they are acknowledged.
//!
//! Limitations: a process that is paused during a transaction keeps the lock until it continues or ends, and no node
//! can start meanwhile. The shared disk is a single point of failure.
#![forbid(unsafe_code)]

mod engine;
mod files;
mod lease;
mod log;
mod running;
mod snapshot;
mod store;

use std::{path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_consensus::{Consensus, ConsensusHandle, Resume, StartError, runtime::Runtime};
use quorate_consensus_plugin::{PluginConfig, export_consensus};

export_consensus! {
    name: "shared-folder",
    version: env!("CARGO_PKG_VERSION"),
    capabilities: [LeadershipTransfer, PreVote],
    new: SharedFolder::new,
}

/// The configured backend.
pub struct SharedFolder {
    settings: Settings,
    runtime: Runtime,
}

/// The configuration.
struct Settings {
    config: PluginConfig,
    /// `store`: the shared folder.
    store: PathBuf,
    /// `lease.ms`: the time after which a leader that does not extend its lease is replaced.
    lease: Duration,
    /// `tail`: the number of entries that are kept behind a snapshot.
    tail: u64,
}

impl SharedFolder {
    /// Parses the options. Must be called within a tokio runtime, and accesses neither disk nor network.
    ///
    /// # Errors
    /// [`StartError::Config`] with the name of the invalid option.
    pub fn new(config: PluginConfig) -> Result<Self, StartError> {
        let invalid =
            |option: &str, problem: &str| StartError::Config(format!("consensus.plugin.{option} {problem}"));
        let store = config.option("store").map(PathBuf::from).filter(|store| store.is_absolute());
        let store = store
            .ok_or_else(|| invalid("store", "must be the absolute path of a folder that all nodes share"))?;
        let number = |option: &str, default: u64| match config.option(option) {
            Some(text) => text.parse().map_err(|_| invalid(option, "must be a number")),
            None => Ok(default),
        };
        let (lease, tail) = (number("lease.ms", 1500)?, number("tail", 10_000)?);
        if !(100..=60_000).contains(&lease) {
            return Err(invalid("lease.ms", "must be 100 to 60000"));
        }
        let settings = Settings { store, lease: Duration::from_millis(lease), tail, config };
        Ok(Self { settings, runtime: Runtime::real() })
    }
}

#[async_trait]
impl Consensus for SharedFolder {
    async fn start(self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        running::start(self.settings, self.runtime, resume).await
    }
}
