//! Finds the intact batches in a file that also has damaged ones.
//!
//! A checksum covers neither the base offset nor the leader epoch. So a batch counts as intact only if a neighbour confirms its
//! offset, and the leader epochs of the log confirm its epoch.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_protocol::{batch::BatchHeader, outgoing::FileRegion};

use super::{
    FetchDataInfo, Log, ReadError, ReadRequest, Unusable,
    file_names::FileKind,
    index::Indexes,
    leader_epoch_cache::LeaderEpochCache,
    scan::{BatchScanner, SCAN_BYTES, ScanError, find_batch},
};
use crate::{ids::Offset, runtime::DiskFile};

/// Two for each of several readers. With more, all are dropped.
const RESUME_POINTS_MAX: usize = 64;

/// A batch with a valid checksum.
#[derive(Clone, Copy, Debug)]
pub(super) struct ValidBatch {
    pub(super) header: BatchHeader,
    pub(super) position: u32,
    /// The end offset in the previous header, which may be damaged.
    pub(super) previous_end: Option<Offset>,
    /// The base offset in the next header, which may be damaged.
    next_base: Option<Offset>,
    follows_damage: bool,
}

impl ValidBatch {
    pub(super) fn end_position(&self) -> u32 {
        self.position.saturating_add(self.header.size_bytes as u32)
    }
}

/// Iterates over the batches with valid checksums, and skips all other bytes.
pub(super) struct ValidBatches<'a> {
    file: &'a dyn DiskFile,
    scan: BatchScanner<'a>,
    size: u32,
    start: Offset,
    previous_end: Option<Offset>,
}

impl<'a> ValidBatches<'a> {
    /// Begins at `position`, where the earlier batches end with offset `start`.
    pub(super) fn new(file: &'a dyn DiskFile, position: u32, size: u32, start: Offset) -> Self {
        let scan = BatchScanner::new(file, position, size, SCAN_BYTES);
        Self { file, scan, size, start, previous_end: Some(start) }
    }

    pub(super) fn next(&mut self) -> io::Result<Option<ValidBatch>> {
        let mut follows_damage = false;
        loop {
            let previous_end = self.previous_end.take();
            let checked = self.scan.next().and_then(|next| {
                let Some((position, header)) = next else { return Ok(None) };
                self.previous_end = Some(header.next_offset());
                self.scan.check(position, &header)?;
                let next_base = self.scan.peek()?.map(|next| next.base_offset);
                Ok(Some(ValidBatch { header, position, previous_end, next_base, follows_damage }))
            });
            let damaged = match checked {
                Ok(batch) => return Ok(batch),
                Err(ScanError::Io(error)) => return Err(error),
                Err(ScanError::Corrupt { position, .. }) => position,
            };
            let found = find_batch(self.file, damaged.saturating_add(1), self.size, self.start)?;
            let position = found.map_or(self.size, |(position, _)| position);
            self.scan = BatchScanner::new(self.file, position, self.size, SCAN_BYTES);
            follows_damage = true;
        }
    }
}

/// The positions after intact batches, by file and end offset. Without them, every read would scan its file from the start.
#[derive(Default)]
pub(super) struct ResumePoints(BTreeMap<(PathBuf, Offset), u32>);

impl ResumePoints {
    fn before(&self, path: &Path, offset: Offset) -> Option<(Offset, u32)> {
        let ((file, end), position) = self.0.range(..=(path.to_owned(), offset)).next_back()?;
        (file == path).then_some((*end, *position))
    }

    fn insert(&mut self, path: &Path, (end, position): (Offset, u32)) {
        if self.0.len() >= RESUME_POINTS_MAX {
            self.0.clear();
        }
        self.0.insert((path.to_owned(), end), position);
    }
}

/// A file of batches that may be damaged.
pub(super) struct DamagedFile<'a> {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) base: Offset,
    /// The base offset of the next file, which confirms the offset of the last batch.
    pub(super) next_base: Option<Offset>,
    pub(super) is_compacted: bool,
    pub(super) epochs: &'a LeaderEpochCache,
}

