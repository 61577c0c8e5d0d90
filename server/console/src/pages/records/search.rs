//! Finds one page of matching records in several partitions, merged by timestamp. It sends no request itself.
//!
//! After every response, the page has exactly the matches that the scans have passed: a record that a better one displaces
//! becomes unread again. So a search can end at any time, and another continues at its positions without gap or duplicate.

use std::{mem, time::Duration};

use quorate_client::records::{Outcome, StoredRecord};
use quorate_consensus::runtime::Clock;
use quorate_protocol::batch::Batch;
use quorate_schemas::{RecordView, Verdict};

use super::{
    decode::{RecordCopy, input},
    row::{Problems, Row},
    scan::Scan,
    selector::{CANDIDATES_MAX, Candidate, Selector, Unpacked},
};

pub(super) const PAGE_ROWS: usize = 50;
/// Each round of candidates parses the batch from its start.
const CANDIDATES_GROWTH: usize = 16;
/// After this time a search releases its batch and its permit, and waits for the registry without them.
const PERMIT_WAIT_MAX: Duration = Duration::from_millis(300);
/// Longer than the timeouts of the registry's client.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The rank and the index of a scan. Lower ones come first on the page.
type Order = (i64, usize);

pub(super) struct Search {
    pub(super) scans: Vec<Scan>,
    page: Vec<(Order, Row)>,
    budget_bytes: usize,
    fetched_bytes: usize,
    pub(super) selector: Selector,
    /// Limits the time in which the filter decodes records.
    pub(super) decoding_max: Duration,
    problems: Problems,
    /// The record whose schemas have not arrived in time.
    awaited: Option<RecordCopy>,
    /// The next record is read in any case, so that the search makes progress.
    has_awaited: bool,
}

impl Search {
    pub(super) fn new(scans: Vec<Scan>, selector: Selector, budget_bytes: usize) -> Self {
        Self {
            scans,
            page: Vec::new(),
            budget_bytes,
            fetched_bytes: 0,
            selector,
            decoding_max: Duration::MAX,
            problems: Problems::default(),
            awaited: None,
            has_awaited: false,
        }
    }

    pub(super) fn rows(&self) -> impl ExactSizeIterator<Item = &Row> {
        self.page.iter().map(|(_, row)| row)
    }

    pub(super) fn problems(&self) -> Problems {
        let mut problems = self.problems.clone();
        problems.absent_fields = self.selector.fields.presence.warning();
        problems.undecoded =
            self.rows().find_map(|row| Some(((row.partition, row.offset), row.problem()?.clone())));
        problems
    }

    pub(super) fn unread_offsets(&self) -> i64 {
        self.scans.iter().map(|scan| scan.unread.end - scan.unread.start).fold(0, i64::saturating_add)
    }

    /// Counts compressed batches with their decompressed size.
    pub(super) fn read_bytes(&self) -> usize {
        self.fetched_bytes + self.selector.batches.added_bytes
    }

    pub(super) fn has_budget(&self) -> bool {
        self.read_bytes() < self.budget_bytes
    }

    /// The index of the scan to fetch for; `None` if no unread record belongs on the page.
    pub(super) fn next_scan(&self) -> Option<usize> {
        let unfinished =
            self.scans.iter().enumerate().filter(|(_, scan)| scan.unread.start < scan.unread.end);
        let first = unfinished.map(|(index, scan)| (scan.rank, index)).min()?;
        fits(&self.page, first).then_some(first.1)
    }

