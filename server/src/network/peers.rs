//! Routes connections on the controller listener, which serves both Kafka's protocol and that of the consensus backend.
//! The backend's first byte cannot occur in the length of a Kafka request.
//!
//! During a switch two backends share the listener. The peers of a generation with a record begin with its id.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorate_consensus::{
    ids::NodeId,
    runtime::{Clock, Connection, Elapsed, Listener, Network, NodeListener, TaskScope},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::mpsc,
};
use tracing::{debug, info};
use uuid::Uuid;

const LOGGER: &str = "quorate::peers";

/// Connections of a backend's peers, accepted on the controller listener.
pub(crate) type PeerConnections = mpsc::Receiver<(Connection, SocketAddr)>;
type Sender = mpsc::Sender<(Connection, SocketAddr)>;

/// Connections that the backend has not accepted yet.
const PENDING_MAX: usize = 64;

/// The first byte of the backend's protocol. It would make the length of a Kafka request negative.
const MAGIC: u8 = 0xC5;

/// Precedes the id of a generation, which precedes the backend's protocol.
const GENERATION_MAGIC: u8 = 0xC6;

/// A connection without its first bytes in this time is closed.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The backends that accept peers, by the id of their generation; `None` for the one without a record.
#[derive(Clone, Default)]
pub(crate) struct Routes(Arc<Mutex<BTreeMap<Option<Uuid>, Sender>>>);

impl Routes {
    /// Adds a backend. Returns the connections of its peers, and the network on which it reaches them.
    pub(crate) fn add(
        &self,
        generation: Option<Uuid>,
        network: Arc<dyn Network>,
    ) -> (PeerConnections, Arc<dyn Network>) {
        let (sender, connections) = mpsc::channel(PENDING_MAX);
        let mut routes = self.0.lock();
        routes.retain(|_, sender| !sender.is_closed());
        routes.insert(generation, sender);
        match generation {
            Some(generation) => (connections, Arc::new(GenerationNetwork { generation, network })),
            None => (connections, network),
        }
    }

    /// Returns `None` if no backend of the generation runs.
    async fn deliver(
        &self,
        generation: Option<Uuid>,
        connection: Connection,
        peer: SocketAddr,
    ) -> Option<()> {
        let sender = self.0.lock().get(&generation)?.clone();
        sender.send((connection, peer)).await.ok()
    }
}

/// Writes the id of a generation on each connection, after TLS and the login.
struct GenerationNetwork {
    generation: Uuid,
    network: Arc<dyn Network>,
}

#[async_trait]
impl Network for GenerationNetwork {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        self.network.connect(endpoint).await
    }

    async fn connect_within(
        &self,
        endpoint: &str,
        clock: &Clock,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        self.network.connect_within(endpoint, clock, timeout).await
    }

    async fn authenticate(
        &self,
        connection: Connection,
        listener: NodeListener,
        endpoint: &str,
    ) -> io::Result<Connection> {
        let mut connection = self.network.authenticate(connection, listener, endpoint).await?;
        connection.write_all(&[&[GENERATION_MAGIC], self.generation.as_bytes().as_slice()].concat()).await?;
        Ok(connection)
    }

    fn verify_peer(&self, peer: SocketAddr, claimed: NodeId) -> bool {
        self.network.verify_peer(peer, claimed)
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        self.network.listen(address)
    }
}

enum Destination {
    Handlers,
    Backend(Option<Uuid>),
}

/// Consumes only the id of a generation. Returns `None` if the peer has closed the connection.
async fn read_destination(connection: &mut Connection) -> Option<Destination> {
    Some(match connection.peek().await.ok()?? {
        MAGIC => Destination::Backend(None),
        GENERATION_MAGIC => {
            connection.read_u8().await.ok()?;
            Destination::Backend(Some(Uuid::from_u128(connection.read_u128().await.ok()?)))
        }
        _ => Destination::Handlers,
    })
}

