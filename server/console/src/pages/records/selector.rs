//! Applies a filter to the records of batches, for a list or an export.

use std::{borrow::Cow, collections::VecDeque, ops::Range, sync::Arc, time::Duration};

use quorate_client::records::{Outcome, StoredRecord};
use quorate_protocol::batch::Batch;
use quorate_schemas::{IsolatedDecoder, RecordView, Verdict, View};

use super::{
    decode::{Decoder, input},
    filter::{Encoding, Filter},
    scan::Direction,
};

/// Limits the candidates in memory. A batch may have millions of records.
pub(super) const CANDIDATES_MAX: usize = 16 << 10;
/// Batches are searched together up to this size.
const RUN_BYTES: usize = 128 << 10;

/// A batch with its encoded records.
pub(super) struct Unpacked<'a> {
    batch: &'a Batch<'a>,
    outcome: Outcome,
    payload: Cow<'a, [u8]>,
}

/// A record that the filter has not rejected by its bytes.
pub(super) struct Candidate<'a> {
    pub(super) stored: StoredRecord<'a>,
    pub(super) outcome: Outcome,
    /// False if the decoded record decides.
    pub(super) is_match: bool,
}

pub(super) struct Selector {
    filter: Arc<Filter>,
    pub(super) batches: Decoder,
    pub(super) fields: IsolatedDecoder,
    pub(super) view: View,
}

impl Selector {
    pub(super) fn new(filter: Arc<Filter>, fields: IsolatedDecoder, view: View) -> Self {
        Self { filter, batches: Decoder::default(), fields, view }
    }

    /// Keeps the schemas for another search, and counts its work from zero.
    pub(super) fn restarted(mut self) -> Self {
        (self.fields.busy, self.fields.lost) = (Duration::ZERO, Duration::ZERO);
        Self::new(self.filter, self.fields, self.view)
    }

    /// Decompresses the first of `batches`, and further ones while they are small: a request to the decoder for each would take longer
    /// than its records. The error is the reason why the first cannot be read.
    pub(super) async fn unpack<'a>(
        &mut self,
        batches: &'a [(Batch<'a>, Outcome)],
    ) -> Result<Vec<Unpacked<'a>>, String> {
        let (mut run, mut bytes) = (Vec::new(), 0);
        for (batch, outcome) in batches {
            let payload = match self.batches.payload(batch).await {
                Ok(payload) => payload,
                Err(reason) if run.is_empty() => return Err(reason),
                Err(_) => break,
            };
            bytes += payload.len();
            run.push(Unpacked { batch, outcome: *outcome, payload });
            if bytes >= RUN_BYTES {
                break;
            }
        }
        Ok(run)
    }

    /// The first `count` candidates with the offsets `unread`, in batches that are ordered by `direction`.
    pub(super) async fn candidates<'a>(
        &mut self,
        run: &'a [Unpacked<'_>],
        unread: Range<i64>,
        direction: Direction,
        count: usize,
    ) -> Result<Vec<Candidate<'a>>, String> {
        let mut found = Vec::new();
        for unpacked in run {
            let header = unpacked.batch.header();
            let is_unread = header.base_offset.0 < unread.end && header.next_offset().0 > unread.start;
            if found.len() < count && is_unread && !header.attributes.is_control() {
                found.extend(
                    self.candidates_in(unpacked, unread.clone(), direction, count - found.len()).await?,
                );
            }
        }
        Ok(found)
    }

    async fn candidates_in<'a>(
        &mut self,
        Unpacked { batch, outcome, payload }: &'a Unpacked<'_>,
        Range { start, end }: Range<i64>,
        direction: Direction,
        count: usize,
    ) -> Result<Vec<Candidate<'a>>, String> {
        let (filter, decoder, mut found) = (&self.filter, &self.fields.decoder, VecDeque::new());
        let literal =
            if filter.may_match_literally(payload) { Encoding::Literal } else { Encoding::LiteralMismatch };
        let is_all_literal = decoder.is_literal(payload);
        if !filter.may_have_header(payload) || (is_all_literal && literal == Encoding::LiteralMismatch) {
            return Ok(Vec::new());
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
            let candidate = Candidate { stored, outcome: *outcome, is_match: verdict.is_some() };
            if direction == Direction::Forward {
                found.push_back(candidate);
                return found.len() < count;
            }
            found.truncate(count - 1);
            found.push_front(candidate);
            true
        };
        self.batches.visit(batch, payload, &mut visit).await?;
        Ok(found.into())
    }

    /// Returns the verdicts on the first candidates: at least one, and up to `matches_max` matches.
    pub(super) async fn select(
        &mut self,
        partition: i32,
        candidates: &[Candidate<'_>],
        matches_max: usize,
    ) -> Vec<Verdict<Box<RecordView>>> {
        let shows_bytes = !self.view.is_line && self.view.columns.is_empty();
        let is_plain =
            |first: &Candidate<'_>| first.is_match && self.fields.decoder.is_plain(&first.stored.record);
        if shows_bytes && candidates.first().is_some_and(is_plain) {
            return vec![Verdict::Match(Box::default())];
        }
        let records =
            candidates.iter().map(|candidate| (input(partition, &candidate.stored), candidate.is_match));
        self.fields.decode(records, &self.view, matches_max).await
    }
}
