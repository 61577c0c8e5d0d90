//! Rebuilds producer states and transaction indexes from a producer snapshot and the batches after it.

use std::ops::Range;

use quorate_protocol::batch::{BatchError, NO_PRODUCER};

use super::{
    error::SegmentError,
    log::Log,
    producer_states::ProducerStates,
    read::ReadError,
    scan::{BatchScanner, SCAN_BYTES, ScanError},
};
use crate::ids::Offset;

/// Converts the failed scan of a segment.
type ErrorHandler = fn(&mut Log, usize, ScanError) -> SegmentError;

impl Log {
    /// Rebuilds the state of all producers from the newest snapshot and the batches after it. Removes snapshots beyond
    /// the log end offset, which cover truncated batches. Must be called after opening a log.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn load_producer_states(&mut self) -> Result<ProducerStates, ReadError> {
        self.load_producers(self.opened_high_watermark)
    }

    /// As [`Log::load_producer_states`], after a truncation. Any error takes the log out of service: with the state from
    /// before, a leader would acknowledge the retry of a truncated batch as a duplicate, and not append it.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn reload_producer_states(&mut self) -> Result<ProducerStates, ReadError> {
        self.reload_producer_states_at(self.opened_high_watermark)
    }

    /// As [`Log::reload_producer_states`]. The last stable offset is exact for this high watermark and higher ones.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn reload_producer_states_at(&mut self, high_watermark: Offset) -> Result<ProducerStates, ReadError> {
        self.load_producers(high_watermark).map_err(|error| match error {
            ReadError::Disk(failure) if self.is_usable() => self.fail_log(failure.source).into(),
            error => error,
        })
    }

    fn load_producers(&mut self, high_watermark: Offset) -> Result<ProducerStates, ReadError> {
        if !self.has_dir() {
            return Ok(ProducerStates::default());
        }
        let high_watermark = high_watermark.min(self.end);
        let (mut producers, from) =
            self.load_newest_snapshot().map_err(|source| self.handle_snapshot_error(source))?;
        if producers.has_markers() {
            self.check_transaction_checkpoint()?;
        }
        // A snapshot has neither the decided transactions nor the aborted ones.
        let needed =
            self.aborted.missing().map_or(high_watermark, |missing| missing.start.min(high_watermark));
        if self.aborted.has_markers() && needed < from {
            let (mut replayed, start) =
                self.snapshot_before(needed).map_err(|source| self.handle_snapshot_error(source))?;
            self.replay(start..from, high_watermark, &mut replayed, Self::handle_scan_error)?;
            producers.unstable.restore_decided(replayed.unstable);
        }
        let bytes = self.replay(from..self.end, high_watermark, &mut producers, Self::handle_scan_error)?;
        self.snapshot.appended(bytes);
        if self.aborted.has_markers() {
            self.aborted.rebuilt(&self.files);
            producers.unstable.hold_below(high_watermark);
        }
        Ok(producers)
    }

    /// Detects the loss of the checkpoint together with indexes: a marker below the recovery point proves that there was one.
    fn check_transaction_checkpoint(&mut self) -> Result<(), ReadError> {
        if !self.aborted.has_checkpoint() {
            let (synced, _) = self
                .snapshot_before(self.recovery_point())
                .map_err(|source| self.handle_snapshot_error(source))?;
            if synced.has_markers() || !self.aborted.has_markers() {
                self.aborted.discard(Offset(0), None);
            }
        }
        Ok(())
    }

    /// Replays at least the batches in `range`. Returns the producers at its end. It can be repeated after a read error.
    pub(super) fn replay_from_snapshot(
        &mut self,
        range: Range<Offset>,
        high_watermark: Offset,
    ) -> Result<ProducerStates, ReadError> {
        let (mut producers, from) =
            self.snapshot_before(range.start).map_err(|source| self.failure(source))?;
        self.replay(from..range.end, high_watermark, &mut producers, Self::handle_lookup_error)?;
        Ok(producers)
    }

    /// Applies the batches in `range`, and returns their size.
    fn replay(
        &mut self,
        range: Range<Offset>,
        high_watermark: Offset,
        producers: &mut ProducerStates,
        handle_error: ErrorHandler,
    ) -> Result<u64, ReadError> {
        let mut bytes = 0;
        for at in self.segment_of(range.start)..=self.segment_of(range.end) {
            match self.replay_segment(at, &range, high_watermark, producers) {
                Ok(replayed) => bytes += replayed,
                // Damage in deleted batches loses only their producers.
                Err(ScanError::Corrupt { .. }) if range.start < self.local_start() => {
                    *producers = ProducerStates::default();
                    return self.replay(
                        self.local_start()..range.end,
                        high_watermark,
                        producers,
                        handle_error,
                    );
                }
                Err(error) => return Err(handle_error(self, at, error).into()),
            }
        }
        Ok(bytes)
    }

    fn replay_segment(
        &mut self,
        at: usize,
        range: &Range<Offset>,
        high_watermark: Offset,
        producers: &mut ProducerStates,
    ) -> Result<u64, ScanError> {
        let from = self.segments.get(at).map_or(range.start, |segment| segment.base().max(range.start));
        let mut promotion = self.promotion_after(from);
        let Some(segment) = self.segments.get_mut(at).filter(|segment| segment.is_created()) else {
            return Ok(0);
        };
        let Some(found) = segment.locate(&self.files, &self.config, range.start)? else { return Ok(0) };
        let file = segment.file(&self.files)?;
        let mut scan = BatchScanner::new(&*file, found.position, segment.size(), SCAN_BYTES);
        let (mut end, mut bytes) = (from, 0);
        while let Some((position, header)) = scan.next()? {
            // A damaged offset would end the replay, without the producers of all later batches.
            if header.next_offset() > self.end {
                let (base, delta) = (header.base_offset.0, header.last_offset_delta);
                return Err(ScanError::Corrupt { position, reason: BatchError::Offsets { base, delta } });
            }
            if header.base_offset >= range.end {
                break;
            }
            // With a damaged sequence, a leader would acknowledge the producer's next batch as a duplicate.
            if header.producer_id != NO_PRODUCER {
                scan.check(position, &header)?;
            }
            producers.reach(&header, &mut promotion);
            producers.note_gap(end, &header);
            (end, bytes) = (header.next_offset(), bytes + header.size_bytes as u64);
            if !header.attributes.is_control() {
                producers.apply_data(&header);
                continue;
            }
            if let Some(aborted) = producers.apply_marker(&scan.batch(position, &header)?) {
                self.aborted.restore(&self.files, segment.base(), aborted);
            }
            self.aborted.note_marker();
            producers.unstable.remove_stable(high_watermark);
        }
        Ok(bytes)
    }
}
