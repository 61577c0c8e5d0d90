//! The reasons why a registry has not supplied a schema.

use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(super) reason: Arc<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The registry has no such id, subject or version.
    Unknown,
    /// The registry denies this schema or fails on it, or the schema is invalid.
    Rejected,
    /// Requests for other schemas would fail too.
    Outage,
    /// No request was sent.
    Skipped,
}

impl Failure {
    pub(crate) fn new(kind: FailureKind, reason: impl Into<Arc<str>>) -> Self {
        Self { kind, reason: reason.into() }
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.reason.to_string()
    }
}

/// Makes a text of the registry fit for one line of a terminal.
pub(super) fn printable(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    let is_plain = |c: char| c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric();
    text.chars().take(CHARS_MAX).map(|c| if is_plain(c) { c } else { '?' }).collect()
}
