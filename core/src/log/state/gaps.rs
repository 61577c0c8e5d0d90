//! Gaps between offsets above the recovery point. A follower gets them when it copies a compacted log.

use std::io;

use crate::{ids::Offset, log::files::Files, runtime::replace_file};

/// An empty file. Without it, recovery treats a gap before the last batch as a damaged base offset, which no checksum covers.
const MARKER: &str = "offset-gaps";

/// Keeps the marker until the checkpointed recovery point has passed all gaps.
#[derive(Default)]
pub(in crate::log) struct Gaps {
    /// Set while the marker exists: no batch that follows a gap ends later.
    end: Option<Offset>,
}

impl Gaps {
    pub(in crate::log) fn is_marked(files: &Files) -> io::Result<bool> {
        files.disk.exists(&files.dir.join(MARKER))
    }

    /// Precedes the write of a batch that follows a gap and ends at `end`.
    pub(in crate::log) fn mark(&mut self, files: &Files, end: Offset) -> io::Result<()> {
        if self.end.is_none() && !Self::is_marked(files)? {
            replace_file(&*files.disk, &files.dir.join(MARKER), b"")?;
        }
        self.end = Some(end);
        Ok(())
    }

    /// Follows the sync of a checkpoint.
    pub(in crate::log) fn checkpointed(&mut self, files: &Files, recovery_point: Offset) -> io::Result<()> {
        match self.end.take_if(|end| *end <= recovery_point) {
            Some(_) => files.disk.remove_file(&files.dir.join(MARKER)),
            None => Ok(()),
        }
    }
}
