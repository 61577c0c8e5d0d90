//! The progress of the log cleaner in a log, and how far it has removed tombstones.
//!
//! Replicas clean their logs on their own. A follower that was away for longer than `delete.retention.ms` may lack a
//! tombstone that its leader has removed. Its log would keep the deleted record, and bring it back once this follower
//! leads. So the leader makes such a follower copy the log from its start.

use std::{
    io::{self, IoSlice},
    path::PathBuf,
};

use crate::{
    ids::Offset,
    log::{file_names::CLEANED, files::Files, offset_file},
    runtime::Open,
};

const REMOVED_TOMBSTONES: &str = "removed-tombstones-checkpoint";

pub(in crate::log) struct Compaction {
    /// Below, the log cleaner has removed records whose key has a newer one below.
    first_dirty: Offset,
    /// Raised only after its file.
    removed_tombstones_end: Offset,
    /// Counts replacements of segments.
    replacements: u64,
}

impl Compaction {
    pub(in crate::log) fn new(first_dirty: Offset) -> Self {
        Self { first_dirty, removed_tombstones_end: Offset(0), replacements: 0 }
    }

    /// Reads the file when the log is opened. An unreadable file counts as if all tombstones were removed: followers then
    /// copy more than they need.
    pub(in crate::log) fn load(&mut self, files: &Files) -> io::Result<()> {
        self.removed_tombstones_end = match offset_file::read(&*files.disk, &path(files)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Offset(0),
            Err(error) if error.kind() != io::ErrorKind::FileTooLarge => return Err(error),
            end => end.ok().flatten().unwrap_or(Offset(i64::MAX)),
        };
        Ok(())
    }

    pub(in crate::log) fn first_dirty(&self) -> Offset {
        self.first_dirty
    }

    pub(in crate::log) fn removed_tombstones_end(&self) -> Offset {
        self.removed_tombstones_end
    }

    pub(in crate::log) fn replacements(&self) -> u64 {
        self.replacements
    }

    pub(in crate::log) fn segments_replaced(&mut self) {
        self.replacements += 1;
    }

    pub(in crate::log) fn cleaned(&mut self, end: Offset) {
        self.first_dirty = self.first_dirty.max(end);
    }

    pub(in crate::log) fn truncated(&mut self, end: Offset) {
        self.first_dirty = self.first_dirty.min(end);
    }

    /// The new records of a leader, from `start` on, cannot lack tombstones yet.
    pub(in crate::log) fn leader_epoch_started(&mut self, start: Offset) {
        self.removed_tombstones_end = self.removed_tombstones_end.min(start);
    }

    /// Raises the end of the removed tombstones durably.
    pub(in crate::log) fn write_removed_tombstones(&mut self, files: &Files, end: Offset) -> io::Result<()> {
        offset_file::write(&*files.disk, &path(files), end)?;
        self.removed_tombstones_end = end;
        Ok(())
    }

    /// Writes and syncs the file for [`Self::commit_removed_tombstones`], without the replica's lock.
    pub(in crate::log) async fn prepare_removed_tombstones(files: &Files, end: Offset) -> io::Result<()> {
        let file = files.disk.open(&prepared_path(files), Open::Write)?;
        file.set_len(0)?;
        file.write_at(&mut [IoSlice::new(offset_file::encode(end).as_bytes())], 0)?;
        file.sync().await
    }

    /// Raises the end of the removed tombstones by a rename of the prepared file, which becomes durable before the renames of
    /// the cleaned segment.
    pub(in crate::log) fn commit_removed_tombstones(&mut self, files: &Files, end: Offset) -> io::Result<()> {
        if end > self.removed_tombstones_end {
            files.disk.rename(&prepared_path(files), &path(files))?;
            self.removed_tombstones_end = end;
        } else if end > Offset(0) {
            files.disk.remove_file(&prepared_path(files))?;
        }
        Ok(())
    }

    /// Removes the file of a log that was truncated fully.
    pub(in crate::log) fn reset_removed_tombstones(&mut self, files: &Files) -> io::Result<()> {
        if self.removed_tombstones_end > Offset(0) {
            self.removed_tombstones_end = Offset(0);
            files.disk.remove_file(&path(files))?;
        }
        Ok(())
    }
}

fn path(files: &Files) -> PathBuf {
    files.dir.join(REMOVED_TOMBSTONES)
}

fn prepared_path(files: &Files) -> PathBuf {
    files.dir.join(format!("{REMOVED_TOMBSTONES}{CLEANED}"))
}
