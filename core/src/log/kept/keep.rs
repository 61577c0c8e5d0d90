//! Makes the kept segments durable before a truncation.

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{KeptName, epochs_path};
use crate::{
    ids::Offset,
    log::{
        Damage, Log, Unusable,
        file_names::{FileKind, parse_file_name},
        scan::SCAN_BYTES,
    },
    runtime::{DiskFile, Open, replace_file},
};

/// A copy is synced in steps of this size, so that no sync looks like a hanging disk.
const SYNC_BYTES: u64 = 16 << 20;

/// The copy of a segment from its invalid batch on. It needs no lock, as a damaged log does not change.
pub(crate) struct TailCopy {
    name: KeptName,
    source: Arc<dyn DiskFile>,
    range: Range<u64>,
    temporary: PathBuf,
    target: Arc<dyn DiskFile>,
}

impl TailCopy {
    /// Blocks until the copy is synced.
    pub(crate) fn run(&self) -> io::Result<()> {
        let mut buffer = vec![0; SCAN_BYTES];
        self.target.set_len(0)?;
        for at in self.range.clone().step_by(SCAN_BYTES) {
            let (read, position) = (self.source.read_at(&mut buffer, at)?, at - self.range.start);
            self.target.write_at(&mut [IoSlice::new(buffer.get(..read).unwrap_or_default())], position)?;
            if position > 0 && position.is_multiple_of(SYNC_BYTES) {
                self.target.sync_now()?;
            }
        }
        self.target.sync_now()
    }
}

impl Log {
    /// The bytes that [`Log::truncate_at_damage`] would copy first.
    pub(crate) fn damaged_bytes_to_copy(&self) -> u64 {
        let Some(Unusable::Damaged(damage)) = self.unusable() else { return 0 };
        let size = self.files.disk.open(&damage.file, Open::Read).and_then(|file| file.len());
        size.unwrap_or(0).saturating_sub(damage.position.into())
    }

    /// Begins the copy for [`Log::truncate_at_damage`]; `None` if there is nothing to copy.
    pub(crate) fn begin_tail_copy(&self) -> io::Result<Option<TailCopy>> {
        let Some(Unusable::Damaged(Damage { file, position, offset, .. })) = self.unusable() else {
            return Ok(None);
        };
        self.begin_copy(file, *position, *offset)
    }

    /// Records the `result` of [`TailCopy::run`].
    pub(crate) fn finish_tail_copy(&mut self, copy: &TailCopy, result: io::Result<()>) -> io::Result<()> {
        let (disk, dir) = (&self.files.disk, &self.files.dir);
        let renamed = result
            .and_then(|()| self.write_kept_epochs(copy.name.id))
            .and_then(|()| disk.rename(&copy.temporary, &copy.name.path(dir)));
        // If the removal fails too, the next start repeats it.
        renamed.inspect_err(|_| _ = disk.remove_file(&copy.temporary))?;
        self.kept.segments.insert(copy.name, None);
        self.kept.copied = Some(copy.name);
        Ok(())
    }

    /// Copies the segment `base` from `position` on, which is offset `end`, and syncs the later segments. Returns the id for
    /// [`Log::keep_segments`].
    pub(in crate::log) fn keep_tail(&mut self, base: Offset, position: u32, end: Offset) -> io::Result<i64> {
        // A log in service may have changed since an attempt that has failed.
        if self.is_usable() {
            self.kept.copied = None;
        }
        if let Some(copy) = self.begin_copy(&self.files.path(base, FileKind::Log), position, end)? {
            self.finish_tail_copy(&copy, copy.run())?;
        }
        let id = self.kept.copied.map_or_else(|| self.kept.next_id(self.clock.wall_ms()), |copied| copied.id);
        self.prepare_segments(id, base.plus(1))?;
        Ok(id)
    }

    /// As [`Log::keep_tail`], for a full truncation.
    pub(in crate::log) fn keep_all(&mut self) -> io::Result<i64> {
        let id = self.kept.next_id(self.clock.wall_ms());
        self.prepare_segments(id, Offset(0))?;
        Ok(id)
    }

    /// Renames the segments that begin at `from` or later, and makes all kept names durable. The caller removes the segments
    /// from the log.
    pub(in crate::log) fn keep_segments(&mut self, id: i64, from: Offset) -> io::Result<()> {
        // The newest first: after a crash in between the log has no gap.
        for base in self.stored_segments(from)?.into_iter().rev() {
            let name = KeptName { id, base };
            self.files.close(base, FileKind::Log);
            self.files.disk.rename(&self.files.path(base, FileKind::Log), &name.path(&self.files.dir))?;
            self.kept.segments.insert(name, None);
        }
        self.files.disk.sync_dir(&self.files.dir)?;
        self.kept.copied = None;
        if self.kept.has_id(id) {
            let dir = self.files.dir.display();
            tracing::warn!(
                "{dir}: the truncated bytes are kept in *.kept-{id}.log until the log has their records again"
            );
        }
        Ok(())
    }

    fn begin_copy(&self, path: &Path, position: u32, base: Offset) -> io::Result<Option<TailCopy>> {
        let (disk, dir) = (&self.files.disk, &self.files.dir);
        if self.kept.copied.is_some() || !disk.exists(path)? {
            return Ok(None);
        }
        let source = disk.open(path, Open::Read)?;
        let range = u64::from(position)..source.len()?;
        if range.is_empty() {
            return Ok(None);
        }
        let bytes = range.end - range.start;
        if disk.free_bytes(dir)? < bytes {
            let problem = format!("the disk has no space for a copy of the {bytes} bytes to truncate");
            return Err(io::Error::new(io::ErrorKind::StorageFull, problem));
        }
        let name = KeptName { id: self.kept.next_id(self.clock.wall_ms()), base };
        let temporary = dir.join(name.file_name() + ".tmp");
        let target = disk.open(&temporary, Open::Write)?;
        Ok(Some(TailCopy { name, source, range, temporary, target }))
    }

    /// Syncs the segments from `from` on: no later sync and no replay of the WAL reaches a renamed one.
    fn prepare_segments(&self, id: i64, from: Offset) -> io::Result<()> {
        let bases = self.stored_segments(from)?;
        if !bases.is_empty() && !self.kept.has_id(id) {
            self.write_kept_epochs(id)?;
        }
        let synced = bases.partition_point(|base| *base <= self.recovery_point()).saturating_sub(1);
        for base in bases.iter().skip(synced) {
            self.shared.wal.segment_syncs.sync_now(&*self.files.open(*base, FileKind::Log)?)?;
        }
        Ok(())
    }

    fn write_kept_epochs(&self, id: i64) -> io::Result<()> {
        replace_file(&*self.files.disk, &epochs_path(&self.files.dir, id), self.epochs.encode().as_bytes())
    }

    /// Lists the directory, because a log that recovery has found damaged lacks its later segments.
    fn stored_segments(&self, from: Offset) -> io::Result<Vec<Offset>> {
        let names = self.files.disk.list(&self.files.dir)?;
        let files = names.iter().filter_map(|name| parse_file_name(name));
        Ok(files
            .filter(|(base, kind)| *kind == FileKind::Log && *base >= from)
            .map(|(base, _)| base)
            .collect())
    }
}
