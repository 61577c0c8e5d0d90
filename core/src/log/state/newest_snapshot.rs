//! The distance of a log from its newest producer snapshot.

use crate::ids::Offset;

/// Recovery reads fewer bytes faster than a snapshot file is replaced.
const UNCOVERED_BYTES_MAX: u64 = 64 << 10;

#[derive(Default)]
pub(in crate::log) struct NewestSnapshot {
    offset: Offset,
    /// The size of the batches after it.
    uncovered_bytes: u64,
    /// The snapshot before it, in a log with markers.
    spare: Offset,
}

impl NewestSnapshot {
    /// Returns whether recovery would read many batches, or need deleted ones.
    pub(in crate::log) fn is_outdated(&self, local_start: Offset) -> bool {
        self.uncovered_bytes >= UNCOVERED_BYTES_MAX || self.offset < local_start
    }

    /// Returns the offsets of the snapshots that may lie inside of a segment.
    pub(in crate::log) fn offsets(&self) -> [Offset; 2] {
        [self.spare, self.offset]
    }

    pub(in crate::log) fn appended(&mut self, bytes: u64) {
        self.uncovered_bytes += bytes;
    }

    /// Returns the offset of the previous snapshot.
    pub(in crate::log) fn replace(&mut self, offset: Offset) -> Offset {
        self.uncovered_bytes = 0;
        std::mem::replace(&mut self.offset, offset)
    }

    /// Returns the offset of the previous spare snapshot.
    pub(in crate::log) fn replace_spare(&mut self, offset: Offset) -> Offset {
        std::mem::replace(&mut self.spare, offset)
    }
}
