//! The records in a list, and the notices about those that were not decoded or checked. A row keeps only the beginnings of its
//! fields, so its size does not depend on the record's.

use maud::{Markup, html};
use quorate_client::records::{Outcome, StoredRecord};
use quorate_metadata::configs::keys;
use quorate_protocol::{batch::BatchHeader, records::Record};
use quorate_schemas::{FieldView, RecordView};

use super::{content::Excerpt, formats::Formats};
use crate::ui::{self, Tone};

const KEY_BYTES_MAX: usize = 64;
/// Two lines of a wide screen.
pub(super) const VALUE_BYTES_MAX: usize = 256;

pub(super) struct Row {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    /// The error stands for a whole batch that cannot be read, whatever the filter is.
    cells: Result<Box<Cells>, String>,
}

/// The key and the value of a row.
struct Cells {
    key: Option<Excerpt>,
    value: Option<Excerpt>,
    columns: Vec<Option<Excerpt>>,
    /// The type and the id of the value's schema.
    schema: Option<String>,
    problem: Option<Problem>,
    warning: Option<String>,
    headers: usize,
    outcome: Outcome,
}

impl Cells {
    fn new(
        record: &Record<'_>,
        RecordView { key, value, columns, .. }: &RecordView,
        outcome: Outcome,
    ) -> Self {
        let excerpt = |field: &FieldView, bytes: Option<&[u8]>, bytes_max| match &field.text {
            Some(text) => Some(Excerpt::decoded(text, bytes_max)),
            None => bytes.map(|bytes| Excerpt::new(bytes, bytes_max)),
        };
        let column = |text: &Option<_>| Some(Excerpt::decoded(text.as_ref()?, VALUE_BYTES_MAX));
        let kind = value.kind.map_or_else(|| "schema".to_owned(), |kind| kind.to_string());
        // A GUID would leave no room for the value.
        let schema = |id: &String| if id.contains('-') { kind } else { format!("{kind} #{id}") };
        Self {
            key: excerpt(key, record.key, KEY_BYTES_MAX),
            value: excerpt(value, record.value, VALUE_BYTES_MAX),
            columns: columns.iter().map(column).collect(),
            schema: value.schema_id.as_ref().map(schema),
            problem: Problem::of(value).or_else(|| Problem::of(key)),
            warning: value.warning.clone().or_else(|| key.warning.clone()),
            headers: record.headers.len(),
            outcome,
        }
    }

    fn to_markup(&self) -> Markup {
        let Self { key, value, columns, schema, problem, warning, headers, outcome } = self;
        let reasons = [
            (problem.as_ref().map(|problem| &problem.reason), "not decoded"),
            (warning.as_ref(), "breaks its schema"),
        ];
        html! {
            span.key { @if let Some(key) = key { (key) } }
            span.value {
                (marks(value.is_none(), *outcome))
                @for (reason, label) in reasons {
                    @if let Some(reason) = reason { span title=(ui::plain(reason)) { (ui::badge(Tone::Warning, label)) } }
                }
                @if columns.is_empty() {
                    @if let Some(value) = value { (value) }
                } @else {
                    span.cells { @for cell in columns { span { @if let Some(cell) = cell { (cell) } @else { (ui::absent()) } } } }
                }
            }
            span.about {
                @if let Some(schema) = schema { span.schema { (schema) } }
                @if *headers > 0 { span.headers { (ui::number(*headers)) " header" @if *headers > 1 { "s" } } }
            }
        }
    }
}

impl Row {
    pub(super) fn new(
        partition: i32,
        stored: &StoredRecord<'_>,
        view: &RecordView,
        outcome: Outcome,
    ) -> Self {
        let StoredRecord { offset, timestamp, record } = *stored;
        Self { partition, offset, timestamp, cells: Ok(Cells::new(&record, view, outcome).into()) }
    }

