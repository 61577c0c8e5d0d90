//! The stored forms of heads and pages. Decoding checks everything that the transitions guarantee.

use bytes::Bytes;
use prost::Message;
use quorate_consensus::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use uuid::Uuid;

use super::{
    EPOCHS_MAX, Head, Manifest, ObjectKind, ObjectName, Owner, PAGE_SEGMENTS, Page, RemoteLog, RemoteSegment,
    Revision, SEGMENTS_MAX,
};
use crate::envelope::{self, FormatError, Kind};

const HEAD: Kind = *b"QUORMANI";
const PAGE: Kind = *b"QUORPAGE";

/// The first page may have a single segment that is still needed.
const PAGES_MAX: usize = SEGMENTS_MAX / PAGE_SEGMENTS + 1;

#[derive(Message)]
pub(super) struct StoredHead {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) cluster: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) topic: Vec<u8>,
    #[prost(int32, tag = "3")]
    pub(super) partition: i32,
    #[prost(uint32, tag = "4")]
    pub(super) tiered_epoch: u32,
    #[prost(string, tag = "5")]
    pub(super) topic_name: String,
    #[prost(int32, tag = "6")]
    pub(super) leader_epoch: i32,
    #[prost(uint32, tag = "7")]
    pub(super) writer: u32,
    #[prost(fixed64, tag = "8")]
    pub(super) writer_id: u64,
    #[prost(uint64, tag = "9")]
    pub(super) sequence: u64,
    #[prost(uint32, tag = "10")]
    pub(super) settled_attempts: u32,
    #[prost(int64, tag = "11")]
    pub(super) log_start: i64,
    #[prost(int64, tag = "12")]
    pub(super) end: i64,
    #[prost(uint64, tag = "13")]
    pub(super) size_bytes: u64,
    #[prost(int64, optional, tag = "14")]
    pub(super) newest_ms: Option<i64>,
    #[prost(message, repeated, tag = "15")]
    pub(super) epochs: Vec<StoredEpoch>,
    #[prost(message, repeated, tag = "16")]
    pub(super) pages: Vec<StoredPageName>,
    #[prost(message, repeated, tag = "17")]
    pub(super) tail: Vec<StoredSegment>,
    #[prost(uint32, tag = "18")]
    pub(super) kept_writers: u32,
    #[prost(fixed64, tag = "19")]
    pub(super) takeover: u64,
    #[prost(int64, tag = "20")]
    pub(super) untrimmed_start: i64,
    #[prost(int64, tag = "21")]
    pub(super) untrimmed_end: i64,
}

#[derive(Message)]
pub(super) struct StoredEpoch {
    #[prost(int32, tag = "1")]
    pub(super) epoch: i32,
    #[prost(int64, tag = "2")]
    pub(super) start: i64,
}

#[derive(Message)]
pub(super) struct StoredPageName {
    #[prost(int64, tag = "1")]
    pub(super) base: i64,
    #[prost(int64, tag = "2")]
    pub(super) end: i64,
    #[prost(uint32, tag = "3")]
    pub(super) writer: u32,
    #[prost(uint32, tag = "4")]
    pub(super) attempt: u32,
}

#[derive(Message)]
pub(super) struct StoredSegment {
    #[prost(int64, tag = "1")]
    pub(super) base: i64,
    #[prost(int64, tag = "2")]
    pub(super) end: i64,
    #[prost(uint32, tag = "3")]
    pub(super) writer: u32,
    #[prost(uint32, tag = "4")]
    pub(super) attempt: u32,
    #[prost(uint64, tag = "5")]
    pub(super) bytes: u64,
    #[prost(int64, tag = "6")]
    pub(super) max_timestamp: i64,
    #[prost(int64, tag = "7")]
    pub(super) newest_ms: i64,
}

#[derive(Message)]
struct StoredPage {
    /// Its own key, which exposes a misplaced object.
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, repeated, tag = "2")]
    segments: Vec<StoredSegment>,
}

