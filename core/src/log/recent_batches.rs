//! Positions of the newest batches. Reads near the log end need no index lookup.

use std::sync::Arc;

use quorate_protocol::outgoing::FileRegion;

use super::last_append::LastAppend;
use crate::ids::Offset;

/// Covers a few appends, the usual distance of followers and tailing consumers from the log end.
const RECENT_MAX: usize = 16;

/// The newest batches in the active segment.
#[derive(Debug, Default)]
pub(super) struct RecentBatches {
    /// Base offsets and positions, oldest first.
    positions: Vec<(Offset, u32)>,
    last_append: Option<Arc<LastAppend>>,
}

impl RecentBatches {
    pub(super) fn push(&mut self, base: Offset, position: u32) {
        if self.positions.len() == RECENT_MAX {
            self.positions.remove(0);
        }
        self.positions.push((base, position));
    }

    /// The position of the batch with this base offset.
    pub(super) fn position(&self, base: Offset) -> Option<u32> {
        let at = self.positions.binary_search_by_key(&base, |(known, _)| *known).ok()?;
        self.positions.get(at).map(|(_, position)| *position)
    }

    /// The position of the batch after the one at `position`, if both are known.
    pub(super) fn next_position(&self, position: u32) -> Option<u32> {
        let above = self.positions.partition_point(|(_, known)| *known <= position);
        self.positions.get(above).map(|(_, next)| *next)
    }

    pub(super) fn copy_append(&mut self, position: u32, pieces: &[&[u8]]) {
        self.last_append = LastAppend::copy(self.last_append.take(), position, pieces);
    }

    /// Returns a region of the active segment, if it is in memory.
    pub(super) fn copied_region(&self, position: u32, length: u32) -> Option<FileRegion> {
        self.last_append.as_ref()?.region(position, length)
    }

    pub(super) fn free_copy(&mut self) {
        self.last_append = None;
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}
