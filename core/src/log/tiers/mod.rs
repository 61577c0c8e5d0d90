//! The part of a tiered log that is on the disk, and what it records of the part in the bucket.
//!
//! ```text
//!  log start        local start        tiered end        log end
//!      |------ bucket ---|------ both ------|------ disk -----|
//! ```
//! [`StartOffsets`] owns the first three. The leader epochs cover both tiers.
//!
//! The log start offset is the partition's: retention and DeleteRecords raise it, and the manifest follows. The local start
//! is the offset in `log-start-offset-checkpoint`. Recovery, repairs and moves handle only the records from there on. For a
//! read between the two, the replica returns `Located::Remote`.
//!
//! A log is *confirmed* once it has a tiered end offset, from the manifest, from a leader that is confirmed, or from a
//! DeleteRecords that reaches its local start. Until then it has no checkpoint, and takes over the log start offset of the bucket
//! even if that is lower than its own. So a lost checkpoint or lost metadata does not raise the log start offset, which would
//! delete the records in the bucket.

mod checkpoint;
mod offsets;
mod retention;
mod upload;

use std::{io, sync::Arc};

use checkpoint::{TiersCheckpoint, TiersWrite};
use offsets::LogTiers;
pub(super) use offsets::StartOffsets;
pub(crate) use retention::Retention;
pub(crate) use upload::{CopyLag, SegmentUpload, UploadBacklog};

use super::{
    DiskFailure, LeaderEpochCache, Log, ReadError, TruncateError, file_names::FileKind,
    producer_states::ProducerStates,
};
use crate::ids::{LeaderEpoch, Offset};

/// Stands for the tiered epoch of a damaged checkpoint. Tiered epochs count from 1.
const UNKNOWN_EPOCH: u32 = 0;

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

/// The queries of tiered storage on a log.
pub(crate) struct TieredLog<'a> {
    log: &'a Log,
}

/// The changes of tiered storage to a log, and its queries that may load an index.
pub(crate) struct TieredLogMut<'a> {
    log: &'a mut Log,
}

impl Log {
    pub(crate) fn is_tiered(&self) -> bool {
        self.starts.tiers.is_some()
    }

    pub(crate) fn tiered(&self) -> TieredLog<'_> {
        TieredLog { log: self }
    }

    pub(crate) fn tiered_mut(&mut self) -> TieredLogMut<'_> {
        TieredLogMut { log: self }
    }
}

impl TieredLog<'_> {
    /// The tiered epoch in which the bucket has records that the disk lacks.
    pub(crate) fn remote_only_epoch(&self) -> Option<u32> {
        self.log
            .starts
            .tiers
            .as_ref()
            .filter(|_| self.has_remote_only_records())
            .map(|tiers| tiers.tiered_epoch)
    }

    /// `None` until the log is confirmed.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.log.starts.tiers.as_ref()?.tiered_end
    }

    pub(crate) fn has_remote_only_records(&self) -> bool {
        self.log.log_start() < self.log.local_start()
    }

    /// Returns whether a tiered log is empty, and lacks the producer states of the records before it.
    pub(crate) fn lacks_remote_producers(&self) -> bool {
        self.log.starts.tiers.as_ref().is_some_and(|tiers| tiers.without_producers == Some(self.log.end))
    }

    /// Returns the write of the checkpoint; `None` if it is up to date.
    pub(crate) fn begin_checkpoint(&self) -> Option<TiersWrite> {
        let is_writable = self.log.has_dir() && self.log.is_usable();
        let tiers = self
            .log
            .starts
            .tiers
            .as_ref()
            .filter(|tiers| is_writable && tiers.stored_change < tiers.change)?;
        Some(TiersWrite::new(&self.log.files, &tiers.file, tiers.change, &self.checkpoint()?))
    }

    /// Returns the write of this log's checkpoint into the directory of its `copy`.
    pub(crate) fn checkpoint_for(&self, copy: &Log) -> Option<TiersWrite> {
        Some(TiersWrite::new(&copy.files, &Arc::default(), 1, &self.checkpoint()?))
    }

    fn checkpoint(&self) -> Option<TiersCheckpoint> {
        let LogTiers { tiered_epoch, log_start, tiered_end, .. } = **self.log.starts.tiers.as_ref()?;
        let (tiered_end, mut epochs) = (tiered_end?, self.log.epochs.clone());
        epochs.truncate_to(tiered_end);
        Some(TiersCheckpoint { tiered_epoch, log_start, tiered_end, epochs })
    }
}

