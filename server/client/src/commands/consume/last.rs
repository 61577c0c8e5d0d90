//! `--last`: finds the newest matching records from the ends of the partitions backwards, and then prints them in order.
//!
//! Within a partition, a higher offset is newer. Of the newest remaining records of the partitions, the latest timestamp is.
//! The search keeps only the places of records, so the memory does not depend on their sizes.

use std::{
    collections::{BTreeMap, BinaryHeap, VecDeque},
    ops::Range,
};

use quorate_protocol::records::Records;
use quorate_schemas::encode_record;

use super::{
    formatter::Formatter,
    output::{FULL_BYTES, print_lines},
    reader::Reader,
};
use crate::{
    Error,
    cluster::ClusterClient,
    offsets::EARLIEST,
    records::{Outcome, StoredRecord, TopicReader, invalid_records, records_of, visible_records},
};

const FETCH_BYTES: i32 = 1 << 20;
/// The matches that all partitions together keep for the merge, in 24 bytes each.
const MATCHES_MAX: usize = 1 << 19;
/// The least number of offsets in a step backwards, and of matches that a partition may keep.
const STEP_MIN: usize = 64;
/// The records that are read again together, to print those of several partitions in order. A larger one is read alone.
const CHUNK_BYTES: u64 = 16 << 20;
/// An estimate of the memory of a kept record without its fields, and of a header without its name and value.
const OVERHEAD_BYTES: usize = 192;

/// Prints the last `count` matches in `ranges`, and returns the next positions. Those from `stable_ends` on are left to the reader,
/// which waits for their outcomes.
pub(super) async fn print_last(
    cluster: &mut ClusterClient,
    reader: &mut Reader,
    ranges: BTreeMap<i32, Range<i64>>,
    stable_ends: &BTreeMap<i32, i64>,
    count: usize,
) -> Result<BTreeMap<i32, i64>, Error> {
    let mut positions = BTreeMap::from_iter(ranges.iter().map(|(index, range)| (*index, range.end)));
    let mut search = Search { cluster, topic: TopicReader { topic: reader.topic.clone() }, reader };
    let mut places = search.find(ranges, count).await?;
    for place in places.extract_if(.., |place| Some(&place.offset) >= stable_ends.get(&place.partition)) {
        positions.entry(place.partition).and_modify(|at| *at = place.offset.min(*at));
    }
    places.truncate(usize::try_from(search.reader.remaining).unwrap_or(usize::MAX));
    search.print(&places).await?;
    Ok(positions)
}

#[derive(Clone, Copy)]
struct Place {
    partition: i32,
    offset: i64,
    bytes: u32,
}

struct Search<'a> {
    cluster: &'a mut ClusterClient,
    topic: TopicReader,
    reader: &'a mut Reader,
}

/// The search in one partition.
struct Cursor {
    partition: i32,
    /// The offsets that are not searched yet.
    unread: Range<i64>,
    /// The number of offsets in the next step. It grows, because compaction and filters leave gaps of any length.
    step: i64,
    /// The timestamps and places of the matches above `unread` that the merge has not taken, the newest last.
    matches: VecDeque<(i64, Place)>,
}

