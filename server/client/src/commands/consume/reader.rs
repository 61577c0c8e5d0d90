//! Fetches records from the leaders of a topic's partitions, and prints them.

use std::{collections::BTreeMap, fs::File, slice};

use quorate_protocol::{batch::Batch, errors::ErrorCode};

use super::{
    formatter::{Formatter, Marks},
    line_buffer::LineBuffer,
    output::{closed, unbuffered_stdout},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, subject},
    commands::args::ConsumeArgs,
    offsets::{Isolation, LATEST, TopicPartition},
    records::{
        Chunk, Outcome, Snapshot, TopicReader, describe_again, invalid_records, records_of,
        rotation::{MAX_BYTES, Rotation},
        visible_records,
    },
};

/// The partitions of a topic that a command reads.
pub(super) struct Reader {
    /// The topic at the start of the command.
    pub(super) topic: TopicDescription,
    /// The number of partitions at the last fetch.
    pub(super) partition_count: usize,
    /// The offset of the next record of each partition. The records before are printed, or do not match.
    pub(super) positions: BTreeMap<i32, i64>,
    /// The offsets at which the partitions are complete; empty with `--follow`.
    ends: BTreeMap<i32, i64>,
    /// Decides whether reading stops at an open transaction.
    pub(super) isolation: Isolation,
    pub(super) hides_uncommitted: bool,
    follow: bool,
    /// The number of records that `--max` still permits.
    pub(super) remaining: u64,
    pub(super) formatter: Formatter,
    output: File,
    pub(super) snapshot: Snapshot,
    has_transactions: bool,
    rotation: Rotation,
}

