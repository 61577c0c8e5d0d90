//! Writes parsed lines to their partitions, and keeps track of the acknowledged ones.
//!
//! A batch has the lines of one partition, so a rejected batch can follow later lines in other partitions. To make that rare,
//! a record that a broker may reject although it has accepted all earlier ones is written before any later line.

use std::{collections::BTreeMap, mem, time::Duration};

use quorate_protocol::builder::NewRecord;

use super::{batching::record_bytes, parser::ParsedLine};
use crate::{
    Error,
    cluster::TopicDescription,
    records::{
        Producer,
        partitioner::select_partition,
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
    /// Takes the numbers of acknowledged records by partition, before and after `batches` have failed. Returns the first line that
    /// has failed.
    fn stop(
        &mut self,
        batches: &[RoutedBatch],
        mut before: BTreeMap<i32, u64>,
        after: &BTreeMap<i32, u64>,
    ) -> u64 {
        let (mut acknowledged, mut unwritten) = (Vec::new(), Vec::new());
        for RoutedBatch { partition, numbers, .. } in batches {
            let (count, end) =
                (before.entry(*partition).or_default(), after.get(partition).copied().unwrap_or(0));
            let (done, rest) = numbers.split_at(numbers.len().min((end - *count) as usize));
            *count += done.len() as u64;
            acknowledged.extend_from_slice(done);
            unwritten.extend(rest.first().copied());
        }
        self.line = unwritten.iter().min().map_or(self.line, |first| first - 1);
        acknowledged.retain(|number| *number > self.line);
        acknowledged.sort_unstable();
        self.later_lines = acknowledged;
        unwritten.first().copied().unwrap_or(self.line)
    }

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
    /// It is sent together with the batch before it.
    is_concurrent: bool,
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
    ) -> Result<(Duration, WriteReport), Error> {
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
        let mut batches = self.route(lines, producer.partition, topic.partitions.len());
        let (clock, mut slowest, before) =
            (producer.cluster.runtime.clock.clone(), Duration::ZERO, counts(producer));
        for round in batches.chunk_by_mut(|_, next| next.is_concurrent) {
            let encoded = round.iter_mut().map(|batch| {
                EncodedRecords::new(mem::take(&mut batch.records), producer.compression)
                    .map(|encoded| (batch.partition, encoded))
            });
            let (encoded, begun) = (encoded.collect::<Result<_, _>>(), clock.now());
            match async { producer.write_to(&topic, encoded?).await }.await {
                Ok(was_split) => report.was_split |= was_split,
                Err(problem) => {
                    let failed = self.progress.stop(&batches, before, &counts(producer));
                    if producer.was_too_large || producer.was_invalid {
                        return Err(format!("line {failed}: {problem}").into());
                    }
                    return Err(problem);
                }
            }
            slowest = slowest.max(clock.now().since(begun));
        }
        self.progress.line = end;
        outcome?;
        Ok((slowest, report))
    }

    /// Returns the batches in the order of their first lines.
    fn route(&mut self, lines: Vec<ParsedLine>, fixed: Option<i32>, partitions: usize) -> Vec<RoutedBatch> {
        let turn = self.writes;
        self.writes = self.writes.wrapping_add(1);
        // The index of the batch that takes further lines of each partition.
        let (mut batches, mut open, mut is_first_alone) = (Vec::new(), BTreeMap::new(), false);
        for ParsedLine { number, partition, record } in lines {
            let partition = select_partition(fixed.or(partition), record.key.as_deref(), turn, partitions);
            let bytes = record_bytes(&record);
            let is_unprecedented = bytes > self.bytes_max || (record.key.is_none() && !self.had_null_key);
            self.bytes_max = self.bytes_max.max(bytes);
            self.had_null_key |= record.key.is_none();
            // While all lines go to one partition, a batch is already in the order of the input.
            if is_unprecedented && !(open.len() == 1 && open.contains_key(&partition)) {
                open.clear();
            }
            // The first of the open batches has the unprecedented records.
            is_first_alone |= is_unprecedented;
            let is_concurrent = open.len() > usize::from(is_first_alone);
            let index = *open.entry(partition).or_insert_with(|| {
                batches.push(RoutedBatch {
                    partition,
                    numbers: Vec::new(),
                    records: Vec::new(),
                    is_concurrent,
                });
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

fn counts(producer: &Producer<'_>) -> BTreeMap<i32, u64> {
    producer.written().iter().map(|(partition, written)| (*partition, written.count)).collect()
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
                let is_rejected = |batch: &RoutedBatch| {
                    batch.numbers.iter().any(|number| sizes[*number as usize - 1] > limit)
                };
                let rejected = batches
                    .chunk_by(|_, next| next.is_concurrent)
                    .find(|round| round.iter().any(is_rejected));
                assert!(rejected.is_none_or(|round| round.len() == 1), "{sizes:?}");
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