impl Search<'_> {
    /// Returns the places of the newest `count` matches in the ranges of the partitions, the oldest first.
    async fn find(&mut self, ranges: BTreeMap<i32, Range<i64>>, count: usize) -> Result<Vec<Place>, Error> {
        let share = |total: usize| (total / ranges.len().max(1)).max(STEP_MIN);
        let (step, matches_max) = (i64::try_from(share(count)).unwrap_or(i64::MAX), share(MATCHES_MAX));
        let cursor = |(partition, unread)| Cursor { partition, unread, step, matches: VecDeque::new() };
        let mut cursors = Vec::from_iter(ranges.into_iter().map(cursor));
        // Each cursor with a match is in `heads` by its timestamp, or in `advanced`.
        let (mut heads, mut advanced) = (BinaryHeap::new(), Vec::from_iter(0..cursors.len()));
        let mut places = Vec::new();
        while places.len() < count {
            while let Some(index) = advanced.pop() {
                let Some(cursor) = cursors.get_mut(index) else { continue };
                self.refill(cursor, matches_max.min(count - places.len())).await?;
                heads.extend(cursor.matches.back().map(|(timestamp, _)| (*timestamp, index)));
            }
            let Some((_, index)) = heads.pop() else { break };
            let newest = cursors.get_mut(index).and_then(|cursor| cursor.matches.pop_back());
            places.extend(newest.map(|(_, place)| place));
            advanced.push(index);
        }
        places.reverse();
        Ok(places)
    }

    /// Prints the records at `places` in that order. Retention or compaction may have removed some.
    async fn print(&mut self, mut places: &[Place]) -> Result<(), Error> {
        let mut lines = Vec::new();
        while !places.is_empty() {
            let mut bytes = 0;
            let fitting = places.iter().take_while(|place| {
                bytes += u64::from(place.bytes);
                bytes <= CHUNK_BYTES
            });
            let chunk;
            (chunk, places) = places.split_at(fitting.count().max(1));
            let copies = self.read_again(chunk).await?;
            for place in chunk {
                let Some((timestamp, outcome, copy)) = copies.get(&(place.partition, place.offset)) else {
                    continue;
                };
                for record in Records::of(copy, 1).flatten() {
                    let stored = StoredRecord { offset: place.offset, timestamp: *timestamp, record };
                    if self.reader.formatter.append(&mut lines, place.partition, &stored, *outcome).await {
                        self.reader.remaining -= 1;
                    }
                }
                if lines.len() >= FULL_BYTES {
                    print_lines(&mut lines)?;
                }
            }
            print_lines(&mut lines)?;
        }
        Ok(())
    }

    /// Steps backwards until the cursor has a match, or has reached the start of its range.
    async fn refill(&mut self, cursor: &mut Cursor, matches_max: usize) -> Result<(), Error> {
        let Cursor { partition, unread, step, matches } = cursor;
        while matches.is_empty() && !unread.is_empty() {
            let from = unread.end.saturating_sub(*step).max(unread.start);
            let (mut at, mut searched_from) = (from, from);
            while at < unread.end {
                let visit = async |formatter: &mut Formatter, stored: &StoredRecord<'_>, _| {
                    if formatter.matches(*partition, stored).await {
                        let place =
                            Place { partition: *partition, offset: stored.offset, bytes: weight(stored) };
                        matches.push_back((stored.timestamp, place));
                    }
                    if matches.len() > matches_max {
                        searched_from = matches.pop_front().map_or(from, |(_, dropped)| dropped.offset + 1);
                    }
                };
                at = self.read(*partition, at..unread.end, visit).await?;
            }
            *step = if searched_from == from { step.saturating_mul(4) } else { unread.end - searched_from };
            unread.end = searched_from;
        }
        Ok(())
    }

    /// Returns the timestamp, the outcome and the encoded record for each place.
    async fn read_again(
        &mut self,
        places: &[Place],
    ) -> Result<BTreeMap<(i32, i64), (i64, Outcome, Vec<u8>)>, Error> {
        let mut offsets = BTreeMap::<i32, Vec<i64>>::new();
        for place in places {
            offsets.entry(place.partition).or_default().push(place.offset);
        }
        let mut copies = BTreeMap::new();
        for (partition, offsets) in offsets {
            let mut wanted = offsets.as_slice();
            while let (Some(first), Some(last)) = (wanted.first(), wanted.last()) {
                let visit = async |_: &mut Formatter, stored: &StoredRecord<'_>, outcome| {
                    if wanted.binary_search(&stored.offset).is_ok() {
                        let mut copy = Vec::new();
                        encode_record(&mut copy, &stored.record, usize::MAX, usize::MAX);
                        copies.insert((partition, stored.offset), (stored.timestamp, outcome, copy));
                    }
                };
                let reached = self.read(partition, *first..last + 1, visit).await?;
                wanted = wanted.split_at(wanted.partition_point(|offset| *offset < reached)).1;
            }
        }
        Ok(copies)
    }

    /// Visits the records of one fetch that are in `range`, and returns the offset of the next fetch.
    async fn read(
        &mut self,
        partition: i32,
        range: Range<i64>,
        mut visit: impl AsyncFnMut(&mut Formatter, &StoredRecord<'_>, Outcome),
    ) -> Result<i64, Error> {
        let Some(fetched) = self.topic.try_read(self.cluster, partition, range.start, FETCH_BYTES).await?
        else {
            // Retention has moved the start of the log, or a truncation its end.
            let starts = self.topic.try_offsets(self.cluster, &[partition], EARLIEST).await?;
            return Ok(starts.into_values().find(|start| *start > range.start).unwrap_or(range.end));
        };
        let batches =
            self.reader.snapshot.batches(self.cluster, &mut self.topic, partition, &fetched).await?;
        let invalid = |error| invalid_records(&self.topic.topic.name, partition, error);
        let mut next = range.start + 1;
        for (batch, outcome) in batches {
            let header = batch.header();
            if header.base_offset.0 >= range.end {
                return Ok(range.end);
            }
            next = next.max(header.next_offset().0);
            let is_hidden = self.reader.hides_uncommitted && outcome != Outcome::Committed;
            let Some(payload) = visible_records(&batch, is_hidden).await.map_err(invalid)? else { continue };
            for stored in records_of(header, &payload) {
                let stored = stored.map_err(|error| invalid(error.to_string()))?;
                if range.contains(&stored.offset) {
                    visit(&mut self.reader.formatter, &stored, outcome).await;
                }
            }
        }
        Ok(next)
    }
}

fn weight(stored: &StoredRecord<'_>) -> u32 {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let record = &stored.record;
    let headers = record.headers.map(|header| OVERHEAD_BYTES + header.name.len() + length(header.value));
    let bytes = OVERHEAD_BYTES + length(record.key) + length(record.value) + headers.sum::<usize>();
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
