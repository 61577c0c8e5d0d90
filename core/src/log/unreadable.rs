//! Logs with a batch that the disk cannot read. The error may pass, and no byte is known to be wrong: such a log is out of
//! service like a damaged one, but is never truncated.

use super::{
    Damage, Log, Unusable, file_names::FileKind, log::SegmentError, scan::ScanError, segment::Segment,
};

/// What a failed read has interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedRead {
    /// Nothing that changes the log: it can return to service.
    Lookup,
    /// Recovery or a change: the log has to be opened again.
    Change,
}

impl Log {
    /// Returns whether the log is out of service because the disk has returned an error for a batch.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        self.failed_read.is_some()
    }

    /// Returns an unreadable log to service, unless it has to be opened again. Returns whether it did.
    pub fn resume_reads(&mut self) -> bool {
        let can_resume = self.failed_read == Some(FailedRead::Lookup);
        if can_resume {
            (self.failed_read, self.unusable) = (None, None);
        }
        can_resume
    }

    /// As [`Log::handle_scan_error`], for a scan of segment `at` that has not changed the log.
    pub(super) fn handle_lookup_error(&mut self, at: usize, error: ScanError) -> SegmentError {
        let error = self.rebuild_unreadable_indexes(at, error);
        let is_resumable = error.is_unreadable() && self.unusable.is_none();
        match error {
            ScanError::Corrupt { position, reason } if is_resumable => {
                let base = self.segments.get(at).map_or(self.start, Segment::base);
                let file = self.files.path(base, FileKind::Log);
                tracing::error!("{}: byte {position}: {reason}; check the disk", file.display());
                let damage = Damage { file, position, offset: base, reason: reason.to_string() };
                self.failed_read = Some(FailedRead::Lookup);
                self.unusable = Some(Unusable::Damaged(damage.clone()));
                SegmentError::Damaged(damage)
            }
            error => self.record_scan_error(at, error),
        }
    }
}
