//! Copies the end of a log into a stray directory before a truncation. Kafka's tools read its segments. It has no topic id, so it
//! is never adopted as the partition's log.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    ops::Range,
    path::PathBuf,
    sync::Arc,
};

use uuid::Uuid;

use super::{
    file_names::{FileKind, STRAY, file_path, renamed_dir_name},
    kept::copy_range,
    log::Log,
    read::ReadError,
};
use crate::{
    ids::Offset,
    runtime::{Disk, DiskFile, Open},
};

/// The batches that a truncation would remove.
pub(crate) struct Stray {
    /// Its name depends on the batches, so that a repeated attempt finds the files of an earlier one.
    pub(crate) dir: PathBuf,
    /// The index of each segment, the base offset of its copy, and its bytes.
    parts: Vec<(usize, Offset, Range<u32>)>,
}

/// The copy of one segment, which needs no lock.
pub(crate) struct StrayCopy {
    disk: Arc<dyn Disk>,
    source: Arc<dyn DiskFile>,
    range: Range<u32>,
    dir: PathBuf,
    target: PathBuf,
}

impl StrayCopy {
    /// Blocks until the copy is synced.
    pub(crate) fn run(&self) -> io::Result<()> {
        self.disk.create_dir_all(&self.dir)?;
        let temporary = self.target.with_extension("tmp");
        let copied =
            copy_range(&*self.source, self.range.clone(), &*self.disk.open(&temporary, Open::Write)?);
        copied.inspect_err(|_| _ = self.disk.remove_file(&temporary))?;
        self.disk.rename(&temporary, &self.target)
    }
}

impl Log {
    /// Finds the batches that end after `end`.
    pub(crate) fn stray_from(&mut self, end: Offset) -> Result<Stray, ReadError> {
        let mut parts = Vec::new();
        let first = self.segment_of(end);
        let found = self.with_segment(first, |segment, files, config| segment.locate(files, config, end))?;
        for (at, segment) in self.segments.iter().enumerate().skip(first) {
            match found {
                _ if at > first && segment.size() > 0 => parts.push((at, segment.base(), 0..segment.size())),
                Some(found) if at == first => {
                    parts.push((at, found.header.base_offset, found.position..segment.size()))
                }
                _ => {}
            }
        }
        let mut hasher = DefaultHasher::new();
        parts.iter().for_each(|(_, base, range)| (base, range).hash(&mut hasher));
        self.last_batch_below(self.end)?.map(|last| (last.leader_epoch.0, last.crc)).hash(&mut hasher);
        let id = Uuid::from_u64_pair(end.0.unsigned_abs(), hasher.finish());
        let name = self.files.dir.file_name().unwrap_or_default().to_string_lossy();
        Ok(Stray { dir: self.files.dir.with_file_name(renamed_dir_name(&name, id, STRAY)), parts })
    }

    /// Returns `None` if the stray is complete. It may use as much of the reserve as other writes that free space.
    pub(crate) fn next_stray_copy(&self, stray: &Stray) -> io::Result<Option<StrayCopy>> {
        let disk = &self.files.disk;
        for (at, base, range) in &stray.parts {
            let target = file_path(&stray.dir, *base, FileKind::Log);
            if disk.exists(&target)? {
                continue;
            }
            let needed = u64::from(range.end - range.start) + self.health().cleanup_floor();
            if disk.free_bytes(&self.files.dir)? < needed {
                let problem = format!("the copy of a segment needs {needed} bytes of free space");
                return Err(io::Error::new(io::ErrorKind::StorageFull, problem));
            }
            let source = self.segments.get(*at).ok_or(io::ErrorKind::NotFound)?.file(&self.files)?;
            let (disk, range, dir) = (disk.clone(), range.clone(), stray.dir.clone());
            return Ok(Some(StrayCopy { disk, source, range, dir, target }));
        }
        Ok(None)
    }

    /// Makes the names of a complete stray durable.
    pub(crate) fn sync_stray(&self, stray: &Stray) -> io::Result<()> {
        if stray.parts.is_empty() {
            return Ok(());
        }
        self.files.disk.sync_dir(&stray.dir)?;
        stray.dir.parent().map_or(Ok(()), |parent| self.files.disk.sync_dir(parent))
    }
}
