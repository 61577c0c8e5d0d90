//! The positions of the readers and the sizes of their prefetches. A reader is recognized by its offset, because many clients
//! have no fetch session.

use std::{collections::BTreeMap, time::Duration};

use super::cache::LEASE;
use crate::{
    ids::{Offset, PartitionId},
    runtime::Moment,
    tiered::segment::BLOCK_BYTES,
};

/// The size of a download, unless one batch is larger.
pub(super) const CHUNK_BYTES: usize = 4 << 20;

/// Eight downloads at a time carry 400 MB/s from S3.
const WINDOW_BYTES_MAX: usize = 8 * CHUNK_BYTES;

/// Further readers get no more than their requests ask for.
const CURSORS_MAX: usize = 65_536;

const SWEEP_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(super) struct Cursor {
    /// The offset of the last read.
    from: Offset,
    /// The bytes from that offset on that are kept loaded.
    pub(super) window: usize,
    /// The reader has continued since it last had to wait.
    has_advanced: bool,
    used_at: Moment,
}

impl Cursor {
    /// Doubles the window of a sequential reader that has to wait. So a slow reader keeps a small one.
    pub(super) fn record_miss(&mut self) {
        if std::mem::take(&mut self.has_advanced) {
            self.window = (2 * self.window).min(WINDOW_BYTES_MAX);
        }
    }
}

/// The cursors by the offset after their last read.
#[derive(Default)]
pub(super) struct Cursors {
    cursors: BTreeMap<(PartitionId, Offset), Cursor>,
    next_sweep: Moment,
}

impl Cursors {
    pub(super) fn len(&self) -> usize {
        self.cursors.len()
    }

    /// Removes the cursor of a read that continues or repeats an earlier one, or returns a new one.
    pub(super) fn take(
        &mut self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
        now: Moment,
    ) -> Cursor {
        if now >= self.next_sweep {
            self.next_sweep = now.plus(SWEEP_INTERVAL);
            self.cursors.retain(|_, cursor| now.since(cursor.used_at) < LEASE);
        }
        let nearest = self.cursors.range((partition, from)..=(partition, Offset(i64::MAX))).next();
        let key = nearest.filter(|(_, cursor)| cursor.from <= from).map(|(key, _)| *key);
        let first = max_bytes.clamp(BLOCK_BYTES, CHUNK_BYTES);
        let (window, has_advanced) = match key.and_then(|key| self.cursors.remove(&key)) {
            Some(last) if last.from < from => (last.window.max(2 * first), true),
            Some(last) => (last.window.max(first), last.has_advanced),
            None => (first, false),
        };
        Cursor { from, window, has_advanced, used_at: now }
    }

    /// Keeps a cursor whose read has ended at `next`.
    pub(super) fn put(&mut self, partition: PartitionId, next: Offset, cursor: Cursor) {
        if self.cursors.len() < CURSORS_MAX {
            self.cursors.insert((partition, next), cursor);
        }
    }
}
