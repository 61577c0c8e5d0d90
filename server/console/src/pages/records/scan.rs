//! Reads a range of one partition in either direction, although Fetch reads only forward.
//!
//! A backward scan estimates how many offsets fit into a response, and fetches that window before its position. If the
//! response ends before the position, the scan repeats the fetch with a smaller window.

use std::ops::Range;

use quorate_client::records::Outcome;
use quorate_protocol::batch::Batch;

/// Most partitions contribute few records to a page, so a scan begins with small requests.
const FETCH_BYTES_MIN: i32 = 4 << 10;
/// At most 4,000 batches, whose headers are parsed without a yield.
pub(super) const FETCH_BYTES_MAX: i32 = 256 << 10;
const GROWTH: i32 = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

pub(super) struct Scan {
    pub(super) partition: i32,
    /// Shrinks from its start or from its end, by the direction.
    pub(super) unread: Range<i64>,
    pub(super) fetch_bytes: i32,
    pub(super) direction: Direction,
    window: i64,
    /// The end of the last response that did not reach the position.
    short_end: i64,
    /// Orders the scans by the timestamp that they have reached. It does not fall back with a producer's clock, so that the
    /// records of a partition stay in the order of their offsets.
    pub(super) rank: i64,
}

impl Scan {
    pub(super) fn new(partition: i32, unread: Range<i64>, direction: Direction) -> Self {
        Self {
            partition,
            unread,
            fetch_bytes: FETCH_BYTES_MIN,
            direction,
            window: 1,
            short_end: -1,
            rank: i64::MIN,
        }
    }

    pub(super) fn is_forward(&self) -> bool {
        self.direction == Direction::Forward
    }

    /// The boundary between the read and the unread offsets.
    pub(super) fn position(&self) -> i64 {
        if self.is_forward() { self.unread.start } else { self.unread.end }
    }

    pub(super) fn fetch_offset(&self) -> i64 {
        if self.is_forward() {
            self.unread.start
        } else {
            self.unread.start.max(self.unread.end - self.window)
        }
    }

    /// Returns the offsets that the response to the next fetch covers; `None` if they do not reach the position.
    pub(super) fn accept(&mut self, batches: &[(Batch<'_>, Outcome)]) -> Option<Range<i64>> {
        let from = self.fetch_offset();
        let first = batches.first()?.0.header().base_offset.0.min(from);
        let next = batches.last()?.0.header().next_offset().0;
        if !self.is_forward() && next < self.unread.end {
            self.short_end = next;
            self.window = (next - from).min(self.unread.end - next).max(1);
            return None;
        }
        self.fetch_bytes = FETCH_BYTES_MAX.min(self.fetch_bytes * GROWTH);
        let sizes = batches.iter().map(|(batch, _)| batch.bytes().len());
        let offsets_per_byte = (next - first) as f64 / sizes.clone().sum::<usize>() as f64;
        // The window may begin inside a batch, and earlier records may be somewhat larger.
        let usable_bytes = f64::from(self.fetch_bytes) * 0.9 - sizes.max()? as f64;
        self.window = ((usable_bytes * offsets_per_byte) as i64).max(1);
        if batches.first()?.0.header().base_offset.0 >= self.unread.end {
            // Compaction has left a gap, which may be billions of offsets wide. The window grows until it has exceeded
            // the gap, and then bisects the rest.
            self.window = if (0..=from).contains(&self.short_end) {
                (from - self.short_end) / 2 + 1
            } else {
                (next - from).saturating_mul(GROWTH.into())
            };
        }
        Some(first..next)
    }

    /// Continues after `offsets`.
    pub(super) fn pass(&mut self, offsets: &Range<i64>) {
        self.restrict(&if self.is_forward() { offsets.end..i64::MAX } else { 0..offsets.start });
    }

    /// Removes the unread offsets that are not in `kept`.
    pub(super) fn restrict(&mut self, kept: &Range<i64>) {
        let clamp = |offset: i64| offset.min(self.unread.end).max(self.unread.start);
        self.unread = clamp(kept.start)..clamp(kept.end.max(kept.start));
    }

    /// Continues at `offset`, which may have been passed already.
    pub(super) fn resume_at(&mut self, offset: i64) {
        if self.is_forward() { self.unread.start = offset } else { self.unread.end = offset + 1 }
    }

    pub(super) fn reach(&mut self, timestamp: i64) {
        self.rank = self.rank.max(if self.is_forward() { timestamp } else { timestamp.saturating_neg() });
    }
}
