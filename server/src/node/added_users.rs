//! The users of `kafka-storage format --add-scram`, which wait in the metadata directory until the cluster has them.

use std::{fs, io, path::PathBuf, sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, TaskScope};
use quorate_core::{broker::Broker, security::Secret};
use tracing::warn;

use crate::config::ServerConfig;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The file has the format of `quorate.first.users.file`.
pub(crate) fn path(config: &ServerConfig) -> PathBuf {
    config.metadata_dir.join("quorate.first-users")
}

/// Returns `None` without a file. An unusable directory is reported when it is opened.
pub(super) fn read(config: &ServerConfig) -> io::Result<Option<Secret>> {
    let path = path(config);
    path.exists().then(|| fs::read_to_string(&path).map(Secret::new)).transpose()
}

/// Removes the file, which has passwords, when the cluster has its first users.
pub(super) fn spawn_removal(config: &ServerConfig, broker: Arc<Broker>, scope: &TaskScope) {
    let (path, tasks) = (path(config), scope.clone());
    if !path.exists() {
        return;
    }
    scope.spawn_thread("users", async move {
        let clock = Clock::system();
        while !broker.image().security.has_first_users {
            tokio::select! { biased;
                () = tasks.stopping() => return,
                () = clock.sleep(POLL_INTERVAL) => {}
            }
        }
        if let Err(error) = fs::remove_file(&path) {
            warn!("{} has passwords and is no longer needed: {error}; remove it", path.display());
        }
    });
}
