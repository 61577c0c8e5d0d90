//! Copies a segment from its invalid batch on into kept segments.

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::PathBuf,
    sync::Arc,
};

use super::{Kept, KeptName};
use crate::{
    ids::Offset,
    log::{
        intact::{ValidBatch, ValidBatches},
        scan::SCAN_BYTES,
    },
    runtime::{Disk, DiskFile, ErrorClass, Open},
};

/// The copy consists of files of about this size. Each is deleted on its own, so the fetch needs little more space than that.
/// No sync is larger, so that none looks like a hanging disk.
const PIECE_BYTES: u32 = 16 << 20;

/// The copy of a segment from its invalid batch on. It needs no lock, as a damaged log does not change.
pub(crate) struct TailCopy {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) source: Arc<dyn DiskFile>,
    pub(super) range: Range<u32>,
    pub(super) first: KeptName,
    /// The base offset of the next segment.
    pub(super) limit: Offset,
    /// The temporary files so far.
    pub(super) written: Vec<KeptName>,
}

impl TailCopy {
    /// Blocks until the copy is synced.
    pub(crate) fn run(&mut self) -> io::Result<()> {
        let (mut name, mut start) = (self.first, self.range.start);
        for (base, position) in self.cuts()? {
            self.write(name, start..position)?;
            (name, start) = (KeptName { base, ..name }, position);
        }
        self.write(name, start..self.range.end)
    }

    /// Removes the temporary files. If that fails, the next start repeats it.
    pub(crate) fn discard(&self) {
        self.written.iter().for_each(|name| _ = self.disk.remove_file(&self.temporary(*name)));
    }

    pub(super) fn temporary(&self, name: KeptName) -> PathBuf {
        self.dir.join(name.file_name() + ".tmp")
    }

    /// Returns base offset and position of each file after the first. It begins between two valid batches whose offsets are in order.
    fn cuts(&self) -> io::Result<Vec<(Offset, u32)>> {
        let mut batches = ValidBatches::new(&*self.source, self.range.start, self.range.end, self.first.base);
        let (mut cuts, mut last) = (Vec::new(), (self.first.base, self.range.start));
        let mut previous = None::<ValidBatch>;
        while self.range.end - last.1 > PIECE_BYTES
            && let Some(batch) = batches.next()?
        {
            if let Some(previous) = previous.replace(batch)
                && let end = previous.header.next_offset()
                && batch.position - last.1 >= PIECE_BYTES
                && batch.position == previous.end_position()
                && previous.previous_end.is_some_and(|before| before <= previous.header.base_offset)
                && (last.0 < end && end <= batch.header.base_offset && end < self.limit)
            {
                last = (end, batch.position);
                cuts.push(last);
            }
        }
        Ok(cuts)
    }

    fn write(&mut self, name: KeptName, range: Range<u32>) -> io::Result<()> {
        self.written.push(name);
        copy_range(&*self.source, range, &*self.disk.open(&self.temporary(name), Open::Write)?)
    }
}

impl Kept<'_> {
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.log.kept.segments.keys().map(|name| name.path(&self.log.files.dir)).collect()
    }

    /// Copies the kept segments of another directory that this one lacks. Without their epochs, no repair restores them.
    pub(crate) fn copy_from(&mut self, paths: &[PathBuf]) -> io::Result<()> {
        for path in paths {
            self.log.create_dir()?;
            let (disk, copy) =
                (&self.log.files.disk, self.log.files.dir.join(path.file_name().unwrap_or_default()));
            if disk.exists(&copy)? {
                continue;
            }
            let copied = disk.open(path, Open::Read).and_then(|source| {
                let size = u32::try_from(source.len()?).unwrap_or(u32::MAX);
                copy_range(&*source, 0..size, &*disk.open(&copy, Open::Write)?)
            });
            match copied {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // A replica must be able to leave a failing disk.
                Err(error) if ErrorClass::of(&error) == ErrorClass::Unreadable => {
                    tracing::warn!("{}: {error}; the move copies only a part of this file", path.display());
                }
                copied => copied?,
            }
        }
        Ok(())
    }
}

/// Replaces the content of `target` with a range of `source`, and syncs it.
pub(in crate::log) fn copy_range(
    source: &dyn DiskFile,
    range: Range<u32>,
    target: &dyn DiskFile,
) -> io::Result<()> {
    target.set_len(0)?;
    let mut buffer = Vec::new();
    for at in range.clone().step_by(SCAN_BYTES) {
        buffer.resize(SCAN_BYTES.min((range.end - at) as usize), 0);
        let (read, position) = (source.read_at(&mut buffer, at.into())?, at - range.start);
        target.write_at(&mut [IoSlice::new(buffer.get(..read).unwrap_or_default())], position.into())?;
        if position > 0 && position.is_multiple_of(PIECE_BYTES) {
            target.sync_now()?;
        }
    }
    target.sync_now()
}
