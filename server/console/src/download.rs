//! A file that the browser receives while it is written. `server/downloads.rs` sends it.

use std::{mem, time::Duration};

use quorate_consensus::runtime::{Clock, Moment};
use tokio::sync::mpsc;

use crate::error::Error;

/// The response begins with the first chunk, so a file that fails earlier has an error page.
const CHUNK_BYTES: usize = 1 << 20;
const CHUNK_INTERVAL: Duration = Duration::from_secs(5);
/// The end of a line that a chunk leaves to the next one: the last character, and the line break. So a cut file ends with invalid
/// JSON, and only the last chunk completes an announced length.
const WITHHELD_BYTES: usize = 2;

pub(crate) enum Chunk {
    /// The bytes of all further chunks.
    Length(usize),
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
    has_begun: bool,
    /// The discarded bytes, while the file is written only to learn its length.
    measured: Option<usize>,
}

impl Download {
    pub(crate) fn open(clock: Clock) -> (Self, mpsc::Receiver<Chunk>) {
        let (chunks, receiver) = mpsc::channel(1);
        let next_chunk = clock.now().plus(CHUNK_INTERVAL);
        (Self { chunks, buffer: Vec::new(), next_chunk, clock, has_begun: false, measured: None }, receiver)
    }

    /// Makes the response wait for the length of the file.
    pub(crate) fn require_length(&mut self) {
        self.measured = Some(0);
    }

    /// Ends the file. Returns true if it has only been measured, and must be written again.
    pub(crate) async fn needs_repetition(&mut self) -> bool {
        let Some(discarded @ 1..) = self.measured.take() else { return false };
        let length = discarded + mem::take(&mut self.buffer).len();
        self.has_begun = self.chunks.send(Chunk::Length(length)).await.is_ok();
        true
    }

    pub(crate) async fn write_line(&mut self, line: &str) {
        self.buffer.extend_from_slice(line.as_bytes());
        self.buffer.push(b'\n');
        self.flush_if_due().await;
    }

    /// Must also be called while there is nothing to write, because the browser waits for the response.
    pub(crate) async fn flush_if_due(&mut self) {
        if let Some(discarded) = &mut self.measured {
            if self.buffer.len() >= CHUNK_BYTES {
                *discarded += self.buffer.len();
                self.buffer.clear();
            }
        } else if self.buffer.len() >= CHUNK_BYTES || self.clock.now() >= self.next_chunk {
            // The buffer stays whole if the wait is cancelled.
            let permit = self.chunks.reserve().await;
            let withheld = self.buffer.split_off(self.buffer.len().saturating_sub(WITHHELD_BYTES));
            let chunk = mem::replace(&mut self.buffer, withheld);
            if let Ok(permit) = permit {
                permit.send(Chunk::Partial(chunk));
            }
            self.has_begun = true;
            self.next_chunk = self.clock.now().plus(CHUNK_INTERVAL);
        }
    }

    /// Completes when the browser has cancelled the download.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let chunks = self.chunks.clone();
        async move { chunks.closed().await }
    }

    pub(crate) async fn finish(self, result: Result<(), Error>) {
        let last = match result {
            Ok(()) => Chunk::Last(self.buffer),
            Err(error) => {
                // The reason needs a line of its own.
                if self.has_begun {
                    drop(self.chunks.send(Chunk::Partial(self.buffer)).await);
                }
                Chunk::Failed(error)
            }
        };
        drop(self.chunks.send(last).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes of each chunk after writing `line`; `None` stands for a failure.
    async fn chunks(line: &str, result: Result<(), Error>) -> Vec<Option<Vec<u8>>> {
        let (mut download, mut receiver) = Download::open(Clock::system());
        let write = async {
            download.write_line(line).await;
            download.finish(result).await;
        };
        let read = async {
            let mut chunks = Vec::new();
            while let Some(chunk) = receiver.recv().await {
                chunks.push(match chunk {
                    Chunk::Partial(bytes) | Chunk::Last(bytes) => Some(bytes),
                    Chunk::Length(_) | Chunk::Failed(_) => None,
                });
            }
            chunks
        };
        tokio::join!(write, read).1
    }

    #[tokio::test]
    async fn a_file_that_is_cut_after_a_chunk_ends_inside_a_line() {
        let beginning = format!("{{\"value\":\"{}\"", "x".repeat(CHUNK_BYTES));
        let (line, first, end) =
            (format!("{beginning}}}"), Some(beginning.into_bytes()), Some(b"}\n".to_vec()));
        assert!(chunks(&line, Ok(())).await == [first.clone(), end.clone()]);
        assert!(chunks(&line, Err(Error::internal())).await == [first, end, None]);
    }

    #[tokio::test]
    async fn a_file_that_fails_before_its_first_chunk_has_only_the_error() {
        assert_eq!(chunks("{}", Err(Error::internal())).await, [None]);
    }
}
