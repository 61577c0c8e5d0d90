//! A file that the browser receives while it is written. `server/downloads.rs` sends it.

use std::{mem, time::Duration};

use quorate_consensus::runtime::{Clock, Moment};
use tokio::sync::mpsc;

use crate::error::Error;

/// The response begins with the first chunk, so a file that fails earlier has an error page.
const CHUNK_BYTES: usize = 1 << 20;
const CHUNK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) enum Chunk {
    /// More follow.
    Partial(Vec<u8>),
    Last(Vec<u8>),
    Failed(Error),
}

/// The writing end. Writing waits for a slow browser.
pub(crate) struct Download {
    chunks: mpsc::Sender<Chunk>,
    buffer: Vec<u8>,
    clock: Clock,
    next_chunk: Moment,
}

impl Download {
    pub(crate) fn open(clock: Clock) -> (Self, mpsc::Receiver<Chunk>) {
        let (chunks, receiver) = mpsc::channel(1);
        (Self { chunks, buffer: Vec::new(), next_chunk: clock.now().plus(CHUNK_INTERVAL), clock }, receiver)
    }

    pub(crate) async fn write_line(&mut self, line: &str) {
        self.buffer.extend_from_slice(line.as_bytes());
        self.buffer.push(b'\n');
        self.flush_if_due().await;
    }

    /// Must also be called while there is nothing to write, because the browser waits for the response.
    pub(crate) async fn flush_if_due(&mut self) {
        if self.buffer.len() >= CHUNK_BYTES || self.clock.now() >= self.next_chunk {
            drop(self.chunks.send(Chunk::Partial(mem::take(&mut self.buffer))).await);
            self.next_chunk = self.clock.now().plus(CHUNK_INTERVAL);
        }
    }

    /// Completes when the browser has cancelled the download.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let chunks = self.chunks.clone();
        async move { chunks.closed().await }
    }

    pub(crate) async fn finish(self, result: Result<(), Error>) {
        drop(self.chunks.send(result.map_or_else(Chunk::Failed, |()| Chunk::Last(self.buffer))).await);
    }
}
