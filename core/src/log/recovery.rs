//! Log recovery: trusts everything below the recovery point, reads and checks everything above it.
//!
//! ```text
//!  | sealed, trusted | sealed, trusted | ....... R --- checked ---> | torn |
//!                                              ^ recovery point       ^ truncated here
//! ```
//! Below R an invalid batch is damage, since it was synced. Above R the log is the longest valid prefix. Five cases
//! above R are damage as well: a batch below the checkpointed high watermark of a complete replica; a valid batch after the
//! invalid one although the page cache survived, since a crashed process tears only its last write; a valid checksum with a
//! leader epoch beyond the metadata; a batch that the disk cannot read; and a log that was marked as damaged before.
//!
//! Any other invalid batch is truncated. Unless the log just ends inside of it, it may have been acknowledged after the last
//! checkpoint: its bytes are kept, and see [`RecoveryReport::may_lack_records`].

use std::{io, path::Path};

use quorate_protocol::batch::{BatchError, BatchHeader};

use super::{
    cleaner::complete_replacement,
    config::LogConfig,
    damaged_tail::{begins_unwritten, ends_inside_batch, written_end},
    error::{Damage, DiskFailure, Unusable},
    file_names::{DELETED, FileKind, parse_file_name},
    files::Files,
    index_recovery::resume_at,
    intact::ResumePoints,
    kept::KeptSegments,
    leader_epoch_cache::LeaderEpochCache,
    log::{Log, LogContext},
    mirror::MirrorConfig,
    partition_dir::{DirState, read_topic_id, write_topic_id},
    recent_batches::RecentBatches,
    recovery_report::{OpenError, PageCache, RecoveryOptions, RecoveryReport, TornTail},
    scan::{BatchScanner, SCAN_BYTES, ScanError, find_batch},
    segment::{SEGMENT_BYTES_MAX, Segment},
    segments::Segments,
    state::{
        Availability, CacheEstimate, Checkpointed, Compaction, Durability, FailedRead, Gaps, NewestSnapshot,
        WalState,
    },
    tiers::StartOffsets,
    transactions::AbortedTransactions,
    writer::LogWriter,
};
use crate::{
    ids::{LeaderEpoch, Offset, TopicId},
    runtime::is_path_error,
};

impl Log {
    /// Opens and recovers the log in `dir`, which is created if it does not exist.
    ///
    /// # Errors
    /// [`OpenError`]. Damage is not an error: it is reported, and the log is [`Unusable::Damaged`].
    pub fn open(
        dir: &Path,
        config: LogConfig,
        context: &LogContext,
        options: RecoveryOptions,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let log = Self::blank(dir, config, context, options);
        let high_watermark = options.high_watermark.unwrap_or_default();
        let expected_end = if options.has_committed() { high_watermark } else { Offset::default() };
        let report = RecoveryReport { high_watermark, ..RecoveryReport::default() };
        let mut loader = LogLoader { log, options, expected_end, has_gaps: false, report };
        match loader.run() {
            Ok(()) => Ok((loader.log, loader.report)),
            Err(LoadError::Error(error)) => Err(error),
            // The disk works: the other logs in the log directory are not affected.
            Err(LoadError::Io(source)) if is_path_error(&source) => {
                Err(DiskFailure { path: dir.to_owned(), source }.into())
            }
            Err(LoadError::Io(source)) => Err(loader.log.failure(source).into()),
        }
    }

    /// Returns an empty log without access to the disk. Its first batch creates `dir`, which must not exist.
    #[must_use]
    pub fn create(dir: &Path, topic: TopicId, config: LogConfig, context: &LogContext) -> Self {
        let mut log = Self::blank(dir, config, context, RecoveryOptions::unknown());
        log.segments.push(Segment::empty(log.end, log.clock.wall_ms()));
        (log.dir_state, log.wal) = (DirState::Missing(topic), WalState::default());
        log
    }

    /// A placeholder for a log that cannot be opened. It serves nothing and touches no file.
    #[must_use]
    pub fn unopened(dir: &Path, config: LogConfig, context: &LogContext, reason: String) -> Self {
        let mut log = Self::blank(dir, config, context, RecoveryOptions::unknown());
        log.segments.push(Segment::empty(log.end, log.clock.wall_ms()));
        log.availability.mark_unusable(Unusable::Unopened(reason));
        log
    }

