//! Collects lines into batches. A batch never waits for more lines.

use std::{fs::File, io::stdin, os::fd::AsFd as _, time::Duration};

use quorate_consensus::runtime::Clock;
use quorate_protocol::{builder::NewRecord, compression::Compression};

use super::{
    input_lines::Lines,
    parser::{LineParser, ParsedLine},
};
use crate::{
    Error,
    records::producer::{EncodedRecords, WriteReport},
};

/// Keeps the first batches small, so that round robin spreads a short input over the partitions.
const INITIAL_RECORDS_MAX: usize = 512;
/// One of the first batches is full from this size on: half of the default `max.message.bytes`.
const INITIAL_BYTES_MAX: usize = 512 << 10;
/// Just below the default `max.message.bytes`. A batch that the broker finds too large is split.
const GROWN_BYTES_MAX: usize = 1_000_000;
/// A grown batch has at most an eighth of a partition's share of the known input, which keeps the partitions balanced.
const GROWTH_DIVISOR: usize = 8;
/// Batches shrink after a slower write, long before a quota or a slow link makes a request time out.
const SLOW_WRITE_TIME: Duration = Duration::from_secs(1);
/// An upper estimate of the lengths and deltas in a record, or in one of its headers.
const FRAMING_BYTES: usize = 16;

/// The write of the previous batch runs on the same thread, and needs a turn for each response.
const LINES_PER_YIELD: usize = 64;

/// The limit of a batch. It grows during a long input, because each batch costs a round trip and usually an fsync.
#[derive(Clone, Copy)]
pub(super) struct BatchLimit {
    grown_bytes: usize,
    /// Falls at each split, so that the broker does not reject the same size again.
    grown_bytes_max: usize,
    input_bytes: usize,
}

impl Default for BatchLimit {
    fn default() -> Self {
        Self { grown_bytes: 0, grown_bytes_max: GROWN_BYTES_MAX, input_bytes: 0 }
    }
}

impl BatchLimit {
    /// The length of a file shows at once how large its batches may be. A pipe has none.
    pub(super) fn for_stdin() -> Self {
        let length = stdin().as_fd().try_clone_to_owned().and_then(|input| File::from(input).metadata());
        Self { input_bytes: length.map_or(0, |file| file.len() as usize), ..Self::default() }
    }

    /// Adapts the limit to the write of a batch of `bytes`.
    pub(super) fn adapt(&mut self, bytes: usize, write_time: Duration, report: WriteReport) {
        if report.was_split {
            self.grown_bytes_max = self.grown_bytes_max.min(bytes / 2);
        }
        self.grown_bytes = self.grown_bytes_max.min(if write_time > SLOW_WRITE_TIME {
            self.grown_bytes / 2
        } else {
            let share = |bytes| bytes / GROWTH_DIVISOR / report.partitions.max(1);
            (self.grown_bytes + share(bytes)).max(share(self.input_bytes).min(bytes + bytes / GROWTH_DIVISOR))
        });
    }

    /// Returns true if a batch of `records` and `bytes` takes another record of `next_bytes`.
    fn admits(self, records: usize, bytes: usize, next_bytes: usize) -> bool {
        (records < INITIAL_RECORDS_MAX && bytes < INITIAL_BYTES_MAX) || bytes + next_bytes <= self.grown_bytes
    }
}

pub(super) struct Batcher {
    pub(super) lines: Lines,
    /// The key and the headers of every record.
    pub(super) template: NewRecord,
    pub(super) compression: Compression,
    pub(super) clock: Clock,
}

impl Batcher {
    /// Waits for a line, and adds those that have been read already. Returns them with their estimated size before
    /// compression, or `None` at the end of the input. The error of a line follows the batch with the lines before it.
    pub(super) async fn next(&mut self, limit: BatchLimit) -> Result<Option<(EncodedRecords, usize)>, Error> {
        let Some(first) = self.lines.next().await.transpose()? else { return Ok(None) };
        let overhead = overhead_bytes(&self.template);
        let (mut bytes, mut values) = (overhead + first.len(), vec![first]);
        while let Some(line) =
            self.lines.next_if(|line| limit.admits(values.len(), bytes, overhead + line.len()))
        {
            bytes += overhead + line.len();
            values.push(line);
        }
        let template = NewRecord { timestamp: self.clock.wall_ms(), ..self.template.clone() };
        let compression = self.compression;
        // On another thread, as this one sends the previous batch meanwhile.
        let encoded = tokio::task::spawn_blocking(move || {
            let records =
                values.into_iter().map(|value| NewRecord { value: Some(value), ..template.clone() });
            EncodedRecords::new(records.collect(), compression)
        });
        Ok(Some((encoded.await.map_err(|error| error.to_string())??, bytes)))
    }
}

