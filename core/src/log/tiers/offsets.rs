//! The offsets at which the tiers of a log begin and end.

use std::sync::Arc;

use super::checkpoint::CheckpointFile;
use crate::ids::Offset;

/// Owns the log start offset and the local start. They are one offset unless the topic is tiered.
#[derive(Default)]
pub(in crate::log) struct StartOffsets {
    local_start: Offset,
    /// `None` unless the topic is tiered.
    pub(super) tiers: Option<Box<LogTiers>>,
}

impl StartOffsets {
    pub(in crate::log) fn at(local_start: Offset) -> Self {
        Self { local_start, tiers: None }
    }

    pub(in crate::log) fn log_start(&self) -> Offset {
        self.tiers.as_ref().map_or(self.local_start, |tiers| tiers.log_start)
    }

    pub(in crate::log) fn local_start(&self) -> Offset {
        self.local_start
    }

    /// Raises both offsets. Returns whether one has changed.
    pub(in crate::log) fn raise_log_start(&mut self, offset: Offset) -> bool {
        let rises = offset > self.log_start();
        if let Some(tiers) = self.tiers.as_mut().filter(|_| rises) {
            tiers.set(offset, tiers.tiered_end);
        }
        self.raise_local_start(offset) || rises
    }

    /// Returns whether it has changed.
    pub(in crate::log) fn raise_local_start(&mut self, offset: Offset) -> bool {
        let rises = offset > self.local_start;
        self.local_start = self.local_start.max(offset);
        rises
    }

    pub(in crate::log) fn truncated(&mut self, end: Offset) {
        self.local_start = self.local_start.min(end);
        if let Some(tiers) = &mut self.tiers {
            tiers.set(tiers.log_start.min(end), tiers.tiered_end.map(|tiered_end| tiered_end.min(end)));
        }
    }

    /// Follows [`Self::truncated`] if the log is empty and begins at `start`.
    pub(in crate::log) fn restarted(&mut self, start: Offset) {
        let continues_bucket = self.bucket_reaches(start);
        self.local_start = start;
        let Some(tiers) = &mut self.tiers else { return };
        tiers.without_producers = Some(start);
        if !continues_bucket {
            tiers.set(start, None);
        }
    }

    /// Returns whether the bucket has records, and all of them up to `offset`.
    pub(in crate::log) fn bucket_reaches(&self, offset: Offset) -> bool {
        self.tiers.as_ref().is_some_and(|tiers| tiers.log_start < offset && tiers.tiered_end >= Some(offset))
    }

    /// Waits for a write of the checkpoint, and cancels later ones.
    pub(in crate::log) fn close(&self) {
        self.tiers.iter().for_each(|tiers| tiers.file.close());
    }
}

pub(super) struct LogTiers {
    pub(super) tiered_epoch: u32,
    /// At most the local start.
    pub(super) log_start: Offset,
    /// At most the log end offset.
    pub(super) tiered_end: Option<Offset>,
    /// The log was emptied at this offset, without the producer states of the records before it.
    pub(super) without_producers: Option<Offset>,
    /// The number of the last change, and of the last one that the checkpoint has.
    pub(super) change: u64,
    pub(super) stored_change: u64,
    /// The checkpoint covers the deletion of the segments below.
    pub(super) stored_end: Offset,
    /// The log start offset in the loaded checkpoint, until the tiered epoch is known to be the same.
    pub(super) loaded_start: Offset,
    pub(super) file: Arc<CheckpointFile>,
}

impl LogTiers {
    pub(super) fn new(tiered_epoch: u32, log_start: Offset) -> Box<Self> {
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

    pub(super) fn set(&mut self, log_start: Offset, tiered_end: Option<Offset>) {
        self.change += u64::from((log_start, tiered_end) != (self.log_start, self.tiered_end));
        (self.log_start, self.tiered_end) = (log_start, tiered_end);
        self.stored_end = self.stored_end.min(tiered_end.unwrap_or_default());
    }
}
