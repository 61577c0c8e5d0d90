//! Recovers the log from the segments in its directory.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_consensus::{
    ids::LogIndex,
    runtime::{Disk, Open},
};

use super::{
    HardState, LogConfig, LogError, LogPosition,
    format::{
        BATCH_MAGIC, FileId, HEADER_BYTES, Header, HeaderError, LocatedRecord, Record, decode_batch,
        decode_batch_header,
    },
    recovery_point,
    view::{EntryLocation, Segment, View},
};
use crate::{
    config::{REPLACE_DISK_AND_VOTER, REPLACE_VOTER},
    disk::{read_file, remove_temporary_files},
};

/// A longer file is damaged: a segment ends after `segment_bytes` and one batch.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

pub(super) struct Recovered {
    pub(super) view: View,
    pub(super) next_batch: u64,
    pub(super) next_sequence: u64,
    /// Segments that a snapshot has replaced.
    pub(super) obsolete: Vec<PathBuf>,
    /// The snapshot to which the log must be reset, because its installation was interrupted.
    pub(super) reset_to: Option<LogPosition>,
    /// The position and the bytes of the batches after the recovery point, in the newest segment.
    pub(super) unconfirmed: Option<(u64, Vec<u8>)>,
}

impl Recovered {
    /// Replaces all that was recovered by a snapshot.
    pub(super) fn reset(&mut self, hard_state: HardState, snapshot: LogPosition) {
        self.view.reset(snapshot, hard_state);
        let replaced = std::mem::take(&mut self.view.segments);
        self.obsolete.extend(replaced.values().map(|segment| segment.path.clone()));
    }
}

struct Found {
    segment: Segment,
    header: Header,
    contents: Vec<u8>,
}

/// Reads and validates all segments. `acknowledged` is the recovery point.
pub(super) fn recover(
    config: &LogConfig,
    disk: &Arc<dyn Disk>,
    acknowledged: u64,
) -> Result<Recovered, LogError> {
    let dir = &config.dir;
    remove_temporary_files(disk, dir).map_err(|error| storage("clean", dir, &error))?;
    let mut found = read_segments(config, disk)?;
    let first = found.iter().rposition(|one| one.header.restart).unwrap_or(0);
    let obsolete = found.drain(..first).map(|one| one.segment.path).collect();
    let next_sequence = found.last().map_or(Some(1), |one| one.segment.sequence.checked_add(1));
    let Some(first) = found.first() else {
        return empty(config, acknowledged);
    };
    let mut replay = Replay::new(&first.header);
    let mut segments = found.into_iter().peekable();
    while let Some(one) = segments.next() {
        let end = segments.peek().map(|next| next.header.first_batch);
        replay.segment(one, end, acknowledged)?;
    }
    let reset_to = replay.reconcile(config)?;
    Ok(Recovered {
        view: replay.view,
        next_batch: replay.next_batch,
        next_sequence: next_sequence.ok_or_else(|| damaged(dir, 0, "segment numbers have run out"))?,
        obsolete,
        reset_to,
        unconfirmed: replay.unconfirmed,
    })
}

fn empty(config: &LogConfig, acknowledged: u64) -> Result<Recovered, LogError> {
    if config.must_exist || acknowledged > 0 {
        return Err(LogError::Damaged(format!(
            "the consensus log in {} is missing, and with it the votes of this voter; \
             {REPLACE_VOTER}",
            config.dir.display()
        )));
    }
    let view = View::new(LogPosition::start(config.log), HardState::default());
    let reset_to = config.snapshot;
    Ok(Recovered { view, next_batch: 1, next_sequence: 1, obsolete: Vec::new(), reset_to, unconfirmed: None })
}

/// Returns the segments of a directory in order, with validated headers.
fn read_segments(config: &LogConfig, disk: &Arc<dyn Disk>) -> Result<Vec<Found>, LogError> {
    let dir = &config.dir;
    let mut found = Vec::new();
    for name in disk.list(dir).map_err(|error| storage("list", dir, &error))? {
        if name == recovery_point::FILE_NAME {
            continue;
        }
        let path = dir.join(&name);
        let Some(sequence) = name.strip_suffix(".log").and_then(|number| number.parse().ok()) else {
            return Err(LogError::Foreign(format!(
                "{} is not a segment of the log; move it to another directory",
                path.display()
            )));
        };
        let file = disk.open(&path, Open::Read).map_err(|error| storage("open", &path, &error))?;
        let contents =
            read_file(&*file, SEGMENT_BYTES_MAX).map_err(|error| storage("read", &path, &error))?;
        let header = Header::decode(&contents).map_err(|reason| unreadable(&path, reason))?;
        if header.log != config.log {
            return Err(LogError::Foreign(format!(
                "{} belongs to the log {}, not to {}; restore the directory of this cluster",
                path.display(),
                header.log,
                config.log
            )));
        }
        found.push(Found { segment: Segment { sequence, path, id: header.file, file }, header, contents });
    }
    Ok(found)
}

struct Replay {
    view: View,
    next_batch: u64,
    /// Whether the chain at the view's base is known. It is not if the oldest segment begins with an entry that has replaced one in
    /// a deleted segment.
    base_known: bool,
    unconfirmed: Option<(u64, Vec<u8>)>,
}

impl Replay {
    fn new(first: &Header) -> Self {
        Self {
            view: View::new(first.last, first.hard_state),
            next_batch: first.first_batch,
            base_known: true,
            unconfirmed: None,
        }
    }

