//! The notices about records that were not decoded, or that a filter could not check.

use maud::{Markup, html};
use quorate_metadata::configs::keys;
use quorate_schemas::FieldView;

use super::{formats::Formats, row};
use crate::ui::{self, Tone};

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
            html! { a href=(row::url("/record", topic, (partition, offset), formats)) { "offset " (offset) " of partition " (partition) } }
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
                    "The search has left out " (row::count(self.unchecked)) " that it could not check, such as "
                    (link(*place)) ": " (ui::message(reason))
                }))
            }
        }
    }
}
