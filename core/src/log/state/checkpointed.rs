//! The offsets of a log in the checkpoint files of its log directory, which a truncation cannot rewrite.

use std::io;

use crate::{
    ids::Offset,
    log::{files::Files, offset_file},
};

/// A marker file that lowers the recovery point and the high watermark of this log below those in the checkpoints of
/// the log directory. Without it, recovery after a truncation would treat new batches as synced, their torn tail as
/// damage, and truncated records as lost.
const MARKER: &str = "recovery-point-lowered";

/// Keeps the marker for as long as the checkpoints may be ahead of the log.
pub(in crate::log) struct Checkpointed {
    /// The largest recovery point or high watermark that the checkpoint files may contain.
    max: Offset,
    has_marker: bool,
}

impl Checkpointed {
    pub(in crate::log) fn new(max: Offset) -> Self {
        Self { max, has_marker: false }
    }

    pub(in crate::log) fn max(&self) -> Offset {
        self.max
    }

    /// Returns the offset in the marker, if there is one.
    pub(in crate::log) fn load_marker(&mut self, files: &Files) -> io::Result<Option<Offset>> {
        let lowered = match offset_file::read(&*files.disk, &files.dir.join(MARKER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        self.has_marker = true;
        // A malformed marker lowers the recovery point to 0: recovery reads more and loses nothing.
        Ok(Some(lowered.unwrap_or_default()))
    }

    /// Creates the marker if the checkpoints may contain more records than those below `end`.
    pub(in crate::log) fn lower(&mut self, files: &Files, mut end: Offset) -> io::Result<()> {
        if self.max <= end {
            return Ok(());
        }
        let path = files.dir.join(MARKER);
        if self.has_marker
            && let Ok(Some(lowered)) = offset_file::read(&*files.disk, &path)
        {
            end = end.min(lowered);
        }
        offset_file::write(&*files.disk, &path, end)?;
        self.has_marker = true;
        Ok(())
    }

    /// Precedes a write of checkpoints with offsets up to `max`.
    pub(in crate::log) fn begin_write(&mut self, max: Offset) {
        self.max = self.max.max(max);
    }

    /// Follows their sync. Removes the marker if the log still reaches their offsets.
    pub(in crate::log) fn finish_write(
        &mut self,
        files: &Files,
        max: Offset,
        is_reached: bool,
    ) -> io::Result<()> {
        self.max = max;
        if self.has_marker && is_reached {
            files.disk.remove_file(&files.dir.join(MARKER))?;
            self.has_marker = false;
        }
        Ok(())
    }
}