impl Reader {
    pub(super) fn new(
        topic: TopicDescription,
        args: &ConsumeArgs,
        formatter: Formatter,
    ) -> Result<Self, Error> {
        // A copy could not return to a record whose transaction was unfinished.
        let waits = formatter.marks == Marks::Binding && (args.follow || args.group.is_some());
        let default_isolation = if waits { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        Ok(Self {
            partition_count: topic.partitions.len(),
            topic,
            positions: BTreeMap::new(),
            ends: BTreeMap::new(),
            isolation: args.isolation.unwrap_or(default_isolation),
            hides_uncommitted: args.isolation == Some(Isolation::ReadCommitted),
            follow: args.follow,
            remaining: args.print.max.unwrap_or(u64::MAX),
            formatter,
            output: unbuffered_stdout()?,
            snapshot: Snapshot::default(),
            has_transactions: false,
            rotation: Rotation::starting_at(1),
        })
    }

    /// Continues with other partitions, each from its position up to its end, or without end with `--follow`.
    pub(super) fn assign(&mut self, positions: BTreeMap<i32, i64>, ends: BTreeMap<i32, i64>) {
        self.positions = positions;
        self.ends = if self.follow { BTreeMap::new() } else { ends };
    }

    /// Returns at the end of an export whether a printed transaction may continue beyond the ends.
    pub(super) async fn may_divide_transaction(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<bool, Error> {
        if !self.has_transactions || !self.formatter.is_jsonl() || self.ends.is_empty() {
            return Ok(false);
        }
        let mut topic = TopicReader { topic: self.topic.clone() };
        if self.snapshot.is_whole {
            return self.snapshot.has_committed_from(cluster, &mut topic, &self.ends).await;
        }
        let partitions = Vec::from_iter(self.ends.keys().copied());
        // A commit that lacks some of its markers moves no end.
        Ok(self.snapshot.has_timed_out || topic.try_offsets(cluster, &partitions, LATEST).await? != self.ends)
    }

    /// Returns whether all records are printed, or as many as were requested.
    pub(super) fn is_complete(&self) -> bool {
        self.remaining == 0
            || (!self.follow
                && self.positions.iter().all(|(index, at)| self.ends.get(index).is_some_and(|end| at >= end)))
    }

    /// Fetches and prints the next records.
    pub(super) async fn read(&mut self, cluster: &mut ClusterClient) -> Result<(), Error> {
        let (mut topic, chunks) = cluster.with_retries(async |cluster| self.fetch(cluster).await).await?;
        for ((name, partition), chunk) in chunks {
            let at = self.positions.get(&partition).copied().unwrap_or_default();
            let passes_open =
                self.formatter.marks != Marks::Omitted && self.isolation == Isolation::ReadUncommitted;
            let fetched = match chunk {
                Some(chunk) if passes_open && chunk.is_unstable_at(at) => {
                    topic.try_read(cluster, partition, at, MAX_BYTES).await?.unwrap_or_default()
                }
                Some(chunk) => chunk.fetched,
                None => {
                    return Err(format!(
                        "{}: offset {at} is out of range; use --offset beginning to read from the log start offset",
                        subject(&name, partition)
                    ).into());
                }
            };
            let (mut lines, mut printed) = (LineBuffer::default(), Ok(()));
            for (batch, outcome) in self.snapshot.batches(cluster, &mut topic, partition, &fetched).await? {
                self.has_transactions |= batch.header().attributes.is_transactional();
                if self.remaining > 0 && printed.is_ok() {
                    printed = self.print_batch(partition, (&batch, outcome), &mut lines).await;
                }
            }
            // The records before an invalid one are printed.
            self.flush(partition, &mut lines).and(printed)?;
        }
        Ok(())
    }

    async fn fetch(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<(TopicReader, Vec<(TopicPartition, Option<Chunk>)>), AttemptError> {
        let topic = describe_again(cluster, &self.topic).await?;
        self.partition_count = self.partition_count.max(topic.partitions.len());
        let position = |(_, index): &TopicPartition| {
            self.positions.get(index).filter(|at| self.ends.get(index).is_none_or(|end| *at < end)).copied()
        };
        // Only this level lists the aborted transactions, and it returns their records too.
        let isolation =
            if self.formatter.marks == Marks::Omitted { self.isolation } else { Isolation::ReadCommitted };
        let chunks = self.rotation.fetch(cluster, slice::from_ref(&topic), isolation, position).await?;
        let is_behind_open = |(partition, chunk): &(_, Option<Chunk>)| {
            chunk.as_ref().zip(position(partition)).is_some_and(|(chunk, at)| chunk.is_unstable_at(at))
        };
        if isolation != self.isolation && chunks.iter().any(is_behind_open) {
            self.rotation.skip_wait();
        }
        if chunks.is_empty() {
            let error = topic.partitions.iter().find_map(|partition| partition.reachable_leader().err());
            let error = error.unwrap_or(ErrorCode::LEADER_NOT_AVAILABLE);
            return Err(AttemptError::new(error, &format!("topic '{}'", topic.name), None));
        }
        Ok((TopicReader { topic }, chunks))
    }

    async fn print_batch(
        &mut self,
        partition: i32,
        (batch, outcome): (&Batch<'_>, Outcome),
        lines: &mut LineBuffer,
    ) -> Result<(), Error> {
        let payload = visible_records(batch, self.hides_uncommitted && outcome != Outcome::Committed).await;
        let payload = payload.map_err(|error| invalid_records(&self.topic.name, partition, error))?;
        let at = self.positions.get(&partition).copied().unwrap_or_default();
        let end = self.ends.get(&partition).copied().unwrap_or(i64::MAX);
        for stored in payload.iter().flat_map(|payload| records_of(batch.header(), payload)) {
            let stored = stored.map_err(|error| invalid_records(&self.topic.name, partition, error))?;
            if !(at..end).contains(&stored.offset) || self.remaining == 0 {
                continue;
            }
            let is_printed = match self.formatter.append_undecoded(&mut lines.bytes, partition, &stored) {
                Some(is_printed) => is_printed,
                None => self.formatter.append(&mut lines.bytes, partition, &stored, outcome).await,
            };
            if !is_printed {
                continue;
            }
            self.remaining -= 1;
            lines.advance_to(stored.offset.saturating_add(1));
            if lines.is_full() {
                self.flush(partition, lines)?;
            }
        }
        if self.remaining > 0 {
            // Records beyond the end are not printed.
            lines.advance_to(batch.header().next_offset().0.min(end));
        }
        Ok(())
    }

    fn flush(&mut self, partition: i32, lines: &mut LineBuffer) -> Result<(), Error> {
        let position = self.positions.entry(partition).or_default();
        lines.flush(&self.output, position).map_err(closed)
    }
}
