//! The transaction indexes of all segments of a log, and the range of offsets for which they lack entries.

use std::{collections::BTreeMap, io, ops::Range, path::PathBuf, sync::Arc};

use super::{
    checkpoint::{CHECKPOINT_FILE, Checkpoint},
    index::{AbortedTransaction, TransactionIndex},
};
use crate::{
    ids::Offset,
    log::{
        file_names::{FileKind, parse_file_name},
        files::Files,
    },
    runtime::{is_out_of_descriptors, read_file},
};

/// The checksums of ten billion aborts.
const CHECKPOINT_BYTES_MAX: u64 = 256 << 20;

const NO_END: Offset = Offset(i64::MAX);

/// `None` until the log has a marker.
#[derive(Clone, Default)]
pub(in crate::log) struct AbortedTransactions(Option<Box<Indexes>>);

#[derive(Clone, Default)]
struct Indexes {
    segments: BTreeMap<Offset, Slot>,
    /// The entries of these markers have to be rebuilt before the next lookup.
    missing: Option<Range<Offset>>,
    /// The number of the last change, and of the last ones that the files and the checkpoint have.
    change: u64,
    written_change: u64,
    synced_change: u64,
    has_checkpoint: bool,
}

#[derive(Clone)]
struct Slot {
    /// Shared with readers until it changes.
    index: Arc<TransactionIndex>,
    change: u64,
}

/// The share of the indexes in a full sync.
pub(in crate::log) struct IndexSync {
    pub(in crate::log) files: Vec<PathBuf>,
    pub(in crate::log) checkpoint: Vec<u8>,
    change: u64,
}

/// A copy of a log's transaction indexes, for lookups without the replica's lock.
pub struct AbortedReader {
    aborted: AbortedTransactions,
    files: Files,
}

impl AbortedReader {
    /// As [`Log::aborted_transactions`](crate::log::Log::aborted_transactions).
    ///
    /// # Errors
    /// A file has been replaced or deleted since the copy, or is damaged. The same lookup in the log repairs it.
    pub fn overlapping(&self, range: Range<Offset>) -> io::Result<Vec<AbortedTransaction>> {
        self.aborted.overlapping(&self.files, &range)
    }
}

impl AbortedTransactions {
    /// Verifies the files of a recovered log. `names` are those in its directory, `bases` the base offsets of its segments.
    pub(in crate::log) fn open(
        &mut self,
        files: &Files,
        names: &[String],
        bases: &[Offset],
        recovery_point: Offset,
    ) -> io::Result<()> {
        let checkpoint = names.iter().any(|name| name == CHECKPOINT_FILE).then(|| read_checkpoint(files));
        if let Some(checkpoint) = checkpoint.transpose()? {
            self.0.insert(Box::default()).load(files, checkpoint, bases, recovery_point)?;
        }
        for (base, kind) in names.iter().filter_map(|name| parse_file_name(name)) {
            if kind == FileKind::TxnIndex && bases.binary_search(&base).is_ok() {
                self.activate().add_file(files, base)?;
            }
        }
        if let Some(indexes) = &mut self.0 {
            indexes.add_missing(recovery_point..NO_END);
        }
        Ok(())
    }

    /// Records that the log has or had a marker. From then on it has a checkpoint.
    pub(in crate::log) fn note_marker(&mut self) {
        self.activate();
    }

    pub(in crate::log) fn has_markers(&self) -> bool {
        self.0.is_some()
    }

    pub(in crate::log) fn has_checkpoint(&self) -> bool {
        self.0.as_ref().is_some_and(|indexes| indexes.has_checkpoint)
    }

    pub(in crate::log) fn reader(&self, files: &Files) -> AbortedReader {
        AbortedReader { aborted: self.clone(), files: files.read_only() }
    }

    /// Adds the entry of a new marker in the segment at `base`, unless it has to follow missing ones.
    pub(in crate::log) fn append(&mut self, files: &Files, base: Offset, aborted: AbortedTransaction) {
        if self.missing().is_none_or(|missing| !missing.contains(&aborted.marker)) {
            self.restore(files, base, aborted);
        }
    }

    /// Adds the entry of a replayed marker, unless the index has it.
    pub(in crate::log) fn restore(&mut self, files: &Files, base: Offset, aborted: AbortedTransaction) {
        let indexes = self.activate();
        if Arc::make_mut(&mut indexes.slot(base).index).push(aborted)
            && indexes.change(base).has_unwritten_block()
        {
            self.try_write(files);
        }
    }

    /// Writes the changes to the files.
    pub(in crate::log) fn write(&mut self, files: &Files) -> io::Result<()> {
        let Some(indexes) = self.0.as_mut().filter(|indexes| indexes.written_change < indexes.change) else {
            return Ok(());
        };
        for slot in indexes.segments.values_mut().filter(|slot| slot.change > indexes.written_change) {
            Arc::make_mut(&mut slot.index).write(files)?;
        }
        indexes.written_change = indexes.change;
        Ok(())
    }

