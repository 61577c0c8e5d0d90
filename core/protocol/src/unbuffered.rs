//! Single frames on a connection that other code continues, as after a login.

use std::io;

use bytes::{BufMut as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::frame::FrameError;

/// Reads a frame of at most `max` bytes, and no byte after it. The buffer grows as bytes arrive. Not cancel safe.
pub async fn read_frame(input: &mut (impl AsyncRead + Unpin), max: usize) -> Result<BytesMut, FrameError> {
    let length = input.read_i32().await?;
    let fits = usize::try_from(length).ok().filter(|length| *length <= max);
    let mut frame = BytesMut::new().limit(fits.ok_or(FrameError::Length { length, max })?);
    while frame.has_remaining_mut() {
        if input.read_buf(&mut frame).await? == 0 {
            return Err(FrameError::Truncated);
        }
    }
    Ok(frame.into_inner())
}

/// Writes a frame with its length prefix. Not cancel safe.
pub async fn write_frame(output: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = i32::try_from(frame.len()).map_err(|_| io::ErrorKind::InvalidData)?;
    output.write_all(&[&length.to_be_bytes(), frame].concat()).await?;
    output.flush().await
}
