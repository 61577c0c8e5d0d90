//! Prints acquired records on another thread, so that a signal ends a member whose output is blocked.

use std::{
    collections::BTreeMap,
    fs::File,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
};

use quorate_consensus::runtime::TaskScope;
use quorate_protocol::{batch::Batch, bodies::share_fetch_response::PartitionData};

use crate::{
    ClusterClient, Error, TopicDescription,
    commands::{
        args::ConsumeArgs,
        consume::{
            formatter::Formatter,
            line_buffer::LineBuffer,
            output::{closed, unbuffered_stdout},
        },
    },
    records::{Outcome, TopicReader, invalid_records, records_of, visible_records, whole_batches},
};

pub(super) struct Printer {
    /// The number of records that `--max` still permits.
    pub(super) remaining: u64,
    reader: TopicReader,
    /// Of the acquired batches of transactions, by partition and base offset.
    outcomes: BTreeMap<(i32, i64), Outcome>,
    formatter: Formatter,
    output: Arc<File>,
    tasks: TaskScope,
}

impl Printer {
    pub(super) fn new(
        args: &ConsumeArgs,
        topic: TopicDescription,
        formatter: Formatter,
        tasks: TaskScope,
    ) -> Result<Self, Error> {
        Ok(Self {
            remaining: args.print.max.unwrap_or(u64::MAX),
            reader: TopicReader { topic },
            outcomes: BTreeMap::new(),
            formatter,
            output: Arc::new(unbuffered_stdout()?),
            tasks,
        })
    }

    /// Fetches the outcomes that JSON Lines need and ShareFetch lacks. Returns false while one of them is unknown.
    pub(super) async fn find_outcomes(
        &mut self,
        cluster: &mut ClusterClient,
        partitions: &[PartitionData],
    ) -> Result<bool, Error> {
        self.outcomes.clear();
        for data in partitions.iter().filter(|_| self.formatter.is_jsonl()) {
            let batches = whole_batches(&data.records).map_while(Result::ok);
            for batch in batches.filter(|batch| batch.header().attributes.is_transactional()) {
                let place @ (partition, offset) = (data.partition_index, batch.header().base_offset.0);
                if !self.outcomes.contains_key(&place) {
                    let fetched =
                        self.reader.try_read(cluster, partition, offset, data.records.len() as i32).await?;
                    let read = fetched.iter().flat_map(|fetched| fetched.to_vec());
                    self.outcomes.extend(
                        read.map(|(batch, outcome)| ((partition, batch.header().base_offset.0), outcome)),
                    );
                }
                if let Some(Outcome::Open | Outcome::Unknown) = self.outcomes.get(&place) {
                    return Ok(false);
                }
                // The batch has been deleted since it was acquired.
                self.outcomes.entry(place).or_insert(Outcome::Unknown);
            }
        }
        Ok(true)
    }

    /// Prints the acquired records of a partition. All of them below `position` are written, also if the future is dropped.
    pub(super) async fn print(
        &mut self,
        data: &PartitionData,
        position: &Arc<AtomicI64>,
    ) -> Result<(), Error> {
        let index = data.partition_index;
        for batch in whole_batches(&data.records) {
            let mut lines = LineBuffer::default();
            let decoded = match batch {
                Ok(batch) => self.append_batch(data, &batch, &mut lines).await,
                Err(error) => Err(error.to_string().into()),
            };
            // The records before an invalid one are printed.
            self.write(lines, position.clone()).await?;
            decoded.map_err(|error| invalid_records(&self.reader.topic.name, index, error))?;
        }
        if self.remaining > 0 {
            // The other acquired offsets have markers or records that do not match, or the cleaner has removed their records.
            position.store(i64::MAX, Relaxed);
        }
        Ok(())
    }

    async fn append_batch(
        &mut self,
        data: &PartitionData,
        batch: &Batch<'_>,
        lines: &mut LineBuffer,
    ) -> Result<(), Error> {
        let Some(payload) = visible_records(batch, false).await? else { return Ok(()) };
        let place = (data.partition_index, batch.header().base_offset.0);
        let outcome = self.outcomes.get(&place).copied().unwrap_or(Outcome::Committed);
        for stored in records_of(batch.header(), &payload) {
            let stored = stored.map_err(|error| error.to_string())?;
            let offset = stored.offset;
            // A batch also has the records of other members.
            let mut acquired = data.acquired_records.iter();
            if self.remaining == 0
                || !acquired.any(|own| (own.first_offset..=own.last_offset).contains(&offset))
                || !self.formatter.append(&mut lines.bytes, data.partition_index, &stored, outcome).await
            {
                continue;
            }
            self.remaining -= 1;
            lines.advance_to(offset.saturating_add(1));
        }
        Ok(())
    }

    async fn write(&self, lines: LineBuffer, position: Arc<AtomicI64>) -> Result<(), Error> {
        if lines.bytes.is_empty() {
            return Ok(());
        }
        let output = self.output.clone();
        let write = move || lines.write_whole_lines(&*output, |reached| position.store(reached, Relaxed));
        self.tasks.run_blocking(write).await.ok_or("interrupted")?.map_err(closed)
    }
}
