//! The part of a tiered log that is on the disk, and what it records of the part in the bucket.
//!
//! ```text
//!  log start        local start        tiered end        log end
//!      |------ bucket ---|------ both ------|------ disk -----|
//! ```
//! [`Log::start_offset`] is the local start. The leader epochs cover both tiers.
//!
//! A log is *confirmed* once it has a tiered end offset, from the manifest or from a leader that is confirmed. Until then it has
//! no checkpoint, and takes over the log start offset of the bucket even if that is lower than its own. So a lost checkpoint or
//! lost metadata does not raise the log start offset, which would delete the records in the bucket.

mod checkpoint;
mod retention;
mod upload;

use std::{io, sync::Arc};

use checkpoint::{CheckpointFile, TiersCheckpoint, TiersWrite};
pub(crate) use retention::Retention;
pub(crate) use upload::{CopyLag, SegmentUpload, UploadBacklog};

use super::{
    DiskFailure, LeaderEpochCache, Log, ReadError, TruncateError, file_names::FileKind,
    producer_states::ProducerStates,
};
use crate::ids::{LeaderEpoch, Offset};

/// Stands for the tiered epoch of a damaged checkpoint. Tiered epochs count from 1.
const UNKNOWN_EPOCH: u32 = 0;

pub(super) struct LogTiers {
    tiered_epoch: u32,
    /// At most the local start.
    log_start: Offset,
    /// At most the log end offset.
    tiered_end: Option<Offset>,
    /// The log was emptied at this offset, without the producer states of the records before it.
    without_producers: Option<Offset>,
    /// The number of the last change, and of the last one that the checkpoint has.
    change: u64,
    stored_change: u64,
    /// The checkpoint covers the deletion of the segments below.
    stored_end: Offset,
    /// The log start offset in the loaded checkpoint, until the tiered epoch is known to be the same.
    loaded_start: Offset,
    file: Arc<CheckpointFile>,
}

/// The records in the bucket up to the end of one of its segments.
#[derive(Clone, Copy)]
pub(crate) struct RemoteRange<'a> {
    pub(crate) log_start: Offset,
    pub(crate) end: Offset,
    /// May reach beyond both offsets.
    pub(crate) epochs: &'a [(LeaderEpoch, Offset)],
}

impl RemoteRange<'_> {
    pub(crate) fn epoch_cache(&self) -> LeaderEpochCache {
        let mut cache = LeaderEpochCache::default();
        for (epoch, start) in self.epochs.iter().filter(|(_, start)| *start < self.end) {
            cache.assign(*epoch, *start);
        }
        cache.delete_before(self.log_start);
        cache.truncate_to(self.end);
        cache
    }
}

impl LogTiers {
    fn new(tiered_epoch: u32, log_start: Offset) -> Box<Self> {
        Box::new(Self {
            tiered_epoch,
            log_start,
            tiered_end: None,
            without_producers: None,
            change: 0,
            stored_change: 0,
            stored_end: Offset(0),
            loaded_start: Offset(0),
            file: Arc::default(),
        })
    }

    fn set(&mut self, log_start: Offset, tiered_end: Option<Offset>) {
        self.change += u64::from((log_start, tiered_end) != (self.log_start, self.tiered_end));
        (self.log_start, self.tiered_end) = (log_start, tiered_end);
        self.stored_end = self.stored_end.min(tiered_end.unwrap_or_default());
    }

    pub(super) fn truncated(&mut self, end: Offset) {
        self.set(self.log_start.min(end), self.tiered_end.map(|tiered_end| tiered_end.min(end)));
    }

    /// Follows [`Self::truncated`] if the log is empty and begins at `start`.
    pub(super) fn restarted(&mut self, start: Offset) {
        self.without_producers = Some(start);
        if !self.covers(start) {
            self.set(start, None);
        }
    }

    /// Returns whether the bucket has records, and all of them up to `offset`.
    pub(super) fn covers(&self, offset: Offset) -> bool {
        self.log_start < offset && self.tiered_end >= Some(offset)
    }

    /// Waits for a write of the checkpoint, and cancels later ones.
    pub(super) fn close(&self) {
        self.file.close();
    }
}

impl Log {
    /// The log start offset of the partition: the first readable offset of both tiers.
    pub(crate) fn log_start(&self) -> Offset {
        self.tiers.as_ref().map_or(self.start, |tiers| tiers.log_start)
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.tiers.is_some()
    }

    /// The tiered epoch in which the bucket has records that the disk lacks.
    pub(crate) fn remote_only_epoch(&self) -> Option<u32> {
        self.tiers.as_ref().filter(|_| self.has_remote_only_records()).map(|tiers| tiers.tiered_epoch)
    }

