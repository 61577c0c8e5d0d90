//! Connections. An enum instead of a trait object, so that `sendfile` and vectored writes work on sockets.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use async_trait::async_trait;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, DuplexStream, Interest, ReadBuf},
    net::{TcpListener, TcpStream, tcp},
    sync::mpsc,
};

use super::{
    Clock, DiskFile, Elapsed,
    connect::connect,
    resolver::{Resolved, Resolver},
};

/// TCP's user timeout of connections between nodes: a connection ends after this time without an acknowledgement, with
/// data in flight or idle. Otherwise TCP retransmits at intervals that double: after a minute of packet loss a
/// connection can stay silent for another minute.
pub const USER_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval of keep-alive probes on an idle connection. Linux accepts whole seconds.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The network of one node.
#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// Connects to `host:port`. The connection ends after [`USER_TIMEOUT`] without an acknowledgement.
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

    /// Binds `address` and accepts connections into the backlog. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// The system's error, for example if the address is in use or does not belong to this machine.
    fn listen(&self, address: SocketAddr) -> io::Result<Listener>;
}

/// A connection: a stream of bytes in both directions.
#[derive(Debug)]
pub enum Connection {
    /// A TCP socket.
    Tcp(TcpStream),
    /// A connection within one process, for simulation.
    Memory(DuplexStream),
}

impl Connection {
    /// Applies [`USER_TIMEOUT`] to an accepted connection of another node.
    ///
    /// # Errors
    /// The system's error, for example if the other node has closed the connection.
    pub fn set_user_timeout(&self) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => set_user_timeout(stream),
            Self::Memory(_) => Ok(()),
        }
    }

    /// Splits the connection into its two directions. Dropping the write half closes its direction.
    #[must_use]
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Tcp(stream) => {
                let (read, write) = stream.into_split();
                (ReadHalf::Tcp(read), WriteHalf::Tcp(write))
            }
            Self::Memory(stream) => {
                let (read, write) = tokio::io::split(stream);
                (ReadHalf::Memory(read), WriteHalf::Memory(write))
            }
        }
    }
}

/// The read half of a connection.
#[derive(Debug)]
pub enum ReadHalf {
    /// Of a TCP socket.
    Tcp(tcp::OwnedReadHalf),
    /// Within one process.
    Memory(tokio::io::ReadHalf<DuplexStream>),
}

/// The write half of a connection.
#[derive(Debug)]
pub enum WriteHalf {
    /// Of a TCP socket.
    Tcp(tcp::OwnedWriteHalf),
    /// Within one process.
    Memory(tokio::io::WriteHalf<DuplexStream>),
}

/// Bytes that are copied at a time if `sendfile` is not available.
const COPY_BYTES: usize = 64 << 10;

impl WriteHalf {
    /// Sends a part of a file, with `sendfile` if it has a descriptor. Not cancel safe: a part may have been sent.
    ///
    /// # Errors
    /// The system's error; [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    pub async fn send_file(&mut self, file: &dyn DiskFile, mut offset: u64, length: usize) -> io::Result<()> {
        let mut left = length;
        if let (Self::Tcp(half), true) = (&*self, file.descriptor().is_some()) {
            let socket: &TcpStream = half.as_ref();
            while left > 0 {
                socket.writable().await?;
                let sent = socket.try_io(Interest::WRITABLE, || {
                    let source = file.descriptor().ok_or(io::ErrorKind::Unsupported)?;
                    Ok(rustix::fs::sendfile(socket, source, Some(&mut offset), left)?)
                });
                match sent {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(count) => left = left.saturating_sub(count),
                    Err(error) if retriable(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            return Ok(());
        }
        let mut buffer = vec![0; left.min(COPY_BYTES)];
        while left > 0 {
            let step = left.min(buffer.len());
            let part = buffer.get_mut(..step).unwrap_or_default();
            if file.read_at(part, offset)? < step {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.write_all(part).await?;
            offset += step as u64;
            left -= step;
        }
        Ok(())
    }
}

fn retriable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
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

/// Applies [`USER_TIMEOUT`].
fn set_user_timeout(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL);
    socket.set_tcp_keepalive(&keepalive)?;
    // Other systems detect a dead connection only by the probes, while it is idle.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))?;
    Ok(())
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Memory(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Memory(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Memory(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(stream) => stream.is_write_vectored(),
            Self::Memory(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Memory(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Memory(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_read(cx, buffer),
            Self::Memory(half) => Pin::new(half).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_write(cx, bytes),
            Self::Memory(half) => Pin::new(half).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_write_vectored(cx, slices),
            Self::Memory(half) => Pin::new(half).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(half) => half.is_write_vectored(),
            Self::Memory(half) => half.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_flush(cx),
            Self::Memory(half) => Pin::new(half).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_shutdown(cx),
            Self::Memory(half) => Pin::new(half).poll_shutdown(cx),
        }
    }
}
