//! Fetches records from the leaders of a topic's partitions, and prints them.

use std::{collections::BTreeMap, fs::File};

use bytes::Bytes;
use quorate_consensus::ids::Offset;
use quorate_protocol::{
    batch::Batch,
    compression::STORED_BYTES_MAX,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::FetchedPartition,
    topics::TopicRef,
};

use super::{formatter::Formatter, line_buffer::LineBuffer, output::unbuffered_stdout};
use crate::{
    cluster::{AttemptError, ClusterClient, TopicDescription},
    commands::args::ConsumeArgs,
    offsets::Isolation,
    records::{
        AbortedTransactions, Outcome, decompress, describe_again, fetch, read_error, records_of,
        whole_batches,
    },
    terminal::output::record_error,
};

/// The longest time that leaders wait for new records (`fetch.max.wait.ms`).
const MAX_WAIT_MS: i32 = 500;
/// The limit of a response, and of each partition in it. A larger first batch is returned whole.
const MAX_BYTES: i32 = 4 << 20;

/// The partitions of a topic that a command reads.
pub(super) struct Reader {
    /// The topic at the start of the command.
    pub(super) topic: TopicDescription,
    /// The number of partitions at the last fetch.
    pub(super) partition_count: usize,
    /// The offset of the next record of each partition.
    positions: BTreeMap<i32, i64>,
    /// The offsets at which the partitions are complete; empty with `--follow`.
    ends: BTreeMap<i32, i64>,
    pub(super) isolation: Isolation,
    follow: bool,
    /// The number of records that `--max` still permits.
    pub(super) remaining: u64,
    pub(super) formatter: Formatter,
    output: File,
    /// The number of fetches, which selects the next leader and partition.
    fetches: usize,
}

impl Reader {
    pub(super) fn new(
        topic: TopicDescription,
        args: &ConsumeArgs,
        formatter: Formatter,
    ) -> Result<Self, String> {
        Ok(Self {
            partition_count: topic.partitions.len(),
            topic,
            positions: BTreeMap::new(),
            ends: BTreeMap::new(),
            isolation: args.isolation,
            follow: args.follow,
            remaining: args.print.max.unwrap_or(u64::MAX),
            formatter,
            output: unbuffered_stdout()?,
            fetches: 0,
        })
    }

    /// Continues with other partitions, each from its position up to its end, or without end with `--follow`.
    pub(super) fn assign(&mut self, positions: BTreeMap<i32, i64>, ends: BTreeMap<i32, i64>) {
        self.positions = positions;
        self.ends = if self.follow { BTreeMap::new() } else { ends };
    }

    /// The offset of the next record of each partition. The records before are printed, or do not match.
    pub(super) fn positions(&self) -> &BTreeMap<i32, i64> {
        &self.positions
    }

    /// Returns whether all records are printed, or as many as were requested.
    pub(super) fn is_complete(&self) -> bool {
        self.remaining == 0
            || (!self.follow && self.positions.keys().all(|partition| self.is_read(*partition)))
    }

    fn is_read(&self, partition: i32) -> bool {
        let at = self.positions.get(&partition);
        self.ends.get(&partition).is_some_and(|end| at.is_none_or(|at| at >= end))
    }

    /// Fetches and prints the next records.
    ///
    /// # Errors
    /// The message for the user, which is empty if the standard output is closed.
    pub(super) async fn read(&mut self, cluster: &mut ClusterClient) -> Result<(), String> {
        cluster.retry(async |cluster| self.fetch_from_next_leader(cluster).await).await
    }

