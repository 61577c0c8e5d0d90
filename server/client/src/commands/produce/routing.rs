//! Writes parsed lines to their partitions, and keeps track of the acknowledged ones.
//!
//! A batch has the lines of one partition, so a rejected batch can follow later lines in other partitions. To make that rare,
//! a record that a broker may reject although it has accepted all earlier ones is written before any later line.

use std::{collections::BTreeMap, time::Duration};

use quorate_protocol::builder::NewRecord;

use super::{batching::record_bytes, parser::ParsedLine};
use crate::{
    cluster::TopicDescription,
    records::{
        Producer,
        partitioner::partition_of,
        producer::{EncodedRecords, WriteReport},
    },
};

/// The lines whose records are acknowledged.
#[derive(Default)]
pub(super) struct Progress {
    /// All lines up to this one.
    pub(super) line: u64,
    /// Those after a line that has failed, in order.
    pub(super) later_lines: Vec<u64>,
}

impl Progress {
    pub(super) fn describe(&self) -> String {
        let runs = self.later_lines.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run.iter().map(u64::to_string).collect(),
        });
        let runs = Vec::from_iter(runs).join(",");
        let later = if runs.is_empty() { runs } else { format!(", and these later lines too: {runs}") };
        format!("the input is acknowledged up to line {}{later}", self.line)
    }
}

/// The lines of one partition that are written together.
struct RoutedBatch {
    partition: i32,
    numbers: Vec<u64>,
    records: Vec<NewRecord>,
}

#[derive(Default)]
pub(super) struct Router {
    pub(super) progress: Progress,
    /// The largest record so far. `max.message.bytes` may reject a larger one.
    bytes_max: usize,
    /// A compacted topic rejects the first record without a key.
    had_null_key: bool,
    /// The number of writes, which selects the partition of records without a key.
    writes: usize,
}

impl Router {
    /// Writes lines. Returns the time of the slowest batch.
    pub(super) async fn write(
        &mut self,
        producer: &mut Producer<'_>,
        mut lines: Vec<ParsedLine>,
    ) -> Result<(Duration, WriteReport), String> {
        let mut report = WriteReport { was_split: false, partitions: 1 };
        let Some(mut end) = lines.last().map(|line| line.number) else { return Ok((Duration::ZERO, report)) };
        let topic = producer.describe().await?;
        let mut outcome = Ok(());
        if let Some((index, number, problem)) = missing_partition(&topic, &lines) {
            lines.truncate(index);
            end = number - 1;
            outcome =
                Err(format!("line {number}: {problem}; --repartition selects the partitions by the keys"));
        }
        if producer.partition.is_none()
            && lines.iter().all(|line| line.partition.is_none() && line.record.key.is_none())
        {
            report.partitions = topic.partitions.len();
        }
        let mut batches = self.route(lines, producer.partition, topic.partitions.len()).into_iter();
        let (clock, mut slowest) = (producer.cluster.runtime.clock.clone(), Duration::ZERO);
        let mut acknowledged = Vec::new();
        while let Some(RoutedBatch { partition, mut numbers, records }) = batches.next() {
            let count = |producer: &Producer<'_>| {
                producer.written().get(&partition).map_or(0, |written| written.count)
            };
            let (begun, before) = (clock.now(), count(producer));
            let written = match EncodedRecords::new(records, producer.compression) {
                Ok(encoded) => producer.write_to(&topic, partition, encoded).await,
                Err(problem) => Err(problem),
            };
            let done = usize::try_from(count(producer) - before).unwrap_or(usize::MAX);
            acknowledged.extend(numbers.drain(..done.min(numbers.len())));
            match written {
                Ok(was_split) => report.was_split |= was_split,
                Err(problem) => {
                    let failed = numbers.first().copied().unwrap_or(end);
                    let unwritten = batches.flat_map(|batch| batch.numbers).fold(failed, u64::min);
                    acknowledged.retain(|number| *number > unwritten);
                    acknowledged.sort_unstable();
                    self.progress = Progress { line: unwritten - 1, later_lines: acknowledged };
                    let is_rejected = producer.was_too_large || producer.was_invalid;
                    return Err(if is_rejected { format!("line {failed}: {problem}") } else { problem });
                }
            }
            slowest = slowest.max(clock.now().since(begun));
        }
        self.progress.line = end;
        outcome.map(|()| (slowest, report))
    }

    /// Returns the batches in the order of their first lines.
    fn route(&mut self, lines: Vec<ParsedLine>, fixed: Option<i32>, partitions: usize) -> Vec<RoutedBatch> {
        let round_robin = self.writes.checked_rem(partitions).unwrap_or(0);
        self.writes = self.writes.wrapping_add(1);
        // The index of the batch that takes further lines of each partition.
        let (mut batches, mut open) = (Vec::new(), BTreeMap::new());
        for ParsedLine { number, partition, record } in lines {
            let partition = fixed.or(partition).unwrap_or_else(|| {
                let index = record.key.as_ref().map_or(round_robin, |key| partition_of(key, partitions));
                i32::try_from(index).unwrap_or(0)
            });
            let bytes = record_bytes(&record);
            let is_unprecedented = bytes > self.bytes_max || (record.key.is_none() && !self.had_null_key);
            self.bytes_max = self.bytes_max.max(bytes);
            self.had_null_key |= record.key.is_none();
            // While all lines go to one partition, a batch is already in the order of the input.
            if is_unprecedented && !(open.len() == 1 && open.contains_key(&partition)) {
                open.clear();
            }
            let index = *open.entry(partition).or_insert_with(|| {
                batches.push(RoutedBatch { partition, numbers: Vec::new(), records: Vec::new() });
                batches.len() - 1
            });
            if let Some(batch) = batches.get_mut(index) {
                batch.numbers.push(number);
                batch.records.push(record);
            }
        }
        batches
    }
}

/// Returns index, number and problem of the first line that names a partition which the topic lacks.
fn missing_partition(topic: &TopicDescription, lines: &[ParsedLine]) -> Option<(usize, u64, String)> {
    let mut lines = lines.iter().enumerate();
    lines.find_map(|(index, line)| Some((index, line.number, topic.select(line.partition).err()?)))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn a_record_above_any_limit_follows_exactly_the_lines_before_it() {
        let rng = Rng::seeded(1);
        for _ in 0..200 {
            let sizes = Vec::from_iter((0..50).map(|_| rng.below(100) as usize));
            let lines = (1..).zip(&sizes).map(|(number, size)| {
                let record = NewRecord { value: Some(vec![0; *size]), ..NewRecord::default() };
                ParsedLine { number, partition: Some(rng.below(3) as i32), record }
            });
            let batches = Router::default().route(lines.collect(), None, 3);
            let order = Vec::from_iter(batches.iter().flat_map(|batch| batch.numbers.iter().copied()));
            assert!(order.len() == 50 && batches.len() < 40, "{order:?}");
            for limit in 0..100 {
                let accepted =
                    order.iter().copied().take_while(|number| sizes[*number as usize - 1] <= limit);
                let mut accepted = Vec::from_iter(accepted);
                accepted.sort_unstable();
                let before = sizes.iter().take_while(|size| **size <= limit).count() as u64;
                assert_eq!(accepted, Vec::from_iter(1..=before), "{sizes:?}");
            }
        }
    }

    #[test]
    fn later_lines_are_listed_as_ranges() {
        let progress = Progress { line: 2, later_lines: vec![4, 6, 7, 8, 10] };
        assert_eq!(
            progress.describe(),
            "the input is acknowledged up to line 2, and these later lines too: 4,6-8,10"
        );
    }
}
