//! Indexes the aborted transactions of appended batches, and looks them up for `read_committed` and the log cleaner.

use std::ops::Range;

use quorate_protocol::batch::MemoryRecords;

use super::{
    log::Log,
    producer_states::ProducerStates,
    read::ReadError,
    transactions::{AbortedReader, AbortedTransaction},
};
use crate::ids::Offset;

impl Log {
    /// Applies the batches of the last append to `producers`, and indexes the transactions that they abort. `end` is the log
    /// end offset before them.
    pub fn apply_appended(
        &mut self,
        producers: &mut ProducerStates,
        end: Offset,
        records: &MemoryRecords<'_>,
    ) {
        let (base, promotion) = (self.active_start(), self.promotion_after(end));
        producers
            .apply_all(end, records, promotion, |aborted| self.aborted.append(&self.files, base, aborted));
        self.aborted.try_write(&self.files);
    }

    /// Returns the aborted transactions that begin before the end of `range` and have their marker at its start or later, in
    /// the order of their markers. Rebuilds a damaged index.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn aborted_transactions(
        &mut self,
        range: Range<Offset>,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        self.check_usable()?;
        self.aborted.overlapping(&self.files, &range).or_else(|_| {
            self.repair_indexes_of(&range)?;
            Ok(self.aborted.overlapping(&self.files, &range).map_err(|source| self.failure(source))?)
        })
    }

    /// Returns false if [`Log::aborted_transactions`] is certain to find none. Reads no file.
    #[must_use]
    pub fn has_aborted_transactions(&self, range: Range<Offset>) -> bool {
        self.aborted.may_overlap(&range)
    }

    /// True if the log has or had the marker of a transaction.
    #[must_use]
    pub fn has_markers(&self) -> bool {
        self.aborted.has_markers()
    }

    #[must_use]
    pub fn aborted_reader(&self) -> AbortedReader {
        self.aborted.reader(&self.files)
    }

    fn repair_indexes_of(&mut self, range: &Range<Offset>) -> Result<(), ReadError> {
        for base in self.aborted.find_damaged(&self.files, range).map_err(|source| self.failure(source))? {
            self.aborted.discard(base, self.segments.next_base(self.segment_of(base)));
        }
        if let Some(missing) = self.aborted.missing() {
            self.replay_from_snapshot(missing, self.end)?;
            self.aborted.rebuilt(&self.files);
        }
        Ok(())
    }
}