    /// As [`Self::write`], after a change that cannot be undone. The next append repeats a failed write, and fails with it.
    pub(in crate::log) fn try_write(&mut self, files: &Files) {
        if let Err(error) = self.write(files) {
            tracing::debug!("{}: a transaction index was not written: {error}", files.dir.display());
        }
    }

    pub(in crate::log) fn may_overlap(&self, range: &Range<Offset>) -> bool {
        self.missing().is_some() || self.blocks(range).next().is_some()
    }

    pub(in crate::log) fn overlapping(
        &self,
        files: &Files,
        range: &Range<Offset>,
    ) -> io::Result<Vec<AbortedTransaction>> {
        if self.missing().is_some() {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a transaction index is incomplete"));
        }
        let mut found = Vec::new();
        for (_, index, at) in self.blocks(range) {
            found.extend(index.read_block(files, at, range)?);
        }
        Ok(found)
    }

    /// Reads all blocks that may overlap `range`. Returns the segments with a damaged one.
    pub(in crate::log) fn find_damaged(
        &self,
        files: &Files,
        range: &Range<Offset>,
    ) -> io::Result<Vec<Offset>> {
        let mut damaged = Vec::new();
        for (base, index, at) in self.blocks(range) {
            // An open file stays readable after its removal.
            files.close(base, FileKind::TxnIndex);
            if damaged.last() != Some(&base)
                && unless_damaged(files, base, index.read_block(files, at, range))?.is_none()
            {
                damaged.push(base);
            }
        }
        Ok(damaged)
    }

    pub(in crate::log) fn missing(&self) -> Option<Range<Offset>> {
        self.0.as_ref()?.missing.clone()
    }

    /// Marks the indexes of the segments from `base` to `end` as missing. Without `end` they include the active one.
    pub(in crate::log) fn discard(&mut self, base: Offset, end: Option<Offset>) {
        self.activate().discard(base..end.unwrap_or(NO_END));
    }

    /// Follows the replay of the [missing](Self::missing) markers.
    pub(in crate::log) fn rebuilt(&mut self, files: &Files) {
        if let Some(indexes) = &mut self.0 {
            indexes.missing = None;
        }
        self.try_write(files);
    }

    /// Follows a truncation. Entries in the same block as a truncated one become missing.
    pub(in crate::log) fn truncated(&mut self, end: Offset) {
        if let Some(indexes) = &mut self.0 {
            indexes.truncate(end);
        }
    }

    /// Follows the deletion of a segment with its files.
    pub(in crate::log) fn segment_deleted(&mut self, base: Offset) {
        if let Some(indexes) = &mut self.0 {
            indexes.change += u64::from(indexes.segments.remove(&base).is_some());
        }
    }

    /// Replaces the indexes of the deleted segments in `range` with that of their cleaned segment, which is in `cleaned`.
    pub(in crate::log) fn replace(
        &mut self,
        files: &Files,
        range: Range<Offset>,
        index: TransactionIndex,
        cleaned: &Files,
    ) -> io::Result<()> {
        let (base, kind) = (range.start, FileKind::TxnIndex);
        if let Some(indexes) = &mut self.0 {
            indexes.change += indexes.segments.extract_if(range, |_, _| true).count() as u64;
        }
        if !index.is_empty() {
            files.disk.rename(&cleaned.path(base, kind), &files.path(base, kind))?;
            *self.activate().change(base) = index;
        }
        Ok(())
    }

    pub(in crate::log) fn needs_sync(&self) -> bool {
        self.0.as_ref().is_some_and(|indexes| indexes.synced_change < indexes.change)
    }

    /// Returns `None` if the checkpoint is up to date.
    pub(in crate::log) fn begin_sync(&mut self, files: &Files) -> Option<IndexSync> {
        self.try_write(files);
        let indexes = self.0.as_ref().filter(|indexes| self.needs_sync() || indexes.missing.is_some())?;
        let slots = || indexes.segments.iter().filter(|(_, slot)| !slot.index.is_empty());
        let checkpoint = Checkpoint {
            complete_end: self.missing().map_or(NO_END, |missing| missing.start),
            indexes: slots().map(|(base, slot)| (*base, slot.index.checksums())).collect(),
        };
        let unsynced = slots().filter(|(_, slot)| slot.change > indexes.synced_change);
        let files = unsynced.map(|(base, _)| files.path(*base, FileKind::TxnIndex)).collect();
        Some(IndexSync { files, checkpoint: checkpoint.encode(), change: indexes.change })
    }

    pub(in crate::log) fn finish_sync(&mut self, sync: &IndexSync) {
        let indexes = self.activate();
        (indexes.synced_change, indexes.has_checkpoint) = (sync.change, true);
    }