    fn blank(dir: &Path, config: LogConfig, context: &LogContext, options: RecoveryOptions) -> Self {
        let files = Files::new(context.disk.clone(), context.file_cache.clone(), dir.to_owned());
        Self {
            files,
            config,
            mirror: MirrorConfig::default(),
            clock: context.clock.clone(),
            shared: context.shared.clone(),
            is_future: false,
            segments: Segments::default(),
            starts: StartOffsets::default(),
            end: Offset(0),
            epochs: LeaderEpochCache::default(),
            writer: LogWriter::default(),
            recent: RecentBatches::default(),
            aborted: AbortedTransactions::default(),
            opened_high_watermark: options.high_watermark.unwrap_or_default(),
            availability: Availability::default(),
            dir_state: if options.recovery_point.is_some() { DirState::Synced } else { DirState::Unsynced },
            durability: Durability::new(Offset(0), 0),
            checkpointed: Checkpointed::new(
                options.recovery_point.max(options.high_watermark).unwrap_or_default(),
            ),
            wal: WalState::replayed(),
            compaction: Compaction::new(options.first_dirty.unwrap_or_default()),
            snapshot: NewestSnapshot::default(),
            cache: CacheEstimate::default(),
            gaps: Gaps::default(),
            kept: KeptSegments::default(),
            resume_points: ResumePoints::default(),
        }
    }
}

pub(super) enum LoadError {
    Error(OpenError),
    Io(io::Error),
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The base offset and the size of each segment.
type SegmentSizes = Vec<(Offset, u32)>;

pub(super) struct LogLoader {
    pub(super) log: Log,
    pub(super) options: RecoveryOptions,
    /// The log had all records below, synced or not. A log that ends earlier has lost some, since the page cache
    /// survived, the replica is complete, or the WAL has their entries.
    expected_end: Offset,
    /// A batch above the recovery point follows a gap.
    pub(super) has_gaps: bool,
    pub(super) report: RecoveryReport,
}

impl LogLoader {
    fn run(&mut self) -> Result<(), LoadError> {
        self.log.files.disk.create_dir_all(&self.log.files.dir)?;
        self.log.compaction.load(&self.log.files)?;
        self.log.wal.load(&self.log.files)?;
        let Files { disk, dir, .. } = &self.log.files;
        if self.options.rewrite
            && !self.log.is_dir_synced()
            && let Some(topic) = read_topic_id(&**disk, dir)?
        {
            write_topic_id(&**disk, dir, topic)?;
        }
        let mut names = disk.list(dir)?;
        if complete_replacement(&self.log.files, &names)? {
            names = disk.list(dir)?;
        }
        let (mut found, unindexed) = self.segments(&names)?;
        self.log.kept = KeptSegments::load(&self.log.files, &names)?;
        let lowered = self.log.checkpointed.load_marker(&self.log.files)?;
        let unconfirmed = self.take_unconfirmed_start(lowered.is_some() || found.is_empty());
        self.remove_deleted_segments(&mut found)?;
        let first = found.first().map_or(self.options.log_start.unwrap_or_default(), |(base, _)| *base);
        let mut recovery_point = self.options.recovery_point.unwrap_or_default();
        if let Some(lowered) = lowered {
            self.log.compaction.truncated(lowered);
            recovery_point = recovery_point.min(lowered);
            self.expected_end = self.expected_end.min(lowered);
            self.report.high_watermark = self.report.high_watermark.min(lowered);
            self.log.opened_high_watermark = self.report.high_watermark;
        }
        self.report.may_lack_records = self.log.files.is_marked_incomplete()?;
        self.expected_end = self.expected_end.max(self.options.replayed_end.unwrap_or_default());
        let trusted = recovery_point.max(first);
        self.log.starts = StartOffsets::at(self.options.log_start.unwrap_or(first).max(first));
        self.log.end = first;
        if found.is_empty() {
            self.log.segments.push(Segment::empty(first, self.log.clock.wall_ms()));
        }
        // A segment that ends at the recovery point is checked as well: the log may have been truncated there, and its
        // indexes may still contain truncated entries.
        let resume = found.partition_point(|(base, _)| *base < trusted).saturating_sub(1);
        let now = self.log.clock.wall_ms();
        let sealed = found.iter().take(resume);
        self.log.segments.extend(sealed.map(|(base, size)| Segment::existing(*base, *size, now)));
        // With the first segments deleted beyond the recovery point, the epoch file may lack the epochs of the
        // remaining batches. All of them are read then.
        let known = recovery_point < first || self.read_epochs(&found, resume, trusted)?;
        let whole = known && self.check_all(&found, resume, trusted)?;
        let whole = whole && unconfirmed.is_none_or(|start| self.confirm_start(start));
        self.finish(resume, trusted, whole)?;
        self.log.tiered_mut().load_checkpoint(&names)?;
        self.rebuild_missing_indexes(&unindexed);
        let Log { aborted, files, segments, durability, .. } = &mut self.log;
        let bases: Vec<_> = segments.iter().map(Segment::base).collect();
        aborted.open(files, &names, &bases, durability.recovery_point())?;
        // The producers of a log that is opened out of service are not loaded.
        self.log.availability.forbid_resuming();
        if self.log.is_usable() {
            self.log.files.unmark_damaged();
        }
        Ok(())
    }

