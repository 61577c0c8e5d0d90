//! The frames of a login.

use std::io;

use quorate_protocol::{
    frame::{Frame, FrameError, FrameReader},
    memory_pool::MemoryPermit,
    outgoing::OutgoingFrame,
    unbuffered,
};

use crate::{
    handler::turn::TurnReader,
    runtime::{Connection, WriteHalf},
};

pub(super) enum Channel<'a> {
    /// Before the first login. It takes no memory from the pool of authenticated peers.
    New(&'a mut Connection),
    /// During a re-authentication.
    Served(&'a mut FrameReader<TurnReader>, &'a mut WriteHalf),
}

impl Channel<'_> {
    pub(super) async fn receive(&mut self, max: usize) -> Result<Frame, FrameError> {
        let bytes = match self {
            Self::New(connection) => unbuffered::read_frame(connection, max).await?,
            // Boxed to keep the state of silent connections small.
            Self::Served(input, _) => Box::pin(input.next()).await?.ok_or(FrameError::Truncated)?.bytes,
        };
        if bytes.len() > max {
            return Err(FrameError::Length { length: i32::try_from(bytes.len()).unwrap_or(i32::MAX), max });
        }
        Ok(Frame { bytes, memory: MemoryPermit::default() })
    }

    pub(super) async fn send(&mut self, frame: OutgoingFrame) -> io::Result<()> {
        let frame = frame.into_bytes()?;
        match self {
            Self::New(connection) => unbuffered::write_frame(connection, &frame).await,
            Self::Served(_, output) => unbuffered::write_frame(output, &frame).await,
        }
    }
}