impl DamagedFile<'_> {
    /// Returns consecutive intact batches from offset `from` on, at least one. `None` if the batch with `from` may be damaged.
    pub(super) fn read(
        &self,
        resume: &mut ResumePoints,
        from: Offset,
        max_bytes: u32,
    ) -> io::Result<Option<FileRegion>> {
        let size = u32::try_from(self.file.len()?).unwrap_or(u32::MAX);
        let mut skipped = resume.before(&self.path, from).unwrap_or((self.base, 0));
        let mut batches = ValidBatches::new(&*self.file, skipped.1, size, skipped.0);
        let (mut end, mut follows_damage, mut found) = (skipped.0, false, None::<Range<u32>>);
        while let Some(batch) = batches.next()? {
            follows_damage |= batch.follows_damage;
            let base = batch.header.base_offset;
            if !self.is_intact(&batch, end, follows_damage) {
                if found.is_some() || (base > from && batch.previous_end == Some(base)) {
                    break;
                }
                follows_damage = true;
                continue;
            }
            let is_full = |found: &Range<u32>| batch.end_position() - found.start > max_bytes;
            if (follows_damage && (found.is_some() || base > from)) || found.as_ref().is_some_and(is_full) {
                break;
            }
            (end, follows_damage) = (batch.header.next_offset(), false);
            if end <= from {
                skipped = (end, batch.end_position());
            } else {
                found.get_or_insert(batch.position..0).end = batch.end_position();
            }
        }
        resume.insert(&self.path, skipped);
        Ok(found.map(|found| {
            resume.insert(&self.path, (end, found.end));
            FileRegion { file: self.file.clone(), position: found.start.into(), length: found.len() }
        }))
    }

    /// Adds a resume point after the batch at `position`, which an index has for an offset before `from`.
    fn resume_after(&self, resume: &mut ResumePoints, position: u32, from: Offset) -> io::Result<()> {
        let size = u32::try_from(self.file.len()?).unwrap_or(u32::MAX);
        if let Some(batch) = ValidBatches::new(&*self.file, position, size, self.base).next()?
            && let end = batch.header.next_offset()
            && (batch.position == position && self.base < end && end <= from)
            && batch.next_base.is_some_and(|next| next == end || (self.is_compacted && next > end))
        {
            resume.insert(&self.path, (end, batch.end_position()));
        }
        Ok(())
    }

    /// The last intact batch ends at `end`.
    fn is_intact(&self, batch: &ValidBatch, end: Offset, follows_damage: bool) -> bool {
        let (base, next) = (batch.header.base_offset, batch.header.next_offset());
        // The log cleaner leaves gaps on both sides.
        let follows_valid =
            !batch.follows_damage && batch.previous_end.is_some_and(|previous| previous <= base);
        let may_precede_gap = !follows_damage || (self.is_compacted && follows_valid);
        let fits_next = |next_base: Offset| next_base == next || (may_precede_gap && next_base > next);
        base >= end
            && (batch.previous_end == Some(base)
                || batch.next_base.map_or(self.next_base == Some(next), fits_next))
            && self.epochs.is_valid_at(base, batch.header.leader_epoch)
    }
}

impl Log {
    /// Returns whether the log is damaged, and still has its end offset and its leader epochs. Recovery ends a log at the damage.
    pub(crate) fn extends_beyond_damage(&self) -> bool {
        !self.is_unreadable()
            && matches!(self.unusable(), Some(Unusable::Damaged(damage)) if damage.offset < self.end)
    }

    /// As [`Log::read`] up to the log end, also if the log [extends beyond damage](Log::extends_beyond_damage). The result then
    /// ends before the next damaged batch.
    pub(crate) fn read_intact(&mut self, request: ReadRequest) -> Result<FetchDataInfo, ReadError> {
        let Some(reason) = self.unusable().filter(|_| self.extends_beyond_damage()).cloned() else {
            return self.read(request);
        };
        if request.from >= self.end {
            return Ok(FetchDataInfo::default());
        }
        let at = self.segment_of(request.from);
        let base = self.segments.get(at).map_or(self.local_start(), |segment| segment.base());
        let next_base = self.segments.next_base(at);
        let (path, is_compacted) = (self.files.path(base, FileKind::Log), self.is_compacted());
        let is_resumed =
            self.resume_points.before(&path, request.from).is_some_and(|(end, _)| end == request.from);
        let indexed = if is_resumed { None } else { self.indexed_position(at, Offset(request.from.0 - 1)) };
        let read = self.files.open(base, FileKind::Log).and_then(|file| {
            let file = DamagedFile { path, file, base, next_base, is_compacted, epochs: &self.epochs };
            if let Some(position) = indexed {
                file.resume_after(&mut self.resume_points, position, request.from)?;
            }
            file.read(&mut self.resume_points, request.from, request.max_bytes)
        });
        let region = read.map_err(|source| self.failure(source))?.ok_or(reason)?;
        let fits = request.at_least_one || region.length <= request.max_bytes as usize;
        Ok(FetchDataInfo { region: fits.then_some(region), has_more: true })
    }

    /// Returns the position in the last index entry of segment `at` up to `offset`. The index of a damaged log is not rebuilt.
    fn indexed_position(&self, at: usize, offset: Offset) -> Option<u32> {
        let segment = self.segments.get(at)?;
        let look_up =
            |indexes: &Indexes| indexes.position_before(&self.files, segment.relative_clamped(offset)).ok();
        let position = match segment.open_indexes() {
            Some(indexes) => look_up(indexes),
            None => look_up(&Indexes::open(segment.base(), &self.files, segment.size()).ok()??),
        };
        position.filter(|position| *position > 0)
    }
}