    /// A read would rebuild them under the replica's lock, on a network thread. After an error it tries that again.
    fn rebuild_missing_indexes(&mut self, unindexed: &[Offset]) {
        for base in unindexed {
            let at = self.log.segment_of(*base);
            if self.log.is_usable() && at + 1 < self.log.segments.len() {
                let _ = self
                    .log
                    .with_segment(at, |segment, files, config| segment.indexes(files, config).map(drop));
            }
        }
    }

    /// Returns all segments in order, and the base offsets of those that lack an index file. Removes leftovers of interrupted
    /// changes.
    fn segments(&self, names: &[String]) -> Result<(SegmentSizes, Vec<Offset>), LoadError> {
        let files = &self.log.files;
        let mut bases: Vec<Offset> = Vec::new();
        for name in names {
            match parse_file_name(name) {
                Some((base, FileKind::Log)) => bases.push(base),
                None if name.ends_with(".tmp") => files.disk.remove_file(&files.dir.join(name))?,
                None if name.ends_with(DELETED) => self.log.shared.deleted_files.push(files.dir.join(name)),
                _ => {}
            }
        }
        let mut index_files = vec![0; bases.len()];
        for (base, kind) in names.iter().filter_map(|name| parse_file_name(name)) {
            if FileKind::DERIVED.contains(&kind) {
                match bases.binary_search(&base).ok().and_then(|at| index_files.get_mut(at)) {
                    Some(count) => *count += usize::from(FileKind::INDEXES.contains(&kind)),
                    None => files.remove(base, kind)?,
                }
            }
        }
        let incomplete = bases.iter().zip(index_files).filter(|(_, count)| *count < FileKind::INDEXES.len());
        let unindexed = incomplete.map(|(base, _)| *base).collect();
        let mut found = Vec::new();
        for base in bases {
            let bytes = files.open(base, FileKind::Log)?.len()?;
            let size = u32::try_from(bytes).ok().filter(|size| *size <= SEGMENT_BYTES_MAX);
            let too_large = || OpenError::TooLarge { file: files.path(base, FileKind::Log), bytes };
            found.push((base, size.ok_or_else(too_large).map_err(LoadError::Error)?));
        }
        Ok((found, unindexed))
    }

