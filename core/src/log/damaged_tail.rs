//! Examines the bytes from an invalid batch to the end of a log.

use std::io;

use quorate_protocol::{
    batch::{BatchError, BatchHeader, HEADER_BYTES},
    fetch_response::EpochEndOffset,
};

use super::{
    file_names::{FileKind, parse_file_name},
    files::Files,
    scan::{BatchScanner, SCAN_BYTES, ScanError, find_batch},
};
use crate::{ids::Offset, runtime::DiskFile};

/// The smallest unit that a disk writes.
const SECTOR_BYTES: usize = 512;

/// The end of the base offset and the length in a batch.
const LENGTH_END: usize = 12;

/// Returns whether the written part of the file ends inside of the batch at `position`, as after an interrupted write. A whole
/// batch with a damaged length has a valid checksum.
pub(super) fn ends_inside_batch(file: &dyn DiskFile, position: u32, size: u32) -> io::Result<bool> {
    let zeros = trailing_zeros(file, position, size)?;
    // The last record of a batch ends with a few zeros.
    let is_unwritten = zeros as usize >= HEADER_BYTES || zeros == size - position;
    let mut scan =
        BatchScanner::new(file, position, if is_unwritten { size - zeros } else { size }, SCAN_BYTES);
    match scan.next() {
        Ok(None) => Ok(true),
        Err(ScanError::Corrupt { reason: BatchError::Incomplete { .. }, .. }) => {
            scan.is_rest_a_batch(position).map(|is_whole| !is_whole)
        }
        Err(ScanError::Io(error)) => Err(error),
        Ok(Some(_)) | Err(ScanError::Corrupt { .. }) => Ok(false),
    }
}

/// Returns whether the batch at `position`, which follows offset `end`, begins with bytes that were never written. Later bytes may
/// have reached the disk before them, as those of a direct write do. Damage of a sector would not begin exactly with a batch.
pub(super) fn begins_unwritten(file: &dyn DiskFile, position: u32, end: Offset) -> io::Result<bool> {
    let in_sector = HEADER_BYTES.min(SECTOR_BYTES - position as usize % SECTOR_BYTES);
    // The base offset and the length begin with zeros of their own, and then only the next sector shows it.
    let has_a_field =
        in_sector >= LENGTH_END || end.0.to_be_bytes().iter().take(in_sector).any(|byte| *byte != 0);
    let mut head = vec![0; if has_a_field { in_sector } else { HEADER_BYTES }];
    file.read_at(&mut head, u64::from(position))?;
    Ok(head.iter().all(|byte| *byte == 0))
}

/// Counts the zeros at the end of a file, down to `position`. A file system may store the size of a file before its content.
fn trailing_zeros(file: &dyn DiskFile, position: u32, size: u32) -> io::Result<u32> {
    let mut end = size;
    while end > position {
        let start = end.saturating_sub(SCAN_BYTES as u32).max(position);
        let mut bytes = vec![0; (end - start) as usize];
        file.read_at(&mut bytes, u64::from(start))?;
        match bytes.iter().rposition(|byte| *byte != 0) {
            Some(last) => return Ok(size - start - last as u32 - 1),
            None => end = start,
        }
    }
    Ok(size - end)
}

/// Returns the end of the last batch of a log that is damaged at `position` of the segment `base`, which is offset
/// `readable_end`. `None` if no header shows it.
pub(super) fn written_end(
    files: &Files,
    base: Offset,
    position: u32,
    readable_end: Offset,
) -> io::Result<Option<EpochEndOffset>> {
    let names = files.disk.list(&files.dir)?;
    let segments = names.iter().filter_map(|name| parse_file_name(name));
    let last = segments.filter(|(_, kind)| *kind == FileKind::Log).map(|(base, _)| base).max();
    let Some(last) = last else { return Ok(None) };
    let file = files.open(last, FileKind::Log)?;
    let size = u32::try_from(file.len()?).unwrap_or(u32::MAX);
    let end_of =
        |header: BatchHeader| EpochEndOffset { epoch: header.leader_epoch, end: header.next_offset() };
    let (mut from, mut written) = (0, None);
    if last == base {
        let mut header = [0; HEADER_BYTES];
        file.read_at(&mut header, u64::from(position))?;
        // With a valid checksum, the base offset is the damaged field.
        let is_valid = |header: &BatchHeader| {
            BatchScanner::new(&*file, position, size, SCAN_BYTES).check(position, header).is_ok()
        };
        let damaged = BatchHeader::parse(&header).ok();
        let damaged = damaged.filter(|header| header.base_offset == readable_end || is_valid(header));
        written = damaged.map(|header| end_of(BatchHeader { base_offset: readable_end, ..header }));
        from = position.saturating_add(1);
    }
    while let Some((found, _)) = find_batch(&*file, from, size, readable_end.max(last))? {
        let mut scan = BatchScanner::new(&*file, found, size, SCAN_BYTES);
        from = loop {
            match scan.next() {
                Ok(Some((_, header))) => written = Some(end_of(header)),
                Ok(None) => return Ok(written),
                Err(ScanError::Corrupt { position, .. }) => break position.saturating_add(1),
                Err(ScanError::Io(error)) => return Err(error),
            }
        };
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{Disk as _, Open, RealDisk};

    #[test]
    fn an_unwritten_batch_is_recognized_at_every_position_of_a_sector() {
        let dir = tempfile::tempdir().unwrap();
        let (path, header) =
            (dir.path().join("segment"), [&[0; 7][..], &[9, 0, 0, 0, 70], &[1; 49]].concat());
        for position in 440..=SECTOR_BYTES {
            for (head, expected) in [(vec![0; HEADER_BYTES], true), (header.clone(), false)] {
                std::fs::write(&path, [vec![1; position], head, vec![1; 100]].concat()).unwrap();
                let file = RealDisk.open(&path, Open::Read).unwrap();
                assert_eq!(
                    begins_unwritten(&*file, position as u32, Offset(9)).unwrap(),
                    expected,
                    "{position}"
                );
            }
        }
    }
}
