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
    ids::{LeaderEpoch, Offset},
    log::{file_names::CLEANED, files::Files, offset_file},
    runtime::Open,
};

const REMOVED_TOMBSTONES: &str = "removed-tombstones-checkpoint";
/// Has a leader epoch in the place of the offset.
const COMPACTED_SINCE: &str = "compacted-since-checkpoint";

pub(in crate::log) struct Compaction {
    /// Below, the log cleaner has removed records whose key has a newer one below.
    first_dirty: Offset,
    /// Raised only after its file.
    removed_tombstones_end: Offset,
    /// See [`Log::compacted_since`](crate::log::Log). Changed only after its file.
    compacted_since: Option<LeaderEpoch>,
    /// Counts replacements of segments.
    replacements: u64,
}

impl Compaction {
    pub(in crate::log) fn new(first_dirty: Offset) -> Self {
        Self { first_dirty, removed_tombstones_end: Offset(0), compacted_since: None, replacements: 0 }
    }

    /// Reads the files when the log is opened. Malformed ones count as if all tombstones were removed, and the log had always been
    /// compacted: replicas then copy more than they need.
    pub(in crate::log) fn load(&mut self, files: &Files) -> io::Result<()> {
        let read = |name: &str, malformed| match offset_file::read(&*files.disk, &files.dir.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) if error.kind() != io::ErrorKind::FileTooLarge => Err(error),
            found => Ok(Some(found.ok().flatten().unwrap_or(malformed))),
        };
        self.removed_tombstones_end = read(REMOVED_TOMBSTONES, Offset(i64::MAX))?.unwrap_or_default();
        self.compacted_since =
            read(COMPACTED_SINCE, Offset(0))?.map(|epoch| LeaderEpoch(epoch.0.try_into().unwrap_or(0)));
        Ok(())
    }

    pub(in crate::log) fn compacted_since(&self) -> Option<LeaderEpoch> {
        self.compacted_since
    }

    /// Replaces or removes the file durably.
    pub(in crate::log) fn write_compacted_since(
        &mut self,
        files: &Files,
        epoch: Option<LeaderEpoch>,
    ) -> io::Result<()> {
        let path = files.dir.join(COMPACTED_SINCE);
        match epoch {
            Some(epoch) => offset_file::write(&*files.disk, &path, Offset(epoch.0.into()))?,
            None if files.disk.exists(&path)? => files.disk.remove_file(&path)?,
            None => {}
        }
        self.compacted_since = epoch;
        if epoch.is_none() { files.disk.sync_dir(&files.dir) } else { Ok(()) }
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
