//! Reads the valid batches of a segment file, and finds the next one after damaged bytes.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use quorate_protocol::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES};

const READ_BYTES: usize = 256 << 10;
/// A larger length counts as damage, so that it does not load a whole segment. It is far above the default limit of a request.
const BATCH_BYTES_MAX: usize = 512 << 20;
/// The bytes of a file that are checksummed because they only look like a batch. Crafted records could cause a quadratic cost.
const SEARCH_BYTES_MAX: u64 = 8 << 30;

/// A batch with a valid checksum.
pub(super) struct OwnedBatch {
    pub(super) header: BatchHeader,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct Segment {
    pub(super) path: PathBuf,
    file: File,
    length: u64,
    position: u64,
    base_offset: i64,
    /// The end offset of the last valid batch.
    end_offset: Option<i64>,
    window: Vec<u8>,
    window_start: u64,
    searched_bytes: u64,
}

impl Segment {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(Self {
            path: path.to_owned(),
            length: file.metadata()?.len(),
            file,
            position: 0,
            base_offset: base_offset(path),
            end_offset: None,
            window: Vec::new(),
            window_start: 0,
            searched_bytes: 0,
        })
    }

    /// Returns the next valid batch. `report` gets a sentence for the damage before it.
    pub(super) fn next(&mut self, mut report: impl FnMut(String)) -> io::Result<Option<OwnedBatch>> {
        while self.position < self.length {
            let at = self.position;
            let header = match self.check(at)? {
                Ok(header) => header,
                Err(error) => {
                    report(self.skip_damage(error)?);
                    continue;
                }
            };
            // The checksum does not cover the base offset.
            if let Some(end) = self.end_offset.filter(|end| header.base_offset.0 < *end) {
                let base = header.base_offset.0;
                report(format!(
                    "the batch at byte {at} has offset {base} after offset {}: one is wrong",
                    end - 1
                ));
            }
            self.end_offset = Some(header.next_offset().0);
            self.position += header.size_bytes as u64;
            return Ok(Some(OwnedBatch { header, bytes: self.bytes(at, header.size_bytes)?.to_vec() }));
        }
        Ok(None)
    }

    /// Moves to the next valid batch or to the end, and describes the bytes before it.
    fn skip_damage(&mut self, error: BatchError) -> io::Result<String> {
        let (at, found) = (self.position, self.find_batch()?);
        self.position = found.map_or(self.length, |(position, _)| position);
        let after = self.end_offset.map(|end| format!(" after offset {}", end - 1)).unwrap_or_default();
        let skipped = format!("{} bytes from byte {at}{after}", self.position - at);
        Ok(match found {
            Some((_, offset)) => format!("damaged: {skipped} are skipped, up to offset {offset}: {error}"),
            None if self.searched_bytes > SEARCH_BYTES_MAX => {
                format!(
                    "damaged: the last {skipped} are skipped, as too many of them look like batches: {error}"
                )
            }
            None if self.has_only_zeros(at)? => format!("torn tail: the last {skipped} are zeros"),
            None if matches!(error, BatchError::Incomplete { .. }) => {
                format!("torn tail: the last {skipped} are skipped: {error}")
            }
            None => format!("damaged: the last {skipped} are skipped: {error}"),
        })
    }

    /// Returns position and base offset of the first valid batch after an invalid one.
    fn find_batch(&mut self) -> io::Result<Option<(u64, i64)>> {
        // An intact header leads past the records, whose values may contain batches.
        if let Ok(damaged) = BatchHeader::parse(self.bytes(self.position, HEADER_BYTES)?) {
            let next = self.position + damaged.size_bytes as u64;
            if self.check(next)?.is_ok_and(|header| header.base_offset == damaged.next_offset()) {
                return Ok(Some((next, damaged.next_offset().0)));
            }
        }
        for at in self.position + 1..self.length {
            let Ok(header) = BatchHeader::parse(self.bytes(at, HEADER_BYTES)?) else { continue };
            if !self.is_plausible(at, &header) {
                continue;
            }
            if self.check(at)?.is_ok() {
                return Ok(Some((at, header.base_offset.0)));
            }
            self.searched_bytes += header.size_bytes as u64;
            if self.searched_bytes > SEARCH_BYTES_MAX {
                break;
            }
        }
        Ok(None)
    }

    fn is_plausible(&self, at: u64, header: &BatchHeader) -> bool {
        header.base_offset.0 >= self.base_offset
            && header.size_bytes as u64 <= self.length - at
            && !header.attributes.has_unused_bits()
            && header.codec().is_some()
            && (0..=header.last_offset_delta.saturating_add(1)).contains(&header.count)
    }

