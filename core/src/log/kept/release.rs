//! Deletes the kept segments whose records the log has again.

use std::{io, path::PathBuf, sync::Arc};

use super::{Kept, KeptName, epochs_path, tombstones_path};
use crate::{
    ids::Offset,
    log::{
        file_names::DELETED,
        intact::{ValidBatch, ValidBatches},
    },
    runtime::{Disk, Open},
};

/// An operator has this time to save the records that a log in service lacks.
const UNREPLACED_DAYS: i64 = 30;
const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// The end of a kept segment. A log with these batches has all earlier ones too.
#[derive(Clone)]
pub(super) struct LastBatches {
    /// The last two with valid checksums. With one, a producer's retry at the same offset would count as the same log.
    batches: Vec<ValidBatch>,
    /// The offset at which invalid bytes follow them.
    damaged: Option<Offset>,
    is_reported: bool,
}

/// The search for the last batches of a kept segment, which needs no lock.
pub(crate) struct KeptScan {
    name: KeptName,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    result: io::Result<LastBatches>,
}

impl KeptScan {
    /// Blocks until the segment is read.
    pub(crate) fn run(&mut self) {
        self.result = self.last_batches();
    }

    fn last_batches(&self) -> io::Result<LastBatches> {
        let file = self.disk.open(&self.path, Open::Read)?;
        let size = u32::try_from(file.len()?).unwrap_or(u32::MAX);
        let (mut all, mut last) = (ValidBatches::new(&*file, 0, size, self.name.base), [None, None]);
        while let Some(batch) = all.next()? {
            last = [last[1], Some(batch)];
        }
        let (position, end) =
            last[1].map_or((0, self.name.base), |last| (last.end_position(), last.header.next_offset()));
        let batches = last.into_iter().flatten().collect();
        Ok(LastBatches { batches, damaged: (position < size).then_some(end), is_reported: false })
    }
}