    /// Replays one segment, up to the first batch of the next one, `end`.
    fn segment(&mut self, found: Found, end: Option<u64>, acknowledged: u64) -> Result<(), LogError> {
        let Found { segment, header, contents } = found;
        let segment = Arc::new(segment);
        if header.first_batch != self.next_batch {
            return Err(damaged(
                &segment.path,
                0,
                "the segment before it is missing, or it belongs to another log",
            ));
        }
        self.view.hard_state = header.hard_state;
        let (mut at, mut confirmed) = (HEADER_BYTES, HEADER_BYTES);
        while end.is_none_or(|end| self.next_batch < end) {
            let rest = contents.get(at..).unwrap_or_default();
            match decode_batch(segment.id, at as u64, rest) {
                Some((number, length, records)) if number == self.next_batch => {
                    self.batch(&segment, records)
                        .map_err(|reason| damaged(&segment.path, at as u64, &reason))?;
                    self.next_batch += 1;
                    at += length;
                    if number <= acknowledged {
                        confirmed = at;
                    }
                }
                _ => {
                    let torn = end.is_none() && self.is_torn(segment.id, at, &contents, acknowledged);
                    if !torn {
                        return Err(lost(&segment.path, at as u64, self.next_batch));
                    }
                    break;
                }
            }
        }
        let unconfirmed = contents.get(confirmed..at).filter(|bytes| end.is_none() && !bytes.is_empty());
        self.unconfirmed = unconfirmed.map(|bytes| (confirmed as u64, bytes.to_vec()));
        self.view.segments.insert(segment.sequence, segment);
        Ok(())
    }

    /// Returns whether the log ends at `at` with a torn write: the batch is after the recovery point, and no later batch follows,
    /// which would have been written only after this one was acknowledged.
    fn is_torn(&self, file: FileId, at: usize, contents: &[u8], acknowledged: u64) -> bool {
        let later = |from: usize| {
            let rest = contents.get(from..).unwrap_or_default();
            rest.starts_with(&BATCH_MAGIC)
                && decode_batch_header(file, from as u64, rest)
                    .is_some_and(|(number, ..)| number > self.next_batch)
        };
        acknowledged < self.next_batch && !(at..contents.len()).any(later)
    }

    fn batch(&mut self, segment: &Arc<Segment>, records: Vec<LocatedRecord>) -> Result<(), String> {
        for (record, position, length) in records {
            match record {
                Record::HardState(hard_state) => self.view.hard_state = hard_state,
                Record::Truncate(after) => self.view.truncate_after(after),
                Record::Entry(entry, chain) => {
                    let before = entry.index.0.checked_sub(1).map(LogIndex);
                    let before = before.ok_or("an entry has the index 0")?;
                    if self.view.is_empty() && before < self.view.base.index {
                        self.view.base = LogPosition { index: before, ..LogPosition::default() };
                        self.base_known = false;
                    }
                    let known = self.base_known || before > self.view.base.index;
                    let previous = self.view.position(before).ok_or("entries are missing")?;
                    if known && previous.chain.link(entry.epoch, entry.published()) != chain {
                        return Err(format!("entry {} does not continue the log before it", entry.index));
                    }
                    let segment = segment.clone();
                    let location = EntryLocation { segment, position, length, epoch: entry.epoch, chain };
                    if !self.view.put(entry.index, location) {
                        return Err(format!("entries before {} are missing", entry.index));
                    }
                }
            }
        }
        Ok(())
    }

    /// Compares the log with the newest snapshot. Returns the snapshot if the log must be reset to it.
    fn reconcile(&mut self, config: &LogConfig) -> Result<Option<LogPosition>, LogError> {
        let (base, last) = (self.view.base, self.view.last());
        let gap = || {
            LogError::Damaged(format!(
                "the log in {} begins after entry {}, and no snapshot contains the entries before it; \
                 {REPLACE_VOTER}",
                config.dir.display(),
                base.index
            ))
        };
        let Some(snapshot) = config.snapshot else {
            return if base.index.0 == 0 { Ok(None) } else { Err(gap()) };
        };
        if snapshot.index < base.index {
            return Err(gap());
        }
        if snapshot.index > last.index {
            return Ok(Some(snapshot));
        }
        let known = self.base_known || snapshot.index > base.index;
        if known && self.view.position(snapshot.index) != Some(snapshot) {
            if snapshot.index > self.view.hard_state.commit {
                return Ok(Some(snapshot));
            }
            return Err(LogError::Damaged(format!(
                "the log in {} and its snapshot diverge at entry {}; \
                 {REPLACE_VOTER}",
                config.dir.display(),
                snapshot.index
            )));
        }
        if !self.base_known {
            self.view.remove_until(snapshot);
        }
        Ok(None)
    }
}

fn unreadable(path: &Path, reason: HeaderError) -> LogError {
    match reason {
        HeaderError::Damaged => damaged(path, 0, "its header is damaged"),
        HeaderError::Version(version) => LogError::Foreign(format!(
            "{} has version {version} of the format, which this build does not support; \
             use a newer one",
            path.display()
        )),
    }
}

fn lost(path: &Path, at: u64, batch: u64) -> LogError {
    damaged(path, at, &format!("batch {batch} was acknowledged and is missing or wrong"))
}

fn damaged(path: &Path, at: u64, reason: &str) -> LogError {
    LogError::Damaged(format!(
        "{} is damaged at offset {at}: {reason}. No file was changed. To truncate it there would lose \
         acknowledged entries and votes: {REPLACE_DISK_AND_VOTER}",
        path.display()
    ))
}

pub(super) fn storage(action: &str, path: &Path, error: &io::Error) -> LogError {
    LogError::Storage(format!("cannot {action} {}: {error}", path.display()))
}
