//! A manifest with all its segments in memory.

use quorate_consensus::ids::{LeaderEpoch, Offset};

use super::{Head, ObjectKind, ObjectName, Owner, RemoteSegment, Revision};

/// A loaded manifest. It is immutable: a transition returns its successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteLog {
    pub(super) head: Head,
    /// Those that end above the log start offset.
    segments: Box<[RemoteSegment]>,
    size_bytes: u64,
}

impl RemoteLog {
    pub(super) fn new(head: Head, segments: Vec<RemoteSegment>) -> Self {
        let size_bytes = segments.iter().map(|segment| segment.bytes).fold(0, u64::saturating_add);
        Self { head, segments: segments.into(), size_bytes }
    }

    #[must_use]
    pub fn owner(&self) -> Owner {
        self.head.owner
    }

    #[must_use]
    pub fn revision(&self) -> Revision {
        self.head.revision
    }

    /// The leader epoch of its writer.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.head.revision.leader_epoch
    }

    /// Attempts of the writer below this number are committed, or never will be.
    #[must_use]
    pub fn settled_attempts(&self) -> u32 {
        self.head.settled_attempts
    }

    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.head.log_start
    }

    /// The tiered end offset.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.head.end
    }

    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    #[must_use]
    pub fn segments(&self) -> &[RemoteSegment] {
        &self.segments
    }

    /// Returns `None` outside of `log_start()..end()`.
    #[must_use]
    pub fn segment_of(&self, offset: Offset) -> Option<&RemoteSegment> {
        self.segments.get(self.count_below(offset)).filter(|_| offset >= self.log_start())
    }

    /// The leader epochs of the records, each with its first offset in `log_start()..end()`. Both numbers rise strictly.
    #[must_use]
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.head.epochs
    }

    #[must_use]
    pub fn log_key(&self, segment: &RemoteSegment) -> String {
        segment.name(ObjectKind::Log).key(self.owner())
    }

    #[must_use]
    pub fn meta_key(&self, segment: &RemoteSegment) -> String {
        segment.name(ObjectKind::Meta).key(self.owner())
    }

    /// Returns the log start offset after the deletion of the oldest segments that are older than `retention_ms`, or that fit
    /// into `excess_bytes` together.
    #[must_use]
    pub fn retention_start(&self, now_ms: i64, retention_ms: Option<i64>, excess_bytes: u64) -> Offset {
        let is_expired = |segment: &&RemoteSegment| {
            retention_ms.is_some_and(|retention_ms| now_ms.saturating_sub(segment.newest_ms) > retention_ms)
        };
        let by_age = self.segments.iter().take_while(is_expired).last();
        let by_size = self.segments.iter().scan(excess_bytes, |left, segment| {
            *left = left.checked_sub(segment.bytes)?;
            Some(segment)
        });
        by_age.into_iter().chain(by_size.last()).map(|last| last.end).fold(self.log_start(), Offset::max)
    }

    /// Returns whether the manifest needs an object.
    #[must_use]
    pub fn references(&self, name: &ObjectName) -> bool {
        if name.kind == ObjectKind::Page {
            return self.head.pages.iter().any(|page| page.name == *name);
        }
        self.segments.get(self.count_below(name.base)).is_some_and(|segment| segment.name(name.kind) == *name)
    }

    /// Returns whether an object is of no use: no successor of this manifest can refer to it, and its first offset is in another
    /// segment or has expired. That is unknown for the objects from before a [rebuild](Self::rebuilt), which may be the only copy
    /// of other records.
    #[must_use]
    pub fn supersedes(&self, name: &ObjectName) -> bool {
        // Earlier writers are fenced, and the manifest's own has given up the attempts before its last committed one.
        let is_settled = (name.writer, name.attempt) < (self.revision().writer, self.settled_attempts());
        // A segment is committed only at the end, which an expiry also raises. A page begins below the end.
        let is_own_segment = name.writer == self.revision().writer && name.kind != ObjectKind::Page;
        let is_covered = name.writer > self.head.kept_writers && name.base < self.end();
        (is_settled || is_own_segment) && is_covered && !self.references(name)
    }

    /// The [`Ownership::takeover`](crate::ownership::Ownership::takeover) that a leader has applied to the manifest.
    #[must_use]
    pub fn takeover(&self) -> u64 {
        self.head.takeover
    }

    /// Records a takeover in a manifest that is not committed yet.
    #[must_use]
    pub fn with_takeover(mut self, takeover: u64) -> Self {
        self.head.takeover = takeover;
        self
    }

    /// The objects that the manifest no longer needs once its log start offset is `offset`.
    pub fn objects_below(&self, offset: Offset) -> impl Iterator<Item = ObjectName> {
        let segments = self.segments.iter().take(self.count_below(offset));
        let pages = self.head.pages.iter().take_while(move |page| page.end <= offset);
        let names =
            |segment: &RemoteSegment| [ObjectKind::Log, ObjectKind::Meta].map(|kind| segment.name(kind));
        segments.flat_map(names).chain(pages.map(|page| page.name))
    }

    /// The segments after the last page.
    pub(super) fn tail(&self) -> &[RemoteSegment] {
        let paged = self.head.pages.last().map_or(0, |page| self.count_below(page.end));
        self.segments.get(paged..).unwrap_or_default()
    }

    /// The number of segments that end at or below `offset`.
    pub(super) fn count_below(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.end <= offset)
    }
}