    /// `None` until the log is confirmed.
    pub(crate) fn tiered_end(&self) -> Option<Offset> {
        self.tiers.as_ref()?.tiered_end
    }

    pub(crate) fn has_remote_only_records(&self) -> bool {
        self.log_start() < self.start
    }

    /// Returns whether a tiered log is empty, and lacks the producer states of the records before it.
    pub(crate) fn lacks_remote_producers(&self) -> bool {
        self.tiers.as_ref().is_some_and(|tiers| tiers.without_producers == Some(self.end))
    }

    /// Sets the tiered epoch; `None` if the topic is not tiered. With another one, the local start becomes the log start offset.
    /// The checkpoint stays until it is replaced, because the metadata of this change may not be durable.
    pub(crate) fn set_tiered_epoch(&mut self, tiered_epoch: Option<u32>) {
        match (&mut self.tiers, tiered_epoch) {
            (None, None) => {}
            (Some(tiers), Some(epoch)) if [epoch, UNKNOWN_EPOCH].contains(&tiers.tiered_epoch) => {
                tiers.tiered_epoch = epoch;
                // Local records below it may never have been uploaded.
                let start = std::mem::take(&mut tiers.loaded_start);
                self.raise_log_start(start);
            }
            (tiers, _) => {
                tiers.iter().for_each(|before| before.close());
                *tiers = tiered_epoch.map(|epoch| LogTiers::new(epoch, self.start));
                self.epochs.delete_before(self.start);
            }
        }
    }

    /// As [`Log::raise_start`], for both tiers.
    pub(crate) fn raise_log_start(&mut self, offset: Offset) {
        let offset = offset.min(self.end);
        if let Some(tiers) = self.tiers.as_mut().filter(|tiers| offset > tiers.log_start) {
            tiers.set(offset, tiers.tiered_end);
            self.epochs.delete_before(offset);
        }
        self.raise_start(offset);
    }

    /// Records that the bucket has the records of this log from `log_start` to `end`, and that earlier ones are deleted.
    pub(crate) fn confirm_tiers(&mut self, log_start: Offset, end: Offset) {
        let (local_start, end) = (self.start, end.min(self.end));
        let Some(tiers) = &mut self.tiers else { return };
        match tiers.tiered_end {
            None if end >= local_start => tiers.set(log_start.min(local_start), Some(end)),
            None => {}
            // An earlier leader has confirmed the records that only the bucket has.
            Some(_) if tiers.log_start < local_start => {
                tiers.set(tiers.log_start, Some(end.max(local_start)))
            }
            Some(_) => tiers.set(tiers.log_start, Some(end)),
        }
        self.raise_log_start(log_start);
    }

    /// As [`Log::confirm_tiers`], with a manifest that fits the log. Takes the leader epochs below the local start from it.
    pub(crate) fn confirm_manifest(&mut self, remote: RemoteRange<'_>) {
        self.confirm_tiers(remote.log_start, remote.end);
        let before = self.epochs.clone();
        if self.has_remote_only_records() {
            self.prepend_epochs(remote.epoch_cache());
        }
        if let Some(tiers) = &mut self.tiers {
            tiers.set(tiers.log_start, Some(remote.end.min(self.end)));
            tiers.change += u64::from(self.epochs != before);
        }
    }

    /// Permits no further deletion of local records, because the manifest contradicts the log.
    pub(crate) fn distrust_tiered_end(&mut self) {
        if let Some(tiers) = &mut self.tiers {
            tiers.set(tiers.log_start, tiers.tiered_end.map(|end| end.min(self.start)));
        }
    }

    /// Deletes all local records, and continues the log after those in the bucket. `producers` is the snapshot at their end. The
    /// change is synced.
    pub(crate) fn restart_after(
        &mut self,
        remote: RemoteRange<'_>,
        producers: Option<&[u8]>,
    ) -> Result<(), TruncateError> {
        self.check_usable()?;
        self.create_dir().map_err(|source| self.failure(source))?;
        let (RemoteRange { log_start, end, .. }, epochs) = (remote, remote.epoch_cache());
        let Some(tiers) = &mut self.tiers else { return self.truncate_fully_and_start_at(end) };
        let tiered_epoch = tiers.tiered_epoch;
        let checkpoint = TiersCheckpoint { tiered_epoch, log_start, tiered_end: end, epochs: epochs.clone() };
        let write = TiersWrite::new(&self.files, &tiers.file, tiers.change + 1, &checkpoint);
        // After a failure, the next write restores the state that the log still has.
        (tiers.change, tiers.stored_end) = (tiers.change + 2, Offset(0));
        write.run().map_err(|source| self.failure(source))?;
        self.restart_at(end, producers)?;
        self.epochs = epochs;
        if let Some(tiers) = &mut self.tiers {
            tiers.set(log_start, Some(end));
            (tiers.without_producers, tiers.stored_change, tiers.stored_end) = (None, tiers.change, end);
        }
        Ok(())
    }