impl Manifest {
    /// Reverses [`RemoteLog::encode`].
    ///
    /// # Errors
    /// [`FormatError`].
    pub fn decode(object: &[u8]) -> Result<Self, FormatError> {
        let stored: StoredHead = envelope::decode(HEAD, object)?;
        let id =
            |bytes: &[u8]| Uuid::from_slice(bytes).map_err(|_| FormatError::Invalid("an id is malformed"));
        let partition = PartitionId { topic: TopicId(id(&stored.topic)?), index: stored.partition };
        let page = |page: &StoredPageName| Page {
            name: ObjectName::new(Offset(page.base), page.writer, page.attempt, ObjectKind::Page),
            end: Offset(page.end),
        };
        let head = Head {
            owner: Owner::new(id(&stored.cluster)?, partition, stored.tiered_epoch),
            topic_name: stored.topic_name.into(),
            revision: Revision {
                leader_epoch: LeaderEpoch(stored.leader_epoch),
                writer: stored.writer,
                writer_id: stored.writer_id,
                sequence: stored.sequence,
            },
            settled_attempts: stored.settled_attempts,
            kept_writers: stored.kept_writers,
            takeover: stored.takeover,
            untrimmed: Some(Offset(stored.untrimmed_start)..Offset(stored.untrimmed_end))
                .filter(|range| !range.is_empty()),
            log_start: Offset(stored.log_start),
            end: Offset(stored.end),
            epochs: stored
                .epochs
                .iter()
                .map(|entry| (LeaderEpoch(entry.epoch), Offset(entry.start)))
                .collect(),
            pages: stored.pages.iter().map(page).collect(),
        };
        let tail: Vec<_> = stored.tail.iter().map(RemoteSegment::from).collect();
        check_head(&head, &tail)?;
        Ok(Self { head, tail, size_bytes: stored.size_bytes, newest_ms: stored.newest_ms })
    }
}

impl RemoteLog {
    /// Joins a head with the objects of its [`Manifest::page_keys`].
    ///
    /// # Errors
    /// A page is damaged, or is not the one that the head refers to.
    pub fn assemble(manifest: Manifest, pages: &[Bytes]) -> Result<Self, FormatError> {
        let Manifest { head, tail, size_bytes, .. } = manifest;
        require(pages.len() == head.pages.len(), "a page is missing")?;
        let mut segments = Vec::with_capacity(pages.len() * PAGE_SEGMENTS + tail.len());
        for (page, object) in head.pages.iter().zip(pages) {
            let stored: StoredPage = envelope::decode(PAGE, object)?;
            let listed: Vec<_> = stored.segments.iter().map(RemoteSegment::from).collect();
            require(stored.key == page.name.key(head.owner), "a page has another key")?;
            let end = chain_end(page.name.base, listed.iter().map(|segment| (segment.base, segment.end)));
            require(listed.len() == PAGE_SEGMENTS && end == Some(page.end), "a page has other offsets")?;
            segments.extend(listed.into_iter().filter(|segment| segment.end > head.log_start));
        }
        segments.extend(tail);
        let log = Self::new(head, segments);
        require(log.size_bytes() == size_bytes, "the segments have another size than the head")?;
        Ok(log)
    }

