//! Marker files in the directory of a partition, which keep the knowledge of damage across restarts.

use std::io;

use quorate_protocol::batch::BatchError;

use super::{Log, Unusable, files::Files, scan::ScanError};
use crate::{ids::Offset, runtime::replace_file};

/// An empty file: the log is damaged. After a power cut, recovery would otherwise treat an invalid batch above the recovery point
/// as a torn tail and truncate committed records.
const DAMAGE_MARKER: &str = "damaged";

/// An empty file: recovery has truncated batches that may have been acknowledged, and the replica has not withdrawn yet.
const INCOMPLETE_MARKER: &str = "may-be-incomplete";

impl Log {
    /// Removes the marker of [`RecoveryReport::may_lack_records`](super::RecoveryReport). If it stays or returns, the replica
    /// withdraws once more.
    pub fn unmark_incomplete(&self) {
        let path = self.files.dir.join(INCOMPLETE_MARKER);
        if let Err(error) = self.files.disk.remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!("{}: cannot remove this file: {error}", path.display());
        }
    }

    /// Takes the log out of service because its last leader epoch is damaged: the leader has a lower one after it. Recovery cannot
    /// detect that in the last batch, as no checksum covers the epoch.
    pub(crate) fn mark_last_epoch_damaged(&mut self) {
        let Some(start) = self.epochs.latest().map(|latest| latest.start).filter(|start| *start < self.end)
        else {
            return;
        };
        let at = self.segment_of(start);
        if self.is_usable()
            && let Ok(Some(first)) =
                self.with_segment(at, |segment, files, config| segment.locate(files, config, start))
        {
            let reason = BatchError::Offsets { base: start.0, delta: first.header.last_offset_delta };
            self.record_scan_error(at, ScanError::Corrupt { position: first.position, reason });
        }
    }

    /// Takes the log out of service, see [`Unusable::Diverged`].
    pub fn mark_diverged(&mut self, offset: Offset) {
        self.availability.mark_unusable(Unusable::Diverged(offset));
    }
}

impl Files {
    pub(super) fn mark_incomplete(&self) -> io::Result<()> {
        replace_file(&*self.disk, &self.dir.join(INCOMPLETE_MARKER), b"")
    }

    pub(super) fn is_marked_incomplete(&self) -> io::Result<bool> {
        self.disk.exists(&self.dir.join(INCOMPLETE_MARKER))
    }

    /// Creates the marker. A failure is only logged: it matters only after the next power cut.
    pub(super) fn mark_damaged(&self) {
        if let Err(error) = replace_file(&*self.disk, &self.dir.join(DAMAGE_MARKER), b"") {
            tracing::warn!(
                "{}: cannot mark this log as damaged: {error}; do not cut the power of this machine before the replica is in sync again",
                self.dir.display()
            );
        }
    }

    /// Returns whether the marker exists, or may exist.
    pub(super) fn is_marked_damaged(&self) -> bool {
        self.disk.exists(&self.dir.join(DAMAGE_MARKER)).unwrap_or(true)
    }

    /// Removes the marker once the log is valid again. If that fails, the next torn tail is reported as damage and
    /// replicated again instead of being truncated.
    pub(super) fn unmark_damaged(&self) {
        if !self.is_marked_damaged() {
            return;
        }
        let removed =
            self.disk.remove_file(&self.dir.join(DAMAGE_MARKER)).and_then(|()| self.disk.sync_dir(&self.dir));
        if let Err(error) = removed {
            tracing::warn!(
                "{}: cannot remove the file 'damaged': {error}; remove it, or a torn tail is fetched again instead of truncated",
                self.dir.display()
            );
        }
    }
}
