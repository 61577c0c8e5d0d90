//! Compares what the source has with the log of this cluster. Pure.

use std::{cell::OnceCell, ops::Range};

use quorate_protocol::builder::NewRecord;

use super::{
    chunk::{Chunk, Content, PlainBatch, Span},
    producer::is_own,
};

/// Fails for a batch above `promotion_end` that no return has written.
pub(super) fn check_producers(source: &Chunk, promotion_end: i64) -> Result<(), String> {
    match source.spans.iter().find(|span| span.offsets.end > promotion_end && !is_own(span.producer)) {
        Some(span) => Err(format!("another client has written offset {} in the source", span.offsets.start)),
        None => Ok(()),
    }
}

/// Compares the offsets that both chunks have: each side compacts and deletes on its own.
pub(super) fn compare(ours: &Chunk, source: &Chunk) -> Result<(), String> {
    let mut ours = ours.spans.iter().map(Decoded::new).peekable();
    let mut source = source.spans.iter().map(Decoded::new).peekable();
    while let (Some(here), Some(there)) = (ours.peek(), source.peek()) {
        let (one, other) = (&here.span.offsets, &there.span.offsets);
        let (common, ends_first) = (one.start.max(other.start)..one.end.min(other.end), one.end <= other.end);
        if !common.is_empty() {
            compare_spans(here, there, common)?;
        }
        if ends_first {
            ours.next()
        } else {
            source.next()
        };
    }
    Ok(())
}

fn compare_spans(here: &Decoded<'_>, there: &Decoded<'_>, common: Range<i64>) -> Result<(), String> {
    let start = common.start;
    match (&here.span.content, &there.span.content) {
        (Content::Records(one), Content::Records(other)) => {
            if here.span.offsets == there.span.offsets && one.has_encoding_of(other) {
                return Ok(());
            }
            for offset in common {
                if here.record(one, offset)? != there.record(other, offset)? {
                    return Err(format!("the source has another record at offset {offset}"));
                }
            }
            Ok(())
        }
        (Content::Records(_), Content::Hidden) => {
            Err(format!("the source has a marker instead of the record at offset {start}"))
        }
        (_, Content::Records(_)) => {
            Err(format!("the source has a record at offset {start}, where this cluster has no committed one"))
        }
        // A filler hides a record only if the leader of that time had removed it, and this one has not yet.
        (_, Content::Filler | Content::Hidden) => Ok(()),
    }
}

/// Decompresses a span at most once, however many it overlaps.
struct Decoded<'a> {
    span: &'a Span,
    records: OnceCell<Result<Vec<NewRecord>, String>>,
}

impl<'a> Decoded<'a> {
    fn new(span: &'a Span) -> Self {
        Self { span, records: OnceCell::new() }
    }

    fn record(&self, batch: &PlainBatch, offset: i64) -> Result<Option<&NewRecord>, String> {
        let records = self.records.get_or_init(|| batch.records()).as_ref();
        let records = records.map_err(|error| format!("invalid batch at offset {offset}: {error}"))?;
        Ok(usize::try_from(offset - self.span.offsets.start).ok().and_then(|index| records.get(index)))
    }
}
