//! The network of a node: connecting and listening.

use std::{io, net::SocketAddr, time::Duration};

use async_trait::async_trait;
use tokio::{net::TcpListener, sync::mpsc};

use super::{
    Clock, Elapsed,
    connect::connect,
    connection::{Connection, set_user_timeout},
    resolver::{Resolved, Resolver},
};
use crate::ids::NodeId;

/// The listener of another node that a connection goes to. Each has its own security protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeListener {
    /// The listener of `inter.broker.listener.name`.
    InterBroker,
    /// The controller listener, which also accepts the connections of the consensus backend.
    Controller,
}

/// The network of one node.
#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// Connects to `host:port`. The connection ends after [`super::USER_TIMEOUT`] without an acknowledgement.
    ///
    /// # Errors
    /// The system's error. There is no timeout: see [`super::Runtime::connect`].
    async fn connect(&self, endpoint: &str) -> io::Result<Connection>;

    /// As [`Network::connect`], with a timeout that does not include the lookup of the host name.
    ///
    /// # Errors
    /// [`Elapsed`] after the timeout.
    async fn connect_within(
        &self,
        endpoint: &str,
        clock: &Clock,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        clock.timeout(timeout, self.connect(endpoint)).await
    }

    /// Performs the TLS handshake and the login that a listener requires, on a new connection to `host:port`.
    ///
    /// # Errors
    /// The fault and its remedy, also after a timeout. It is never [`io::ErrorKind::ConnectionRefused`].
    async fn authenticate(
        &self,
        connection: Connection,
        _listener: NodeListener,
        _endpoint: &str,
    ) -> io::Result<Connection> {
        Ok(connection)
    }

    /// Returns whether the peer of an accepted connection may claim a node id. A backend calls it once for each
    /// connection of the controller listener, before it acts on the first message.
    fn verify_peer(&self, _peer: SocketAddr, _claimed: NodeId) -> bool {
        true
    }

    /// Binds `address` and accepts connections into the backlog. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// The system's error, for example if the address is in use or does not belong to this machine.
    fn listen(&self, address: SocketAddr) -> io::Result<Listener>;
}

/// A listener, which accepts connections.
#[derive(Debug)]
pub enum Listener {
    /// A TCP socket.
    Tcp(TcpListener),
    /// Within one process, for simulation: accepted connections with the peer's address, and the local address.
    Memory(mpsc::Receiver<(Connection, SocketAddr)>, SocketAddr),
}

impl Listener {
    /// Accepts the next connection, and returns it with the peer's address. Cancel safe.
    ///
    /// # Errors
    /// The system's error, for example at the descriptor limit; the listener remains usable.
    /// [`io::ErrorKind::BrokenPipe`] once a simulated listener has closed.
    pub async fn accept(&mut self) -> io::Result<(Connection, SocketAddr)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                stream.set_nodelay(true)?;
                set_user_timeout(&stream)?;
                Ok((Connection::Tcp(stream), peer))
            }
            Self::Memory(incoming, _) => incoming.recv().await.ok_or(io::ErrorKind::BrokenPipe.into()),
        }
    }

    /// The bound address, with the port that the system has chosen for port 0.
    ///
    /// # Errors
    /// The system's error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr(),
            Self::Memory(_, address) => Ok(*address),
        }
    }
}

/// The machine's network. The last addresses of a host serve while the lookups of its name are slow or fail.
#[derive(Clone, Copy, Debug)]
pub struct RealNetwork;

/// The backlog of a listener; the system limits it (`net.core.somaxconn`).
const BACKLOG: i32 = 1024;

impl RealNetwork {
    /// Starts the lookup of the host of `host:port`, so that a later connection does not wait for it.
    pub fn prefetch(endpoint: &str) {
        Resolver::system().prefetch(endpoint);
    }

    async fn open(resolved: Resolved) -> io::Result<Connection> {
        let stream = connect(resolved).await?;
        stream.set_nodelay(true)?;
        set_user_timeout(&stream)?;
        Ok(Connection::Tcp(stream))
    }
}

#[async_trait]
impl Network for RealNetwork {
    async fn connect(&self, endpoint: &str) -> io::Result<Connection> {
        Self::open(Resolver::system().resolve(endpoint).await?).await
    }

    async fn connect_within(
        &self,
        endpoint: &str,
        clock: &Clock,
        timeout: Duration,
    ) -> Result<io::Result<Connection>, Elapsed> {
        match Resolver::system().resolve(endpoint).await {
            Ok(resolved) => clock.timeout(timeout, Self::open(resolved)).await,
            Err(error) => Ok(Err(error)),
        }
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        let domain = socket2::Domain::for_address(address);
        let socket = socket2::Socket::new(domain, socket2::Type::STREAM, Some(socket2::Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(Listener::Tcp(TcpListener::from_std(socket.into())?))
    }
}