    /// Returns the write of the checkpoint; `None` if it is up to date.
    pub(crate) fn begin_tiers_write(&self) -> Option<TiersWrite> {
        let is_writable = self.has_dir() && self.is_usable();
        let tiers = self.tiers.as_ref().filter(|tiers| is_writable && tiers.stored_change < tiers.change)?;
        Some(TiersWrite::new(&self.files, &tiers.file, tiers.change, &self.tiers_checkpoint()?))
    }

    /// Records the `result` of [`TiersWrite::run`].
    pub(crate) fn finish_tiers_write(
        &mut self,
        write: &TiersWrite,
        result: io::Result<()>,
    ) -> Result<(), DiskFailure> {
        result.map_err(|source| self.failure(source))?;
        // A later write may be in progress, with a lower tiered end offset. The next call covers the later changes.
        if let Some(tiers) = self.tiers.as_mut().filter(|tiers| write.is_of(&tiers.file, tiers.change)) {
            (tiers.stored_change, tiers.stored_end) = (tiers.change, tiers.tiered_end.unwrap_or_default());
        }
        Ok(())
    }

    /// Returns the write of this log's checkpoint into the directory of its `copy`.
    pub(crate) fn tiers_write_for(&self, copy: &Self) -> Option<TiersWrite> {
        Some(TiersWrite::new(&copy.files, &Arc::default(), 1, &self.tiers_checkpoint()?))
    }

    /// Returns the producer states before the batch at `offset`. Reads batches unless a segment begins there.
    pub(crate) fn producers_before(&mut self, offset: Offset) -> Result<ProducerStates, ReadError> {
        self.replay_from_snapshot(offset..offset, offset)
    }

    /// Reads the checkpoint at the end of a recovery. `names` are the files in the directory.
    pub(super) fn load_tiers(&mut self, names: &[String]) -> io::Result<()> {
        if !names.iter().any(|name| name == checkpoint::FILE) {
            return Ok(());
        }
        let Some(stored) = TiersCheckpoint::read(&self.files)? else {
            // Consumers must get errors for the earlier offsets, which they retry, until the log is confirmed.
            self.tiers = Some(LogTiers::new(UNKNOWN_EPOCH, Offset(0)));
            return Ok(());
        };
        // The log was emptied, or its start has passed the tiered end offset, after the checkpoint.
        if self.start > stored.tiered_end.max(stored.log_start) {
            return Ok(());
        }
        // The checkpoint does not raise the local start yet: it may be of an earlier tiered epoch, and of other records.
        let mut tiers = LogTiers::new(stored.tiered_epoch, stored.log_start.min(self.start));
        (tiers.loaded_start, tiers.stored_end) = (stored.log_start, stored.tiered_end.min(self.end));
        tiers.tiered_end = Some(tiers.stored_end);
        if self.start == self.end {
            let has_snapshot = self.files.disk.exists(&self.files.path(self.end, FileKind::Snapshot))?;
            tiers.without_producers = (!has_snapshot).then_some(self.end);
            // The file of the leader epochs may be from before the log was emptied.
            self.epochs = LeaderEpochCache::default();
        }
        self.tiers = Some(tiers);
        self.prepend_epochs(stored.epochs);
        Ok(())
    }

    fn tiers_checkpoint(&self) -> Option<TiersCheckpoint> {
        let LogTiers { tiered_epoch, log_start, tiered_end, .. } = **self.tiers.as_ref()?;
        let (tiered_end, mut epochs) = (tiered_end?, self.epochs.clone());
        epochs.truncate_to(tiered_end);
        Some(TiersCheckpoint { tiered_epoch, log_start, tiered_end, epochs })
    }

    /// Replaces the leader epochs below the local start with those in `remote`.
    fn prepend_epochs(&mut self, mut remote: LeaderEpochCache) {
        remote.truncate_to(self.start);
        remote.delete_before(self.log_start());
        self.epochs.delete_before(self.start);
        for local in self.epochs.entries() {
            remote.assign(local.epoch, local.start);
        }
        self.epochs = remote;
    }
}
