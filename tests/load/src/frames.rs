//! Buffers for the frames of a connection, which do not copy large record batches.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, IoSlice, Read, Write},
    mem,
};

use anyhow::{Result, ensure};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// Kafka's default of `socket.request.max.bytes`.
pub(crate) const FRAME_BYTES_MAX: usize = 100 << 20;

/// Ends a struct without tagged fields.
pub(crate) const NO_TAGS: u8 = 0;

/// Smaller parts are cheaper to copy than to pass to the kernel separately.
const SHARED_BYTES_MIN: usize = 4096;

/// Returns the size of the first frame with its length field; `None` if that field is incomplete.
pub(crate) fn frame_size(bytes: &[u8]) -> Result<Option<usize>> {
    let Some(length) = bytes.first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    ensure!(length <= FRAME_BYTES_MAX, "a frame of {length} bytes is too large: does only one side use TLS?");
    Ok(Some(length + 4))
}

/// Received bytes. The buffer is reused if the frames taken from it were dropped.
#[derive(Default)]
pub(crate) struct Input {
    buffer: Bytes,
    start: usize,
    end: usize,
}

impl Input {
    /// Reads until a frame is complete, and returns it without its length; `None` if `source` would block.
    pub(crate) fn next(&mut self, source: &mut dyn Read) -> Result<Option<Bytes>> {
        loop {
            let unread = self.buffer.get(self.start..self.end).unwrap_or_default();
            let size = frame_size(unread)?.unwrap_or(1024);
            if size <= unread.len() {
                let frame = self.buffer.slice(self.start + 4..self.start + size);
                self.start += size;
                return Ok(Some(frame));
            }
            match self.fill(source, size) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => ensure!(read? > 0, "the server closed the connection"),
            }
        }
    }

    fn fill(&mut self, source: &mut dyn Read, size: usize) -> io::Result<usize> {
        let mut buffer = BytesMut::from(mem::take(&mut self.buffer));
        if self.start > 0 {
            buffer.copy_within(self.start..self.end, 0);
            self.end -= mem::take(&mut self.start);
        }
        buffer.resize(size.max(buffer.len()), 0);
        let read = source.read(buffer.get_mut(self.end..).unwrap_or_default());
        self.buffer = buffer.freeze();
        read.inspect(|count| self.end += count)
    }
}

/// Unsent bytes, limited by the requests in flight.
#[derive(Default)]
pub(crate) struct Output {
    parts: VecDeque<Bytes>,
    tail: BytesMut,
}

impl Output {
    pub(crate) fn push(&mut self, header: &[u8], body: &[Bytes]) {
        self.tail.put_u32((header.len() + body.iter().map(Bytes::len).sum::<usize>()) as u32);
        self.tail.put_slice(header);
        for part in body {
            if part.len() < SHARED_BYTES_MIN {
                self.tail.put_slice(part);
            } else {
                self.close_tail();
                self.parts.push_back(part.clone());
            }
        }
    }

    /// Writes everything. After an error the rest stays queued.
    pub(crate) fn write(&mut self, sink: &mut dyn Write) -> io::Result<()> {
        self.close_tail();
        while !self.parts.is_empty() {
            let slices: Vec<_> = self.parts.iter().take(64).map(|part| IoSlice::new(part)).collect();
            let mut written = sink.write_vectored(&slices)?;
            while let Some(part) = self.parts.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            if let Some(part) = self.parts.front_mut() {
                part.advance(written);
            }
        }
        sink.flush()
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            self.parts.push_back(self.tail.split().freeze());
        }
    }
}
