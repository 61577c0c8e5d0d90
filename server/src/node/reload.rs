//! Reloads the certificates periodically and on SIGHUP, which also reads the secrets of the configuration again: inline
//! PEM and passwords.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, TaskScope};
use quorate_core::{
    metadata::configs::{self, Configs},
    security::Properties,
};
use tokio::sync::mpsc;
use tracing::{info, warn};

use crate::{config::ServerConfig, network::certificates::Certificates, process::exit::Failure};

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Reads the configuration from the sources of the start.
pub(crate) type LoadConfig = Box<dyn Fn() -> Result<ServerConfig, Failure> + Send>;

/// `None` on a node without TLS.
pub(super) struct Reloader(Option<mpsc::Sender<()>>);

impl Reloader {
    /// `file` has the configs of the start.
    pub(super) fn start(
        certificates: Arc<Certificates>,
        file: Configs,
        load: LoadConfig,
        scope: &TaskScope,
    ) -> Self {
        if certificates.is_empty() {
            return Self(None);
        }
        let ((sender, mut requests), tasks) = (mpsc::channel(1), scope.clone());
        scope.spawn_thread("certificates", async move {
            let clock = Clock::system();
            loop {
                tokio::select! { biased;
                    () = tasks.stopping() => return,
                    Some(()) = requests.recv() => match load() {
                        Ok(new) => certificates.set_properties(with_secrets(&file, &new.security.properties)),
                        Err(Failure::Config(error) | Failure::Usage(error) | Failure::Failed(error)) => {
                            warn!("the previous secrets of the configuration stay in use: {error}");
                        }
                    },
                    () = clock.sleep(RELOAD_INTERVAL) => {}
                }
                certificates.reload();
            }
        });
        Self(Some(sender))
    }

    pub(super) fn handle_hangup(&self) {
        let Some(requests) = &self.0 else {
            return info!("SIGHUP ignored: the configuration file is only read at startup");
        };
        info!("SIGHUP: reloading the certificates; other changes of the configuration need a restart");
        // If the queue is full, a reload is due already.
        let _ = requests.try_send(());
    }
}

/// Other configs keep their values, so that DescribeConfigs shows those in force.
fn with_secrets(file: &Configs, new: &Properties) -> Properties {
    let is_secret =
        |name: &str| configs::security_keys().any(|key| key.is_sensitive() && name.ends_with(key.name));
    let values = file
        .iter()
        .filter_map(|(name, old)| Some((name, if is_secret(name) { new.get(name)? } else { old })));
    values.collect()
}