    /// Checks the segments from the one with the recovery point on. Returns false if one is damaged.
    fn check_all(
        &mut self,
        found: &[(Offset, u32)],
        resume: usize,
        trusted: Offset,
    ) -> Result<bool, LoadError> {
        for (at, (base, size)) in found.iter().enumerate().skip(resume) {
            if at > resume && !self.follows(found, at) {
                let reason = format!(
                    "a segment starts at offset {base}, but the previous one ends at {}",
                    self.log.end
                );
                if self.log.end >= self.expected_end && self.may_be_torn(true) {
                    self.cut(found, at, 0, reason, false)?;
                    return Ok(true);
                }
                // The repair truncates a segment of the log, and keeps all later ones.
                let (previous, size) = found.get(at - 1).copied().unwrap_or((*base, 0));
                self.report_damage(previous, size, reason, None);
                return Ok(false);
            }
            self.log.end = self.log.end.max(*base);
            let checked = self.check_segment((*base, *size), found.get(at + 1).copied(), trusted);
            let (position, reason) = match checked {
                Ok(()) => continue,
                Err(ScanError::Io(error)) => return Err(error.into()),
                Err(ScanError::Corrupt { position, reason }) => (position, reason),
            };
            let failed_read = (reason == BatchError::Unreadable).then_some(FailedRead::Change);
            let is_never_torn = matches!(reason, BatchError::FutureEpoch { .. } | BatchError::Unreadable);
            let reason = reason.to_string();
            match self.finish_rebuild(*base, trusted) {
                Err(ScanError::Io(error)) => return Err(error.into()),
                Ok(()) | Err(ScanError::Corrupt { .. }) => {}
            }
            let behind = !is_never_torn && self.has_batches_after(found, at, position)?;
            if !is_never_torn && self.log.end >= trusted.max(self.expected_end) && self.may_be_torn(behind) {
                match self.check_batch_before(position) {
                    Ok(()) => return self.cut(found, at, position, reason, behind).map(|()| true),
                    Err(ScanError::Io(error)) => return Err(error.into()),
                    Err(ScanError::Corrupt { .. }) => {}
                }
            }
            self.report_damage(*base, position, reason, failed_read);
            return Ok(false);
        }
        let listed = trusted.max(self.expected_end);
        if self.log.end >= listed {
            return Ok(true);
        }
        let (base, size) = found.last().copied().unwrap_or((self.log.end, 0));
        let reason = format!("the log ends here, but the checkpoints or the WAL contain offset {listed}");
        self.report_damage(base, size, reason, None);
        Ok(false)
    }

    /// True if a crash can explain an invalid batch: the last one in the log, or after a power cut any one.
    fn may_be_torn(&self, has_batches_after: bool) -> bool {
        let is_possible = !has_batches_after || self.options.page_cache == PageCache::Lost;
        is_possible && !self.log.files.is_marked_damaged()
    }

    /// True if a segment starts where the previous one ends. Only a gap that is larger than a segment can hold is valid:
    /// the log was rolled because of it.
    fn follows(&self, found: &[(Offset, u32)], at: usize) -> bool {
        let base = found.get(at).map_or(self.log.end, |(base, _)| *base);
        let before = at.checked_sub(1).and_then(|before| found.get(before)).map_or(base, |(base, _)| *base);
        base == self.log.end || (base > self.log.end && is_far(before, base))
    }

    /// Checks one segment and adds it to the log. `later` is the next one.
    fn check_segment(
        &mut self,
        (base, size): (Offset, u32),
        later: Option<(Offset, u32)>,
        trusted: Offset,
    ) -> Result<(), ScanError> {
        let mut segment = Segment::existing(base, size, self.log.clock.wall_ms());
        let from = self.resume_position(&mut segment, trusted)?;
        self.log.segments.push(segment);
        let file = self.log.files.open(base, FileKind::Log)?;
        let mut scan = BatchScanner::new(&*file, from, size, SCAN_BYTES);
        while let Some((position, header)) = scan.next()? {
            self.check_against_successor(&mut scan, (position, &header), later, trusted)?;
            // The last offset of a batch is trusted only if it agrees with the recovery point.
            let ends_early = later.is_none() && scan.is_at_end() && header.next_offset() < trusted;
            if header.next_offset() > trusted || ends_early {
                scan.check(position, &header)?;
                self.report.checked_bytes += header.size_bytes as u64;
            }
            self.add_batch(position, &header, trusted)?;
        }
        self.finish_rebuild(base, trusted)
    }

    /// Syncs indexes that were rebuilt below the recovery point.
    fn finish_rebuild(&mut self, base: Offset, trusted: Offset) -> Result<(), ScanError> {
        match self.log.segments.last_mut() {
            Some(segment) if trusted > base && self.report.indexes_rebuilt => {
                segment.finish_rebuild(&self.log.files)
            }
            _ => Ok(()),
        }
    }

    /// Returns the position where the check of a segment starts: after the last indexed batch below the recovery point,
    /// or 0. Truncates the segment's state to it.
    fn resume_position(&mut self, segment: &mut Segment, trusted: Offset) -> Result<u32, ScanError> {
        let (files, config) = (&self.log.files, &self.log.config);
        let base = segment.base();
        if trusted > base {
            match resume_at(files, config, segment, trusted) {
                Ok(Some((position, end))) => {
                    self.log.end = end;
                    return Ok(position);
                }
                Err(ScanError::Io(error)) => return Err(error.into()),
                // The indexes do not match the batches: rebuild them.
                Ok(None) | Err(ScanError::Corrupt { .. }) => self.report.indexes_rebuilt = true,
            }
        }
        if trusted > base {
            segment.begin_rebuild(files)?;
        } else {
            segment.restart_indexes(files)?;
        }
        self.log.end = self.log.end.max(base);
        Ok(0)
    }