    /// Fetches from the next leader all selected partitions that it leads.
    async fn fetch_from_next_leader(&mut self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        let description = describe_again(cluster, &self.topic).await?;
        self.partition_count = self.partition_count.max(description.partitions.len());
        let mut led: BTreeMap<i32, Vec<FetchPartition>> = BTreeMap::new();
        for partition in description.partitions.iter().filter(|partition| partition.leader >= 0) {
            let at = self.positions.get(&partition.index).filter(|_| !self.is_read(partition.index));
            if let Some(at) = at {
                let fetch = FetchPartition::new(
                    TopicRef::Id(description.id),
                    partition.index,
                    Offset(*at),
                    MAX_BYTES,
                );
                led.entry(partition.leader).or_default().push(fetch);
            }
        }
        self.fetches = self.fetches.wrapping_add(1);
        let leaders = i32::try_from(led.len()).unwrap_or(i32::MAX);
        let next = self.fetches.checked_rem(led.len()).unwrap_or(0);
        let round = self.fetches.checked_div(led.len()).unwrap_or(0);
        let Some((leader, mut partitions)) = led.into_iter().nth(next) else {
            let subject = format!("topic '{}'", self.topic.name);
            let error =
                description.partitions.iter().find_map(|partition| partition.reachable_leader().err());
            return Err(AttemptError::new(error.unwrap_or(ErrorCode::LEADER_NOT_AVAILABLE), &subject, None));
        };
        // The first partition may fill the response, so each round starts with another one.
        let first = round.checked_rem(partitions.len()).unwrap_or(0);
        partitions.rotate_left(first);
        // Without `--follow` all records exist already. With it, the leaders share the wait, as they are read in turn.
        let max_wait_ms =
            if self.follow { MAX_WAIT_MS.checked_div(leaders).unwrap_or(MAX_WAIT_MS) } else { 0 };
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            isolation: self.isolation as i8,
            max_bytes: MAX_BYTES,
            partitions,
            ..FetchRequest::default()
        };
        for partition in fetch(cluster, leader, &self.topic.name, &request).await? {
            self.print_partition(cluster, partition).await?;
        }
        Ok(())
    }

    async fn print_partition(
        &mut self,
        cluster: &mut ClusterClient,
        partition: FetchedPartition,
    ) -> Result<(), AttemptError> {
        let subject = format!("partition {} of topic '{}'", partition.index, self.topic.name);
        if partition.error == ErrorCode::OFFSET_OUT_OF_RANGE {
            let at = self.positions.get(&partition.index).copied().unwrap_or_default();
            return Err(AttemptError::Fatal(format!(
                "{subject}: offset {at} is out of range; use --offset beginning to read from the log start offset"
            )));
        }
        if !partition.error.is_none() {
            return Err(read_error(cluster, &self.topic.name, partition.error, &subject).await);
        }
        let bytes =
            partition.records.to_bytes().map_err(|error| AttemptError::Retriable(error.to_string()))?;
        let damaged = |error: String| AttemptError::Fatal(format!("{subject}: invalid records: {error}"));
        let aborted = AbortedTransactions::new(partition.aborted.unwrap_or_default());
        let mut lines = LineBuffer::default();
        let outcome = self.print_batches(partition.index, &bytes, aborted, &mut lines).await;
        // The records before an invalid one are printed.
        self.flush(partition.index, &mut lines).and(outcome).map_err(|error| match error {
            PrintError::Output => AttemptError::Fatal(String::new()),
            PrintError::Records(problem) => damaged(problem),
        })
    }

    async fn print_batches(
        &mut self,
        partition: i32,
        bytes: &Bytes,
        mut aborted: AbortedTransactions,
        lines: &mut LineBuffer,
    ) -> Result<(), PrintError> {
        for batch in whole_batches(bytes) {
            if self.remaining == 0 {
                break;
            }
            let batch = batch.map_err(PrintError::records)?;
            batch.check_crc().map_err(PrintError::records)?;
            if aborted.outcome(&batch) == Outcome::Committed && !batch.header().attributes.is_control() {
                self.print_batch(partition, &batch, lines).await?;
            }
            if self.remaining > 0 {
                // Records beyond the end are not printed.
                let end = self.ends.get(&partition).copied().unwrap_or(i64::MAX);
                lines.advance_to(batch.header().next_offset().0.min(end));
            }
        }
        Ok(())
    }

    async fn print_batch(
        &mut self,
        partition: i32,
        batch: &Batch<'_>,
        lines: &mut LineBuffer,
    ) -> Result<(), PrintError> {
        let payload = decompress(batch, STORED_BYTES_MAX).await.map_err(PrintError::Records)?;
        let at = self.positions.get(&partition).copied().unwrap_or_default();
        let end = self.ends.get(&partition).copied().unwrap_or(i64::MAX);
        for stored in records_of(batch.header(), &payload) {
            let stored = stored.map_err(PrintError::records)?;
            let offset = stored.offset;
            if offset < at || offset >= end || self.remaining == 0 {
                continue;
            }
            let is_printed = match self.formatter.append_undecoded(&mut lines.bytes, partition, &stored) {
                Some(is_printed) => is_printed,
                None => self.formatter.append(&mut lines.bytes, partition, &stored).await,
            };
            if !is_printed {
                continue;
            }
            self.remaining -= 1;
            lines.advance_to(offset.saturating_add(1));
            if lines.is_full() {
                self.flush(partition, lines)?;
            }
        }
        Ok(())
    }

    fn flush(&mut self, partition: i32, lines: &mut LineBuffer) -> Result<(), PrintError> {
        let position = self.positions.entry(partition).or_default();
        lines.flush(&self.output, position).map_err(record_error).map_err(|()| PrintError::Output)
    }
}

enum PrintError {
    /// The standard output is closed.
    Output,
    /// The records are invalid.
    Records(String),
}

impl PrintError {
    fn records(error: impl std::fmt::Display) -> Self {
        Self::Records(error.to_string())
    }
}
