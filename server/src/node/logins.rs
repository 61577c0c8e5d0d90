//! The SASL secrets of a node that a reload replaces: its own passwords and client secrets, and the users of PLAIN.
//!
//! The nodes and the verifier of a secret cannot change at the same moment. So a node keeps its previous secret, and uses it
//! when a login with the new one fails.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use quorate_client::dial::Dialer;
use quorate_core::{
    broker::Broker,
    metadata::{command::SecurityProtocol, configs::keys},
    runtime::{Connection, Network},
    security::{InvalidProperty, Properties},
};
use quorate_sasl::Login;
use tracing::{info, warn};

use crate::config::ServerConfig;

/// The dialers of a node for the listeners of other nodes.
#[derive(Default)]
pub(super) struct Logins {
    pub(super) inter_broker: RenewableDialer,
    pub(super) controller: RenewableDialer,
    has_sasl: bool,
}

#[derive(Default)]
pub(super) struct RenewableDialer {
    listener: String,
    mechanism_key: &'static str,
    /// The current one and the previous one.
    versions: Mutex<(Arc<Version>, Option<Arc<Version>>)>,
}

#[derive(Default)]
struct Version {
    dialer: Dialer,
    was_accepted: AtomicBool,
}

impl Logins {
    pub(super) fn new(config: &ServerConfig, inter_broker: Dialer, controller: Dialer) -> Self {
        Self {
            inter_broker: RenewableDialer::new(
                &config.inter_broker_listener,
                keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name,
                inter_broker,
            ),
            controller: RenewableDialer::new(
                &config.security.controller_listener,
                keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name,
                controller,
            ),
            has_sasl: config.security.uses(SecurityProtocol::has_sasl),
        }
    }

    /// True if the node neither has nor connects to a listener with SASL.
    pub(super) fn is_empty(&self) -> bool {
        !self.has_sasl
    }

    /// Takes the secrets from a configuration that was read again. Open connections stay.
    pub(super) fn reload(&self, broker: &Broker, properties: &Properties) {
        let own = [&self.inter_broker, &self.controller].map(|dialer| dialer.reload(properties));
        let users =
            broker.config.listeners.iter().map(|listener| reload_users(broker, &listener.name, properties));
        for error in own.into_iter().chain(users).filter_map(Result::err) {
            warn!("the previous SASL secrets stay in use: {error}");
        }
    }
}

fn reload_users(broker: &Broker, listener: &str, properties: &Properties) -> Result<(), InvalidProperty> {
    if let Some(settings) = broker.security.sasl(listener)
        && settings.reload_users(&properties.of_listener(listener))?
    {
        info!(listener, "reloaded the users of PLAIN");
    }
    Ok(())
}

impl RenewableDialer {
    fn new(listener: &str, mechanism_key: &'static str, dialer: Dialer) -> Self {
        Self {
            listener: listener.to_owned(),
            mechanism_key,
            versions: Mutex::new((Version::new(dialer), None)),
        }
    }

    /// Performs the handshake and the login. An attempt with the previous secret takes another connection from `network`.
    pub(super) async fn establish(
        &self,
        connection: Connection,
        endpoint: &str,
        network: &impl Network,
    ) -> io::Result<Connection> {
        let (current, previous) = self.versions.lock().clone();
        match (current.establish(connection, endpoint).await, previous) {
            (Err(error), Some(previous)) => {
                let attempt = async { previous.establish(network.connect(endpoint).await?, endpoint).await };
                // The error of the current secret is the one to correct.
                attempt.await.or(Err(error))
            }
            (result, _) => result,
        }
    }

    /// Another name or mechanism needs a restart, because `super.users` and the listeners may have changed with it.
    fn reload(&self, properties: &Properties) -> Result<(), InvalidProperty> {
        let current = self.versions.lock().0.clone();
        let Some(earlier) = &current.dialer.sasl else { return Ok(()) };
        let login = Login::of_listener(&properties.of_listener(&self.listener), self.mechanism_key)?;
        if login.renews(earlier) {
            let next = Version::new(Dialer { tls: current.dialer.tls.clone(), sasl: Some(login) });
            let mut versions = self.versions.lock();
            // A mistyped secret must not displace the last one that has worked.
            let previous = versions.1.take().filter(|_| !current.was_accepted.load(Relaxed));
            *versions = (next, previous.or(Some(current)));
            info!(listener = self.listener, "reloaded the secret of this node's login");
        }
        Ok(())
    }
}

impl Version {
    fn new(dialer: Dialer) -> Arc<Self> {
        Arc::new(Self { dialer, was_accepted: AtomicBool::new(false) })
    }

    async fn establish(&self, connection: Connection, endpoint: &str) -> io::Result<Connection> {
        let session = self.dialer.establish(connection, endpoint).await?;
        self.was_accepted.store(true, Relaxed);
        Ok(session.connection)
    }
}
