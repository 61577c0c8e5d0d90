//! Finds the closed segments that are due for an upload, and reads what the bucket stores beside their batches.

use std::ops::Range;

use quorate_protocol::outgoing::FileRegion;

use super::{TieredLog, TieredLogMut};
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{
        AbortedReader, AbortedTransaction, LogConfig,
        files::Files,
        producer_snapshots::read_intact,
        producer_states::ProducerStates,
        scan::{BatchScanner, SCAN_BYTES, ScanError},
        segment::Segment,
    },
};

/// `remote.copy.lag.ms` and `remote.copy.lag.bytes`. A closed segment is due once either is reached; `None` never is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyLag {
    pub(crate) ms: Option<i64>,
    pub(crate) bytes: Option<u64>,
}

impl CopyLag {
    pub(crate) const NONE: Self = Self { ms: Some(0), bytes: Some(0) };

    pub(crate) fn is_none(self) -> bool {
        self.ms == Some(0) || self.bytes == Some(0)
    }
}

/// The records that are not uploaded. The size of a segment that is uploaded in part is an estimate.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UploadBacklog {
    pub(crate) bytes: u64,
    pub(crate) due_bytes: u64,
    /// The time at which the first segment became due.
    pub(crate) due_since_ms: Option<i64>,
}

/// A closed segment and its predecessors, which are read without the replica's lock.
pub(crate) struct UploadSource {
    files: Files,
    config: LogConfig,
    /// Each with [`Log::promotion_after`](crate::log::Log::promotion_after) its base offset.
    segments: Vec<(Segment, Option<LeaderEpoch>)>,
    aborted: AbortedReader,
    pub(crate) offsets: Range<Offset>,
}

/// The result of [`UploadSource::read`].
pub(crate) struct SegmentUpload {
    pub(crate) region: FileRegion,
    pub(crate) newest_ms: i64,
    /// The snapshot at the end of the segment.
    pub(crate) producers: Vec<u8>,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

impl TieredLog<'_> {
    /// Measures the records from `from` on. A segment that ends above `limit` is not due. Reads no file.
    pub(crate) fn upload_backlog(
        &self,
        from: Offset,
        limit: Offset,
        lag: CopyLag,
        now_ms: i64,
    ) -> UploadBacklog {
        let (mut backlog, mut is_due) = (UploadBacklog::default(), true);
        let mut later_bytes = self.log.size_bytes();
        for (at, segment) in self.log.segments.iter().enumerate() {
            let (size, end) = (u64::from(segment.size()), self.log.end_of(at));
            later_bytes -= size;
            if size == 0 || end <= from {
                continue;
            }
            let offsets = |from: Offset| u128::from(end.0.abs_diff(from.0));
            let share = u128::from(size) * offsets(from.max(segment.base()));
            let bytes = share.div_ceil(offsets(segment.base()).max(1)) as u64;
            backlog.bytes += bytes;
            // As in Kafka, a timestamp in the future does not delay the upload.
            let is_old = |ms| {
                segment
                    .known_newest_ms()
                    .is_none_or(|newest| !(0..ms).contains(&now_ms.saturating_sub(newest)))
            };
            is_due &= at + 1 < self.log.segments.len()
                && end <= limit
                && (lag.ms.is_some_and(is_old) || lag.bytes.is_some_and(|bytes| later_bytes >= bytes));
            if is_due {
                backlog.due_bytes += bytes;
                backlog.due_since_ms.get_or_insert_with(|| self.due_since_ms(at, lag).min(now_ms));
            }
        }
        backlog
    }

    /// Estimates the time at which the closed segment `at` has reached `lag`.
    fn due_since_ms(&self, at: usize, lag: CopyLag) -> i64 {
        let Some([segment, later @ ..]) = self.log.segments.get(at..) else { return i64::MAX };
        let closed_ms = later.first().map_or(i64::MAX, |next| next.first_modified_ms);
        if lag.is_none() {
            return closed_ms;
        }
        let by_age = lag.ms.map(|ms| segment.known_newest_ms().unwrap_or(0).saturating_add(ms));
        let by_size = lag.bytes.and_then(|mut bytes| {
            let reaches = |next: &&Segment| {
                bytes = bytes.saturating_sub(next.size().into());
                bytes == 0
            };
            later.iter().find(reaches).map(|next| next.last_modified_ms)
        });
        by_age.into_iter().chain(by_size).min().unwrap_or(closed_ms).max(closed_ms)
    }

