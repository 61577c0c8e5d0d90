//! One pass of the log cleaner over a log: reads the dirty segments, then writes all cleanable ones again.

use std::{collections::BTreeMap, collections::VecDeque, io, sync::Arc};

use quorate_protocol::{
    batch::{Batch, BatchError, BatchHeader},
    record_filter::FilterError,
};
use thiserror::Error;

use super::{
    aborted_window::AbortedWindow,
    batch_filter::{BatchFilter, FilteredBatch},
    batch_reader::BatchReader,
    last_batches::LastBatches,
    offset_map::{MapLimits, OffsetMap},
    replacement::CleanedSegment,
    segment_groups::{SourceSegment, group_len},
    segment_writer::SegmentWriter,
    throttler::Throttler,
};
use crate::{
    ids::{LeaderEpoch, Offset},
    log::{
        AbortedTransaction, DiskFailure, Log, LogConfig, ReadError, file_names::FileKind, files::Files,
        leader_epoch_cache::LeaderEpochCache, producer_states::ProducerStates, scan::ScanError,
        state::Compaction, wal::WalEntries,
    },
    runtime::{Rng, is_out_of_space},
};

/// A pass leaves this much free for the metadata log and checkpoints.
const SPARE_BYTES: u64 = 1 << 20;

/// Limits the size of the indexes, as a part of that of their segment.
const INDEX_DIVISOR: u64 = 64;

/// The input of a pass that the log does not have.
pub struct CleaningRequest<'a> {
    /// Records from here on are not cleaned: the last stable offset.
    pub limit: Offset,
    /// Tombstones and markers from here on are not removed, because a follower that copies the log has not fetched them.
    pub unfetched_tombstones: Offset,
    pub map: MapLimits,
    pub rng: &'a Rng,
}

/// The reason why a pass has ended early. The next one starts at the same first dirty offset.
#[derive(Debug, Error)]
pub enum CleanError {
    #[error("the node stops")]
    Stopped,
    /// The log was truncated, or its first segments were deleted.
    #[error("the log has changed")]
    Outdated,
    /// A batch on the disk is invalid: see [`Log::report_corrupt`].
    #[error("segment {base}, byte {position}: {reason}")]
    Corrupt { base: Offset, position: u32, reason: BatchError },
    /// The records of a valid batch cannot be read.
    #[error("the records of the batch at offset {offset} cannot be cleaned: {reason}")]
    Records { offset: Offset, reason: FilterError },
    /// The log is out of service, or the disk has failed.
    #[error(transparent)]
    Log(#[from] ReadError),
    #[error(transparent)]
    Disk(#[from] DiskFailure),
    /// The cleaned segment needs space before the old ones are removed.
    #[error("{free} bytes are free, and a cleaned segment needs {needed}")]
    NoSpace { free: u64, needed: u64 },
    #[error("the log cleaner panicked; the log lines before this one contain the panic message")]
    Panicked,
}

/// Bytes that a pass has transferred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanedBytes {
    /// The size of the segments that were read to build the map.
    pub mapped: u64,
    /// The size of the filtered segments.
    pub read: u64,
    /// What is left of them.
    pub written: u64,
    /// The share of the map's memory limit that was used, in percent.
    pub map_percent: u64,
}

/// A pass over a log. It holds no lock: each [`CleanedSegment`] is passed to [`Log::replace_segments`].
pub struct Cleaning {
    files: Files,
    /// The files of the segments that the pass writes.
    cleaned_files: Files,
    /// The base offset of the last of them.
    cleaned_base: Offset,
    config: LogConfig,
    wal_entries: WalEntries,
    pub(super) truncations: u64,
    first_dirty: Offset,
    segments: VecDeque<SourceSegment>,
    epochs: Arc<LeaderEpochCache>,
    filter: BatchFilter,
    aborted: AbortedWindow,
    /// The leader epoch of the last batch that was filtered.
    last_epoch: LeaderEpoch,
    bytes: CleanedBytes,
    /// The least free space that one of the segments needs that were skipped for a lack of it.
    needed_bytes: Option<u64>,
}

impl Log {
    /// Begins a pass over the segments up to the first uncleanable one. `None` if no segment is dirty.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn begin_cleaning(
        &mut self,
        request: &CleaningRequest<'_>,
        producers: &ProducerStates,
    ) -> Result<Option<Cleaning>, ReadError> {
        let now_ms = self.clock.wall_ms();
        self.check_usable()?;
        let Some(config) = self.config.compaction else { return Ok(None) };
        let end = self.first_uncleanable(request.limit, now_ms)?;
        let first_dirty = self.first_dirty_offset();
        let segments: VecDeque<SourceSegment> = (0..end).filter_map(|at| self.source_segment(at)).collect();
        let Some(map_end) = segments.back().map(|last| last.end).filter(|end| *end > first_dirty) else {
            return Ok(None);
        };
        let filter = BatchFilter {
            map: OffsetMap::new(first_dirty, request.map, request.rng),
            map_end,
            last_batches: LastBatches::new(producers, self.synced_end().min(request.limit)),
            transactions: BTreeMap::new(),
            now_ms,
            delete_retention_ms: config.delete_retention_ms,
            unfetched_tombstones: request.unfetched_tombstones,
            has_skipped_segment: false,
        };
        Ok(Some(Cleaning {
            files: self.files.clone(),
            cleaned_files: self.files.cleaned(),
            cleaned_base: Offset(0),
            config: self.config,
            wal_entries: self.wal_entries_below(map_end),
            truncations: self.truncations(),
            first_dirty,
            segments,
            epochs: Arc::new(self.epochs.clone()),
            filter,
            aborted: AbortedWindow::new(self.aborted_reader()),
            last_epoch: LeaderEpoch::NONE,
            bytes: CleanedBytes::default(),
            needed_bytes: None,
        }))
    }