/// Returns a connection of Kafka's protocol, and passes any other to its backend if `admit` returns true.
pub(crate) async fn route_connection(
    mut connection: Connection,
    peer: SocketAddr,
    routes: &Routes,
    tasks: &TaskScope,
    admit: impl FnOnce() -> bool,
) -> Option<Connection> {
    let clock = Clock::system();
    let destination = tokio::select! { biased;
        () = tasks.stopping() => return None,
        read = clock.timeout(FIRST_BYTE_TIMEOUT, read_destination(&mut connection)) => read,
    };
    match destination {
        Ok(Some(Destination::Backend(generation))) => {
            // On an error here, the peer has closed the connection already.
            if connection.set_user_timeout().is_err() || !admit() {
                return None;
            }
            if routes.deliver(generation, connection, peer).await.is_none() {
                debug!(target: LOGGER, %peer, "connection of a consensus peer closed: no backend of its generation accepts it");
            }
            None
        }
        Ok(Some(Destination::Handlers)) => Some(connection),
        Err(_) => {
            let (peer, seconds) = (peer.ip().to_canonical(), FIRST_BYTE_TIMEOUT.as_secs());
            info!(target: LOGGER, %peer, "connection closed: no request on the controller listener within {seconds} s");
            None
        }
        Ok(None) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::runtime::RealNetwork;
    use tokio::net::{TcpListener, TcpStream};

    async fn pair() -> (TcpStream, Connection, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (far, peer) = listener.accept().await.unwrap();
        (near, Connection::Tcp(far), peer)
    }

    #[tokio::test]
    async fn an_admitted_peer_reaches_only_the_backend_of_its_generation() {
        let (routes, tasks) = (Routes::default(), TaskScope::threaded());
        let ids = [None, Some(Uuid::from_u128(2)), Some(Uuid::from_u128(3))];
        let mut backends = ids.map(|id| (id, routes.add(id, Arc::new(RealNetwork)).0));
        for (id, is_admitted) in
            ids.into_iter().chain([Some(Uuid::nil())]).flat_map(|id| [(id, true), (id, false)])
        {
            let (near, far, peer) = pair().await;
            let (_, network) = Routes::default().add(id, Arc::new(RealNetwork));
            let mut near =
                network.authenticate(Connection::Tcp(near), NodeListener::Controller, "").await.unwrap();
            near.write_all(&[MAGIC]).await.unwrap();
            assert!(route_connection(far, peer, &routes, &tasks, || is_admitted).await.is_none());
            for (_, connections) in backends.iter_mut().filter(|(own, _)| is_admitted && *own == id) {
                assert_eq!(connections.try_recv().unwrap().0.read_u8().await.unwrap(), MAGIC);
            }
            assert!(backends.iter().all(|(_, connections)| connections.is_empty()));
        }
    }

    #[tokio::test]
    async fn a_connection_that_ends_within_the_id_is_dropped() {
        for length in 1..=size_of::<Uuid>() {
            let (mut near, mut far, _) = pair().await;
            near.write_all(&vec![GENERATION_MAGIC; length]).await.unwrap();
            drop(near);
            assert!(read_destination(&mut far).await.is_none());
        }
    }

    #[tokio::test]
    async fn a_connection_of_the_backend_is_passed_on_with_its_first_byte_unread() {
        let (mut near, far, peer) = pair().await;
        let routes = Routes::default();
        let (mut receiver, _) = routes.add(None, Arc::new(RealNetwork));
        near.write_all(&[MAGIC, 7]).await.unwrap();
        assert!(route_connection(far, peer, &routes, &TaskScope::threaded(), || true).await.is_none());
        let (mut handed, from) = receiver.recv().await.unwrap();
        assert_eq!(from, peer);
        assert_eq!(handed.read_u8().await.unwrap(), MAGIC);
    }

    #[tokio::test]
    async fn a_kafka_connection_is_returned_and_a_closed_one_is_dropped() {
        let routes = Routes::default();
        let (mut near, far, peer) = pair().await;
        near.write_all(&[0, 0, 0, 20]).await.unwrap();
        let mut kept = route_connection(far, peer, &routes, &TaskScope::threaded(), || true).await.unwrap();
        assert_eq!(kept.read_u32().await.unwrap(), 20);
        let (near, far, peer) = pair().await;
        drop(near);
        assert!(route_connection(far, peer, &routes, &TaskScope::threaded(), || true).await.is_none());
    }
}
