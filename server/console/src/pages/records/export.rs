//! The matches of a search as a file of JSON Lines. It is complete, or its download fails.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use quorate_client::records::Outcome;
use quorate_protocol::batch::Batch;
use quorate_schemas::DecodedRecord;

use super::{
    cursor::Cursor,
    query::{BUDGET_MIB_MAX, PARTITIONS_MAX, Query, Start},
    scan::{Direction, FETCH_BYTES_MAX},
    selector::{CANDIDATES_MAX, Selector},
    source::Source,
};
use crate::{context::Context, download::Download, error::Error, params::Params, route::File, ui};

pub(super) const FILE: File = File {
    name: |params| format!("{}.jsonl", params.text("topic")),
    content_type: "application/jsonl",
    timeout: Duration::from_secs(600),
    write: |context, download| Box::pin(write(context, download)),
};

/// Limits both the records that are read, after decompression, and the file.
pub(super) const BYTES_MAX: usize = BUDGET_MIB_MAX << 20;

struct Export<'a> {
    selector: Selector,
    download: &'a mut Download,
    skips_unchecked: bool,
    fetched_bytes: usize,
    written_bytes: usize,
}

async fn write(context: &mut Context, download: &mut Download) -> Result<(), Error> {
    let mut query = Query::parse(&context.params, context.clock.wall_ms())?;
    let selector = query.selector(context)?;
    let mut source = Source::open(context, &mut query).await?;
    let ranges = ranges(context, &query, &mut source).await?;
    let skips_unchecked = context.params.has("skip");
    let mut export = Export { selector, download, skips_unchecked, fetched_bytes: 0, written_bytes: 0 };
    for (partition, mut unread) in ranges {
        while !unread.is_empty() {
            // The limit of downloads bounds these reads. A permit for lists would be held while the browser is slow.
            let fetched =
                source.reader.read(&mut context.cluster, partition, unread.start, FETCH_BYTES_MAX).await?;
            for (batch, outcome) in fetched.ok_or_else(|| deleted(partition))?.to_vec() {
                export.fetched_bytes += batch.bytes().len();
                if outcome == Outcome::Committed
                    && !batch.header().attributes.is_control()
                    && !unread.is_empty()
                {
                    export.write_batch(partition, &batch, unread.clone()).await?;
                }
                unread.start = unread.start.max(batch.header().next_offset().0);
                export.check_limit()?;
            }
            export.download.flush_if_due().await;
        }
    }
    Ok(())
}

/// The offsets of the listed records, or all that the search covers.
async fn ranges(
    context: &mut Context,
    query: &Query,
    source: &mut Source,
) -> Result<BTreeMap<i32, Range<i64>>, Error> {
    if context.params.text("records") == "listed" {
        return listed(&context.params, source)
            .ok_or_else(|| Error::invalid("the list is out of date: search again"));
    }
    let last = source.reader.topic.partitions.last().map_or(0, |partition| partition.index);
    if *query.partitions().end() < last.min(*query.chosen.end()) {
        return Err(Error::invalid(format!(
            "an export covers at most {PARTITIONS_MAX} partitions: select a range"
        )));
    }
    let mut ranges = source.ranges(context, query.start).await?;
    if let Some(partition) = source.offline.first() {
        return Err(Error::unavailable(format!(
            "partition {partition} is not available, so the export would be incomplete"
        )));
    }
    if let Start::Offset(offset) = query.start {
        ranges.values_mut().for_each(|range| range.start = range.start.max(offset));
    }
    Ok(ranges)
}

fn listed(params: &Params, source: &Source) -> Option<BTreeMap<i32, Range<i64>>> {
    let [mut starts, ends] = [Cursor::parse(params.text("starts"))?, Cursor::parse(params.text("ends"))?];
    starts.bind(source.reader.topic.id);
    let ranges =
        ends.offsets.iter().map(|(partition, end)| Some((*partition, *starts.offsets.get(partition)?..*end)));
    ranges.collect()
}

fn deleted(partition: i32) -> Error {
    Error::not_found(format!("records of partition {partition} have been deleted before they were exported"))
}

impl Export<'_> {
    async fn write_batch(
        &mut self,
        partition: i32,
        batch: &Batch<'_>,
        mut unread: Range<i64>,
    ) -> Result<(), Error> {
        let place = |offset: i64| format!("offset {offset} of partition {partition}");
        let unreadable =
            |reason| format!("the batch at {} cannot be read: {reason}", place(batch.header().base_offset.0));
        let payload = self.selector.batches.payload(batch).await.map_err(unreadable)?;
        loop {
            let found = self.selector.candidates(
                (batch, &payload),
                unread.clone(),
                Direction::Forward,
                CANDIDATES_MAX,
            );
            let candidates = found.await.map_err(unreadable)?;
            for candidate in &candidates {
                unread.start = candidate.stored.offset + 1;
                match self
                    .selector
                    .select(partition, candidate, |record: &DecodedRecord<'_>| record.json_line())
                    .await
                {
                    Ok(Some(line)) => {
                        self.written_bytes += line.len() + 1;
                        self.check_limit()?;
                        self.download.write_line(&line).await;
                    }
                    Err(reason) if !self.skips_unchecked => {
                        let place = place(candidate.stored.offset);
                        return Err(Error::invalid(format!(
                            "the search cannot check {place}: {reason}; the export has an option to leave out such records"
                        )));
                    }
                    Ok(None) | Err(_) => self.download.flush_if_due().await,
                }
            }
            if candidates.len() < CANDIDATES_MAX {
                return Ok(());
            }
        }
    }

    fn check_limit(&self) -> Result<(), Error> {
        if self.written_bytes.max(self.fetched_bytes + self.selector.batches.added_bytes) > BYTES_MAX {
            return Err(Error::invalid(format!(
                "the export exceeds {}: select a later start or fewer partitions, or run 'quorate consume --json'",
                ui::size(BYTES_MAX)
            )));
        }
        Ok(())
    }
}