    fn source_segment(&self, at: usize) -> Option<SourceSegment> {
        let segment = self.segments.get(at)?;
        let (base, end) = (segment.base(), self.end_of(at));
        Some(SourceSegment { base, end, size: segment.size(), last_modified_ms: segment.last_modified_ms })
    }

    /// Takes the log out of service because of an invalid batch that a pass has found, unless the log has changed since.
    pub fn report_corrupt(&mut self, cleaning: &Cleaning, base: Offset, position: u32, reason: BatchError) {
        let at = self.segments.iter().position(|segment| segment.base() == base);
        if let Some(at) = at.filter(|_| self.is_usable() && cleaning.truncations == self.truncations()) {
            self.handle_lookup_error(at, ScanError::Corrupt { position, reason });
        }
    }

    /// Rebuilds the transaction index that a pass could not read, if it is damaged.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn repair_after_cleaning(&mut self, cleaning: &Cleaning) -> Result<(), ReadError> {
        cleaning.aborted.unreadable().map_or(Ok(()), |offsets| self.aborted_transactions(offsets).map(drop))
    }

    /// Ends a pass after [`Cleaning::sync`]: the log is clean up to the end of the pass.
    pub fn finish_cleaning(&mut self, cleaning: &Cleaning) {
        if cleaning.truncations == self.truncations() {
            self.compaction.cleaned(cleaning.filter.map_end);
        }
    }
}

impl Cleaning {
    #[must_use]
    pub fn bytes(&self) -> CleanedBytes {
        self.bytes
    }

