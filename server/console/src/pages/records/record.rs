//! The page of one record. An opened row of a list shows its element `record`.

use maud::{Markup, html};
use quorate_client::records::{Outcome, StoredRecord, TopicReader};
use quorate_protocol::{
    batch::{Batch, BatchHeader},
    records::{Headers, Record},
};

use super::{
    content::{Excerpt, Format},
    decode::{self, Decoder},
    query, row,
    scan::FETCH_BYTES_MAX,
};
use crate::{
    context::Context,
    error::Error,
    ui::{self, Page, Section, Table, Tone},
};

const HEADERS_MAX: usize = 100;
const HEADER_NAME_BYTES_MAX: usize = 128;
const HEADER_VALUE_BYTES_MAX: usize = 512;
const KEY_BYTES_MAX: usize = 4 << 10;
const FORMATS: [(Format, &str, &str); 3] =
    [(Format::Json, "json", "JSON"), (Format::Text, "text", "Text"), (Format::Hex, "hex", "Hex")];

enum Lookup {
    Found(Markup),
    /// With the reason.
    Missing(&'static str),
}

pub(super) async fn page(context: &mut Context) -> Result<Page, Error> {
    let (params, quorate) = (&context.params, context.command());
    let topic = params.required("topic")?;
    let (Some(partition @ 0..), Some(offset @ 0..)) =
        (params.number::<i32>("partition")?, params.number::<i64>("offset")?)
    else {
        return Err(Error::invalid("'partition' and 'offset' must be numbers from 0"));
    };
    let mut reader = TopicReader::open(&mut context.cluster, topic).await?;
    let url = row::url(topic, partition, offset);
    let _permit = decode::permit().await;
    // As much as a list reads: above the last stable offset, only a later marker has the outcome of a transaction.
    let lookup = match reader.read(&mut context.cluster, partition, offset, FETCH_BYTES_MAX).await {
        Ok(fetched) => match fetched.iter().flat_map(|fetched| fetched.to_vec()).next() {
            Some((batch, outcome)) => find(&batch, outcome, offset, &url, params.text("format")).await,
            None => Ok(Lookup::Missing("It has been deleted, or has not been written yet.")),
        },
        Err(error) => Err(error),
    };
    let command = quorate
        .words("consume")
        .operand(topic)
        .option("--partition", partition)
        .option("--offset", offset)
        .option("--max", 1);
    let command = ui::command(&command.to_string());
    let body = match lookup {
        Ok(Lookup::Found(record)) => html! { (record) (command) },
        // The command would print the next record.
        Ok(Lookup::Missing(reason)) => ui::empty("No record at this offset", reason),
        Err(error) => html! { (ui::unavailable(&error)) (command) },
    };
    let onward = query::url("/records", params, &[("from", "offset"), ("at", &offset.to_string())]);
    Ok(Page::new(Section::Topics, &format!("Partition {partition}, offset {offset}"))
        .crumb(topic, &ui::url("/records", &[("topic", topic)]))
        .actions(ui::button(&onward, "List from here", Tone::Neutral))
        .asset("records.css")
        .fixed(html! { div.record.stack { (body) } }))
}

/// Renders the record with `offset`, or returns the reason why `batch` lacks it.
async fn find(
    batch: &Batch<'_>,
    outcome: Outcome,
    offset: i64,
    url: &str,
    format: &str,
) -> Result<Lookup, String> {
    let mut decoder = Decoder::default();
    let payload = decoder.payload(batch).await?;
    let mut found: Option<StoredRecord<'_>> = None;
    decoder.visit(batch, &payload, &mut |stored| found.insert(stored).offset < offset).await?;
    Ok(match found.filter(|stored| stored.offset == offset) {
        None => Lookup::Missing("Compaction has removed it."),
        Some(_) if batch.header().attributes.is_control() => {
            Lookup::Missing("It is the marker that ends a transaction.")
        }
        Some(stored) => Lookup::Found(html! {
            div.record-parts {
                (value(&stored.record, url, format))
                div.stack { (facts(&stored, batch.header(), outcome, url)) (headers(stored.record.headers)) }
            }
        }),
    })
}

fn value(record: &Record<'_>, url: &str, requested: &str) -> Markup {
    let Some(value) = record.value.map(Excerpt::long) else {
        return ui::card("Value", ui::muted("Null. In a compacted topic, this record deletes its key."));
    };
    let best = value.best_format();
    let offered = FORMATS.iter().filter(|(format, ..)| *format != Format::Json || best == Format::Json);
    let current =
        offered.clone().find(|(_, name, _)| *name == requested).map_or(best, |(format, ..)| *format);
    let tabs: Vec<_> = offered
        .map(|(format, name, label)| (*label, format!("{url}&format={name}"), *format == current))
        .collect();
    ui::card_with("Value", ui::tabs(&tabs), value.block(current))
}

fn facts(stored: &StoredRecord<'_>, batch: &BatchHeader, outcome: Outcome, url: &str) -> Markup {
    let Record { key, value, .. } = stored.record;
    let clock = if batch.attributes.is_log_append_time() { "LogAppendTime" } else { "CreateTime" };
    let codec = format!("{:?}", batch.codec().unwrap_or_default()).to_lowercase();
    let mut facts = vec![
        ("Key", field(key, KEY_BYTES_MAX)),
        ("Time", html! { (ui::time(stored.timestamp)) " " (ui::muted(clock)) }),
        ("Value size", html! { (ui::size(value.unwrap_or_default().len())) }),
        ("Compression", html! { (codec) }),
    ];
    if batch.has_producer() {
        facts.push(("Producer", html! { "id " (batch.producer_id.0) ", epoch " (batch.producer_epoch) }));
    }
    if batch.attributes.is_transactional() {
        let state = match outcome {
            Outcome::Committed => "Committed",
            Outcome::Aborted => "Aborted: read_committed consumers skip this record",
            Outcome::Open => "Open: read_committed consumers wait for its end",
            Outcome::Unknown => "Ended: its outcome is known when an earlier open transaction ends",
        };
        facts.push(("Transaction", html! { (state) }));
    }
    let marks = html! { (row::marks(value.is_none(), outcome)) a href=(url) { "Permalink" } };
    ui::card_with("Details", marks, ui::facts(&facts))
}

fn headers(headers: Headers<'_>) -> Markup {
    let mut table = Table::new("Headers", &["Header", "Value"]);
    for header in headers.take(HEADERS_MAX) {
        table.row(&[
            &field(Some(header.name), HEADER_NAME_BYTES_MAX),
            &field(header.value, HEADER_VALUE_BYTES_MAX),
        ]);
    }
    html! {
        (table.or(""))
        @if headers.len() > HEADERS_MAX { p.cut { "Cut after " (HEADERS_MAX) " of " (ui::number(headers.len())) " headers." } }
    }
}

fn field(bytes: Option<&[u8]>, bytes_max: usize) -> Markup {
    bytes.map_or_else(|| ui::muted("null"), |bytes| html! { span.mono { (Excerpt::new(bytes, bytes_max)) } })
}