    /// Returns the first closed segment with batches that ends above `from`.
    pub(crate) fn begin_upload(&self, from: Offset) -> Option<UploadSource> {
        let has_batches = |at: &usize| self.log.segments.get(*at).is_some_and(|segment| segment.size() > 0);
        let at = (self.log.segment_of(from)..self.log.segments.len()).find(has_batches)?;
        let with_promotion = |segment: &Segment| (segment.clone(), self.log.promotion_after(segment.base()));
        Some(UploadSource {
            files: self.log.files.read_only(),
            config: self.log.config,
            offsets: from..self.log.segments.next_base(at)?,
            segments: self.log.segments.iter().take(at + 1).map(with_promotion).collect(),
            aborted: self.log.aborted_reader(),
        })
    }
}

impl TieredLogMut<'_> {
    /// Makes the next reads verify the batches of the segments with these offsets again.
    pub(crate) fn forget_verified(&mut self, offsets: &Range<Offset>) {
        let first = self.log.segment_of(offsets.start);
        let overlapping =
            self.log.segments.iter_mut().skip(first).take_while(|segment| segment.base() < offsets.end);
        overlapping.for_each(|segment| segment.verified.truncate(0));
    }
}

impl UploadSource {
    /// Blocks. Returns `None` if the segment has no batch in `offsets`. The log handles the cause of an error when it reads these
    /// offsets itself.
    pub(crate) fn read(&self) -> Result<Option<SegmentUpload>, String> {
        self.try_read().map_err(|error| error.to_string())
    }

    /// Blocks. Returns the producer states at the end of the segment if their snapshot is missing or damaged.
    pub(crate) fn missing_snapshot(&self) -> Result<Option<ProducerStates>, String> {
        match read_intact(&self.files, self.offsets.end) {
            Ok(Some(_)) => Ok(None),
            _ => self.producers_at_end().map(Some).map_err(|error| error.to_string()),
        }
    }

    fn try_read(&self) -> Result<Option<SegmentUpload>, ScanError> {
        let Self { files, config, .. } = self;
        let Some((segment, _)) = self.segments.last() else { return Ok(None) };
        let mut segment = segment.clone();
        let Some(first) = segment.locate(files, config, self.offsets.start)? else { return Ok(None) };
        let length = (segment.size() - first.position) as usize;
        Ok(Some(SegmentUpload {
            region: FileRegion { file: segment.file(files)?, position: first.position.into(), length },
            newest_ms: segment.newest_record_ms(files, config)?,
            producers: self.producers_at_end()?.encode(),
            aborted: self.aborted.overlapping(self.offsets.clone())?,
        }))
    }

    /// Snapshots are not synced, so the one at the end may have to be rebuilt from an earlier one.
    fn producers_at_end(&self) -> Result<ProducerStates, ScanError> {
        if let Ok(Some(producers)) = read_intact(&self.files, self.offsets.end) {
            return Ok(producers);
        }
        let (mut first, mut producers) = (0, ProducerStates::default());
        for (at, (segment, _)) in self.segments.iter().enumerate().rev() {
            if let Some(found) = read_intact(&self.files, segment.base())? {
                (first, producers) = (at, found);
                break;
            }
        }
        for (segment, promotion) in self.segments.iter().skip(first) {
            let (file, mut promotion) = (segment.file(&self.files)?, *promotion);
            let mut scan = BatchScanner::new(&*file, 0, segment.size(), SCAN_BYTES);
            while let Some((position, header)) = scan.next()? {
                producers.reach(&header, &mut promotion);
                match header.attributes.is_control() {
                    true => producers.apply(&scan.batch(position, &header)?),
                    false => producers.apply_data(&header),
                }
            }
        }
        Ok(producers)
    }
}