    fn add_batch(&mut self, position: u32, header: &BatchHeader, trusted: Offset) -> Result<(), ScanError> {
        let found = header.leader_epoch;
        if let Some(current) =
            self.options.leader_epoch.filter(|current| found > *current && header.base_offset >= trusted)
        {
            return Err(ScanError::Corrupt { position, reason: BatchError::FutureEpoch { found, current } });
        }
        let Log { segments, files, config, epochs, end, aborted, clock, .. } = &mut self.log;
        // After a full truncation, the file may still have the epochs of the earlier log. Those of a mirror's source are lower.
        let is_first = segments.len() == 1 && position == 0 && header.base_offset >= trusted;
        if is_first && epochs.latest().is_some_and(|entry| header.leader_epoch < entry.epoch) {
            *epochs = LeaderEpochCache::default();
        }
        let Some(segment) = segments.last_mut() else { return Ok(()) };
        let newest = epochs.latest().map_or(LeaderEpoch::NONE, |entry| entry.epoch);
        let fell = header.base_offset >= trusted && header.leader_epoch < newest;
        if header.base_offset < *end || segment.relative(header.last_offset()).is_none() || fell {
            let reason = BatchError::Offsets { base: header.base_offset.0, delta: header.last_offset_delta };
            return Err(ScanError::Corrupt { position, reason });
        }
        segment.add_batch(files, config, header)?;
        if header.base_offset >= trusted {
            epochs.assign(header.leader_epoch, header.base_offset);
            segment.verified.insert(position..segment.size(), clock.now());
            if header.attributes.is_control() {
                aborted.note_marker();
            }
        }
        *end = header.next_offset();
        Ok(())
    }

    /// True if a valid batch that may belong to the log follows the invalid one.
    fn has_batches_after(&self, found: &[(Offset, u32)], at: usize, position: u32) -> io::Result<bool> {
        let mut from = position.saturating_add(1);
        for (base, size) in found.iter().skip(at) {
            let file = self.log.files.open(*base, FileKind::Log)?;
            if find_batch(&*file, from, *size, self.log.end)?.is_some() {
                return Ok(true);
            }
            from = 0;
        }
        Ok(false)
    }

    /// Truncates a torn tail and removes all later segments.
    fn cut(
        &mut self,
        found: &[(Offset, u32)],
        at: usize,
        position: u32,
        reason: String,
        batches_after: bool,
    ) -> Result<(), LoadError> {
        let Some((base, size)) = found.get(at) else { return Ok(()) };
        let files = &self.log.files;
        let behind: u64 = found.iter().skip(at + 1).map(|(_, size)| u64::from(*size)).sum();
        let bytes = u64::from(size - position) + behind;
        let torn = files.open(*base, FileKind::Log)?;
        let is_unwritten =
            self.options.page_cache == PageCache::Lost && begins_unwritten(&*torn, position, self.log.end)?;
        if !is_unwritten && (batches_after || !ends_inside_batch(&*torn, position, *size)?) {
            // The leader epochs of the batches before it have no checksum.
            self.report.high_watermark = Offset::default();
            if self.options.is_complete {
                files.mark_incomplete()?;
                self.report.may_lack_records = true;
            }
            let end = self.log.end;
            let id = self.log.kept().keep_tail(*base, position, end)?;
            self.log.kept().keep_segments(id, base.plus(1))?;
        }
        let files = &self.log.files;
        for (base, _) in found.iter().skip(at + 1).rev() {
            remove_segment(files, *base)?;
        }
        if position == 0 && at > 0 {
            remove_segment(files, *base)?;
            if self.log.segments.last().is_some_and(|segment| segment.base() == *base) {
                self.log.segments.pop();
            }
        } else {
            let file = files.open(*base, FileKind::Log)?;
            file.set_len(u64::from(position))?;
            self.log.shared.wal.segment_syncs.sync_now(&self.log.files.dir, &*file)?;
        }
        files.disk.sync_dir(&files.dir)?;
        let file = files.path(*base, FileKind::Log);
        let end = self.log.end;
        tracing::warn!(
            "{}: truncated {bytes} unsynced bytes at position {position}, offset {end}: {reason}",
            file.display()
        );
        self.report.torn_tail = Some(TornTail { file, position, end, bytes, reason, batches_after });
        Ok(())
    }

