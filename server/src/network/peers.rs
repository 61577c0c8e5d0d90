//! Routes connections on the controller listener, which serves both Kafka's protocol and that of the consensus backend.
//! The backend's first byte cannot occur in the length of a Kafka request.

use std::{net::SocketAddr, time::Duration};

use quorate_consensus::runtime::{Clock, Connection, TaskScope};
use tokio::sync::mpsc;
use tracing::{debug, info};

const LOGGER: &str = "quorate::peers";

/// Passes connections to the consensus backend.
pub(crate) type Sender = mpsc::Sender<(Connection, SocketAddr)>;

/// Connections that the backend has not accepted yet.
pub(crate) const PENDING_MAX: usize = 64;

/// The first byte of the backend's protocol. It would make the length of a Kafka request negative.
const MAGIC: u8 = 0xC5;

/// A connection without a first byte in this time is closed.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);

/// Peeks at the first byte. Returns a connection of Kafka's protocol, and passes one of the backend's to `peers`
/// if `admit` returns true.
pub(crate) async fn route_connection(
    mut connection: Connection,
    peer: SocketAddr,
    peers: &Sender,
    tasks: &TaskScope,
    admit: impl FnOnce() -> bool,
) -> Option<Connection> {
    let clock = Clock::system();
    let peeked = tokio::select! { biased;
        () = tasks.stopping() => return None,
        peeked = clock.timeout(FIRST_BYTE_TIMEOUT, connection.peek()) => peeked,
    };
    match peeked {
        Ok(Ok(Some(MAGIC))) => {
            // On an error here, the peer has closed the connection already.
            if connection.set_user_timeout().is_err() || !admit() {
                return None;
            }
            // The backend has no peers in this process, or is stopping.
            if peers.send((connection, peer)).await.is_err() {
                debug!(target: LOGGER, %peer, "connection of a consensus peer closed: this node's backend accepts none");
            }
            None
        }
        Ok(Ok(Some(_))) => Some(connection),
        Err(_) => {
            let (peer, seconds) = (peer.ip().to_canonical(), FIRST_BYTE_TIMEOUT.as_secs());
            info!(target: LOGGER, %peer, "connection closed: no request on the controller listener within {seconds} s");
            None
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpStream},
    };

    async fn pair() -> (TcpStream, Connection, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (far, peer) = listener.accept().await.unwrap();
        (near, Connection::Tcp(far), peer)
    }

    #[tokio::test]
    async fn a_connection_of_the_backend_is_passed_on_with_its_first_byte_unread() {
        let (mut near, far, peer) = pair().await;
        let (sender, mut receiver) = mpsc::channel(1);
        near.write_all(&[MAGIC, 7]).await.unwrap();
        assert!(route_connection(far, peer, &sender, &TaskScope::threaded(), || true).await.is_none());
        let (mut handed, from) = receiver.recv().await.unwrap();
        assert_eq!(from, peer);
        assert_eq!(handed.read_u8().await.unwrap(), MAGIC);
    }

    #[tokio::test]
    async fn a_kafka_connection_is_returned_and_a_closed_one_is_dropped() {
        let (sender, _receiver) = mpsc::channel(1);
        let (mut near, far, peer) = pair().await;
        near.write_all(&[0, 0, 0, 20]).await.unwrap();
        let mut kept = route_connection(far, peer, &sender, &TaskScope::threaded(), || true).await.unwrap();
        assert_eq!(kept.read_u32().await.unwrap(), 20);
        let (near, far, peer) = pair().await;
        drop(near);
        assert!(route_connection(far, peer, &sender, &TaskScope::threaded(), || true).await.is_none());
    }
}