    /// The object `manifest`.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Head { owner, revision, .. } = self.head;
        let page = |&Page { name, end }: &Page| StoredPageName {
            base: name.base.0,
            end: end.0,
            writer: name.writer,
            attempt: name.attempt,
        };
        let epoch = |(epoch, start): &(LeaderEpoch, Offset)| StoredEpoch { epoch: epoch.0, start: start.0 };
        let stored = StoredHead {
            cluster: owner.cluster.as_bytes().to_vec(),
            topic: owner.partition.topic.0.as_bytes().to_vec(),
            partition: owner.partition.index,
            tiered_epoch: owner.tiered_epoch,
            topic_name: self.head.topic_name.to_string(),
            leader_epoch: revision.leader_epoch.0,
            writer: revision.writer,
            writer_id: revision.writer_id,
            sequence: revision.sequence,
            settled_attempts: self.settled_attempts(),
            kept_writers: self.head.kept_writers,
            takeover: self.head.takeover,
            untrimmed_start: self.head.untrimmed.as_ref().map_or(0, |range| range.start.0),
            untrimmed_end: self.head.untrimmed.as_ref().map_or(0, |range| range.end.0),
            log_start: self.log_start().0,
            end: self.end().0,
            size_bytes: self.size_bytes(),
            newest_ms: self.segments().iter().map(|segment| segment.newest_ms).max(),
            epochs: self.epochs().iter().map(epoch).collect(),
            pages: self.head.pages.iter().map(page).collect(),
            tail: self.tail().iter().map(StoredSegment::from).collect(),
        };
        envelope::encode(HEAD, &stored)
    }

    /// On the result of [`RemoteLog::with_segment`]: the page that this segment has completed, if any.
    #[must_use]
    pub fn new_page(&self) -> Option<(ObjectName, Bytes)> {
        let page = self.head.pages.last().filter(|page| page.end == self.end())?;
        Some((page.name, encode_page(page.name, self.owner(), self.segments().last_chunk()?)))
    }
}

pub(super) fn encode_page(
    name: ObjectName,
    owner: Owner,
    segments: &[RemoteSegment; PAGE_SEGMENTS],
) -> Bytes {
    envelope::encode(
        PAGE,
        &StoredPage { key: name.key(owner), segments: segments.iter().map(StoredSegment::from).collect() },
    )
}

pub(super) fn check_head(head: &Head, tail: &[RemoteSegment]) -> Result<(), FormatError> {
    let is_within_limits =
        tail.len() < PAGE_SEGMENTS && head.pages.len() <= PAGES_MAX && head.epochs.len() <= EPOCHS_MAX;
    require(is_within_limits, "it exceeds the limits of a manifest")?;

    let pages = head.pages.iter().map(|page| (page.name.base, page.end));
    let ranges = pages.chain(tail.iter().map(|segment| (segment.base, segment.end)));
    let base = match ranges.clone().next() {
        Some((base, end)) => {
            require(
                (base..end).contains(&head.log_start),
                "the log start offset is not in the first segment",
            )?;
            base
        }
        None => head.log_start,
    };
    require(base.0 >= 0 && chain_end(base, ranges) == Some(head.end), "the segments are not contiguous")?;

    let is_inside = head.epochs.iter().all(|(_, start)| (head.log_start..head.end).contains(start));
    let is_rising = head.epochs.is_sorted_by(|before, after| before.0 < after.0 && before.1 < after.1);
    require(is_inside && is_rising, "the leader epochs are out of order")?;

    let pages = head.pages.iter().map(|page| (page.name.writer, page.name.attempt));
    let mut attempts = pages.chain(tail.iter().map(|segment| (segment.writer, segment.attempt)));
    let next = (head.revision.writer, head.settled_attempts);
    require(attempts.all(|attempt| attempt < next), "a segment is of a later writer")
}

/// Returns the end of ranges that are not empty, and follow each other from `start`.
pub(super) fn chain_end(start: Offset, mut ranges: impl Iterator<Item = (Offset, Offset)>) -> Option<Offset> {
    ranges.try_fold(start, |expected, (base, end)| (base == expected && base < end).then_some(end))
}

fn require(condition: bool, otherwise: &'static str) -> Result<(), FormatError> {
    if condition { Ok(()) } else { Err(FormatError::Invalid(otherwise)) }
}

impl From<&StoredSegment> for RemoteSegment {
    fn from(stored: &StoredSegment) -> Self {
        let &StoredSegment { base, end, writer, attempt, bytes, max_timestamp, newest_ms } = stored;
        Self { base: Offset(base), end: Offset(end), bytes, max_timestamp, newest_ms, writer, attempt }
    }
}

impl From<&RemoteSegment> for StoredSegment {
    fn from(segment: &RemoteSegment) -> Self {
        let &RemoteSegment { base, end, bytes, max_timestamp, newest_ms, writer, attempt } = segment;
        Self { base: base.0, end: end.0, writer, attempt, bytes, max_timestamp, newest_ms }
    }
}
