//! The network of a node, as its configuration sets it.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_client::dial::Dialer;
use quorate_core::{
    ids::NodeId,
    runtime::{Clock, Connection, Elapsed, Listener, Network, NodeListener, RealNetwork},
};
use tracing::warn;

use super::logins::Logins;
use crate::{config::ServerConfig, network::peer_ids::PeerIds};

/// The TLS handshake and the login take this many round trips, where TCP takes one.
const LOGIN_ROUND_TRIPS: u32 = 6;

/// The authentication between this node and others; by default none.
#[derive(Default)]
pub(super) struct Credentials {
    pub(super) inter_broker: Dialer,
    pub(super) controller: Dialer,
    pub(super) peer_ids: Arc<PeerIds>,
}

/// Returns the node's network, and starts the lookups of the controllers' host names: after an election a broker has
/// only its session timeout to reach the next controller.
pub(super) fn of(config: &ServerConfig, credentials: Credentials) -> Arc<dyn Network> {
    with_logins(config, credentials).0
}

/// As [`of`], for a node that reloads its secrets.
pub(super) fn with_logins(
    config: &ServerConfig,
    credentials: Credentials,
) -> (Arc<dyn Network>, Arc<Logins>) {
    let (broker, Credentials { inter_broker, controller, peer_ids }) = (config.broker_config(), credentials);
    broker.voters.values().for_each(|endpoint| RealNetwork::prefetch(endpoint));
    let logins = Arc::new(Logins::new(config, inter_broker, controller));
    let setup_timeout = broker.timings.connect;
    (Arc::new(NodeNetwork { network: RealNetwork, setup_timeout, logins: logins.clone(), peer_ids }), logins)
}

/// Gives every connection attempt at least `socket.connection.setup.timeout.ms`, also those of the consensus backends.
/// Connections are plain TCP until they are authenticated, as probes and etcd need them.
struct NodeNetwork<N> {
    network: N,
    setup_timeout: Duration,
    logins: Arc<Logins>,
    peer_ids: Arc<PeerIds>,
}

#[async_trait]
impl<N: Network> Network for NodeNetwork<N> {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        self.network.connect(endpoint).await
    }

    async fn connect_within(
        &self,
        endpoint: &str,
        clock: &Clock,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        self.network.connect_within(endpoint, clock, timeout.max(self.setup_timeout)).await
    }

    async fn authenticate(
        &self,
        connection: Connection,
        listener: NodeListener,
        endpoint: &str,
    ) -> io::Result<Connection> {
        let dialer = match listener {
            NodeListener::InterBroker => &self.logins.inter_broker,
            NodeListener::Controller => &self.logins.controller,
        };
        let timeout = self.setup_timeout.saturating_mul(LOGIN_ROUND_TRIPS);
        let established = dialer.establish(connection, endpoint, &self.network);
        let problem = match Clock::system().timeout(timeout, established).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!(
                "no login within {} ms: if the node runs, raise socket.connection.setup.timeout.ms",
                timeout.as_millis()
            ),
        };
        warn!(endpoint, "the authentication with another node has failed: {problem}");
        // The kind is dropped: a token endpoint that refuses connections does not prove that the node has exited.
        Err(io::Error::other(problem))
    }

    fn verify_peer(&self, peer: SocketAddr, claimed: NodeId) -> bool {
        self.peer_ids.verify(peer, claimed)
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        self.network.listen(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects after 100 ms.
    struct Distant;

    #[async_trait]
    impl Network for Distant {
        async fn connect(&self, _: &str) -> io::Result<Connection> {
            Clock::system().sleep(Duration::from_millis(100)).await;
            Ok(Connection::Memory(tokio::io::duplex(1).0))
        }

        fn listen(&self, _: SocketAddr) -> io::Result<Listener> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    #[tokio::test]
    async fn the_setup_timeout_extends_a_shorter_one() {
        let (clock, long) = (Clock::system(), Duration::from_secs(60));
        for (setup_timeout, own) in [(long, Duration::ZERO), (Duration::ZERO, long)] {
            let network = NodeNetwork {
                network: Distant,
                setup_timeout,
                logins: Arc::default(),
                peer_ids: Arc::default(),
            };
            assert!(network.connect_within("far:1", &clock, own).await.is_ok());
        }
    }
}