    pub(super) fn unreadable(partition: i32, offset: i64, batch: &BatchHeader, reason: &str) -> Self {
        let text = format!("offsets {} to {}: {reason}", batch.base_offset.0, batch.last_offset().0);
        Self { partition, offset, timestamp: batch.max_timestamp, cells: Err(text) }
    }

    pub(super) fn problem(&self) -> Option<&Problem> {
        self.cells.as_ref().ok()?.problem.as_ref()
    }

    /// The key of the element is the URL of the record, whose page fills the region when the row is opened.
    pub(super) fn render(&self, topic: &str, formats: &Formats) -> Markup {
        html! {
            details data-key=(url("/record", topic, (self.partition, self.offset), formats)) {
                summary {
                    span.partition.numeric { (self.partition) }
                    span.offset.numeric { (self.offset) }
                    span.time { (ui::time(self.timestamp)) }
                    @match &self.cells {
                        Ok(cells) => (cells.to_markup()),
                        Err(text) => {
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
    let (partition, offset) = (partition.to_string(), offset.to_string());
    formats.url(path, &[("topic", topic), ("partition", &partition), ("offset", &offset)])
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

/// The reason why a field is shown as its bytes.
#[derive(Clone)]
pub(super) struct Problem {
    pub(super) reason: String,
    pub(super) schema_id: Option<String>,
}

impl Problem {
    pub(super) fn of(field: &FieldView) -> Option<Self> {
        field.problem.clone().map(|reason| Self { reason, schema_id: field.schema_id.clone() })
    }

    /// `subject` is the beginning of a sentence. A missing registry is no fault of the record.
    pub(super) fn notice(&self, subject: Markup, has_registry: bool) -> Markup {
        let Some(id) = self.schema_id.as_ref().filter(|_| !has_registry) else {
            return ui::notice(
                Tone::Warning,
                html! { (subject) " is not decoded: " (ui::message(&self.reason)) },
            );
        };
        let setting = html! { code { (keys::QUORATE_CONSOLE_SCHEMA_REGISTRY_URL.name) } };
        ui::notice(
            Tone::Info,
            html! { (subject) " has schema id " (id) ". To decode it, set " (setting) " on this node." },
        )
    }
}

/// Partition and offset.
type Place = (i32, i64);

#[derive(Clone, Default)]
pub(super) struct Problems {
    /// Of the first listed record that has one.
    pub(super) undecoded: Option<(Place, Problem)>,
    pub(super) absent_fields: Option<String>,
    pub(super) unchecked: i64,
    first_unchecked: Option<(Place, String)>,
}

impl Problems {
    pub(super) fn add_unchecked(&mut self, place: Place, reason: String) {
        self.unchecked += 1;
        self.first_unchecked.get_or_insert((place, reason));
    }

    /// Adds those of a later search, whose examples replace the earlier ones.
    pub(super) fn add(&mut self, later: Self) {
        self.absent_fields = later.absent_fields;
        self.unchecked += later.unchecked;
        self.undecoded = later.undecoded.or(self.undecoded.take());
        self.first_unchecked = later.first_unchecked.or(self.first_unchecked.take());
    }

    pub(super) fn notices(&self, topic: &str, formats: &Formats, has_registry: bool) -> Markup {
        let link = |(partition, offset): Place| {
            html! { a href=(url("/record", topic, (partition, offset), formats)) { "offset " (offset) " of partition " (partition) } }
        };
        html! {
            @if let Some((place, problem)) = &self.undecoded {
                (problem.notice(html! { "The record at " (link(*place)) }, has_registry))
            }
            @if let Some(warning) = &self.absent_fields {
                (ui::notice(Tone::Info, html! { "Check the filter: " (ui::message(warning)) }))
            }
            @if let Some((place, reason)) = &self.first_unchecked {
                (ui::notice(Tone::Warning, html! {
                    "The search has left out " (count(self.unchecked)) " that it could not check, such as "
                    (link(*place)) ": " (ui::message(reason))
                }))
            }
        }
    }
}
