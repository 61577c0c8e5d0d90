//! Connections. An enum instead of a trait object, so that `sendfile` and vectored writes work on sockets.

use std::{
    fmt::Debug,
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, DuplexStream, Interest, ReadBuf},
    net::{TcpStream, tcp},
};

use super::{DiskFile, send_buffer};

/// TCP's user timeout of connections between nodes: a connection ends after this time without an acknowledgement, with
/// data in flight or idle. Otherwise TCP retransmits at intervals that double: after a minute of packet loss a
/// connection can stay silent for another minute.
pub const USER_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval of keep-alive probes on an idle connection. Linux accepts whole seconds.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// A connection: a stream of bytes in both directions.
#[derive(Debug)]
pub enum Connection {
    /// A TCP socket.
    Tcp(TcpStream),
    /// A connection within one process, for simulation.
    Memory(DuplexStream),
    /// TLS over a TCP socket, after the handshake.
    Tls(Box<dyn TlsRead>, Box<dyn TlsWrite>),
}

/// The read half of a TLS connection. The end of the TCP stream is a normal end, also without a `close_notify`.
pub trait TlsRead: AsyncRead + Debug + Send + Sync + Unpin {
    /// Returns the next decrypted byte without consuming it; `None` at the end.
    fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<u8>>>;

    /// The socket, for its options.
    fn socket(&self) -> &TcpStream;
}

/// The write half of a TLS connection. As with TCP, a buffer that has been written completely needs no flush. After a
/// partial write, the next write must continue with the remaining bytes.
pub trait TlsWrite: AsyncWrite + Debug + Send + Sync + Unpin {
    /// Encrypts up to `length` bytes of a file for the next flush, and returns their number: 0 at the end of the file.
    ///
    /// # Errors
    /// The disk's error.
    fn encrypt_file(&mut self, file: &dyn DiskFile, offset: u64, length: usize) -> io::Result<usize>;

    /// The socket, for its options. The default has none.
    fn socket(&self) -> Option<&TcpStream> {
        None
    }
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
            Self::Tls(read, _) => set_user_timeout(read.socket()),
        }
    }

    /// Returns the next byte without consuming it; `None` at the end of the connection. Cancel safe.
    ///
    /// # Errors
    /// As a read; [`io::ErrorKind::Unsupported`] for a connection within one process.
    pub async fn peek(&mut self) -> io::Result<Option<u8>> {
        match self {
            Self::Tcp(stream) => {
                let mut byte = 0;
                Ok((stream.peek(std::slice::from_mut(&mut byte)).await? == 1).then_some(byte))
            }
            Self::Memory(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::Tls(read, _) => poll_fn(|cx| read.poll_peek(cx)).await,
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
            Self::Tls(read, write) => (ReadHalf::Tls(read), WriteHalf::Tls(write)),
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
    /// Of a TLS connection.
    Tls(Box<dyn TlsRead>),
}

/// The write half of a connection.
#[derive(Debug)]
pub enum WriteHalf {
    /// Of a TCP socket.
    Tcp(tcp::OwnedWriteHalf),
    /// Within one process.
    Memory(tokio::io::WriteHalf<DuplexStream>),
    /// Of a TLS connection.
    Tls(Box<dyn TlsWrite>),
}

/// Bytes that are copied at a time if `sendfile` is not available.
const COPY_BYTES: usize = 64 << 10;

impl WriteHalf {
    /// Lets the connection send as much in a round trip as the system permits.
    pub fn enlarge_send_buffer(&self) {
        let socket = match self {
            Self::Tcp(half) => Some(half.as_ref()),
            Self::Memory(_) => None,
            Self::Tls(half) => half.socket(),
        };
        socket.into_iter().for_each(send_buffer::enlarge);
    }

    /// Sends a part of a file, with `sendfile` where that is possible. Not cancel safe: a part may have been sent.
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
        if let Self::Tls(half) = self {
            while left > 0 {
                let step = half.encrypt_file(file, offset, left)?;
                if step == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                half.flush().await?;
                offset += step as u64;
                left -= step;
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

/// Applies [`USER_TIMEOUT`].
pub(super) fn set_user_timeout(stream: &TcpStream) -> io::Result<()> {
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
            Self::Tls(read, _) => Pin::new(read).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Memory(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(_, write) => Pin::new(write).poll_write(cx, bytes),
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
            Self::Tls(_, write) => Pin::new(write).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(stream) => stream.is_write_vectored(),
            Self::Memory(stream) => stream.is_write_vectored(),
            Self::Tls(_, write) => write.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Self::Memory(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(_, write) => Pin::new(write).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Memory(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(_, write) => Pin::new(write).poll_shutdown(cx),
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
            Self::Tls(half) => Pin::new(half).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_write(cx, bytes),
            Self::Memory(half) => Pin::new(half).poll_write(cx, bytes),
            Self::Tls(half) => Pin::new(half).poll_write(cx, bytes),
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
            Self::Tls(half) => Pin::new(half).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(half) => half.is_write_vectored(),
            Self::Memory(half) => half.is_write_vectored(),
            Self::Tls(half) => half.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_flush(cx),
            Self::Memory(half) => Pin::new(half).poll_flush(cx),
            Self::Tls(half) => Pin::new(half).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(half) => Pin::new(half).poll_shutdown(cx),
            Self::Memory(half) => Pin::new(half).poll_shutdown(cx),
            Self::Tls(half) => Pin::new(half).poll_shutdown(cx),
        }
    }
}
