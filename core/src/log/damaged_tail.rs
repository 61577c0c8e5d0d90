//! Examines the bytes from an invalid batch to the end of a log.

use std::io;

use super::{
    file_names::{FileKind, parse_file_name},
    files::Files,
    scan::{BatchScanner, SCAN_BYTES, ScanError, find_batch},
};
use crate::{ids::Offset, protocol::batch::BatchError, runtime::DiskFile};

/// Returns whether the file ends inside of the batch at `position`, as after an interrupted write. A whole batch with a damaged
/// length has a valid checksum.
pub(super) fn ends_inside_batch(file: &dyn DiskFile, position: u32, size: u32) -> io::Result<bool> {
    let mut scan = BatchScanner::new(file, position, size, SCAN_BYTES);
    match scan.next() {
        Err(ScanError::Corrupt { reason: BatchError::Incomplete { .. }, .. }) => {
            scan.is_rest_a_batch(position).map(|is_whole| !is_whole)
        }
        Err(ScanError::Io(error)) => Err(error),
        Ok(_) | Err(ScanError::Corrupt { .. }) => Ok(false),
    }
}

/// Returns the offset after the last valid batch of a log that is damaged at `position` of the segment `base`, which is offset
/// `readable_end`.
pub(super) fn written_end(
    files: &Files,
    base: Offset,
    position: u32,
    readable_end: Offset,
) -> io::Result<Offset> {
    let names = files.disk.list(&files.dir)?;
    let segments = names.iter().filter_map(|name| parse_file_name(name));
    let last = segments.filter(|(_, kind)| *kind == FileKind::Log).map(|(base, _)| base).max();
    let Some(last) = last else { return Ok(readable_end) };
    let file = files.open(last, FileKind::Log)?;
    let size = u32::try_from(file.len()?).unwrap_or(u32::MAX);
    let (mut from, mut end) = (if last == base { position } else { 0 }, readable_end.max(last));
    while let Some((found, _)) = find_batch(&*file, from, size, end)? {
        let mut scan = BatchScanner::new(&*file, found, size, SCAN_BYTES);
        from = loop {
            match scan.next() {
                Ok(Some((_, header))) => end = end.max(header.next_offset()),
                Ok(None) => return Ok(end),
                Err(ScanError::Corrupt { position, .. }) => break position.saturating_add(1),
                Err(ScanError::Io(error)) => return Err(error),
            }
        };
    }
    Ok(end)
}
