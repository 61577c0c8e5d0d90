//! Replaces segments with a cleaned one. After a crash at any step the log has either the old segments or the cleaned
//! one.
//!
//! The cleaned segment is complete and synced as `.log.cleaned`. The rename to `.log.swap` is the commit point: from then on
//! recovery completes the replacement. File systems keep the order of renames, so that no sync is needed in
//! between. Indexes follow the segment; recovery rebuilds those that are missing.

use std::io;

use super::segment_groups::SourceSegment;
use crate::{
    ids::Offset,
    log::{
        DiskFailure, Log,
        file_names::{CLEANED, FileKind, SWAP, file_path, parse_file_name},
        files::Files,
        scan::{BatchScanner, SCAN_BYTES},
        segment::Segment,
        transactions::TransactionIndex,
    },
    runtime::Open,
};

/// A segment that was written by the log cleaner, and the ones that it replaces.
pub struct CleanedSegment {
    pub(super) sources: Vec<SourceSegment>,
    pub(super) segment: Segment,
    pub(super) aborted: TransactionIndex,
    /// The `.cleaned` files.
    pub(super) files: Files,
    pub(super) truncations: u64,
    pub(super) removed_tombstones_end: Offset,
    pub(super) has_removed_marker: bool,
}

impl CleanedSegment {
    /// The offset after the last removed marker, or tombstone that was the newest record of its key; 0 if there is none.
    #[must_use]
    pub fn removed_tombstones_end(&self) -> Offset {
        self.removed_tombstones_end
    }

    /// Removes the files of a cleaned segment that is not used.
    pub(super) fn remove_files(files: &Files, base: Offset) -> io::Result<()> {
        files.remove_all(base, FileKind::SEGMENT)
    }
}

impl Log {
    /// Replaces the sources of a cleaned segment. Returns false if the log does not have them any more: it was truncated,
    /// or they were deleted.
    ///
    /// # Errors
    /// The disk failed. The log is unchanged, unless [`Log::unusable`] returns a reason.
    pub fn replace_segments(&mut self, cleaned: CleanedSegment) -> Result<bool, DiskFailure> {
        let Some(at) = self.find_sources(&cleaned) else {
            let removed = CleanedSegment::remove_files(&cleaned.files, cleaned.segment.base());
            return removed.map(|()| false).map_err(|source| self.failure(source));
        };
        self.compaction
            .commit_removed_tombstones(&self.files, cleaned.removed_tombstones_end)
            .map_err(|source| self.failure(source))?;
        // Producer snapshots inside of the cleaned segment serve only a truncation to there. Listing them needs a file
        // descriptor, so it precedes the swap, which must not fail half-way.
        let base = cleaned.segment.base();
        let end = cleaned.sources.last().map_or(base, |source| source.end);
        // In a snapshot from before a removed marker, its transaction would stay open.
        let is_stale = |at| (base < at || cleaned.has_removed_marker) && at < end;
        self.remove_snapshots(is_stale).map_err(|source| self.failure(source))?;
        self.swap_files(&cleaned)
            .and_then(|()| self.aborted.replace(&self.files, base..end, cleaned.aborted, &cleaned.files))
            .map_err(|source| self.fail_log(source))?;
        let end = at + cleaned.sources.len();
        self.segments.replace(at..end, cleaned.segment);
        self.compaction.segments_replaced();
        self.durability.dir_changed();
        self.validate();
        Ok(true)
    }

    /// Returns the index of the first source if the log has all of them unchanged.
    fn find_sources(&self, cleaned: &CleanedSegment) -> Option<usize> {
        let first = cleaned.sources.first()?;
        let at = self.segments.iter().position(|segment| segment.base() == first.base)?;
        let have = self.segments.get(at..at + cleaned.sources.len())?;
        let is_same = |(segment, source): (&Segment, &SourceSegment)| {
            segment.base() == source.base && segment.size() == source.size
        };
        let is_usable = self.is_usable() && self.truncations() == cleaned.truncations;
        (is_usable && have.iter().zip(&cleaned.sources).all(is_same)).then_some(at)
    }

    fn swap_files(&self, cleaned: &CleanedSegment) -> io::Result<()> {
        let (disk, base) = (&*self.files.disk, cleaned.segment.base());
        let log = self.files.path(base, FileKind::Log);
        let swap = self.files.swap_path(base);
        cleaned.segment.close(&cleaned.files);
        disk.rename(&cleaned.files.path(base, FileKind::Log), &swap)?;
        for source in &cleaned.sources {
            self.delete_segment_files(source.base, source.size)?;
        }
        disk.rename(&swap, &log)?;
        for &kind in FileKind::INDEXES {
            disk.rename(&cleaned.files.path(base, kind), &self.files.path(base, kind))?;
        }
        Ok(())
    }
}

/// Removes the files of replaced segments. The indexes go first: an index must not outlive its segment.
fn remove_sources(files: &Files, bases: impl Iterator<Item = Offset>) -> io::Result<()> {
    for base in bases {
        files.remove_all(base, FileKind::DERIVED)?;
        files.remove(base, FileKind::Log)?;
    }
    Ok(())
}

/// Completes a replacement that a crash has interrupted, and removes segments that are not complete. `names` are the
/// files in the directory of the partition. Returns false if there was none.
pub(in crate::log) fn complete_replacement(files: &Files, names: &[String]) -> io::Result<bool> {
    let mut is_changed = false;
    for name in names.iter().filter(|name| name.ends_with(CLEANED)) {
        files.disk.remove_file(&files.dir.join(name))?;
        is_changed = true;
    }
    for name in names {
        let found = name.strip_suffix(SWAP).and_then(parse_file_name);
        let Some((base, FileKind::Log)) = found else { continue };
        let swap = files.dir.join(name);
        let end = end_of(files, base)?;
        let bases = names.iter().filter_map(|name| parse_file_name(name)).map(|(base, _)| base);
        let mut replaced: Vec<Offset> = bases.filter(|at| base <= *at && *at < end).collect();
        replaced.dedup();
        remove_sources(files, replaced.into_iter())?;
        files.disk.rename(&swap, &file_path(&files.dir, base, FileKind::Log))?;
        is_changed = true;
    }
    Ok(is_changed)
}

/// Returns the end offset of a `.log.swap` file.
fn end_of(files: &Files, base: Offset) -> io::Result<Offset> {
    let file = files.disk.open(&files.swap_path(base), Open::Read)?;
    let size = u32::try_from(file.len()?).unwrap_or(u32::MAX);
    let mut scan = BatchScanner::new(&*file, 0, size, SCAN_BYTES);
    let mut end = base;
    // The file was synced before it got its name. An invalid batch is reported when the segment is read.
    while let Ok(Some((_, header))) = scan.next() {
        end = header.next_offset();
    }
    Ok(end)
}
