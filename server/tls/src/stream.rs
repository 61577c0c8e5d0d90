//! The two halves of an established connection.
//!
//! Bulk data passes through one buffer per thread, which is never held across a wait. A connection itself keeps at
//! most two received records, and the part of one write that its socket has not taken.

use std::{
    cell::RefCell,
    io::{self, BufRead as _, IoSlice, Write as _},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Connection, DiskFile, TlsRead, TlsWrite};
use rustls::Connection as Session;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use crate::error::HandshakeError;

/// The bytes of one system call: eight whole records. Plaintext and ciphertext together fit into the L2 cache.
const STEP_BYTES: usize = 128 << 10;
/// The size of the reads of rustls itself.
const SESSION_READ_BYTES: usize = 4 << 10;

thread_local! {
    static THREAD_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; STEP_BYTES]);
}

/// Calls `action` with at most `length` bytes of the thread's buffer.
fn with_thread_buffer<T>(length: usize, action: impl FnOnce(&mut [u8]) -> T) -> T {
    THREAD_BUFFER.with_borrow_mut(|buffer| action(buffer.split_at_mut(length.min(STEP_BYTES)).0))
}

/// Wraps a socket whose handshake is complete.
pub(crate) fn connection(socket: TcpStream, mut session: Session) -> Connection {
    // `STEP_BYTES` is the limit.
    session.set_buffer_limit(None);
    let (session, (read, write)) = (Arc::new(Mutex::new(session)), socket.into_split());
    Connection::Tls(
        Box::new(Reader { socket: read, session: session.clone() }),
        Box::new(Writer { socket: write, session, unreported: None }),
    )
}

#[derive(Debug)]
struct Reader {
    socket: OwnedReadHalf,
    session: Arc<Mutex<Session>>,
}

impl Reader {
    /// Decrypts into `output` until it has grown, the session has plaintext for which it has no room, or the stream ends.
    fn poll_decrypt(&mut self, cx: &mut Context<'_>, output: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (mut session, room) = (self.session.lock(), output.remaining());
        loop {
            // An error is permanent, so it can wait until the plaintext before it has been read.
            let processed = session.process_new_packets();
            if !take_plaintext(&mut session, output) || output.remaining() < room {
                return Poll::Ready(Ok(()));
            }
            if let Err(error) = processed {
                send_without_waiting(&mut session, self.socket.as_ref());
                return Poll::Ready(Err(HandshakeError::from(error).into()));
            }
            if room <= SESSION_READ_BYTES {
                ready!(poll_receive(&mut session, &mut self.socket, cx))?;
            } else {
                ready!(with_thread_buffer(room, |buffer| {
                    let mut received = ReadBuf::new(buffer);
                    ready!(Pin::new(&mut self.socket).poll_read(cx, &mut received))?;
                    Poll::Ready(decrypt(&mut session, received.filled(), output))
                }))?;
            }
        }
    }
}

/// Decrypts `ciphertext`, which is empty at the end of the stream. It must not exceed the room in `output`: then the
/// plaintext that remains is less than one record, which the session can keep.
fn decrypt(session: &mut Session, mut ciphertext: &[u8], output: &mut ReadBuf<'_>) -> io::Result<()> {
    while session.read_tls(&mut ciphertext)? > 0
        && !ciphertext.is_empty()
        && session.process_new_packets().is_ok()
    {
        take_plaintext(session, output);
    }
    Ok(())
}

/// Moves plaintext to `output`. Returns true if the session needs more ciphertext.
fn take_plaintext(session: &mut Session, output: &mut ReadBuf<'_>) -> bool {
    let mut reader = session.reader();
    loop {
        let plaintext = match reader.fill_buf() {
            Ok(plaintext) => plaintext,
            // The other error is an end without `close_notify`. Frames have lengths, so their readers detect truncation.
            Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
        };
        let count = plaintext.len().min(output.remaining());
        if count == 0 {
            return false;
        }
        output.put_slice(plaintext.split_at(count).0);
        reader.consume(count);
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        output: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().poll_decrypt(cx, output)
    }
}

impl TlsRead for Reader {
    fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<u8>>> {
        ready!(self.poll_decrypt(cx, &mut ReadBuf::new(&mut [])))?;
        Poll::Ready(Ok(self.session.lock().reader().fill_buf().unwrap_or_default().first().copied()))
    }