    /// Searches the response to the next fetch of a scan. Reads at least one record, so that every search makes progress.
    pub(super) async fn absorb(
        &mut self,
        index: usize,
        mut batches: Vec<(Batch<'_>, Outcome)>,
        is_late: &dyn Fn() -> bool,
    ) {
        self.fetched_bytes += batches.iter().map(|(batch, _)| batch.bytes().len()).sum::<usize>();
        let Some(scan) = self.scans.get_mut(index) else { return };
        let Some(covered) = scan.accept(&batches) else { return };
        batches.retain(|(batch, _)| batch.header().base_offset.0 < scan.unread.end);
        if !scan.is_forward() {
            batches.reverse();
        }
        let mut rest = batches.as_slice();
        while !rest.is_empty() {
            let absorbed =
                self.absorb_run(index, rest, is_late).await.filter(|_| self.has_budget() && !is_late());
            let Some(count) = absorbed else { return };
            rest = rest.get(count..).unwrap_or_default();
        }
        if let Some(scan) = self.scans.get_mut(index) {
            scan.pass(&covered);
        }
    }

    /// Loads the schemas at which [`Search::absorb`] has stopped. Returns false if there are none.
    pub(super) async fn await_schemas(&mut self) -> bool {
        let Some(record) = self.awaited.take() else { return false };
        self.load(record.partition, &record.stored(), REGISTRY_TIMEOUT).await;
        self.has_awaited = true;
        true
    }

    /// Searches the first of `batches`, and returns their number; `None` if the search ends inside them.
    async fn absorb_run(
        &mut self,
        index: usize,
        batches: &[(Batch<'_>, Outcome)],
        is_late: &dyn Fn() -> bool,
    ) -> Option<usize> {
        let (mut count, mut absorbed) = (1, Ok(true));
        match self.selector.unpack(batches).await {
            Ok(run) => {
                // Only a batch that is read alone can be blamed for a malformed record.
                for part in [run.as_slice(), run.get(..1)?] {
                    (count, absorbed) = (part.len(), self.absorb_records(index, part, is_late).await);
                    if absorbed.is_ok() {
                        break;
                    }
                }
            }
            Err(reason) => absorbed = Err(reason),
        }
        let (scan, first) = (self.scans.get(index)?, batches.first()?.0.header());
        // A cursor at the row's offset must leave the rest of the batch unread.
        let offset = if scan.is_forward() {
            first.base_offset.0.max(scan.unread.start)
        } else {
            first.next_offset().0.min(scan.unread.end) - 1
        };
        let partition = scan.partition;
        let is_read = absorbed
            .unwrap_or_else(|reason| self.offer(index, Row::unreadable(partition, offset, first, &reason)));
        let scan = self.scans.get_mut(index).filter(|_| is_read)?;
        for header in batches.iter().take(count).map(|(batch, _)| batch.header()) {
            scan.pass(&(header.base_offset.0..header.next_offset().0));
            // A marker has the time of the broker, which may be far from that of the records.
            if !header.attributes.is_control() {
                scan.reach(header.max_timestamp);
            }
        }
        Some(count)
    }

    /// Returns false if the search ends inside the batches. The error is the reason why one cannot be read.
    async fn absorb_records(
        &mut self,
        index: usize,
        run: &[Unpacked<'_>],
        is_late: &dyn Fn() -> bool,
    ) -> Result<bool, String> {
        // One more than a page marks the start of the next.
        let mut count = PAGE_ROWS + 1;
        while let Some(scan) = self.scans.get(index) {
            let found = self.selector.candidates(run, scan.unread.clone(), scan.direction, count);
            let candidates = found.await?;
            let (partition, mut rest) = (scan.partition, candidates.as_slice());
            while let Some(first) = rest.first() {
                if !mem::take(&mut self.has_awaited)
                    && !self.load(partition, &first.stored, PERMIT_WAIT_MAX).await
                {
                    self.awaited = Some(RecordCopy::beginning(partition, &first.stored));
                    return Ok(false);
                }
                // On a full page, most partitions have only one further match that is looked at.
                let room = PAGE_ROWS + 1 - self.page.len();
                let (verdicts, decided) = (self.selector.select(partition, rest, room).await, rest);
                rest = rest.get(verdicts.len()..).unwrap_or_default();
                let absorb = |(candidate, verdict)| self.absorb_candidate(index, candidate, verdict);
                if !decided.iter().zip(verdicts).all(absorb)
                    || is_late()
                    || (!first.is_match && self.selector.fields.busy >= self.decoding_max)
                {
                    return Ok(false);
                }
            }
            if candidates.len() < count {
                break;
            }
            count = CANDIDATES_MAX.min(count * CANDIDATES_GROWTH);
        }
        Ok(true)
    }

    /// Returns false if the registry takes longer than `timeout` for the schemas of a record.
    async fn load(&mut self, partition: i32, stored: &StoredRecord<'_>, timeout: Duration) -> bool {
        Clock::system().timeout(timeout, self.selector.fields.load(&input(partition, stored))).await.is_ok()
    }

    /// Returns false if the record does not fit on the page, and remains unread.
    fn absorb_candidate(
        &mut self,
        index: usize,
        Candidate { stored, outcome, .. }: &Candidate<'_>,
        verdict: Verdict<Box<RecordView>>,
    ) -> bool {
        let Some(partition) = self.scans.get(index).map(|scan| scan.partition) else { return false };
        let mut is_read = true;
        match verdict {
            Verdict::Match(view) => is_read = self.offer(index, Row::new(partition, stored, &view, *outcome)),
            Verdict::Unreadable(reason) => self.problems.add_unchecked((partition, stored.offset), reason),
            _ => {}
        }
        if is_read && let Some(scan) = self.scans.get_mut(index) {
            scan.pass(&(stored.offset..stored.offset + 1));
        }
        is_read
    }

    /// Adds the next match of a scan, and removes the last row of an overfull page. Returns false if that is the new one.
    fn offer(&mut self, index: usize, row: Row) -> bool {
        let Some(scan) = self.scans.get_mut(index) else { return false };
        scan.reach(row.timestamp);
        let order = (scan.rank, index);
        let is_kept = fits(&self.page, order);
        self.page.insert(self.page.partition_point(|(other, _)| *other <= order), (order, row));
        if self.page.len() > PAGE_ROWS
            && let Some(((_, index), displaced)) = self.page.pop()
            && let Some(scan) = self.scans.get_mut(index)
        {
            scan.resume_at(displaced.offset);
        }
        is_kept
    }
}

fn fits(page: &[(Order, Row)], order: Order) -> bool {
    page.get(PAGE_ROWS - 1).is_none_or(|(last, _)| order < *last)
}

#[cfg(test)]
#[path = "search_test.rs"]
mod tests;