    fn check(&mut self, at: u64) -> io::Result<Result<BatchHeader, BatchError>> {
        let have = usize::try_from(self.length.saturating_sub(at)).unwrap_or(usize::MAX);
        Ok(match BatchHeader::parse(self.bytes(at, HEADER_BYTES)?).map(|header| header.size_bytes) {
            Err(error) => Err(error),
            Ok(need) if need > have => Err(BatchError::Incomplete { have, need }),
            Ok(size) if size > BATCH_BYTES_MAX => {
                Err(BatchError::Length(size.try_into().unwrap_or(i32::MAX)))
            }
            Ok(size) => Batch::split_first(self.bytes(at, size)?)
                .and_then(|(batch, _)| batch.check_crc().map(|()| *batch.header())),
        })
    }

    fn has_only_zeros(&mut self, from: u64) -> io::Result<bool> {
        for at in (from..self.length).step_by(READ_BYTES) {
            if self.bytes(at, READ_BYTES)?.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns `count` bytes, or those up to the end of the file.
    fn bytes(&mut self, at: u64, count: usize) -> io::Result<&[u8]> {
        let rest = usize::try_from(self.length.saturating_sub(at)).unwrap_or(usize::MAX);
        let count = count.min(rest);
        if at < self.window_start || at + count as u64 > self.window_start + self.window.len() as u64 {
            self.window.resize(count.max(READ_BYTES).min(rest), 0);
            self.window_start = at;
            self.file.read_exact_at(&mut self.window, at)?;
        }
        let start = usize::try_from(at - self.window_start).unwrap_or(usize::MAX);
        Ok(self.window.get(start..start.saturating_add(count)).unwrap_or_default())
    }
}

/// The offset with which the name of every kind of segment begins, or 0 for another name.
pub(super) fn base_offset(path: &Path) -> i64 {
    let digits = path.file_name().and_then(|name| name.to_str()?.split('.').next());
    digits.filter(|digits| digits.len() == 20).and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::{
        ids::{LeaderEpoch, Offset},
        runtime::Rng,
    };
    use quorate_protocol::{builder::BatchBuilder, compression::Codec};

    use super::*;

    fn batch(offset: i64, value: &[u8]) -> Vec<u8> {
        let builder = BatchBuilder::new(Codec::None.into()).position(Offset(offset), LeaderEpoch(0));
        builder.simple(offset, None, Some(value)).build_uncompressed()
    }

    /// Returns the timestamps of the valid batches, which a checksum covers, and the reports.
    fn read(bytes: &[u8]) -> (Vec<i64>, Vec<String>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let (mut segment, mut reports) = (Segment::open(file.path()).unwrap(), Vec::new());
        let batches = std::iter::from_fn(|| segment.next(|report| reports.push(report)).unwrap());
        (batches.map(|batch| batch.header.max_timestamp).collect(), reports)
    }

    #[test]
    fn every_batch_that_the_damage_has_not_touched_is_read() {
        let rng = Rng::seeded(1);
        for _ in 0..300 {
            let batches =
                Vec::from_iter((0..8).map(|offset| batch(offset, &vec![2; rng.below(300) as usize])));
            let mut bytes = batches.concat();
            let start = rng.below(bytes.len() as u64) as usize;
            let damaged = start..bytes.len().min(start + 1 + rng.below(200) as usize);
            bytes[damaged.clone()].iter_mut().for_each(|byte| *byte ^= 1 + rng.below(255) as u8);
            let ((read, reports), mut at) = (read(&bytes), 0);
            for (offset, batch) in (0..).zip(&batches) {
                let is_untouched = at + batch.len() <= damaged.start || at >= damaged.end;
                let is_invalid = at + batch.len() > damaged.start && at + 16 < damaged.end;
                assert!(read.contains(&offset) || !is_untouched, "{damaged:?}: {read:?}");
                assert!(
                    !is_invalid || !(read.contains(&offset) || reports.is_empty()),
                    "{damaged:?}: {read:?}"
                );
                at += batch.len();
            }
        }
    }

    #[test]
    fn a_batch_in_the_value_of_a_damaged_one_is_not_read() {
        let mut outer = batch(1, &batch(7, b"inner"));
        *outer.last_mut().unwrap() ^= 1;
        let (read, reports) = read(&[batch(0, b""), outer, batch(2, b"")].concat());
        assert_eq!(read, [0, 2]);
        assert!(
            reports[0].contains("after offset 0 are skipped, up to offset 2: invalid CRC"),
            "{reports:?}"
        );
    }

    #[test]
    fn a_truncated_batch_and_zeros_are_a_torn_tail() {
        let last = batch(1, b"last");
        for tail in [&last[..1], &last[..last.len() - 1], &vec![0; READ_BYTES + 1]] {
            let (read, reports) = read(&[&batch(0, b""), tail].concat());
            assert_eq!((read, reports.len()), (vec![0], 1));
            assert!(
                reports[0].starts_with(&format!("torn tail: the last {} bytes", tail.len())),
                "{reports:?}"
            );
        }
    }
}
