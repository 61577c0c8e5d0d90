//! Reads length-prefixed frames. A buffer grows as bytes arrive: a length prefix alone allocates nothing.

use std::{future::pending, io, mem, pin::pin};

use bytes::{Buf as _, BufMut as _, BytesMut};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::{
    frame_buffers::{self, Reservation},
    memory_pool::{MemoryPermit, MemoryPool, SMALL_BYTES},
};

/// The length prefix.
const PREFIX_BYTES: usize = 4;
/// The minimum read size. An idle connection keeps a buffer of this size.
const READ_MIN_BYTES: usize = 2 << 10;
/// The maximum read size while the frame length is unknown.
const READ_MAX_BYTES: usize = 64 << 10;
/// The buffer of a connection without memory from the pool: a small frame, or the start of a large one.
const CONNECTION_BUFFER_BYTES: usize = PREFIX_BYTES + SMALL_BYTES;
/// The first growth step of a larger frame. Most frames fit and are then complete before they hold pool memory while
/// waiting for more.
const GROWTH_MIN_BYTES: usize = 1 << 20;
/// The buffer grows when it has less spare capacity than this.
const SPARE_MIN_BYTES: usize = 1 << 10;

#[derive(Debug, Error)]
pub enum FrameError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Negative, or above the limit.
    #[error("invalid receive: size {length}, maximum {max}{}", hint(*length))]
    Length {
        length: i32,
        /// `socket.request.max.bytes` on a server.
        max: usize,
    },
    #[error("the connection ended inside a frame")]
    Truncated,
    /// The frame holds memory that others wait for, but its bytes do not arrive.
    #[error("timeout while reading a large frame: the memory for requests is exhausted")]
    Stalled,
}

impl FrameError {
    /// True if the peer has begun a TLS handshake.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        matches!(self, Self::Length { length, .. } if is_tls(*length))
    }
}

fn is_tls(length: i32) -> bool {
    matches!(length.to_be_bytes(), [0x16, 0x03, ..])
}

/// Explains common invalid lengths.
fn hint(length: i32) -> &'static str {
    match length.to_be_bytes() {
        _ if is_tls(length) => "; this looks like TLS on a plain listener",
        [b'G', b'E', b'T', b' ']
        | [b'P', b'O', b'S', b'T']
        | [b'H', b'E', b'A', b'D']
        | [b'P', b'U', b'T', b' '] => "; this looks like HTTP on a Kafka listener",
        _ => "",
    }
}

/// A frame without its length prefix, and its memory permit.
#[derive(Debug)]
pub struct Frame {
    /// Request header and body.
    pub bytes: BytesMut,
    /// Must be dropped together with `bytes`.
    pub memory: MemoryPermit,
}

/// Reads frames from a connection.
#[derive(Debug)]
pub struct FrameReader<R> {
    input: R,
    /// Starts with the length prefix of the next frame.
    buffer: BytesMut,
    max_bytes: usize,
    pool: Option<MemoryPool>,
    /// The permit of the current large frame.
    memory: MemoryPermit,
    /// The bytes that the current large frame may fill; 0 without one. A reused buffer has more capacity.
    room: usize,
    /// Set while the buffer is a reused one.
    reused: Option<Reservation>,
    read_bytes: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader for frames of at most `max_bytes`. With a pool their memory is bounded.
    #[must_use]
    pub fn new(input: R, max_bytes: usize, pool: Option<MemoryPool>) -> Self {
        let (buffer, memory, read_bytes) = (BytesMut::new(), MemoryPermit::default(), READ_MIN_BYTES);
        Self { input, buffer, max_bytes, pool, memory, room: 0, reused: None, read_bytes }
    }

    /// True if a frame has been received partly.
    #[must_use]
    pub fn has_partial_frame(&self) -> bool {
        !self.buffer.is_empty() && !self.has_frame()
    }

    /// True if the next frame has been received, so that [`FrameReader::next`] waits for memory only.
    #[must_use]
    pub fn has_frame(&self) -> bool {
        let length = self.buffer.first_chunk().map(|prefix| i32::from_be_bytes(*prefix));
        length.is_some_and(|length| {
            usize::try_from(length).map_or(true, |length| self.buffer.len() - PREFIX_BYTES >= length)
        })
    }

    /// True if a partly received frame already holds a memory permit.
    #[must_use]
    pub fn holds_memory(&self) -> bool {
        !self.memory.is_empty()
    }

    /// The next frame, up to the size that needs no memory permit: all of a small frame, the start of a large one.
    /// `None` until these bytes have arrived.
    #[must_use]
    pub fn peek(&self) -> Option<&[u8]> {
        let (prefix, rest) = self.buffer.split_first_chunk()?;
        // An invalid length is reported at once.
        let length =
            usize::try_from(i32::from_be_bytes(*prefix)).ok().filter(|length| *length <= self.max_bytes);
        rest.get(..length.unwrap_or(0).min(SMALL_BYTES))
    }

    /// The bytes that have arrived after the length prefix of the next frame, even if that length is invalid.
    #[must_use]
    pub fn received(&self) -> &[u8] {
        self.buffer.get(PREFIX_BYTES..).unwrap_or_default()
    }

    /// Waits until [`FrameReader::peek`] returns bytes. Returns false at the end of the connection. Cancel safe.
    ///
    /// # Errors
    /// As [`FrameReader::next`].
    pub async fn readable(&mut self) -> Result<bool, FrameError> {
        let Some(length) = self.length().await? else { return Ok(false) };
        let end = CONNECTION_BUFFER_BYTES.min(PREFIX_BYTES + length);
        while self.buffer.len() < end {
            self.read_on(end).await?;
        }
        Ok(true)
    }

