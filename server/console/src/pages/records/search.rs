//! Finds one page of matching records in several partitions, merged by timestamp. It sends no request itself.
//!
//! After every response, the page has exactly the matches that the scans have passed: a record that a better one displaces
//! becomes unread again. So a search can end at any time, and another continues at its positions without gap or duplicate.

use std::{collections::VecDeque, ops::Range};

use quorate_client::records::Outcome;
use quorate_protocol::batch::Batch;

use super::{decode::Decoder, filter::Filter, row::Row, scan::Scan};

pub(super) const PAGE_ROWS: usize = 50;

/// The rank and the index of a scan. Lower ones come first on the page.
type Order = (i64, usize);

pub(super) struct Search<'a> {
    pub(super) scans: Vec<Scan>,
    filter: &'a Filter,
    page: Vec<(Order, Row)>,
    budget_bytes: usize,
    fetched_bytes: usize,
    pub(super) decoder: Decoder,
}

impl<'a> Search<'a> {
    pub(super) fn new(scans: Vec<Scan>, filter: &'a Filter, budget_bytes: usize) -> Self {
        Self { scans, filter, page: Vec::new(), budget_bytes, fetched_bytes: 0, decoder: Decoder::default() }
    }

    pub(super) fn rows(&self) -> impl ExactSizeIterator<Item = &Row> {
        self.page.iter().map(|(_, row)| row)
    }

    pub(super) fn unread_offsets(&self) -> i64 {
        self.scans.iter().map(|scan| scan.unread.end - scan.unread.start).fold(0, i64::saturating_add)
    }

    /// Counts compressed batches with their decompressed size.
    pub(super) fn read_bytes(&self) -> usize {
        self.fetched_bytes + self.decoder.added_bytes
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

    /// Searches the response to the next fetch of a scan. Reads at least one batch, so that every search makes progress.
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
        for (batch, outcome) in &batches {
            if !self.absorb_batch(index, batch, *outcome).await || !self.has_budget() || is_late() {
                return;
            }
        }
        if let Some(scan) = self.scans.get_mut(index) {
            scan.pass(&covered);
        }
    }

    /// Returns false if a match does not fit on the page.
    async fn absorb_batch(&mut self, index: usize, batch: &Batch<'_>, outcome: Outcome) -> bool {
        let Some(scan) = self.scans.get(index) else { return false };
        let header = batch.header();
        let offsets: Range<i64> = header.base_offset.0..header.next_offset().0;
        let is_marker = header.attributes.is_control();
        if !is_marker {
            let rows = matches(&mut self.decoder, self.filter, scan, batch, outcome).await;
            let rows = rows.unwrap_or_else(|reason| {
                // A cursor at the row's offset must leave the whole batch unread.
                let offset = if scan.is_forward() {
                    offsets.start.max(scan.unread.start)
                } else {
                    offsets.end.min(scan.unread.end) - 1
                };
                vec![Row::unreadable(scan.partition, offset, header, &reason)]
            });
            if !rows.into_iter().all(|row| self.offer(index, row)) {
                return false;
            }
        }
        if let Some(scan) = self.scans.get_mut(index) {
            scan.pass(&offsets);
            // A marker has the time of the broker, which may be far from that of the records.
            if !is_marker {
                scan.reach(header.max_timestamp);
            }
        }
        true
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

/// The first unread matches of a batch in the direction of the scan. One more than a page marks the start of the next.
async fn matches(
    decoder: &mut Decoder,
    filter: &Filter,
    scan: &Scan,
    batch: &Batch<'_>,
    outcome: Outcome,
) -> Result<Vec<Row>, String> {
    let payload = decoder.payload(batch).await?;
    if !filter.may_match(&payload) {
        return Ok(Vec::new());
    }
    let (mut found, is_forward, Range { start, end }) =
        (VecDeque::new(), scan.is_forward(), scan.unread.clone());
    decoder
        .visit(batch, &payload, &mut |stored| {
            if stored.offset < start || stored.offset >= end || !filter.matches(&stored.record) {
                return stored.offset < end;
            }
            if is_forward {
                found.push_back(stored);
                return found.len() <= PAGE_ROWS;
            }
            found.truncate(PAGE_ROWS);
            found.push_front(stored);
            true
        })
        .await?;
    Ok(found.iter().map(|stored| Row::new(scan.partition, stored, outcome)).collect())
}

#[cfg(test)]
#[path = "search_test.rs"]
mod tests;
