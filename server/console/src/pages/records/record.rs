//! The page of one record. An opened row of a list shows its element `record`.

use maud::{Markup, html};
use quorate_client::{
    FailureCause,
    records::{Outcome, TopicReader},
};
use quorate_metadata::internal_topics::is_internal;
use quorate_protocol::records::{Headers, Record};
use quorate_schemas::{FieldView, RecordView, View};

use super::{
    content::{self, Excerpt, Format},
    formats,
    lookup::{self, Address, Found},
    query,
    row::{self, Problem},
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

pub(super) async fn page(context: &mut Context) -> Result<Page, Error> {
    let address = Address::parse(&context.params)?;
    let mut fields = address.decoder(context)?;
    let mut reader = TopicReader::try_open(&mut context.cluster, &address.topic).await?;
    let consume = lookup::consume(&context.params, context.command());
    let body = match address.read(context, &mut reader).await {
        Ok(Ok(found)) => {
            let decoded = found.decoded(&mut fields, &View::up_to(content::BLOCK_BYTES_MAX)).await;
            let consume =
                if matches!(decoded, Ok(None)) { consume } else { address.formats.options(consume) };
            html! {
                @if let Err(reason) = &decoded {
                    (ui::notice(Tone::Warning, html! { "The record is not decoded: " (ui::message(reason)) }))
                }
                (parts(context, &address, &found, &decoded.ok().flatten().unwrap_or_default()))
                (ui::command(&consume.to_string()))
            }
        }
        // The command would print the next record.
        Ok(Err(reason)) => ui::empty("No record at this offset", reason),
        // The command would fail too.
        Err(error) if error.cause != Some(FailureCause::Rejected) => return Err(error),
        Err(error) => html! { (error.notice()) (ui::command(&consume.to_string())) },
    };
    let params = &context.params;
    let onward = query::url("/records", params, &[("from", "offset"), ("at", &address.offset.to_string())]);
    let menus = html! {
        @for name in ["topic", "partition", "offset"] { (ui::hidden(name, params.text(name))) }
        (formats::fields(params, &context.schemas))
    };
    Ok(Page::new(Section::Topics, &address.title())
        .crumb(&address.topic, &address.list_url())
        .actions(ui::button(&onward, "List from here", Tone::Neutral))
        .asset("records.css")
        .fixed(ui::filters("/record", "Decode", menus))
        .fixed(html! { div.record.stack { (body) } }))
}

fn parts(
    context: &Context,
    address: &Address,
    found: &Found,
    RecordView { key, value, .. }: &RecordView,
) -> Markup {
    let record = found.copy.stored().record;
    html! {
        @for (subject, decoded) in [("The key", key), ("The value", value)] {
            @if let Some(problem) = Problem::of(decoded) { (problem.notice(html! { (subject) }, context.schemas.has_registry())) }
            @if let Some(warning) = &decoded.warning { (ui::notice(Tone::Warning, html! { (subject) " is decoded, but " (ui::message(warning)) })) }
        }
        div.record-parts {
            (value_card(&record, value, &address.url("/record"), context.params.text("format")))
            div.stack { (details(address, found, [key, value])) (headers(record.headers)) }
        }
        @if !is_internal(&address.topic) {
            div.toolbar {
                (ui::button(&address.url("/record/send"), "Send again", Tone::Neutral))
                (ui::button(&address.url("/record/edit"), "Edit and send", Tone::Neutral))
            }
        }
    }
}

/// The tabs after the decoded text have the stored bytes.
fn value_card(record: &Record<'_>, decoded: &FieldView, url: &str, requested: &str) -> Markup {
    let Some(bytes) = record.value.map(Excerpt::long) else {
        return ui::card("Value", ui::muted("Null. In a compacted topic, this record deletes its key."));
    };
    let best = bytes.best_format();
    let text = decoded.text.as_ref().map(|text| Excerpt::decoded(text, content::BLOCK_BYTES_MAX));
    let mut views = Vec::from_iter(text.iter().map(|text| (text, text.best_format(), "decoded", "Decoded")));
    let offered = FORMATS.into_iter().filter(|(format, ..)| *format != Format::Json || best == Format::Json);
    views.extend(offered.map(|(format, name, label)| (&bytes, format, name, label)));
    let default = views.iter().find(|(_, format, ..)| decoded.text.is_some() || *format == best);
    let current = views.iter().find(|(_, _, name, _)| *name == requested).or(default);
    let tabs = views.iter().map(|(_, _, name, label)| {
        (*label, format!("{url}&format={name}"), current.is_some_and(|current| current.2 == *name))
    });
    let block = current.map(|(excerpt, format, ..)| excerpt.block(*format));
    ui::card_with("Value", ui::tabs(&Vec::from_iter(tabs)), block.unwrap_or_default())
}

fn details(address: &Address, found: &Found, [key, value]: [&FieldView; 2]) -> Markup {
    let (stored, batch) = (found.copy.stored(), &found.batch);
    let clock = if batch.attributes.is_log_append_time() { "LogAppendTime" } else { "CreateTime" };
    let codec = format!("{:?}", batch.codec().unwrap_or_default()).to_lowercase();
    let key_bytes = field(stored.record.key, KEY_BYTES_MAX);
    let mut facts = match &key.text {
        Some(text) => vec![
            ("Key", html! { span.mono { (Excerpt::decoded(text, KEY_BYTES_MAX)) } }),
            ("Key bytes", key_bytes),
        ],
        None => vec![("Key", key_bytes)],
    };
    for (label, decoded) in [("Key format", key), ("Value format", value)] {
        let format = decoded.text.as_ref().map(|_| decoded.format.clone());
        let kind = decoded.kind.map(|kind| kind.to_string()).or(format);
        let id = decoded.schema_id.as_ref().map(|id| format!("schema id {id}"));
        let message = decoded.message.as_ref().map(|name| format!("message {name}"));
        let parts = Vec::from_iter([kind, id, message].into_iter().flatten());
        facts.extend((!parts.is_empty()).then(|| (label, ui::text(&parts.join(", ")))));
    }
    facts.extend([
        ("Time", html! { (ui::time(stored.timestamp)) " " (ui::muted(clock)) }),
        ("Value size", html! { (ui::size(stored.record.value.unwrap_or_default().len())) }),
        ("Compression", html! { (codec) }),
    ]);
    if batch.has_producer() {
        facts.push(("Producer", html! { "id " (batch.producer_id.0) ", epoch " (batch.producer_epoch) }));
    }
    if batch.attributes.is_transactional() {
        let state = match found.outcome {
            Outcome::Committed => "Committed",
            Outcome::Aborted => "Aborted: read_committed consumers skip this record",
            Outcome::Open => "Open: read_committed consumers wait for its end",
            Outcome::Unknown => "Ended: its outcome is known when an earlier open transaction ends",
        };
        facts.push(("Transaction", html! { (state) }));
    }
    let marks = html! {
        (row::marks(stored.record.value.is_none(), found.outcome)) a href=(address.url("/record")) { "Permalink" }
    };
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
