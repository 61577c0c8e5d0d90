//! `quorate dump-log`: prints the records of segment files, without a cluster.

mod files;
mod merge;
mod segment;

use quorate_protocol::{batch::Batch, compression::STORED_BYTES_MAX};
use quorate_schemas::Schemas;

use self::{
    files::PartitionFiles,
    merge::{MergedBatches, transaction_outcomes},
};
use super::{
    args::{DumpLogArgs, Layout},
    consume::{
        formatter::Formatter,
        output::{FULL_BYTES, print_lines},
    },
};
use crate::{
    Error,
    offsets::Isolation,
    records::{Outcome, decompress, records_of},
    terminal::plural::plural,
};

/// Runs `quorate dump-log` on this thread.
///
/// # Errors
/// A sentence for the user, also if a file is damaged and all its other records are printed.
pub fn dump_log(args: &DumpLogArgs) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let outcome = runtime.block_on(run(args));
    runtime.shutdown_background();
    super::message_of(outcome)
}

async fn run(args: &DumpLogArgs) -> Result<(), Error> {
    let partitions = files::list(&args.paths)?;
    let mut dump = Dump {
        args,
        schemas: args.print.formats.schemas(&args.properties()?)?,
        lines: Vec::new(),
        remaining: args.print.max.unwrap_or(u64::MAX),
        problems: 0,
        aborted: 0,
        unfinished: 0,
    };
    for partition in &partitions {
        dump.print_partition(partition).await?;
    }
    for (count, kind) in
        [(dump.aborted, "that were aborted"), (dump.unfinished, "whose end is not in the files")]
    {
        if count > 0 {
            let records = plural(count, "record");
            errorln!(
                "quorate: skipped {records} of transactions {kind}; --isolation read_uncommitted prints them"
            );
        }
    }
    match dump.problems {
        0 => Ok(()),
        count => {
            Err(format!("found {} in the files, and read all valid batches", plural(count, "problem")).into())
        }
    }
}

struct Dump<'a> {
    args: &'a DumpLogArgs,
    schemas: Schemas,
    lines: Vec<u8>,
    /// The number of records that `--max` still permits.
    remaining: u64,
    problems: u64,
    /// The records that the isolation level has skipped.
    aborted: u64,
    unfinished: u64,
}

impl Dump<'_> {
    async fn print_partition(&mut self, found: &PartitionFiles) -> Result<(), Error> {
        let (args, directory) = (self.args, found.directory.display());
        let (topic, partition) = found.partition();
        let layout = args.print.layout(args.json).unwrap_or(Layout::Details);
        let partition = args.partition.or(partition).unwrap_or_else(|| {
            if layout != Layout::Value {
                errorln!(
                    "quorate: the name of {directory} has no partition, so 0 is printed; --partition sets it"
                );
            }
            0
        });
        let topic = args.topic.as_deref().or(topic).unwrap_or_default();
        let mut formatter = Formatter::new(&args.print, layout, topic, Some(&self.schemas))?;
        let (mut batches, mut outcomes) = (MergedBatches::new(&found.files), None);
        while self.remaining > 0 {
            let mut problems = Vec::new();
            let next = batches.next(&mut |problem| problems.push(problem));
            problems.iter().try_for_each(|problem| self.report(problem))?;
            let Some(next) = next else { break };
            let attributes = next.header.attributes;
            let outcome = match (attributes.is_control(), attributes.is_transactional()) {
                (true, _) => continue,
                (_, false) => Outcome::Committed,
                // Only a log with transactions is read twice.
                (_, true) => outcomes
                    .get_or_insert_with(|| transaction_outcomes(&found.files).into_iter())
                    .next()
                    .unwrap_or(Outcome::Unknown),
            };
            if next.header.next_offset().0 <= args.offset {
                continue;
            }
            let (batch, _) = Batch::split_first(&next.bytes).map_err(|error| error.to_string())?;
            if let Err(error) = self.print_batch(&mut formatter, partition, &batch, outcome).await? {
                let offset = next.header.base_offset.0;
                self.report(&format!(
                    "{directory}: the batch at offset {offset} has invalid records: {error}"
                ))?;
            }
        }
        print_lines(&mut self.lines)
    }

    /// The outer error is that of the output, and the inner one that of the records.
    async fn print_batch(
        &mut self,
        formatter: &mut Formatter,
        partition: i32,
        batch: &Batch<'_>,
        outcome: Outcome,
    ) -> Result<Result<(), String>, Error> {
        if outcome != Outcome::Committed && self.args.isolation == Isolation::ReadCommitted {
            let skipped = if outcome == Outcome::Aborted { &mut self.aborted } else { &mut self.unfinished };
            *skipped += u64::try_from(batch.header().count).unwrap_or(0);
            return Ok(Ok(()));
        }
        let payload = match decompress(batch, STORED_BYTES_MAX).await {
            Ok(payload) => payload,
            Err(error) => return Ok(Err(error)),
        };
        for stored in records_of(batch.header(), &payload) {
            let stored = match stored {
                Ok(stored) => stored,
                Err(error) => return Ok(Err(error.to_string())),
            };
            let is_wanted = self.remaining > 0 && stored.offset >= self.args.offset;
            if is_wanted && formatter.append(&mut self.lines, partition, &stored, outcome).await {
                self.remaining -= 1;
            }
            if self.lines.len() >= FULL_BYTES {
                print_lines(&mut self.lines)?;
            }
        }
        Ok(Ok(()))
    }

    /// Prints a problem after the records before it.
    fn report(&mut self, problem: &str) -> Result<(), Error> {
        print_lines(&mut self.lines)?;
        self.problems += 1;
        errorln!("quorate: {problem}");
        Ok(())
    }
}
