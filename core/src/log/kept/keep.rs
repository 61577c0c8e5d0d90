//! Makes the kept segments durable before a truncation.

use std::{io, path::Path};

use super::{Kept, KeptName, copy::TailCopy, epochs_path, tombstones_path};
use crate::{
    ids::Offset,
    log::{
        Damage, Unusable,
        file_names::{FileKind, parse_file_name},
        offset_file,
    },
    runtime::{Open, replace_file},
};

impl Kept<'_> {
    /// The bytes that [`Log::truncate_at_damage`] would copy first.
    pub(crate) fn damaged_bytes_to_copy(&self) -> u64 {
        let Some(Unusable::Damaged(damage)) = self.log.unusable() else { return 0 };
        let size = self.log.files.disk.open(&damage.file, Open::Read).and_then(|file| file.len());
        size.unwrap_or(0).saturating_sub(damage.position.into())
    }

    /// Begins the copy for [`Log::truncate_at_damage`]; `None` if there is nothing to copy. It may use as much of the
    /// reserve as other writes that free space.
    pub(crate) fn begin_tail_copy(&self) -> io::Result<Option<TailCopy>> {
        let Some(Unusable::Damaged(Damage { file, position, offset, .. })) = self.log.unusable() else {
            return Ok(None);
        };
        self.begin_copy(file, *position, *offset, self.log.health().cleanup_floor())
    }

    /// Records the `result` of [`TailCopy::run`].
    pub(crate) fn finish_tail_copy(&mut self, copy: &TailCopy, result: io::Result<()>) -> io::Result<()> {
        let renamed = result.and_then(|()| self.write_kept_state(copy.first.id)).and_then(|()| {
            copy.written.iter().try_for_each(|name| {
                self.log.files.disk.rename(&copy.temporary(*name), &name.path(&self.log.files.dir))?;
                self.log.kept.segments.insert(*name, None);
                Ok(())
            })
        });
        renamed.inspect_err(|_| copy.discard())?;
        self.log.kept.copied = Some(copy.first);
        Ok(())
    }

    /// Copies the segment `base` from `position` on, which is offset `end`, and syncs the later segments. Returns the id for
    /// [`Self::keep_segments`].
    pub(in crate::log) fn keep_tail(&mut self, base: Offset, position: u32, end: Offset) -> io::Result<i64> {
        // A log in service may have changed since an attempt that has failed.
        if self.log.is_usable() {
            self.log.kept.copied = None;
        }
        if let Some(mut copy) =
            self.begin_copy(&self.log.files.path(base, FileKind::Log), position, end, 0)?
        {
            let result = copy.run();
            self.finish_tail_copy(&copy, result)?;
        }
        let id = self
            .log
            .kept
            .copied
            .map_or_else(|| self.log.kept.next_id(self.log.clock.wall_ms()), |copied| copied.id);
        self.prepare_segments(id, base.plus(1))?;
        Ok(id)
    }

    /// As [`Self::keep_tail`], for a full truncation.
    pub(in crate::log) fn keep_all(&mut self) -> io::Result<i64> {
        let id = self.log.kept.next_id(self.log.clock.wall_ms());
        self.prepare_segments(id, Offset(0))?;
        Ok(id)
    }

    /// Renames the segments that begin at `from` or later, and makes all kept names durable. The caller removes the segments
    /// from the log.
    pub(in crate::log) fn keep_segments(&mut self, id: i64, from: Offset) -> io::Result<()> {
        // The newest first: after a crash in between the log has no gap.
        for base in self.stored_segments(from)?.into_iter().rev() {
            let name = KeptName { id, base };
            self.log.files.close(base, FileKind::Log);
            self.log
                .files
                .disk
                .rename(&self.log.files.path(base, FileKind::Log), &name.path(&self.log.files.dir))?;
            self.log.kept.segments.insert(name, None);
        }
        self.log.files.disk.sync_dir(&self.log.files.dir)?;
        self.log.kept.copied = None;
        if self.log.kept.has_id(id) {
            let dir = self.log.files.dir.display();
            tracing::warn!(
                "{dir}: the truncated bytes are kept in *.kept-{id}.log until the log has their records again"
            );
        }
        Ok(())
    }

    fn begin_copy(
        &self,
        path: &Path,
        position: u32,
        base: Offset,
        left_free: u64,
    ) -> io::Result<Option<TailCopy>> {
        let (disk, dir) = (&self.log.files.disk, &self.log.files.dir);
        if self.log.kept.copied.is_some() || !disk.exists(path)? {
            return Ok(None);
        }
        let source = disk.open(path, Open::Read)?;
        let range = position..u32::try_from(source.len()?).unwrap_or(u32::MAX);
        if range.is_empty() {
            return Ok(None);
        }
        let needed = u64::from(range.end - range.start) + left_free;
        if disk.free_bytes(dir)? < needed {
            let problem = format!("the copy of the bytes to truncate needs {needed} bytes of free space");
            return Err(io::Error::new(io::ErrorKind::StorageFull, problem));
        }
        // A restore takes the offsets between a kept segment's name and its first batch for a gap of the log cleaner. Those
        // between the log end and a later segment were lost instead.
        let segment = path.file_name().and_then(|name| parse_file_name(name.to_str()?));
        let base = segment.map_or(base, |(segment_base, _)| base.max(segment_base));
        let first = KeptName { id: self.log.kept.next_id(self.log.clock.wall_ms()), base };
        let limit = self.stored_segments(base.plus(1))?.into_iter().min().unwrap_or(Offset(i64::MAX));
        let (disk, dir) = (disk.clone(), dir.clone());
        Ok(Some(TailCopy { disk, dir, source, range, first, limit, written: Vec::new() }))
    }

    /// Syncs the segments from `from` on: no later sync and no replay of the WAL reaches a renamed one.
    fn prepare_segments(&self, id: i64, from: Offset) -> io::Result<()> {
        let bases = self.stored_segments(from)?;
        if !bases.is_empty() && !self.log.kept.has_id(id) {
            self.write_kept_state(id)?;
        }
        let synced = bases.partition_point(|base| *base <= self.log.recovery_point()).saturating_sub(1);
        for base in bases.iter().skip(synced) {
            let file = self.log.files.open(*base, FileKind::Log)?;
            self.log.shared.wal.segment_syncs.sync_now(&self.log.files.dir, &*file)?;
        }
        Ok(())
    }

    fn write_kept_state(&self, id: i64) -> io::Result<()> {
        let removed_end = self.log.removed_tombstones_end();
        if removed_end > Offset(0) {
            offset_file::write(
                &*self.log.files.disk,
                &tombstones_path(&self.log.files.dir, id),
                removed_end,
            )?;
        }
        replace_file(
            &*self.log.files.disk,
            &epochs_path(&self.log.files.dir, id),
            self.log.epochs.encode().as_bytes(),
        )
    }

    /// Lists the directory, because a log that recovery has found damaged lacks its later segments.
    fn stored_segments(&self, from: Offset) -> io::Result<Vec<Offset>> {
        let names = self.log.files.disk.list(&self.log.files.dir)?;
        let files = names.iter().filter_map(|name| parse_file_name(name));
        Ok(files
            .filter(|(base, kind)| *kind == FileKind::Log && *base >= from)
            .map(|(base, _)| base)
            .collect())
    }
}
