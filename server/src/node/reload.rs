//! Reloads the certificates and the secrets of the configuration, periodically and on SIGHUP: inline PEM, the passwords of
//! stores, and those of SASL.

use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Clock, TaskScope};
use quorate_core::{broker::Broker, metadata::configs, security::Properties};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::logins::Logins;
use crate::{config::LoadConfig, network::certificates::Certificates};

const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The configuration, and the holders of its SASL secrets.
pub(super) struct Reload {
    pub(super) load: LoadConfig,
    pub(super) logins: Arc<Logins>,
    pub(super) broker: Arc<Broker>,
}

/// `None` on a node without TLS and SASL.
pub(super) struct Reloader(Option<mpsc::Sender<()>>);

impl Reloader {
    pub(super) fn start(certificates: Arc<Certificates>, reload: Reload, scope: &TaskScope) -> Self {
        let Reload { load, logins, broker } = reload;
        if certificates.is_empty() && logins.is_empty() {
            return Self(None);
        }
        let ((sender, mut requests), tasks) = (mpsc::channel(1), scope.clone());
        scope.spawn_thread("certificates", async move {
            let (clock, mut last_error) = (Clock::system(), None);
            loop {
                tokio::select! { biased;
                    () = tasks.stopping() => return,
                    Some(()) = requests.recv() => last_error = None,
                    () = clock.sleep(RELOAD_INTERVAL) => {}
                }
                let loaded = load().map(|new| {
                    certificates.update_properties(|old| with_secrets(old, &new.security.properties));
                    logins.reload(&broker, &new.security.properties);
                });
                let error = loaded.err();
                if let Some(new) = error.as_ref().filter(|_| error != last_error) {
                    warn!("the previous secrets of the configuration stay in use: {new}");
                }
                certificates.set_config_failed(error.is_some());
                last_error = error;
                certificates.reload();
            }
        });
        Self(Some(sender))
    }

    pub(super) fn handle_hangup(&self) {
        let Some(requests) = &self.0 else {
            return info!(
                "SIGHUP ignored: the configuration file is only read at startup, and for a switch of the backend"
            );
        };
        info!(
            "SIGHUP: reloading the certificates and SASL secrets; other changes of the configuration need a restart"
        );
        // If the queue is full, a reload is due already.
        let _ = requests.try_send(());
    }
}

/// Other configs keep their values, so that DescribeConfigs shows those in force. So does a secret that has left the file:
/// without its inline trust store, a listener would trust the CAs of the others.
fn with_secrets(old: &Properties, new: &Properties) -> Properties {
    let is_secret =
        |name: &str| configs::security_keys().any(|key| key.is_sensitive() && name.ends_with(key.name));
    let values =
        old.entries().map(|(name, old)| (name, new.get(name).filter(|_| is_secret(name)).unwrap_or(old)));
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reload_changes_only_secrets_and_removes_none() {
        let keys = ["ssl.client.auth", "ssl.keystore.key", "listener.name.in.ssl.truststore.certificates"];
        let old = keys.into_iter().map(|key| (key, "old")).collect();
        let merged = with_secrets(&old, &keys[..2].iter().map(|key| (*key, "new")).collect());
        assert_eq!(keys.map(|key| merged.get(key)), ["old", "new", "old"].map(Some));
    }
}
