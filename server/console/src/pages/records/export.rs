//! The committed matches of a search as a file of JSON Lines. Its download fails unless it has all that the form has selected.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use maud::{Markup, html};
use quorate_client::records::{Outcome, Snapshot};
use quorate_protocol::batch::Batch;
use quorate_schemas::{Datum, RecordView, Verdict};

use super::{
    cursor::Cursor,
    query::{self, BUDGET_MIB_MAX, PARTITIONS_MAX, Query, Start},
    row,
    scan::{Direction, FETCH_BYTES_MAX},
    selector::{CANDIDATES_MAX, Selector},
    source::Source,
};
use crate::{
    command::Command,
    context::Context,
    download::Download,
    error::Error,
    params::Params,
    route::File,
    ui::{self, Field, Page, Section, Tone},
};

pub(super) const FILE: File = File {
    name: |params| format!("{}.jsonl", params.text("topic")),
    content_type: "application/jsonl",
    timeout: Duration::from_secs(600),
    write: |context, download| Box::pin(write(context, download)),
};

/// Limits both the records that are read, after decompression, and the file.
const BYTES_MAX: usize = BUDGET_MIB_MAX << 20;

struct Export<'a> {
    selector: Selector,
    download: &'a mut Download,
    skips_unchecked: bool,
    fetched_bytes: usize,
    written_bytes: usize,
}

