//! The network of a node, as its configuration sets it.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use quorate_core::runtime::{Clock, Connection, Elapsed, Listener, Network, RealNetwork};

use crate::config::ServerConfig;

/// Returns the node's network, and starts the lookups of the controllers' host names: after an election a broker has
/// only its session timeout to reach the next controller.
pub(super) fn of(config: &ServerConfig) -> Arc<dyn Network> {
    let broker = config.broker_config();
    broker.voters.values().for_each(|endpoint| RealNetwork::prefetch(endpoint));
    Arc::new(WithSetupTimeout { network: RealNetwork, setup_timeout: broker.timings.connect })
}

/// Gives every connection attempt at least `socket.connection.setup.timeout.ms`, also those of the consensus backends.
struct WithSetupTimeout<N> {
    network: N,
    setup_timeout: Duration,
}

#[async_trait]
impl<N: Network> Network for WithSetupTimeout<N> {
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
            let network = WithSetupTimeout { network: Distant, setup_timeout };
            assert!(network.connect_within("far:1", &clock, own).await.is_ok());
        }
    }
}
