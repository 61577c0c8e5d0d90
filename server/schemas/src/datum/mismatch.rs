//! The error of a value that does not fit its schema, with the path of the field.

use std::fmt;

use super::Datum;

/// A longer path loses its middle.
const STEPS_SHOWN_MAX: usize = 12;
const EXCERPT_CHARS_MAX: usize = 60;

/// It is boxed, so that the results of recursive functions stay small.
#[derive(Debug)]
pub(crate) struct Mismatch(Box<Details>);

#[derive(Debug)]
struct Details {
    reason: String,
    /// The innermost step is the first.
    steps: Vec<String>,
}

impl Mismatch {
    #[cold]
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(Box::new(Details { reason: reason.into(), steps: Vec::new() }))
    }

    #[cold]
    pub(crate) fn expected(expected: &str, found: &Datum) -> Self {
        let found = match found {
            Datum::List(_) => "a list".to_owned(),
            Datum::Object(_) => "an object".to_owned(),
            Datum::Text(text) => Datum::Text(excerpt(text)).to_string(),
            other => excerpt(&other.to_string()),
        };
        Self::new(format!("expected {expected}, found {found}"))
    }

    #[cold]
    pub(crate) fn expected_one_of<'a>(names: impl Iterator<Item = &'a str>, found: &Datum) -> Self {
        Self::expected(&format!("one of [{}]", Self::list(names)), found)
    }

    #[cold]
    pub(crate) fn unknown_field<'a>(name: &str, owner: &str, known: impl Iterator<Item = &'a str>) -> Self {
        let known = Self::list(known);
        Self::new(format!("{} has no such field; its fields are: {known}", excerpt(owner))).in_field(name)
    }

    /// Joins the first names for a message.
    pub(crate) fn list<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
        let mut shown: Vec<String> = names.by_ref().take(20).map(excerpt).collect();
        shown.extend(names.next().map(|_| "…".to_owned()));
        shown.join(", ")
    }

    #[cold]
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        self.0.steps.push(format!(".{}", excerpt(name)));
        self
    }

    #[cold]
    pub(crate) fn in_item(mut self, index: usize) -> Self {
        self.0.steps.push(format!("[{index}]"));
        self
    }

    pub(crate) fn depth(&self) -> usize {
        self.0.steps.len()
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut steps: Vec<&str> = self.0.steps.iter().rev().map(String::as_str).collect();
        if steps.len() > STEPS_SHOWN_MAX {
            steps.splice(STEPS_SHOWN_MAX / 2..steps.len() - STEPS_SHOWN_MAX / 2, [".…"]);
        }
        if !steps.is_empty() {
            let path = steps.concat();
            write!(formatter, "field {}: ", path.strip_prefix('.').unwrap_or(&path))?;
        }
        formatter.write_str(&self.0.reason)
    }
}

impl From<Mismatch> for String {
    fn from(mismatch: Mismatch) -> Self {
        mismatch.to_string()
    }
}

/// Shortens the text of a record or a schema for a message.
pub(crate) fn excerpt(text: &str) -> String {
    truncate(text, EXCERPT_CHARS_MAX)
}

pub(crate) fn truncate(text: &str, chars_max: usize) -> String {
    let mut chars = text.chars();
    let shown: String = chars.by_ref().take(chars_max).collect();
    if chars.next().is_some() { shown + "…" } else { shown }
}
