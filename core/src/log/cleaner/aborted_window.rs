//! Finds the aborted transaction of each batch in a pass, with only a part of the transaction indexes in memory.

use std::{collections::BTreeMap, io, ops::Range};

use quorate_protocol::batch::BatchHeader;

use crate::{
    ids::{Offset, ProducerId},
    log::{AbortedTransaction, transactions::AbortedReader},
};

/// Each abort takes two offsets at least, so a window needs up to 4 MB besides the transactions that are open at its end.
const WINDOW_OFFSETS: i64 = if cfg!(test) { 16 } else { 1 << 16 };

pub(super) struct AbortedWindow {
    reader: AbortedReader,
    offsets: Range<Offset>,
    unreadable: Option<Range<Offset>>,
    /// The transactions that overlap `offsets`, by producer and offset of the marker.
    aborted: BTreeMap<(ProducerId, Offset), AbortedTransaction>,
}

impl AbortedWindow {
    pub(super) fn new(reader: AbortedReader) -> Self {
        Self { reader, offsets: Offset(0)..Offset(0), unreadable: None, aborted: BTreeMap::new() }
    }

    pub(super) fn is_used(&self) -> bool {
        !self.offsets.is_empty()
    }

    /// The offsets of a failed lookup.
    pub(super) fn unreadable(&self) -> Option<Range<Offset>> {
        self.unreadable.clone()
    }

    /// Returns the aborted transaction that a batch or marker belongs to. Its segment must not have been replaced.
    pub(super) fn find(&mut self, header: &BatchHeader) -> io::Result<Option<AbortedTransaction>> {
        if !header.attributes.is_transactional() {
            return Ok(None);
        }
        let (producer, offset) = (header.producer_id, header.base_offset);
        if !self.offsets.contains(&offset) {
            let offsets = offset..offset.plus(WINDOW_OFFSETS);
            let aborted = self.reader.overlapping(offsets.clone());
            let aborted = aborted.inspect_err(|_| self.unreadable = Some(offsets.clone()))?.into_iter();
            self.aborted.clear();
            self.aborted.extend(aborted.map(|aborted| ((aborted.producer, aborted.marker), aborted)));
            self.offsets = offsets;
        }
        let next = self.aborted.range((producer, offset)..).next().map(|(_, next)| *next);
        Ok(next.filter(|next| next.producer == producer && next.first <= offset))
    }
}