    fn activate(&mut self) -> &mut Indexes {
        self.0.get_or_insert_with(|| Box::new(Indexes { change: 1, ..Indexes::default() }))
    }

    /// Segment, index and number of the blocks that may overlap `range`.
    fn blocks(&self, range: &Range<Offset>) -> impl Iterator<Item = (Offset, &TransactionIndex, usize)> {
        let Range { start, end } = *range;
        let segments = self.0.iter().flat_map(move |indexes| {
            let first = indexes.segments.range(..=start).next_back().map_or(start, |(base, _)| *base);
            indexes.segments.range(first..)
        });
        let blocks = segments.flat_map(move |(base, Slot { index, .. })| {
            index.blocks_from(start).map(move |(at, block)| (block, (*base, &**index, at)))
        });
        let mut stable = start;
        blocks
            .take_while(move |(block, _)| std::mem::replace(&mut stable, block.last_stable) < end)
            .filter_map(move |(block, place)| (block.first < end).then_some(place))
    }
}

impl Indexes {
    /// Opens the indexes of a checkpoint, which may be older than a deletion, a truncation or a pass of the log cleaner.
    fn load(
        &mut self,
        files: &Files,
        checkpoint: Checkpoint,
        bases: &[Offset],
        end: Offset,
    ) -> io::Result<()> {
        self.has_checkpoint = true;
        let mut complete_end = checkpoint.complete_end;
        for (base, checksums) in checkpoint.indexes {
            let segment = bases.get(..bases.partition_point(|other| *other <= base)).and_then(<[_]>::last);
            let Some(&segment) = segment.filter(|_| base < end) else {
                self.change += 1;
                continue;
            };
            match unless_damaged(files, base, TransactionIndex::open(files, base, &checksums, end))? {
                Some(index) if segment == base => self.slot(base).index = Arc::new(index),
                _ => complete_end = complete_end.min(segment),
            }
        }
        if complete_end < NO_END {
            self.discard(complete_end..NO_END);
        }
        Ok(())
    }

    /// Registers an existing file. Its entries beyond those in the checkpoint are written again or removed.
    fn add_file(&mut self, files: &Files, base: Offset) -> io::Result<()> {
        // The checkpoint may be lost.
        if !self.has_checkpoint {
            self.add_missing(base..NO_END);
        }
        match self.segments.get(&base) {
            Some(slot) if slot.index.has_length_of_file(files)? => {}
            _ => _ = self.change(base),
        }
        Ok(())
    }

    fn slot(&mut self, base: Offset) -> &mut Slot {
        self.segments
            .entry(base)
            .or_insert_with(|| Slot { index: Arc::new(TransactionIndex::new(base)), change: 0 })
    }

    /// Returns the index of a segment, marked as changed.
    fn change(&mut self, base: Offset) -> &mut TransactionIndex {
        self.change += 1;
        let (change, slot) = (self.change, self.slot(base));
        slot.change = change;
        Arc::make_mut(&mut slot.index)
    }

    fn discard(&mut self, segments: Range<Offset>) {
        self.change += 1;
        for (base, slot) in self.segments.range_mut(segments.clone()) {
            *slot = Slot { index: Arc::new(TransactionIndex::new(*base)), change: self.change };
        }
        self.add_missing(segments);
    }

    fn truncate(&mut self, end: Offset) {
        let mut missing_start = self.missing.take().map_or(end, |missing| missing.start);
        for slot in self.segments.values_mut() {
            if let Some(removed) = Arc::make_mut(&mut slot.index).truncate(end) {
                self.change += 1;
                slot.change = self.change;
                missing_start = missing_start.min(removed);
            }
        }
        self.missing = (missing_start < end).then_some(missing_start..NO_END);
    }

    fn add_missing(&mut self, range: Range<Offset>) {
        let before = self.missing.take().unwrap_or(range.clone());
        self.missing = Some(before.start.min(range.start)..before.end.max(range.end));
    }
}

fn read_checkpoint(files: &Files) -> io::Result<Checkpoint> {
    let path = files.dir.join(CHECKPOINT_FILE);
    let checkpoint = match read_file(&*files.disk, &path, CHECKPOINT_BYTES_MAX) {
        Err(error) if is_out_of_descriptors(&error) => return Err(error),
        content => content.ok().and_then(|content| Checkpoint::decode(&content)),
    };
    Ok(checkpoint.unwrap_or_else(|| {
        tracing::warn!("{} is damaged; rebuilding the transaction indexes", path.display());
        Checkpoint::default()
    }))
}

/// Removes the file and returns `None` after a failed read that a rebuild may repair.
fn unless_damaged<T>(files: &Files, base: Offset, read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if !is_out_of_descriptors(&error) => {
            tracing::warn!(
                "{}: rebuilding the transaction index of segment {base}: {error}",
                files.dir.display()
            );
            files.remove(base, FileKind::TxnIndex).map(|()| None)
        }
        read => read.map(Some),
    }
}
