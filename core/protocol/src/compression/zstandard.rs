//! Reads zstd frames with a context that the thread reuses: a new one costs more than a small batch.

use std::cell::Cell;

use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective, get_error_name};

use super::CompressionError;

/// 2²⁷ bytes, the largest window that Kafka reads. The memory is touched only as output fills it.
const WINDOW_LOG_MAX: u32 = 27;
/// A thread keeps a context with a window of up to 8 MiB, that of level 19.
const KEPT_BYTES_MAX: usize = 9 << 20;

thread_local! {
    static KEPT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

pub(super) struct Zstd<'a> {
    /// `None` only while it is dropped.
    context: Option<DCtx<'static>>,
    rest: &'a [u8],
    is_at_frame_end: bool,
}

impl<'a> Zstd<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self, CompressionError> {
        let mut context = KEPT.take().unwrap_or_else(DCtx::create);
        context.reset(ResetDirective::SessionOnly).map_err(corrupt)?;
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).map_err(corrupt)?;
        Ok(Self { context: Some(context), rest: bytes, is_at_frame_end: false })
    }

    /// Returns 0 after the last frame. `buffer` must not be empty.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize, CompressionError> {
        let mut output = OutBuffer::around(buffer);
        while let Some(context) = &mut self.context
            && output.pos() == 0
            && !(self.is_at_frame_end && self.rest.is_empty())
        {
            let mut input = InBuffer::around(self.rest);
            self.is_at_frame_end = context.decompress_stream(&mut output, &mut input).map_err(corrupt)? == 0;
            self.rest = self.rest.split_at(input.pos()).1;
            if output.pos() == 0 && self.rest.is_empty() && !self.is_at_frame_end {
                return Err(CompressionError::Corrupt("incomplete frame".to_owned()));
            }
        }
        Ok(output.pos())
    }
}

impl Drop for Zstd<'_> {
    fn drop(&mut self) {
        let context = self.context.take().filter(|context| context.sizeof() <= KEPT_BYTES_MAX);
        // An error means that the thread ends.
        let _ = KEPT.try_with(|kept| kept.set(context));
    }
}

fn corrupt(code: usize) -> CompressionError {
    CompressionError::Corrupt(get_error_name(code).to_owned())
}
