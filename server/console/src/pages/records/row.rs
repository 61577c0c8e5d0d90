//! A record in a list. It keeps only the beginnings of its fields, so its size does not depend on the record's.

use maud::{Markup, html};
use quorate_client::records::{Outcome, StoredRecord};
use quorate_protocol::{batch::BatchHeader, records::Record};
use quorate_schemas::{DecodedRecord, Field, SchemaId};

use super::{
    content::{self, Excerpt},
    formats::Formats,
    problems::Problem,
};
use crate::ui::{self, Tone};

const KEY_BYTES_MAX: usize = 64;
/// A line of a wide screen.
const VALUE_BYTES_MAX: usize = 160;

pub(super) struct Row {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    content: Content,
}

enum Content {
    Record {
        cells: Cells,
        headers: usize,
        outcome: Outcome,
    },
    /// Stands for a whole batch, whatever the filter is.
    Unreadable(String),
}

/// The key and the value of a row.
pub(super) struct Cells {
    key: Option<Excerpt>,
    value: Option<Excerpt>,
    /// The type and the id of the value's schema.
    schema: Option<String>,
    problem: Option<Problem>,
}

impl Cells {
    pub(super) fn of_bytes(record: &Record<'_>) -> Self {
        let key = record.key.map(|key| Excerpt::new(key, KEY_BYTES_MAX));
        let value = record.value.map(|value| Excerpt::new(value, VALUE_BYTES_MAX));
        Self { key, value, schema: None, problem: None }
    }

    pub(super) fn of_decoded(record: &DecodedRecord<'_>) -> Self {
        let excerpt = |field: &Field<'_>, bytes_max| match content::decoded_text(field) {
            Some(text) => Some(Excerpt::new(text.as_bytes(), bytes_max)),
            None => field.bytes().map(|bytes| Excerpt::new(bytes, bytes_max)),
        };
        let DecodedRecord { key, value, .. } = record;
        let kind = content::schema_kind(value).unwrap_or("schema");
        Self {
            key: excerpt(key, KEY_BYTES_MAX),
            value: excerpt(value, VALUE_BYTES_MAX),
            // A GUID would leave no room for the value.
            schema: value.schema_id().map(|id| match id {
                SchemaId::Number(id) => format!("{kind} #{id}"),
                _ => kind.to_owned(),
            }),
            problem: Problem::of(value).or_else(|| Problem::of(key)),
        }
    }
}

impl Row {
    pub(super) fn new(partition: i32, stored: &StoredRecord<'_>, cells: Cells, outcome: Outcome) -> Self {
        let StoredRecord { offset, timestamp, record } = *stored;
        Self {
            partition,
            offset,
            timestamp,
            content: Content::Record { cells, headers: record.headers.len(), outcome },
        }
    }

    pub(super) fn unreadable(partition: i32, offset: i64, batch: &BatchHeader, reason: &str) -> Self {
        let text = format!("offsets {} to {}: {reason}", batch.base_offset.0, batch.last_offset().0);
        Self { partition, offset, timestamp: batch.max_timestamp, content: Content::Unreadable(text) }
    }

    pub(super) fn problem(&self) -> Option<&Problem> {
        match &self.content {
            Content::Record { cells, .. } => cells.problem.as_ref(),
            Content::Unreadable(_) => None,
        }
    }

    /// The key of the element is the URL of the record, whose page fills the region when the row is opened.
    pub(super) fn render(&self, topic: &str, formats: &Formats) -> Markup {
        html! {
            details data-key=(url("/record", topic, (self.partition, self.offset), formats)) {
                summary {
                    span.partition.numeric { (self.partition) }
                    span.offset.numeric { (self.offset) }
                    span.time { (ui::time(self.timestamp)) }
                    @match &self.content {
                        Content::Record { cells: Cells { key, value, schema, problem }, headers, outcome } => {
                            span.key { @if let Some(key) = key { (key) } }
                            span.value {
                                (marks(value.is_none(), *outcome))
                                @if let Some(problem) = problem {
                                    span title=(ui::plain(&problem.reason)) { (ui::badge(Tone::Warning, "not decoded")) }
                                }
                                @if let Some(value) = value { (value) }
                                @if let Some(schema) = schema { span.schema { (schema) } }
                                @if *headers > 0 { span.headers { (ui::number(*headers)) " header" @if *headers > 1 { "s" } } }
                            }
                        }
                        Content::Unreadable(text) => {
                            span.key {}
                            span.value { (ui::badge(Tone::Warning, "not read")) (ui::text(text)) }
                        }
                    }
                }
                div.stack data-region {}
            }
        }
    }
}

/// The URL of a page about one record.
pub(super) fn url(path: &str, topic: &str, (partition, offset): (i32, i64), formats: &Formats) -> String {
    formats.url(
        path,
        &[("topic", topic), ("partition", &partition.to_string()), ("offset", &offset.to_string())],
    )
}

/// `1,234 records`.
pub(super) fn count(records: i64) -> String {
    format!("{} {}", ui::number(records), if records == 1 { "record" } else { "records" })
}

pub(super) fn marks(is_tombstone: bool, outcome: Outcome) -> Markup {
    html! {
        @match outcome {
            Outcome::Committed => {}
            Outcome::Aborted => (ui::badge(Tone::Danger, "aborted")),
            Outcome::Open => (ui::badge(Tone::Warning, "open transaction")),
            Outcome::Unknown => (ui::badge(Tone::Warning, "outcome unknown")),
        }
        @if is_tombstone { (ui::badge(Tone::Neutral, "tombstone")) }
    }
}
