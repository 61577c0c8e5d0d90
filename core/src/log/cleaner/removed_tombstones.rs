//! Records how far the log cleaner has removed tombstones.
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
    log::{
        DiskFailure, Log,
        file_names::CLEANED,
        files::Files,
        truncate::{OFFSET_FILE_BYTES_MAX, parse_offset_file},
    },
    runtime::{Open, read_file, replace_file},
};

/// Version and offset, as in the checkpoint files.
const REMOVED_TOMBSTONES: &str = "removed-tombstones-checkpoint";

fn content(end: Offset) -> String {
    format!("0\n{end}\n")
}

fn prepared_path(files: &Files) -> PathBuf {
    files.dir.join(format!("{REMOVED_TOMBSTONES}{CLEANED}"))
}

/// Writes and syncs the file for [`Log::commit_removed_tombstones_end`], without the replica's lock.
pub(super) async fn prepare(files: &Files, end: Offset) -> io::Result<()> {
    let file = files.disk.open(&prepared_path(files), Open::Write)?;
    file.set_len(0)?;
    file.write_at(&mut [IoSlice::new(content(end).as_bytes())], 0)?;
    file.sync().await
}

impl Log {
    /// The offset after the last tombstone that is missing in this log, removed here or by the leader that it was copied
    /// from; 0 if none is missing. A log that ends below may have a record that the tombstone deletes. It can be beyond the
    /// end of this log until a leader epoch begins.
    #[must_use]
    pub fn removed_tombstones_end(&self) -> Offset {
        self.removed_tombstones_end
    }

    /// Raises [`Log::removed_tombstones_end`] durably. Must be called before the log lacks the tombstones.
    ///
    /// # Errors
    /// The disk failed.
    pub fn raise_removed_tombstones_end(&mut self, end: Offset) -> Result<(), DiskFailure> {
        if end <= self.removed_tombstones_end {
            return Ok(());
        }
        self.create_dir().map_err(|source| self.failure(source))?;
        let path = self.files.dir.join(REMOVED_TOMBSTONES);
        replace_file(&*self.files.disk, &path, content(end).as_bytes())
            .map_err(|source| self.failure(source))?;
        self.removed_tombstones_end = end;
        Ok(())
    }

    /// Raises [`Log::removed_tombstones_end`] by a rename of the [prepared](prepare) file, which becomes durable before
    /// the renames of the cleaned segment.
    pub(super) fn commit_removed_tombstones_end(&mut self, end: Offset) -> io::Result<()> {
        let (disk, prepared) = (&*self.files.disk, prepared_path(&self.files));
        if end > self.removed_tombstones_end {
            disk.rename(&prepared, &self.files.dir.join(REMOVED_TOMBSTONES))?;
            self.removed_tombstones_end = end;
        } else if end > Offset(0) {
            disk.remove_file(&prepared)?;
        }
        Ok(())
    }

    /// Reads the file when the log is opened. An unreadable file counts as if all tombstones were removed: followers then
    /// copy more than they need.
    pub(in crate::log) fn load_removed_tombstones_end(&mut self) -> io::Result<()> {
        let path = self.files.dir.join(REMOVED_TOMBSTONES);
        self.removed_tombstones_end = match read_file(&*self.files.disk, &path, OFFSET_FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Offset(0),
            Err(error) if error.kind() != io::ErrorKind::FileTooLarge => return Err(error),
            content => {
                content.ok().and_then(|content| parse_offset_file(&content)).unwrap_or(Offset(i64::MAX))
            }
        };
        Ok(())
    }

    /// Removes the file of a log that was truncated fully.
    pub(in crate::log) fn reset_removed_tombstones_end(&mut self) -> io::Result<()> {
        if self.removed_tombstones_end > Offset(0) {
            self.removed_tombstones_end = Offset(0);
            self.files.disk.remove_file(&self.files.dir.join(REMOVED_TOMBSTONES))?;
        }
        Ok(())
    }
}
