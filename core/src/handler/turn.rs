//! Shares a network thread between its connections. Each works for one turn, and continues after the event loop has looked
//! at its sockets.
//!
//! A turn ends after about 0.5 ms of work, after copying 256 KiB of records, or after 1 MiB of `sendfile`.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker, ready},
    time::Duration,
};

use tokio::io::{AsyncRead, ReadBuf};

use crate::runtime::ReadHalf;

/// A connection begins no further step after this much work. Most of it is estimated from sizes.
pub(super) const TURN: Duration = Duration::from_micros(500);

/// The cost of a byte that is read from or written to a socket, and of one that is decrypted too.
const SOCKET_BYTES_PER_NS: u64 = 4;
const TLS_BYTES_PER_NS: u64 = 1;

/// The work of a connection since it has last given way, in ns. A wait for something else does not end the turn, because
/// a busy event loop polls a woken task again without looking at its sockets.
#[derive(Debug, Default)]
pub(super) struct Turn(AtomicU64);

impl Turn {
    pub(super) fn spend(&self, work: Duration) {
        self.0.fetch_add(work.min(TURN).as_nanos() as u64, Relaxed);
    }

    pub(super) fn spend_on_socket(&self, bytes: usize) {
        self.spend(Duration::from_nanos(bytes as u64 / SOCKET_BYTES_PER_NS));
    }

    pub(super) fn is_over(&self) -> bool {
        Duration::from_nanos(self.0.load(Relaxed)) >= TURN
    }

    /// Waits for the next turn if this one is over. Cancel safe.
    pub(super) async fn proceed(self: &Arc<Self>) {
        poll_fn(|context| self.poll_proceed(context)).await;
    }

    fn poll_proceed(self: &Arc<Self>, context: &Context<'_>) -> Poll<()> {
        if !self.is_over() {
            return Poll::Ready(());
        }
        // An awaited `yield_now` would end with any wake-up of the task.
        wake_after_sockets(&Waker::from(self.clone()));
        wake_after_sockets(context.waker());
        Poll::Pending
    }
}

/// Begins the next turn.
impl Wake for Turn {
    fn wake(self: Arc<Self>) {
        self.0.store(0, Relaxed);
    }
}

fn wake_after_sockets(waker: &Waker) {
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(waker));
}

/// Reads only during a turn, so that a large request from a fast peer takes several.
#[derive(Debug)]
pub(super) struct TurnReader {
    pub(super) input: ReadHalf,
    pub(super) turn: Arc<Turn>,
}

impl AsyncRead for TurnReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.turn.poll_proceed(context));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.input).poll_read(context, buffer))?;
        let rate =
            if matches!(self.input, ReadHalf::Tls(_)) { TLS_BYTES_PER_NS } else { SOCKET_BYTES_PER_NS };
        self.turn.spend(Duration::from_nanos((buffer.filled().len() - before) as u64 / rate));
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::runtime::Connection;

    #[tokio::test]
    async fn reads_stop_at_the_end_of_a_turn_however_often_they_are_polled() {
        let (near, mut far) = tokio::io::duplex(8 << 20);
        far.write_all(&vec![0; 8 << 20]).await.unwrap();
        let mut reader = TurnReader { input: Connection::Memory(near).into_split().0, turn: Arc::default() };
        let mut buffer = vec![0; 1 << 20];
        for _ in 0..3 {
            assert_eq!((0..10).filter_map(|_| reader.read(&mut buffer).now_or_never()).count(), 2);
            reader.turn.proceed().await;
        }
    }
}