impl Kept<'_> {
    /// Returns whether the log has not reached the end of a kept segment: appends then lead to its deletion.
    pub(crate) fn exceed_log_end(&self) -> bool {
        let is_ahead = |last: &LastBatches| {
            let has_later_batch =
                last.batches.last().is_some_and(|batch| batch.header.next_offset() > self.log.end);
            !last.is_reported
                && (has_later_batch || last.damaged.is_some_and(|damaged| damaged >= self.log.end))
        };
        self.log.kept.segments.values().any(|last| last.as_ref().is_none_or(is_ahead))
    }

    /// Returns the scan of a kept segment that the log has reached, if one is due.
    pub(crate) fn begin_scan(&self) -> Option<KeptScan> {
        let is_due = |name: &KeptName| {
            self.log.is_usable() && name.base <= self.log.synced_end().max(self.log.local_start())
        };
        let (name, _) = self.log.kept.segments.iter().find(|(name, last)| last.is_none() && is_due(name))?;
        let result = Err(io::ErrorKind::Interrupted.into());
        Some(KeptScan {
            name: *name,
            disk: self.log.files.disk.clone(),
            path: name.path(&self.log.files.dir),
            result,
        })
    }

    pub(crate) fn finish_scan(&mut self, KeptScan { name, path, result, .. }: KeptScan) {
        match result {
            Ok(last) => _ = self.log.kept.segments.insert(name, Some(last)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.delete_kept(name),
            Err(error) => {
                tracing::warn!("{}: {error}; the file stays for {UNREPLACED_DAYS} days", path.display());
                let unknown =
                    LastBatches { batches: Vec::new(), damaged: Some(Offset(i64::MAX)), is_reported: true };
                self.log.kept.segments.insert(name, Some(unknown));
            }
        }
    }

    /// Deletes the scanned segments whose records are synced and committed in the log, or deleted from it. Others expire only in a complete
    /// replica: the partition has then continued without their records.
    pub(crate) fn release(&mut self, high_watermark: Offset, is_complete: bool) {
        // A restored batch may still be truncated until it is committed.
        let end = self.log.synced_end().min(high_watermark).max(self.log.local_start());
        let now_ms = self.log.clock.wall_ms();
        for (name, last) in self.log.kept.segments.clone() {
            let is_expired = is_complete && now_ms.saturating_sub(name.id) >= UNREPLACED_DAYS * DAY_MS;
            let is_replaced = last.as_ref().is_some_and(|last| self.has_replaced(last, end));
            if !self.log.is_usable() {
                return;
            }
            if is_expired || is_replaced {
                self.delete_kept(name);
            } else if let Some(last) = last.filter(|last| is_complete && !last.is_reported)
                && self.has_passed(&last, end)
            {
                // Without its epochs, no later repair restores it in the place of the newer records. The next start repeats this.
                let _ = self.log.files.disk.remove_file(&epochs_path(&self.log.files.dir, name.id));
                tracing::warn!(
                    "{} has records that the log lacks: they were not committed, or an unclean election has lost them. The file \
                     is deleted {UNREPLACED_DAYS} days after the repair; 'quorate dump-log' reads it",
                    name.path(&self.log.files.dir).display()
                );
                self.log.kept.segments.insert(name, Some(LastBatches { is_reported: true, ..last }));
            }
        }
    }

    /// Returns whether the log has committed records beyond a kept segment, or of a later leader epoch inside of it.
    fn has_passed(&self, last: &LastBatches, end: Offset) -> bool {
        last.batches.last().is_some_and(|ValidBatch { header, .. }| match header.next_offset() <= end {
            true => last.damaged.is_none_or(|damaged| damaged < end),
            false => self.log.epochs.epoch_for_offset(end.plus(-1)) > Some(header.leader_epoch),
        })
    }

    fn has_replaced(&mut self, last: &LastBatches, end: Offset) -> bool {
        last.damaged.is_none_or(|damaged| damaged < end)
            && last
                .batches
                .iter()
                .rev()
                .all(|batch| self.has_epoch_of(batch, end) || self.has_checksum_of(batch, end))
    }

    /// Also true for a batch that retention or the log cleaner has removed.
    fn has_epoch_of(&self, ValidBatch { header, previous_end, .. }: &ValidBatch, end: Offset) -> bool {
        let is_same_epoch =
            self.log.epochs.epoch_for_offset(header.last_offset()) == Some(header.leader_epoch);
        previous_end.is_none_or(|previous| previous <= header.base_offset)
            && header.next_offset() <= end
            && (is_same_epoch || header.next_offset() <= self.log.local_start())
    }

    /// Recognizes a batch whose base offset or leader epoch is damaged.
    fn has_checksum_of(&mut self, ValidBatch { header, previous_end, .. }: &ValidBatch, end: Offset) -> bool {
        [Some(header.base_offset), *previous_end].into_iter().flatten().any(|offset| {
            if !self.log.is_usable() || !(self.log.local_start()..end).contains(&offset) {
                return false;
            }
            let at = self.log.segment_of(offset);
            let found =
                self.log.with_segment(at, |segment, files, config| segment.locate(files, config, offset));
            found.ok().flatten().is_some_and(|found| found.header.crc == header.crc)
        })
    }

    /// The deletion is not synced: a file that returns is deleted again. So is one that stays after an error, at the next start.
    fn delete_kept(&mut self, name: KeptName) {
        let (disk, dir) = (&self.log.files.disk, &self.log.files.dir);
        let (path, deleted) = (name.path(dir), dir.join(name.file_name() + DELETED));
        self.log.kept.segments.remove(&name);
        // On a full disk the rename may fail.
        let renamed = disk.rename(&path, &deleted).map(|()| self.log.shared.deleted_files.push(deleted));
        match renamed.or_else(|_| disk.remove_file(&path)) {
            Ok(()) => tracing::info!("{}: deleted this kept segment", path.display()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return tracing::warn!("{}: cannot remove this file: {error}", path.display()),
        }
        if !self.log.kept.has_id(name.id) {
            let _ = disk.remove_file(&epochs_path(dir, name.id));
            let _ = disk.remove_file(&tombstones_path(dir, name.id));
        }
    }
}