    fn socket(&self) -> &TcpStream {
        self.socket.as_ref()
    }
}

#[derive(Debug)]
struct Writer {
    socket: OwnedWriteHalf,
    session: Arc<Mutex<Session>>,
    /// The last byte of a write whose ciphertext the socket has not taken completely. It is encrypted, but not reported
    /// as written. So the caller writes again, which sends the rest, and needs no flush.
    unreported: Option<u8>,
}

impl AsyncWrite for Writer {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { socket, session, unreported } = self.get_mut();
        let Some(first) = byte_at(slices, 0) else { return Poll::Ready(Ok(0)) };
        if unreported.is_some_and(|byte| byte != first) {
            return Poll::Ready(Err(abandoned_write()));
        }
        let mut session = session.lock();
        ready!(poll_send(&mut session, socket.as_ref(), cx))?;
        if unreported.take().is_some() {
            return Poll::Ready(Ok(1));
        }
        let count = session.writer().write_vectored(&first_step(slices))?;
        if count == 0 || poll_send(&mut session, socket.as_ref(), cx)?.is_ready() {
            return Poll::Ready(Ok(count));
        }
        *unreported = byte_at(slices, count - 1);
        if count == 1 { Poll::Pending } else { Poll::Ready(Ok(count - 1)) }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        poll_send(&mut self.session.lock(), self.socket.as_ref(), cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.lock().send_close_notify();
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

impl TlsWrite for Writer {
    fn encrypt_file(&mut self, file: &dyn DiskFile, offset: u64, length: usize) -> io::Result<usize> {
        if self.unreported.is_some() {
            return Err(abandoned_write());
        }
        with_thread_buffer(length, |buffer| {
            let count = file.read_at(buffer, offset)?;
            self.session.lock().writer().write(buffer.split_at(count).0)
        })
    }

    fn socket(&self) -> Option<&TcpStream> {
        Some(self.socket.as_ref())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let mut session = self.session.lock();
        session.send_close_notify();
        send_without_waiting(&mut session, self.socket.as_ref());
    }
}

fn abandoned_write() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "an earlier write on this TLS connection is incomplete")
}

/// The first [`STEP_BYTES`] of `slices`.
fn first_step<'a>(slices: &'a [IoSlice<'_>]) -> Vec<IoSlice<'a>> {
    let mut left = STEP_BYTES;
    let shorten = |slice: &'a IoSlice<'_>| {
        let (taken, _) = slice.split_at(slice.len().min(left));
        left -= taken.len();
        IoSlice::new(taken)
    };
    slices.iter().map(shorten).collect()
}

fn byte_at(slices: &[IoSlice<'_>], index: usize) -> Option<u8> {
    slices.iter().flat_map(|slice| slice.iter()).nth(index).copied()
}

/// Reads once from the socket into the session. Returns 0 at the end of the stream.
pub(crate) fn poll_receive(
    session: &mut Session,
    socket: &mut (dyn AsyncRead + Unpin),
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    match session.read_tls(&mut NonBlockingRead { socket, cx }) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}

/// Writes all ciphertext of the session to the socket.
pub(crate) fn poll_send(
    session: &mut Session,
    socket: &TcpStream,
    cx: &mut Context<'_>,
) -> Poll<io::Result<()>> {
    while session.wants_write() {
        ready!(socket.poll_write_ready(cx))?;
        match session.write_tls(&mut NonBlockingWrite(socket)) {
            Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Poll::Ready(Err(error)),
            _ => {}
        }
    }
    Poll::Ready(Ok(()))
}

/// Sends a last alert if the socket has room. The connection ends either way.
fn send_without_waiting(session: &mut Session, socket: &TcpStream) {
    let _ = session.write_tls(&mut NonBlockingWrite(socket));
}

/// Unlike `try_read`, `poll_read` saves the system call that would find the socket empty after a short read.
struct NonBlockingRead<'a, 'b> {
    socket: &'a mut (dyn AsyncRead + Unpin),
    cx: &'a mut Context<'b>,
}

impl io::Read for NonBlockingRead<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(buffer);
        match Pin::new(&mut *self.socket).poll_read(self.cx, &mut buffer)? {
            Poll::Ready(()) => Ok(buffer.filled().len()),
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

struct NonBlockingWrite<'a>(&'a TcpStream);

impl io::Write for NonBlockingWrite<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