    /// True if the pass has read a batch of a transaction.
    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.aborted.is_used()
    }

    /// Reads the keys of the dirty segments. If the map becomes full, the pass covers the records up to there.
    ///
    /// # Errors
    /// [`CleanError`].
    pub async fn build_offset_map(&mut self, throttler: &Throttler) -> Result<(), CleanError> {
        let dirty = self.segments.iter().filter(|segment| segment.end > self.first_dirty);
        'segments: for segment in dirty.copied().collect::<Vec<_>>() {
            self.bytes.mapped += u64::from(segment.size);
            let mut reader = self.reader(&segment, segment.size)?;
            while let Some(batch) = reader.next().map_err(|error| self.scan_error(segment.base, error))? {
                self.filter.last_batches.add(batch.header());
                let is_aborted = self.find_aborted(batch.header())?.is_some();
                let full_at =
                    if is_aborted { Ok(None) } else { self.filter.add_keys(&batch, self.first_dirty) };
                if let Some(end) = full_at.map_err(|reason| records_error(batch.header(), reason))? {
                    self.filter.map_end = end;
                    break 'segments;
                }
                throttler.transferred(2 * batch.bytes().len()).await?;
            }
        }
        self.bytes.map_percent = self.filter.map.utilization_percent();
        self.segments.retain(|segment| segment.base < self.filter.map_end);
        Ok(())
    }

    /// Filters the next segments until some have changed, and returns them as one cleaned segment. `None` at the end.
    ///
    /// # Errors
    /// [`CleanError`]. [`CleanError::NoSpace`] follows all segments that there was space for.
    pub async fn next_segment(
        &mut self,
        throttler: &Throttler,
    ) -> Result<Option<CleanedSegment>, CleanError> {
        // A replay would write the old batches into the cleaned segment.
        throttler.unless_stopped(self.wal_entries.release()).await?;
        while let Some(first) = self.segments.front().copied() {
            self.cleaned_base = first.base;
            let count = self.next_group_len(throttler).await?;
            let group: Vec<SourceSegment> = self.segments.drain(..count.max(1)).collect();
            if count == 0 {
                continue;
            }
            let needed = space_for(size_of_group(&group));
            match self.clean_group(group, throttler).await {
                Ok(None) => {}
                Ok(cleaned) => return Ok(cleaned),
                Err(error) => {
                    // What is left is removed at the next start, or overwritten by the next pass.
                    let _ = CleanedSegment::remove_files(&self.cleaned_files, first.base);
                    return Err(match error {
                        CleanError::Disk(failure) if is_out_of_space(&failure.source) => {
                            CleanError::NoSpace { free: self.free_bytes()?, needed }
                        }
                        error => error,
                    });
                }
            }
        }
        match self.needed_bytes {
            Some(needed) => Err(CleanError::NoSpace { free: self.free_bytes()?, needed }),
            None => Ok(None),
        }
    }

    /// Returns the number of segments that become the next one. Without space for a copy of them, it is 1 if there is space for
    /// what the first one keeps, and otherwise 0: later ones may free that space.
    async fn next_group_len(&mut self, throttler: &Throttler) -> Result<usize, CleanError> {
        let free = self.free_bytes()?;
        let segments = self.segments.make_contiguous();
        let group = segments.get(..group_len(segments, &self.config)).unwrap_or_default();
        let Some(first) = group.first().copied().filter(|_| free < space_for(size_of_group(group))) else {
            return Ok(group.len());
        };
        let before = (self.last_epoch, self.filter.transactions.clone());
        let (mut kept, mut is_changed) = (0, false);
        let mut reader = self.reader(&first, first.size)?;
        let mut left = first.size as usize;
        while let Some(batch) = reader.next().map_err(|error| self.scan_error(first.base, error))? {
            left -= batch.bytes().len();
            let (filtered, _) = self.filter_next(&batch, left == 0)?;
            is_changed |= filtered != FilteredBatch::Unchanged;
            kept += filtered.bytes(&batch).len() as u64;
            throttler.transferred(batch.bytes().len()).await?;
        }
        let needed = space_for(kept);
        if !is_changed || needed <= self.free_bytes()? {
            (self.last_epoch, self.filter.transactions) = before;
            return Ok(1);
        }
        self.needed_bytes = Some(self.needed_bytes.map_or(needed, |least| least.min(needed)));
        self.filter.has_skipped_segment = true;
        Ok(0)
    }

    /// See [`BatchFilter::filter`]. `is_last` marks the last batch of a cleaned segment.
    fn filter_next(
        &mut self,
        batch: &Batch<'_>,
        is_last: bool,
    ) -> Result<(FilteredBatch, Offset), CleanError> {
        let header = batch.header();
        // A replica that copies the log finds the start of each leader epoch by its first batch.
        let begins_epoch =
            std::mem::replace(&mut self.last_epoch, header.leader_epoch) != header.leader_epoch;
        let is_aborted = self.find_aborted(header)?.is_some();
        self.filter
            .filter(batch, is_last || begins_epoch, is_aborted)
            .map_err(|reason| records_error(header, reason))
    }

    /// An index that does not match its checksum has changed, or is rebuilt before the next pass.
    fn find_aborted(&mut self, header: &BatchHeader) -> Result<Option<AbortedTransaction>, CleanError> {
        self.aborted.find(header).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => CleanError::Outdated,
            _ => self.disk_error(error),
        })
    }

    fn free_bytes(&self) -> Result<u64, CleanError> {
        self.files.disk.free_bytes(&self.files.dir).map_err(|error| self.disk_error(error))
    }

    /// Makes the replaced segments durable. Only then the log may count as clean: a power cut could bring records back
    /// that no later pass would remove.
    ///
    /// # Errors
    /// [`CleanError`].
    pub fn sync(&self) -> Result<(), CleanError> {
        self.files.disk.sync_dir(&self.files.dir).map_err(|error| self.disk_error(error))
    }

    /// Writes neighbouring segments into one. `None` if it would equal the single source.
    async fn clean_group(
        &mut self,
        group: Vec<SourceSegment>,
        throttler: &Throttler,
    ) -> Result<Option<CleanedSegment>, CleanError> {
        let Some((first, last)) = group.first().copied().zip(group.last().copied()) else { return Ok(None) };
        let mut writer = if group.len() > 1 { Some(self.writer(&first, &last)?) } else { None };
        let (mut removed_tombstones_end, mut has_removed_marker) = (Offset(0), false);
        for source in &group {
            let mut reader = self.reader(source, source.size)?;
            loop {
                let position = reader.position();
                let next = reader.next().map_err(|error| self.scan_error(source.base, error))?;
                let Some(batch) = next else { break };
                let bytes = batch.bytes().len();
                let is_last = source.base == last.base && position as usize + bytes == source.size as usize;
                let (filtered, end) = self.filter_next(&batch, is_last)?;
                has_removed_marker |=
                    batch.header().attributes.is_control() && filtered == FilteredBatch::Removed;
                removed_tombstones_end = removed_tombstones_end.max(end);
                if writer.is_none() && filtered != FilteredBatch::Unchanged {
                    writer = Some(self.copy_start(source, position, throttler).await?);
                }
                let mut transferred = bytes;
                if let Some(writer) = &mut writer {
                    let kept = filtered.bytes(&batch);
                    transferred += kept.len();
                    if !kept.is_empty() {
                        self.write(writer, batch.header(), kept).await?;
                    }
                }
                throttler.transferred(transferred).await?;
            }
            self.bytes.read += u64::from(source.size);
        }
        let Some(writer) = writer else {
            self.bytes.written += u64::from(first.size);
            return Ok(None);
        };
        let (segment, aborted) = writer.finish().await.map_err(|error| self.write_error(error))?;
        if removed_tombstones_end > Offset(0) {
            let prepared = Compaction::prepare_removed_tombstones(&self.files, removed_tombstones_end).await;
            prepared.map_err(|error| self.disk_error(error))?;
        }
        self.bytes.written += u64::from(segment.size());
        let truncations = self.truncations;
        let files = self.cleaned_files.clone();
        Ok(Some(CleanedSegment {
            sources: group,
            segment,
            aborted,
            files,
            truncations,
            removed_tombstones_end,
            has_removed_marker,
        }))
    }

    /// Starts a cleaned segment with the batches before the first one that changes.
    async fn copy_start(
        &mut self,
        source: &SourceSegment,
        end: u32,
        throttler: &Throttler,
    ) -> Result<SegmentWriter, CleanError> {
        let mut writer = self.writer(source, source)?;
        let mut reader = self.reader(source, end)?;
        while let Some(batch) = reader.next().map_err(|error| self.scan_error(source.base, error))? {
            self.write(&mut writer, batch.header(), batch.bytes()).await?;
            throttler.transferred(2 * batch.bytes().len()).await?;
        }
        Ok(writer)
    }

    /// Writes what is `kept` of a batch.
    async fn write(
        &mut self,
        writer: &mut SegmentWriter,
        header: &BatchHeader,
        kept: &[u8],
    ) -> Result<(), CleanError> {
        let aborted = self.find_aborted(header)?.filter(|aborted| aborted.marker == header.base_offset);
        writer.push(kept, aborted).await.map_err(|error| self.write_error(error))
    }

    fn writer(&self, first: &SourceSegment, last: &SourceSegment) -> Result<SegmentWriter, CleanError> {
        SegmentWriter::create(self.cleaned_files.clone(), self.config, first.base, last.last_modified_ms)
            .map_err(|error| self.write_error(error.into()))
    }

    fn reader(&self, source: &SourceSegment, end: u32) -> Result<BatchReader, CleanError> {
        let file = self.files.open(source.base, FileKind::Log);
        let file = file.map_err(|error| self.scan_error(source.base, error.into()))?;
        Ok(BatchReader::new(file, source, end, self.epochs.clone()))
    }

    fn scan_error(&self, base: Offset, error: ScanError) -> CleanError {
        match error {
            ScanError::Corrupt { position, reason } => CleanError::Corrupt { base, position, reason },
            ScanError::Io(source) => self.disk_error(source),
        }
    }

    fn write_error(&self, error: ScanError) -> CleanError {
        match error {
            ScanError::Io(source) => self.disk_error(source),
            // The batch was valid when it was read.
            error @ ScanError::Corrupt { .. } => self.disk_error(io::Error::other(error.to_string())),
        }
    }

    fn disk_error(&self, source: io::Error) -> CleanError {
        if source.kind() == io::ErrorKind::NotFound {
            return CleanError::Outdated;
        }
        DiskFailure { path: self.files.dir.clone(), source }.into()
    }
}

impl Drop for Cleaning {
    /// A cancelled pass leaves its files to the deletion of the partition.
    fn drop(&mut self) {
        self.cleaned_files.close_segment(self.cleaned_base);
    }
}

fn size_of_group(group: &[SourceSegment]) -> u64 {
    group.iter().map(|source| u64::from(source.size)).sum()
}

/// The free space that a cleaned segment of `bytes` needs. It may be part of `quorate.log.reserve.bytes`.
fn space_for(bytes: u64) -> u64 {
    bytes + bytes / INDEX_DIVISOR + SPARE_BYTES
}

fn records_error(header: &BatchHeader, reason: FilterError) -> CleanError {
    CleanError::Records { offset: header.base_offset, reason }
}