async fn write(context: &mut Context, download: &mut Download) -> Result<(), Error> {
    let mut query = Query::parse(&context.params, context.clock.wall_ms())?;
    let mut selector = query.selector(&context.schemas).await?;
    let mut source = Source::open(context, &mut query).await?;
    let mut snapshot = Snapshot::take(&mut context.cluster, &mut source.reader, &source.online).await?;
    let ranges = ranges(context, &query, &mut source).await?;
    let skips_unchecked = context.params.has("skip");
    loop {
        selector.view.is_line = true;
        let mut export = Export { selector, download, skips_unchecked, fetched_bytes: 0, written_bytes: 0 };
        for (partition, mut unread) in ranges.clone() {
            unread.end = snapshot.ends.get(&partition).map_or(unread.end, |end| unread.end.min(*end));
            while !unread.is_empty() {
                // The limit of downloads bounds these reads. A permit for lists would be held while the browser is slow.
                let (cluster, reader) = (&mut context.cluster, &mut source.reader);
                let fetched = reader.try_read(cluster, partition, unread.start, FETCH_BYTES_MAX).await?;
                let fetched = fetched.ok_or_else(|| deleted(partition))?;
                let batches = snapshot.batches(cluster, reader, partition, &fetched).await?;
                if let Some(problem) = snapshot.problem(&batches) {
                    return Err(Error::unavailable(problem));
                }
                export.write_batches(partition, batches, &mut unread).await?;
                export.download.flush_if_due().await;
            }
        }
        drop(export);
        if !download.needs_repetition().await {
            return Ok(());
        }
        selector = query.selector(&context.schemas).await?;
    }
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
    /// Advances `unread` over the batches, and writes the committed ones.
    async fn write_batches(
        &mut self,
        partition: i32,
        mut batches: Vec<(Batch<'_>, Outcome)>,
        unread: &mut Range<i64>,
    ) -> Result<(), Error> {
        let end = batches.last().map_or(unread.start, |(batch, _)| batch.header().next_offset().0);
        self.fetched_bytes += batches.iter().map(|(batch, _)| batch.bytes().len()).sum::<usize>();
        batches.retain(|(batch, outcome)| {
            *outcome == Outcome::Committed && batch.header().base_offset.0 < unread.end
        });
        while !batches.is_empty() {
            let count = self.write_run(partition, &batches, unread.clone()).await?;
            batches.drain(..count);
            self.check_limit()?;
        }
        unread.start = unread.start.max(end);
        self.check_limit()
    }

    /// Writes the first of `batches`, and returns their number.
    async fn write_run(
        &mut self,
        partition: i32,
        batches: &[(Batch<'_>, Outcome)],
        mut unread: Range<i64>,
    ) -> Result<usize, Error> {
        let offset = batches.first().map_or(0, |(batch, _)| batch.header().base_offset.0);
        let unreadable = |reason| {
            format!("the batch at offset {offset} of partition {partition} cannot be read: {reason}")
        };
        let run = self.selector.unpack(batches).await.map_err(unreadable)?;
        loop {
            let found = self.selector.candidates(&run, unread.clone(), Direction::Forward, CANDIDATES_MAX);
            let candidates = found.await.map_err(unreadable)?;
            let mut rest = candidates.iter();
            while rest.len() > 0 {
                let verdicts = self.selector.select(partition, rest.as_slice(), usize::MAX).await;
                for (verdict, candidate) in verdicts.into_iter().zip(&mut rest) {
                    unread.start = candidate.stored.offset + 1;
                    self.write_record(verdict, partition, candidate.stored.offset).await?;
                }
                self.download.flush_if_due().await;
            }
            if candidates.len() < CANDIDATES_MAX {
                return Ok(run.len());
            }
        }
    }

    async fn write_record(
        &mut self,
        verdict: Verdict<Box<RecordView>>,
        partition: i32,
        offset: i64,
    ) -> Result<(), Error> {
        match verdict {
            Verdict::Match(view) => {
                self.written_bytes += view.line.len() + 1;
                self.check_limit()?;
                self.download.write_line(&view.line).await;
                Ok(())
            }
            Verdict::Unreadable(reason) if !self.skips_unchecked => Err(Error::invalid(format!(
                "the search cannot check offset {offset} of partition {partition}: {reason}; the export has an option to leave \
                 out such records"
            ))),
            _ => Ok(()),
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

/// The page that starts an export, with its limits and the equivalent command.
pub(super) async fn page(context: &mut Context) -> Result<Page, Error> {
    let params = &context.params;
    let query = Query::parse(params, context.clock.wall_ms())?;
    query.selector(&context.schemas).await?;
    let listed = params.number("listed")?.map(|count| format!("The listed {}", row::count(count)));
    let mut choices = vec![(
        "all",
        if query.filter.is_set() { "All matches of the search" } else { "All records of the search" },
    )];
    choices.extend(listed.as_deref().map(|label| ("listed", label)));
    let list = query::url("/records", params, &[]);
    let form = html! {
        form.card.stack.action action="/records/download" {
            p {
                "The file has a line of JSON for each record, with its whole key, value and headers, in the order of "
                "partitions and offsets. It omits the records of transactions that have not been committed at its start, also "
                "if they are listed."
            }
            @for name in query::FIELDS.iter().chain(&["starts", "ends"]) {
                @if let Some(value) = params.get(name) { (ui::hidden(name, value)) }
            }
            (Field::select("records", "Records", "all", &choices))
            (skip_field(params.has("skip")))
            (ui::notice(Tone::Info, format!(
                "An export reads and writes at most {} each, within {}. Beyond that the download fails. The command has no limit.",
                ui::size(BYTES_MAX),
                ui::duration(FILE.timeout)
            )))
            div.field {
                span.label { "Equivalent command, for all records of the search" }
                (ui::command(&command(params, &query, context.command()).to_string()))
            }
            p.hint { code { "quorate produce TOPIC --input jsonl" } " writes the same records from the file." }
            footer.toolbar { button.button.info { "Download" } (ui::button(&list, "Back", Tone::Neutral)) }
        }
    };
    Ok(Page::new(Section::Topics, "Export records").crumb(&query.topic, &list).fixed(form))
}

/// The link of a list presets the checkbox, and the file has no place for a notice.
fn skip_field(is_preset: bool) -> Markup {
    html! {
        @if is_preset {
            (ui::notice(Tone::Warning, "The search has left out records that it could not check, and that may match. While the \
                following checkbox is set, the file lacks all such records, and does not name them."))
        }
        (Field::checkbox("skip", "Leave out the records that the search cannot check", is_preset)
            .hint("Otherwise a record that is too large, or for which the filter fails, ends the export."))
    }
}

fn command(params: &Params, query: &Query, quorate: Command) -> Command {
    let mut command = quorate.words("consume").operand(&query.topic);
    let mut conditions = Vec::new();
    match query.chosen.clone().into_inner() {
        (0, i32::MAX) => {}
        (first, last) if first == last => command = command.option("--partition", first),
        (first, last) => conditions.push(format!("partition >= {first} && partition <= {last}")),
    }
    let command = match query.start {
        Start::Offset(offset @ 1..) => command.option("--offset", offset),
        Start::Time(time) => command.option("--since", time),
        _ => command,
    };
    // A string of JSON is one of CEL too.
    let literal = |text: &str| Datum::Text(text.to_owned()).to_string();
    conditions.extend(params.get("key").map(|key| match Datum::parse(key) {
        Ok(decoded) => format!("key in [{}, {decoded}]", literal(key)),
        Err(_) => format!("key == {}", literal(key)),
    }));
    conditions.extend(params.get("header").map(|header| match header.split_once('=') {
        Some((name, value)) => {
            format!("{0} in headers && headers[{0}] == {1}", literal(name), literal(value))
        }
        None => format!("{} in headers", literal(header)),
    }));
    match params.text("filter").trim() {
        "" => {}
        expression if conditions.is_empty() => conditions.push(expression.to_owned()),
        expression => conditions.push(format!("({expression})")),
    }
    let command = query.formats.options(command).option("--contains", params.text("text"));
    command
        .option("--filter", conditions.join(" && "))
        .option("--isolation", "read_committed")
        .flag("--json", true)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::{
        ids::{LeaderEpoch, Offset},
        runtime::Clock,
    };
    use quorate_protocol::{batch::Batches, builder::BatchBuilder, compression::Codec};
    use quorate_schemas::Schemas;

    use super::{Outcome::*, *};
    use crate::download::Chunk;

    /// Exports a compressed record of 10 kB for each outcome, after the given numbers of fetched and written bytes. Returns
    /// the number of lines, and the unread offsets.
    async fn export(
        outcomes: &[Outcome],
        text: &str,
        (fetched_bytes, written_bytes): (usize, usize),
    ) -> Result<(usize, Range<i64>), String> {
        let (clock, mut unread) = (Clock::system(), 0..outcomes.len() as i64);
        let log = Vec::from_iter(unread.clone().flat_map(|offset| {
            let batch = BatchBuilder::new(Codec::Zstd.into()).position(Offset(offset), LeaderEpoch(0));
            batch.simple(0, None, Some(&[b'x'; 10_000])).build().unwrap()
        }));
        let batches = Vec::from_iter(Batches::of(&log).flatten().zip(outcomes.iter().copied()));
        let query = Query::parse(&Params::of(&[("topic", "t"), ("text", text)]), 0).unwrap();
        let mut selector = query.selector(&Schemas::default()).await.unwrap();
        selector.view.is_line = true;
        let (mut download, mut chunks) = Download::open(clock);
        let write = async {
            let mut export = Export {
                selector,
                download: &mut download,
                skips_unchecked: false,
                fetched_bytes,
                written_bytes,
            };
            let result = export.write_batches(0, batches, &mut unread).await;
            download.finish(result).await;
        };
        let count = async {
            let mut lines = 0;
            while let Some(chunk) = chunks.recv().await {
                match chunk {
                    Chunk::Partial(bytes) | Chunk::Last(bytes) => {
                        lines += memchr::memchr_iter(b'\n', &bytes).count()
                    }
                    Chunk::Length(_) => {}
                    Chunk::Failed(error) => return Err(error.message),
                }
            }
            Ok(lines)
        };
        let ((), lines) = tokio::join!(write, count);
        Ok((lines?, unread))
    }

    #[tokio::test]
    async fn only_committed_batches_are_exported() {
        let outcomes = [Committed, Aborted, Open, Committed];
        assert_eq!(export(&outcomes, "", (0, 0)).await, Ok((2, 4..4)));
    }

    #[tokio::test]
    async fn an_export_fails_beyond_its_limit_of_decompressed_or_of_written_bytes() {
        let used = BYTES_MAX - 25_000;
        for (text, before, lines) in [("absent", (used, 0), 0), ("", (0, used), 2)] {
            assert_eq!(export(&[Committed; 2], text, before).await, Ok((lines, 2..2)));
            let problem = export(&[Committed; 3], text, before).await.unwrap_err();
            assert!(problem.starts_with("the export exceeds 1 GiB"), "{problem}");
        }
    }

    #[test]
    fn a_preset_that_leaves_out_records_has_a_warning() {
        assert_eq!(
            [true, false].map(|is_preset| skip_field(is_preset).0.contains("the file lacks")),
            [true, false]
        );
    }

    #[test]
    fn the_command_has_every_condition_of_the_search() {
        for (fields, arguments) in [
            ("partition=3&from=offset&at=7&text=a", "--partition 3 --offset 7 --contains a"),
            (
                "from=time&at=5&key-format=int32&key=7",
                r#"--since 5 --key-format int32 --filter 'key in ["7", 7]'"#,
            ),
            (
                "partition=1-2&header=h&filter=true||false",
                r#"--filter 'partition >= 1 && partition <= 2 && "h" in headers && (true||false)'"#,
            ),
        ] {
            let params = Params::parse(format!("topic=t&{fields}").as_bytes()).unwrap();
            assert_eq!(
                command(&params, &Query::parse(&params, 0).unwrap(), Command::default()).to_string(),
                format!("quorate consume t {arguments} --isolation read_committed --json")
            );
        }
    }
}
