//! The segments of a log, and the lookups over them. Kafka's `LogSegments`.

use std::{
    ops::{Deref, DerefMut, Range},
    slice,
};

use super::segment::Segment;
use crate::ids::Offset;

/// Consecutive segments, oldest first. They are addressed by their index.
#[derive(Default)]
pub(super) struct Segments(Vec<Segment>);

impl Segments {
    /// The index of the segment that contains `offset`, or of the one before the gap around it; 0 for earlier offsets.
    pub(super) fn index_of(&self, offset: Offset) -> usize {
        self.partition_point(|segment| segment.base() <= offset).saturating_sub(1)
    }

    /// The segment with exactly this base offset.
    pub(super) fn with_base(&mut self, base: Offset) -> Option<&mut Segment> {
        let at = self.binary_search_by_key(&base, Segment::base).ok()?;
        self.get_mut(at)
    }

    /// The base offset of the segment after segment `at`.
    pub(super) fn next_base(&self, at: usize) -> Option<Offset> {
        self.get(at + 1).map(Segment::base)
    }

    pub(super) fn copy(&self, range: Range<usize>) -> Self {
        Self(self.get(range).unwrap_or_default().to_vec())
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.iter().map(|segment| u64::from(segment.size())).sum()
    }

    pub(super) fn push(&mut self, segment: Segment) {
        self.0.push(segment);
    }

    pub(super) fn pop(&mut self) -> Option<Segment> {
        self.0.pop()
    }

    pub(super) fn remove(&mut self, at: usize) -> Segment {
        self.0.remove(at)
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    /// Replaces the segments in `range` with one.
    pub(super) fn replace(&mut self, range: Range<usize>, segment: Segment) {
        self.0.splice(range, [segment]);
    }
}

impl Deref for Segments {
    type Target = [Segment];

    fn deref(&self) -> &[Segment] {
        &self.0
    }
}

impl DerefMut for Segments {
    fn deref_mut(&mut self) -> &mut [Segment] {
        &mut self.0
    }
}

impl Extend<Segment> for Segments {
    fn extend<I: IntoIterator<Item = Segment>>(&mut self, segments: I) {
        self.0.extend(segments);
    }
}

impl<'a> IntoIterator for &'a mut Segments {
    type Item = &'a mut Segment;
    type IntoIter = slice::IterMut<'a, Segment>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut()
    }
}