    /// Ends the log at an invalid batch of segment `at`, which was found before the log end offset is known.
    pub(super) fn damage(
        &mut self,
        at: usize,
        base: Offset,
        size: u32,
        error: ScanError,
    ) -> Result<(), LoadError> {
        let failed_read = error.is_unreadable().then_some(FailedRead::Change);
        let (position, reason) = match error {
            ScanError::Io(error) => return Err(error.into()),
            ScanError::Corrupt { position, reason } => (position, reason.to_string()),
        };
        self.log.segments.truncate(at);
        let mut segment = Segment::existing(base, size, self.log.clock.wall_ms());
        segment.restart_indexes(&self.log.files)?;
        self.log.segments.push(segment);
        self.report_damage(base, position, reason, failed_read);
        Ok(())
    }

    pub(super) fn report_damage(
        &mut self,
        base: Offset,
        mut position: u32,
        reason: String,
        failed_read: Option<FailedRead>,
    ) {
        if self.log.segments.last().is_some_and(|segment| segment.base() == base) {
            (position, self.log.end) = self.log.valid_end(self.log.segments.len() - 1, position);
        }
        let file = self.log.files.path(base, FileKind::Log);
        let damage = Damage { file, position, offset: self.log.end, reason };
        tracing::error!("the log is damaged, and this replica is out of service: {damage}");
        self.log.files.mark_damaged();
        let known = self.expected_end.max(self.log.checkpointed.max()).max(self.log.end.plus(1));
        let written = written_end(&self.log.files, base, position, self.log.end).ok().flatten();
        self.report.written_end = written.filter(|written| written.end >= known);
        self.report.high_watermark = Offset::default();
        // Only in memory: a damaged log is not synced, so the checkpoint still fits a segment that is restored.
        self.log.epochs.truncate_to(self.log.end);
        self.log.availability.mark_damaged(damage.clone(), failed_read);
        self.report.damage = Some(damage);
    }

    /// Sets local start, synced end and recovery point once the log end offset is known.
    fn finish(&mut self, resume: usize, trusted: Offset, whole: bool) -> Result<(), LoadError> {
        let log = &mut self.log;
        log.durability = Durability::new(trusted.min(log.end), self.report.checked_bytes);
        if log.segments.is_empty() {
            log.segments.push(Segment::empty(log.end, log.clock.wall_ms()));
        }
        log.cache.clear_tail(log.end);
        if self.options.rewrite && log.is_usable() {
            log.rewrite_from(resume)?;
        }
        if log.end > trusted || self.report.indexes_rebuilt || self.report.torn_tail.is_some() {
            log.mark_unsynced_from(resume);
        }
        if whole && log.local_start() > log.end {
            // The local start was raised and checkpointed, but the records up to it were lost unsynced.
            let start = log.local_start();
            log.starts.truncated(log.end);
            log.truncate_fully_and_start_at(start).map_err(|error| LoadError::Io(io::Error::other(error)))?;
        }
        log.starts.truncated(log.end);
        log.compaction.truncated(log.end);
        log.durability.start_recovered(log.local_start());
        log.epochs.delete_before(log.local_start());
        if log.is_usable() {
            // Records that were lost with the page cache are not expected again at the next start.
            log.checkpointed.lower(&log.files, log.end)?;
            if self.has_gaps || Gaps::is_marked(&log.files)? {
                log.gaps.mark(&log.files, log.end)?;
            }
        }
        log.validate();
        Ok(())
    }
}

/// True if a segment that starts at `base` cannot have a batch at `next`, because an index entry has no space for the
/// difference.
pub(super) fn is_far(base: Offset, next: Offset) -> bool {
    next.0.saturating_sub(base.0) > i64::from(i32::MAX)
}

pub(super) fn remove_segment(files: &Files, base: Offset) -> io::Result<()> {
    files.remove_all(base, FileKind::SEGMENT)?;
    files.remove(base, FileKind::Snapshot)
}