/// Collects the records of lines that need a parser.
pub(super) struct ParsingBatcher {
    pub(super) lines: Lines,
    pub(super) parser: LineParser,
    pub(super) clock: Clock,
    /// The error of the line that has ended the last batch.
    pub(super) problem: Option<String>,
}

impl ParsingBatcher {
    /// As [`Batcher::next`], with the estimated size of the records. There are none if all lines are blank.
    pub(super) async fn next(
        &mut self,
        limit: BatchLimit,
    ) -> Result<Option<(Vec<ParsedLine>, usize)>, Error> {
        self.problem.take().map_or(Ok(()), Err)?;
        let Some(first) = self.lines.next().await.transpose()? else { return Ok(None) };
        let (mut next, now_ms) = (Some(first), self.clock.wall_ms());
        let (mut parsed, mut count, mut bytes) = (Vec::new(), 0, 0);
        while let Some(line) = next {
            match self.parser.parse(&line, now_ms).await {
                Ok(line) => {
                    bytes += line.as_ref().map_or(FRAMING_BYTES, |line| record_bytes(&line.record));
                    parsed.extend(line);
                }
                Err(problem) => {
                    self.problem = Some(problem);
                    break;
                }
            }
            count += 1;
            if count % LINES_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
            next = self.lines.next_if(|line| limit.admits(count, bytes, FRAMING_BYTES + line.len()));
        }
        Ok(Some((parsed, bytes)))
    }
}

/// An estimate of the size of a record in a batch.
pub(super) fn record_bytes(record: &NewRecord) -> usize {
    overhead_bytes(record) + record.value.as_ref().map_or(0, Vec::len)
}

/// The size of a record without its value.
fn overhead_bytes(record: &NewRecord) -> usize {
    let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let headers = record.headers.iter().map(|(name, value)| FRAMING_BYTES + name.len() + length(value));
    FRAMING_BYTES + length(&record.key) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD_BYTES: usize = 100;
    const WHOLE: WriteReport = WriteReport { was_split: false, partitions: 1 };

    fn records_in_a_batch(limit: BatchLimit) -> usize {
        (1..).find(|count| !limit.admits(*count, count * RECORD_BYTES, RECORD_BYTES)).unwrap()
    }

    #[test]
    fn batches_grow_with_the_input_up_to_the_default_limit_of_a_broker() {
        let (mut limit, mut written) = (BatchLimit::default(), 0);
        for _ in 0..50 {
            let records = records_in_a_batch(limit);
            assert!(records <= INITIAL_RECORDS_MAX.max(written / 8), "{records} after {written}");
            limit.adapt(records * RECORD_BYTES, Duration::ZERO, WHOLE);
            written += records;
        }
        assert_eq!(records_in_a_batch(limit), 10_000);
    }

    #[test]
    fn round_robin_gives_each_partition_about_the_same_share() {
        for partitions in [3, 12, 48] {
            let (mut limit, mut counts) = (BatchLimit::default(), vec![0; partitions]);
            for write in 0..100 * partitions {
                let records = records_in_a_batch(limit);
                counts[write % partitions] += records;
                limit.adapt(records * RECORD_BYTES, Duration::ZERO, WriteReport { partitions, ..WHOLE });
                let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
                assert!(most - least <= INITIAL_RECORDS_MAX.max(most / 6), "{counts:?}");
            }
        }
    }

    #[test]
    fn the_batches_of_a_file_grow_as_fast_on_many_partitions_as_on_one() {
        let mut limit = BatchLimit { input_bytes: 200_000_000, ..BatchLimit::default() };
        for _ in 0..30 {
            limit.adapt(
                records_in_a_batch(limit) * RECORD_BYTES,
                Duration::ZERO,
                WriteReport { partitions: 12, ..WHOLE },
            );
        }
        assert_eq!(records_in_a_batch(limit), 10_000);
    }

    #[test]
    fn slow_writes_halve_a_batch_down_to_its_initial_size() {
        let mut limit = BatchLimit { grown_bytes: GROWN_BYTES_MAX, ..BatchLimit::default() };
        for expected in [5000, 2500, 1250, 625, 512, 512] {
            limit.adapt(GROWN_BYTES_MAX, SLOW_WRITE_TIME * 2, WHOLE);
            assert_eq!(records_in_a_batch(limit), expected);
        }
    }

    #[test]
    fn a_batch_does_not_grow_again_after_a_split() {
        let mut limit = BatchLimit { grown_bytes: GROWN_BYTES_MAX, ..BatchLimit::default() };
        for was_split in [true, false, false] {
            limit.adapt(GROWN_BYTES_MAX, Duration::ZERO, WriteReport { was_split, ..WHOLE });
            assert_eq!(records_in_a_batch(limit), 5000);
        }
    }
}
