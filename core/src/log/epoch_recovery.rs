//! Recovery of the leader epochs below the recovery point.

use std::io;

use super::{
    file_names::FileKind,
    leader_epoch_cache::{EPOCH_FILE, LeaderEpochCache},
    recovery::{LoadError, LogLoader},
    scan::{BatchScanner, LOOKUP_BYTES, SCAN_BYTES, ScanError},
};
use crate::{
    ids::Offset,
    runtime::{ErrorClass, read_file},
};

/// The maximum size of the leader epoch checkpoint: half a million epochs.
pub(super) const EPOCH_BYTES_MAX: u64 = 16 << 20;

impl LogLoader {
    /// Loads the leader epochs below the recovery point from their file, or else from the batches. Returns false if
    /// those are damaged.
    pub(super) fn read_epochs(
        &mut self,
        found: &[(Offset, u32)],
        resume: usize,
        trusted: Offset,
    ) -> Result<bool, LoadError> {
        let files = &self.log.files;
        let text = match read_file(&*files.disk, &files.dir.join(EPOCH_FILE), EPOCH_BYTES_MAX) {
            Ok(content) => String::from_utf8(content).ok(),
            Err(error)
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::FileTooLarge)
                    || ErrorClass::of(&error) == ErrorClass::Unreadable =>
            {
                None
            }
            Err(error) => return Err(error.into()),
        };
        let first = found.first().map_or(trusted, |(base, _)| *base);
        if let Some(cache) = text.and_then(|text| LeaderEpochCache::decode(&text).ok()) {
            self.log.epochs = cache;
            self.log.epochs.truncate_to(trusted);
            // The first batch has an epoch: a file that lacks it is outdated.
            if trusted == first || self.has_first_epoch(found)? {
                return Ok(true);
            }
        }
        self.log.epochs = LeaderEpochCache::default();
        if trusted == first {
            return Ok(true);
        }
        self.report.epochs_rebuilt = true;
        for (at, (base, size)) in found.iter().enumerate().take(resume + 1) {
            if let Err(error) = self.add_epochs(*base, *size, trusted) {
                self.damage(at, *base, *size, error)?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// True if the leader epochs begin at the first batch or earlier. In a compacted log it may start after the log start
    /// offset.
    fn has_first_epoch(&self, found: &[(Offset, u32)]) -> io::Result<bool> {
        let Some(first) = self.log.epochs.entries().first() else { return Ok(false) };
        if first.start <= self.log.local_start() {
            return Ok(true);
        }
        let Some((base, size)) = found.first() else { return Ok(true) };
        let file = self.log.files.open(*base, FileKind::Log)?;
        match BatchScanner::new(&*file, 0, *size, LOOKUP_BYTES).next() {
            Ok(batch) => Ok(batch.is_none_or(|(_, header)| first.start <= header.base_offset)),
            Err(ScanError::Io(error)) => Err(error),
            Err(ScanError::Corrupt { .. }) => Ok(false),
        }
    }

    fn add_epochs(&mut self, base: Offset, size: u32, trusted: Offset) -> Result<(), ScanError> {
        let file = self.log.files.open(base, FileKind::Log)?;
        let mut scan = BatchScanner::new(&*file, 0, size, SCAN_BYTES);
        let mut end = base;
        while end < trusted
            && let Some((_, header)) = scan.next()?
        {
            end = header.next_offset();
            self.log.epochs.assign(header.leader_epoch, header.base_offset);
        }
        Ok(())
    }
}
