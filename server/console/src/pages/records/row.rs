//! A record in a list. It keeps only the beginnings of its fields, so its size does not depend on the record's.

use maud::{Markup, html};
use quorate_client::records::{Outcome, StoredRecord};
use quorate_protocol::batch::BatchHeader;

use super::content::Excerpt;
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
        key: Option<Excerpt>,
        value: Option<Excerpt>,
        headers: usize,
        outcome: Outcome,
    },
    /// Stands for a whole batch, whatever the filter is.
    Unreadable(String),
}

impl Row {
    pub(super) fn new(partition: i32, stored: &StoredRecord<'_>, outcome: Outcome) -> Self {
        let StoredRecord { offset, timestamp, record } = *stored;
        let key = record.key.map(|key| Excerpt::new(key, KEY_BYTES_MAX));
        let value = record.value.map(|value| Excerpt::new(value, VALUE_BYTES_MAX));
        Self {
            partition,
            offset,
            timestamp,
            content: Content::Record { key, value, headers: record.headers.len(), outcome },
        }
    }

    pub(super) fn unreadable(partition: i32, offset: i64, batch: &BatchHeader, reason: &str) -> Self {
        let text = format!("offsets {} to {}: {reason}", batch.base_offset.0, batch.last_offset().0);
        Self { partition, offset, timestamp: batch.max_timestamp, content: Content::Unreadable(text) }
    }

    /// The key of the element is the URL of the record, whose page fills the region when the row is opened.
    pub(super) fn render(&self, topic: &str) -> Markup {
        html! {
            details data-key=(url(topic, self.partition, self.offset)) {
                summary {
                    span.partition.numeric { (self.partition) }
                    span.offset.numeric { (self.offset) }
                    span.time { (ui::time(self.timestamp)) }
                    @match &self.content {
                        Content::Record { key, value, headers, outcome } => {
                            span.key { @if let Some(key) = key { (key) } }
                            span.value {
                                (marks(value.is_none(), *outcome))
                                @if let Some(value) = value { (value) }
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

pub(super) fn url(topic: &str, partition: i32, offset: i64) -> String {
    format!("{}&partition={partition}&offset={offset}", ui::url("/record", &[("topic", topic)]))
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
