//! Exchanges messages on one connection, in both directions.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;
use quorate_consensus::{ids::NodeId, runtime::Connection};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
};

use super::{
    Event, Inner,
    frame::{put_frame, read_frame},
};

/// Messages that wait for one connection. A healthy peer receives them at once; a longer queue would contain outdated ones.
const QUEUED_MESSAGES_MAX: usize = 4096;
/// Bytes that wait for one connection.
const QUEUED_BYTES_MAX: usize = 32 << 20;
/// Messages are batched up to this size for one write.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// The sending end of a bounded queue of messages to one peer.
pub(super) struct SendQueue {
    queue: mpsc::Sender<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
}

/// The receiving end of the queue, which the connection reads.
pub(super) struct QueuedMessages {
    queue: mpsc::Receiver<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
}

pub(super) fn send_queue() -> (SendQueue, QueuedMessages) {
    let (sender, receiver) = mpsc::channel(QUEUED_MESSAGES_MAX);
    let queued_bytes = Arc::new(AtomicUsize::new(0));
    (
        SendQueue { queue: sender, queued_bytes: queued_bytes.clone() },
        QueuedMessages { queue: receiver, queued_bytes },
    )
}

impl SendQueue {
    /// Queues a message. Returns false if the queue is full.
    pub(super) fn send(&self, body: Bytes) -> bool {
        let length = body.len();
        if self.queued_bytes.load(Ordering::Relaxed).saturating_add(length) > QUEUED_BYTES_MAX {
            return false;
        }
        let sent = self.queue.try_send(body).is_ok();
        if sent {
            self.queued_bytes.fetch_add(length, Ordering::Relaxed);
        }
        sent
    }
}

impl QueuedMessages {
    /// Discards all messages, which are outdated. Returns whether there were any.
    pub(super) fn discard(&mut self) -> bool {
        let mut any = false;
        while let Ok(body) = self.queue.try_recv() {
            self.queued_bytes.fetch_sub(body.len(), Ordering::Relaxed);
            any = true;
        }
        any
    }

    fn take(&self, out: &mut Vec<u8>, body: &Bytes) {
        self.queued_bytes.fetch_sub(body.len(), Ordering::Relaxed);
        put_frame(out, body);
    }
}

/// Sends the queued messages and receives those of `peer` until either fails. Returns the reason.
pub(super) async fn exchange(
    inner: &Inner,
    peer: NodeId,
    connection: Connection,
    queued: Option<&mut QueuedMessages>,
) -> String {
    let (read, write) = tokio::io::split(connection);
    let sending = async {
        match queued {
            Some(queued) => send(inner, write, queued).await,
            // Earlier builds read no messages on a connection that they have opened.
            None => std::future::pending().await,
        }
    };
    tokio::select! { biased;
        problem = receive(inner, peer, read) => problem,
        problem = sending => problem,
    }
}

async fn receive(inner: &Inner, from: NodeId, mut read: impl AsyncRead + Unpin) -> String {
    loop {
        let body = match read_frame(&mut read, inner.config.message_bytes).await {
            Ok(body) => body,
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                return "the connection was closed".to_owned();
            }
            Err(error) => return error.to_string(),
        };
        inner.traffic.lock().received_bytes += body.len() as u64;
        if inner.events.send(Event::Message { from, body }).await.is_err() {
            return "the backend has stopped".to_owned();
        }
    }
}

async fn send(inner: &Inner, mut write: impl AsyncWrite + Unpin, queued: &mut QueuedMessages) -> String {
    let mut out = Vec::new();
    while let Some(body) = queued.queue.recv().await {
        out.clear();
        let mut bytes = body.len();
        queued.take(&mut out, &body);
        while out.len() < WRITE_BYTES_MAX {
            let Ok(body) = queued.queue.try_recv() else { break };
            bytes += body.len();
            queued.take(&mut out, &body);
        }
        if let Err(problem) = inner.with_timeout("sending", write.write_all(&out)).await {
            return problem;
        }
        inner.traffic.lock().sent_bytes += bytes as u64;
    }
    "stopped".to_owned()
}
