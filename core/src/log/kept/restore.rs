//! Reads the kept batches that continue a log.
//!
//! Two logs that have the same leader epoch at an offset are equal up to it. So once the leader has replaced the damaged batch,
//! the kept batches after it give the log that this replica had before. The next fetch truncates those that have diverged.
//!
//! Replicas clean their logs at different times. Their batches can be mixed, as after a change of the leader, from the offset on at
//! which neither has removed a tombstone.

use std::io;

use bytes::Bytes;
use quorate_protocol::batch::{BatchHeader, Batches};

use super::{Kept, KeptName, epochs_path, tombstones_path};
use crate::{
    ids::Offset,
    log::{LeaderEpochCache, epoch_recovery::EPOCH_BYTES_MAX, intact::DamagedFile, offset_file},
    runtime::{Open, read_file},
};

impl Kept<'_> {
    /// Returns intact kept batches that continue the log; `None` if there is none.
    pub(crate) fn read(&mut self, max_bytes: u32) -> io::Result<Option<Bytes>> {
        // The kept batches may have records whose tombstones the leader has removed, or lack tombstones of the fetched ones.
        if !self.log.is_usable() || self.log.removed_tombstones_end() > self.log.end {
            return Ok(None);
        }
        let mut names: Vec<KeptName> =
            self.log.kept.segments.keys().rev().copied().filter(|name| name.base <= self.log.end).collect();
        names.dedup_by_key(|name| name.id);
        for name in names {
            match self.read_kept_segment(name, max_bytes) {
                Ok(None) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                read => return read,
            }
        }
        Ok(None)
    }

    fn read_kept_segment(&mut self, name: KeptName, max_bytes: u32) -> io::Result<Option<Bytes>> {
        let (disk, dir) = (&*self.log.files.disk, &self.log.files.dir);
        let text = read_file(disk, &epochs_path(dir, name.id), EPOCH_BYTES_MAX)?;
        let epochs = LeaderEpochCache::decode(&String::from_utf8_lossy(&text)).unwrap_or_default();
        let last = Offset(self.log.end.0 - 1);
        if epochs
            .epoch_for_offset(last)
            .is_none_or(|kept| self.log.epochs.epoch_for_offset(last) != Some(kept))
        {
            return Ok(None);
        }
        let path = name.path(dir);
        let next = self.log.kept.segments.keys().find(|next| next.id == name.id && next.base > name.base);
        let file = DamagedFile {
            file: disk.open(&path, Open::Read)?,
            path,
            base: name.base,
            next_base: next.map(|next| next.base),
            is_compacted: self.log.is_compacted(),
            epochs: &epochs,
        };
        let may_be_cleaned = self.log.is_compacted() && self.kept_tombstones_end(name.id)? <= self.log.end;
        let Some(region) = file.read(&mut self.log.resume_points, self.log.end, max_bytes)? else {
            return Ok(None);
        };
        let bytes: Bytes = region.read()?;
        let (mut end, mut length) = (self.log.end, 0);
        for batch in Batches::of(&bytes).map_while(Result::ok) {
            let header = batch.header();
            let is_whole = header.base_offset == end && !is_cleaned(header);
            if header.base_offset < end || !(is_whole || may_be_cleaned) {
                break;
            }
            (end, length) = (header.next_offset(), length + header.size_bytes);
        }
        Ok((length > 0).then(|| bytes.slice(..length)))
    }

    /// Returns the end of the removed tombstones from before the truncation. A full truncation resets that of the log.
    fn kept_tombstones_end(&self, id: i64) -> io::Result<Offset> {
        match offset_file::read(&*self.log.files.disk, &tombstones_path(&self.log.files.dir, id)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Offset(0)),
            end => Ok(end?.unwrap_or(Offset(i64::MAX))),
        }
    }
}

fn is_cleaned(header: &BatchHeader) -> bool {
    i64::from(header.count) != i64::from(header.last_offset_delta) + 1
}
