//! Logs with a batch that the disk cannot read. The error may pass, and no byte is known to be wrong: such a log is out of
//! service like a damaged one, but is never truncated.

use super::{
    Damage, Log, error::SegmentError, file_names::FileKind, scan::ScanError, segment::Segment,
    state::FailedRead,
};

impl Log {
    /// Returns whether the log is out of service because the disk has returned an error for a batch.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        self.availability.is_unreadable()
    }

    /// Returns whether the log is unreadable, and has to be opened again to return to service.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.availability.is_interrupted()
    }

    /// Returns an unreadable log to service, unless it has to be opened again. Returns whether it did.
    pub fn resume_reads(&mut self) -> bool {
        self.availability.resume_reads()
    }

    /// As [`Log::handle_scan_error`], for a scan of segment `at` that has not changed the log.
    pub(super) fn handle_lookup_error(&mut self, at: usize, error: ScanError) -> SegmentError {
        let error = self.rebuild_unreadable_indexes(at, error);
        let is_resumable = error.is_unreadable() && self.is_usable();
        match error {
            ScanError::Corrupt { position, reason } if is_resumable => {
                let base = self.segments.get(at).map_or(self.local_start(), Segment::base);
                let file = self.files.path(base, FileKind::Log);
                tracing::error!("{}: byte {position}: {reason}; check the disk", file.display());
                let damage = Damage { file, position, offset: base, reason: reason.to_string() };
                self.availability.mark_damaged(damage.clone(), Some(FailedRead::Lookup));
                SegmentError::Damaged(damage)
            }
            error => self.record_scan_error(at, error),
        }
    }
}