    /// Waits for the end of the connection. Reads ahead to detect it, up to the size of the connection's own buffer.
    /// Cancel safe.
    pub async fn closed(&mut self) {
        while self.buffer.len() < CONNECTION_BUFFER_BYTES {
            if !matches!(self.fill().await, Ok(1..)) {
                return;
            }
        }
        pending().await
    }

    /// Returns the next frame; `None` if the connection ended between frames. Cancel safe.
    ///
    /// # Errors
    /// [`FrameError`]. The connection must be closed.
    pub async fn next(&mut self) -> Result<Option<Frame>, FrameError> {
        if !self.readable().await? {
            return Ok(None);
        }
        let Some(length) = self.length().await? else { return Ok(None) };
        while self.buffer.len() < PREFIX_BYTES + length {
            self.grow(PREFIX_BYTES + length).await?;
        }
        match &self.pool {
            Some(pool) if length <= SMALL_BYTES => self.memory = pool.allocate(length).await,
            Some(pool) => pool.grow_permit(&mut self.memory, length).await,
            None => {}
        }
        self.buffer.advance(PREFIX_BYTES);
        let bytes = self.buffer.split_to(length);
        // A large frame is read to its end and no further.
        if mem::take(&mut self.room) > 0 {
            self.reused = None;
            frame_buffers::keep(mem::take(&mut self.buffer), PREFIX_BYTES + length);
        }
        Ok(Some(Frame { bytes, memory: mem::take(&mut self.memory) }))
    }

    /// The length of the next frame. Its prefix stays in the buffer.
    async fn length(&mut self) -> Result<Option<usize>, FrameError> {
        loop {
            if let Some(prefix) = self.buffer.first_chunk() {
                let length = i32::from_be_bytes(*prefix);
                let fits = usize::try_from(length).ok().filter(|length| *length <= self.max_bytes);
                return fits.map(Some).ok_or(FrameError::Length { length, max: self.max_bytes });
            }
            if self.fill().await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(FrameError::Truncated) };
            }
        }
    }

    /// Reads once, with an adaptive buffer size.
    async fn fill(&mut self) -> Result<usize, FrameError> {
        if self.buffer.is_empty() {
            // Frames are slices of the old buffer and keep it alive.
            self.buffer = BytesMut::with_capacity(self.read_bytes);
        } else {
            self.buffer.reserve(self.read_bytes);
        }
        let count = self.input.read_buf(&mut self.buffer).await?;
        if count >= self.read_bytes {
            self.read_bytes = (self.read_bytes * 2).min(READ_MAX_BYTES);
        } else if count < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_MIN_BYTES);
        }
        Ok(count)
    }

    /// True if `room` is too little to continue with the bytes up to `end`.
    fn needs_growth(&self, room: usize, end: usize) -> bool {
        let missing = end.saturating_sub(self.buffer.len());
        room.saturating_sub(self.buffer.len()) < missing.min(SPARE_MIN_BYTES)
    }

    /// Reads once into the connection's own buffer. The buffer grows to `end` only after its current capacity is used
    /// up.
    async fn read_on(&mut self, end: usize) -> Result<(), FrameError> {
        if self.needs_growth(self.buffer.capacity(), end) {
            self.buffer.reserve(end - self.buffer.len());
        }
        match self.input.read_buf(&mut self.buffer).await? {
            0 => Err(FrameError::Truncated),
            _ => Ok(()),
        }
    }

    /// Reads the next part of a large frame. After the first step its buffer and its permit double with the received
    /// bytes.
    async fn grow(&mut self, end: usize) -> Result<(), FrameError> {
        let received = self.buffer.len();
        if self.needs_growth(self.room, end) {
            let room = end.min((received * 2).max(GROWTH_MIN_BYTES));
            if let Some(pool) = &self.pool {
                pool.grow_permit(&mut self.memory, room - PREFIX_BYTES).await;
            }
            self.make_room(room, end);
        }
        let limit = self.room;
        let goal = limit.min(received + MemoryPool::part_bytes(end));
        let part = pin!(read_to(&mut self.input, &mut self.buffer, goal, limit));
        match &self.pool {
            Some(pool) => pool.await_part(part).await.map_err(|_| FrameError::Stalled)?,
            None => part.await,
        }
    }

    /// Grows the buffer to `room` bytes, or moves its bytes to a reused one that holds all up to `end`.
    fn make_room(&mut self, room: usize, end: usize) {
        if mem::replace(&mut self.room, room) == 0
            && let Some((mut buffer, reservation)) = frame_buffers::take(end)
        {
            buffer.extend_from_slice(&self.buffer);
            (self.buffer, self.reused) = (buffer, Some(reservation));
        }
        let capacity = if room == end { frame_buffers::capacity_for(end) } else { room };
        self.buffer.reserve(capacity - self.buffer.len());
    }
}

/// Reads until `buffer` has `goal` bytes. A read takes all that has arrived, up to `limit`, because each one costs a
/// system call and often a window update.
async fn read_to(
    input: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    goal: usize,
    limit: usize,
) -> Result<(), FrameError> {
    while buffer.len() < goal {
        let room = limit - buffer.len();
        if input.read_buf(&mut (&mut *buffer).limit(room)).await? == 0 {
            return Err(FrameError::Truncated);
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "frame_test.rs"]
mod tests;