impl TieredLogMut<'_> {
    /// Sets the tiered epoch; `None` if the topic is not tiered. With another one, the local start becomes the log start offset.
    /// The checkpoint stays until it is replaced, because the metadata of this change may not be durable.
    pub(crate) fn set_epoch(&mut self, tiered_epoch: Option<u32>) {
        match (&mut self.log.starts.tiers, tiered_epoch) {
            (None, None) => {}
            (Some(tiers), Some(epoch)) if [epoch, UNKNOWN_EPOCH].contains(&tiers.tiered_epoch) => {
                tiers.tiered_epoch = epoch;
                // Local records below it may never have been uploaded.
                let start = std::mem::take(&mut tiers.loaded_start);
                self.log.raise_log_start(start);
            }
            _ => {
                self.log.starts.close();
                self.log.starts.tiers =
                    tiered_epoch.map(|epoch| LogTiers::new(epoch, self.log.local_start()));
                self.log.epochs.delete_before(self.log.local_start());
            }
        }
    }

    /// Records that the bucket has the records of this log from `log_start` to `end`, and that earlier ones are deleted.
    pub(crate) fn confirm(&mut self, log_start: Offset, end: Offset) {
        let (local_start, end) = (self.log.local_start(), end.min(self.log.end));
        let Some(tiers) = &mut self.log.starts.tiers else { return };
        match tiers.tiered_end {
            None if end >= local_start => tiers.set(log_start.min(local_start), Some(end)),
            None => {}
            // An earlier leader has confirmed the records that only the bucket has.
            Some(_) if tiers.log_start < local_start => {
                tiers.set(tiers.log_start, Some(end.max(local_start)))
            }
            Some(_) => tiers.set(tiers.log_start, Some(end)),
        }
        self.log.raise_log_start(log_start);
    }

    /// As [`Self::confirm`], with a manifest that fits the log. Takes the leader epochs below the local start from it.
    pub(crate) fn confirm_manifest(&mut self, remote: RemoteRange<'_>) {
        self.confirm(remote.log_start, remote.end);
        let before = self.log.epochs.clone();
        if self.log.tiered().has_remote_only_records() {
            self.prepend_epochs(remote.epoch_cache());
        }
        if let Some(tiers) = &mut self.log.starts.tiers {
            tiers.set(tiers.log_start, Some(remote.end.min(self.log.end)));
            tiers.change += u64::from(self.log.epochs != before);
        }
    }

    /// Permits no further deletion of local records, because the manifest contradicts the log.
    pub(crate) fn distrust_end(&mut self) {
        let local_start = self.log.local_start();
        if let Some(tiers) = &mut self.log.starts.tiers {
            tiers.set(tiers.log_start, tiers.tiered_end.map(|end| end.min(local_start)));
        }
    }

    /// Deletes all local records, and continues the log after those in the bucket. `producers` is the snapshot at their end. The
    /// change is synced.
    pub(crate) fn restart_after(
        &mut self,
        remote: RemoteRange<'_>,
        producers: Option<&[u8]>,
    ) -> Result<(), TruncateError> {
        self.log.check_usable()?;
        self.log.create_dir().map_err(|source| self.log.failure(source))?;
        let (RemoteRange { log_start, end, .. }, epochs) = (remote, remote.epoch_cache());
        let Some(tiers) = &mut self.log.starts.tiers else {
            return self.log.truncate_fully_and_start_at(end);
        };
        let tiered_epoch = tiers.tiered_epoch;
        let checkpoint = TiersCheckpoint { tiered_epoch, log_start, tiered_end: end, epochs: epochs.clone() };
        let write = TiersWrite::new(&self.log.files, &tiers.file, tiers.change + 1, &checkpoint);
        // After a failure, the next write restores the state that the log still has.
        (tiers.change, tiers.stored_end) = (tiers.change + 2, Offset(0));
        write.run().map_err(|source| self.log.failure(source))?;
        self.log.restart_at(end, producers)?;
        self.log.epochs = epochs;
        if let Some(tiers) = &mut self.log.starts.tiers {
            tiers.set(log_start, Some(end));
            (tiers.without_producers, tiers.stored_change, tiers.stored_end) = (None, tiers.change, end);
        }
        Ok(())
    }

    /// Records the `result` of [`TiersWrite::run`].
    pub(crate) fn finish_checkpoint(
        &mut self,
        write: &TiersWrite,
        result: io::Result<()>,
    ) -> Result<(), DiskFailure> {
        result.map_err(|source| self.log.failure(source))?;
        // A later write may be in progress, with a lower tiered end offset. The next call covers the later changes.
        if let Some(tiers) =
            self.log.starts.tiers.as_mut().filter(|tiers| write.is_of(&tiers.file, tiers.change))
        {
            (tiers.stored_change, tiers.stored_end) = (tiers.change, tiers.tiered_end.unwrap_or_default());
        }
        Ok(())
    }

    /// Returns the producer states before the batch at `offset`. Reads batches unless a segment begins there.
    pub(crate) fn producers_before(&mut self, offset: Offset) -> Result<ProducerStates, ReadError> {
        self.log.replay_from_snapshot(offset..offset, offset)
    }

    /// Reads the checkpoint at the end of a recovery. `names` are the files in the directory.
    pub(super) fn load_checkpoint(&mut self, names: &[String]) -> io::Result<()> {
        if !names.iter().any(|name| name == checkpoint::FILE) {
            return Ok(());
        }
        let Some(stored) = TiersCheckpoint::read(&self.log.files)? else {
            // Consumers must get errors for the earlier offsets, which they retry, until the log is confirmed.
            self.log.starts.tiers = Some(LogTiers::new(UNKNOWN_EPOCH, Offset(0)));
            return Ok(());
        };
        // The log was emptied, or its start has passed the tiered end offset, after the checkpoint.
        if self.log.local_start() > stored.tiered_end.max(stored.log_start) {
            return Ok(());
        }
        // The checkpoint does not raise the local start yet: it may be of an earlier tiered epoch, and of other records.
        let mut tiers = LogTiers::new(stored.tiered_epoch, stored.log_start.min(self.log.local_start()));
        (tiers.loaded_start, tiers.stored_end) = (stored.log_start, stored.tiered_end.min(self.log.end));
        tiers.tiered_end = Some(tiers.stored_end);
        if self.log.local_start() == self.log.end {
            let has_snapshot =
                self.log.files.disk.exists(&self.log.files.path(self.log.end, FileKind::Snapshot))?;
            tiers.without_producers = (!has_snapshot).then_some(self.log.end);
            // The file of the leader epochs may be from before the log was emptied.
            self.log.epochs = LeaderEpochCache::default();
        }
        self.log.starts.tiers = Some(tiers);
        self.prepend_epochs(stored.epochs);
        Ok(())
    }

    /// Replaces the leader epochs below the local start with those in `remote`.
    fn prepend_epochs(&mut self, mut remote: LeaderEpochCache) {
        remote.truncate_to(self.log.local_start());
        remote.delete_before(self.log.log_start());
        self.log.epochs.delete_before(self.log.local_start());
        for local in self.log.epochs.entries() {
            remote.assign(local.epoch, local.start);
        }
        self.log.epochs = remote;
    }
}
