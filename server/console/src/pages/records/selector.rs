//! Applies a filter to the records of batches, for a list or an export.

use std::{collections::VecDeque, ops::Range, sync::Arc, time::Duration};

use quorate_client::records::StoredRecord;
use quorate_protocol::batch::Batch;
use quorate_schemas::DecodedRecord;

use super::{
    decode::Decoder,
    fields::FieldDecoder,
    filter::{Encoding, Filter},
    scan::Direction,
};

/// Limits the candidates in memory. A batch may have millions of records.
pub(super) const CANDIDATES_MAX: usize = 16 << 10;

/// A record that the filter has not rejected by its bytes.
pub(super) struct Candidate<'a> {
    pub(super) stored: StoredRecord<'a>,
    /// False if the decoded record decides.
    pub(super) is_match: bool,
}

pub(super) struct Selector {
    filter: Arc<Filter>,
    pub(super) batches: Decoder,
    pub(super) fields: FieldDecoder,
}

impl Selector {
    pub(super) fn new(filter: Arc<Filter>, fields: FieldDecoder) -> Self {
        Self { filter, batches: Decoder::default(), fields }
    }

    /// Keeps the schemas for another search, and counts its work from zero.
    pub(super) fn restarted(mut self) -> Self {
        self.fields.busy = Duration::ZERO;
        Self::new(self.filter, self.fields)
    }

    /// The first `count` candidates with these offsets in `direction`.
    pub(super) async fn candidates<'a>(
        &mut self,
        (batch, payload): (&'a Batch<'_>, &'a [u8]),
        Range { start, end }: Range<i64>,
        direction: Direction,
        count: usize,
    ) -> Result<VecDeque<Candidate<'a>>, String> {
        let (filter, decoder, mut found) = (&self.filter, &self.fields.decoder, VecDeque::new());
        let literal =
            if filter.may_match_literally(payload) { Encoding::Literal } else { Encoding::LiteralMismatch };
        let is_all_literal = decoder.is_literal(payload);
        if !filter.may_have_header(payload) || (is_all_literal && literal == Encoding::LiteralMismatch) {
            return Ok(found);
        }
        let mut visit = |stored: StoredRecord<'a>| {
            if stored.offset < start || stored.offset >= end {
                return stored.offset < end;
            }
            let is_literal = is_all_literal || decoder.is_plain(&stored.record);
            let verdict =
                filter.matches_bytes(&stored.record, if is_literal { literal } else { Encoding::Decoded });
            if verdict == Some(false) {
                return true;
            }
            let candidate = Candidate { stored, is_match: verdict.is_some() };
            if direction == Direction::Forward {
                found.push_back(candidate);
                return found.len() < count;
            }
            found.truncate(count - 1);
            found.push_front(candidate);
            true
        };
        self.batches.visit(batch, payload, &mut visit).await?;
        Ok(found)
    }

    /// Returns `view` of a candidate that matches. The error is the reason why the filter cannot check it.
    pub(super) async fn select<T: Send + 'static>(
        &mut self,
        partition: i32,
        candidate: &Candidate<'_>,
        view: fn(&DecodedRecord<'_>) -> T,
    ) -> Result<Option<T>, String> {
        let filter = (!candidate.is_match).then(|| self.filter.clone());
        let select = move |record: &DecodedRecord<'_>| {
            let is_match = filter.map_or(Ok(true), |filter| filter.matches_decoded(record))?;
            Ok(is_match.then(|| view(record)))
        };
        self.fields.inspect(partition, &candidate.stored, select).await?
    }
}
