//! Finds a text in records, in any case.

use regex::bytes::{Regex, RegexBuilder};

use crate::{Datum, DecodedRecord, Field};

#[derive(Clone, Debug)]
pub struct TextSearch(Matcher);

#[derive(Clone, Debug)]
enum Matcher {
    Regex(Regex),
    /// A text that is too long for a regular expression.
    Lowercase(String),
}

/// The expression of such a text compiles within milliseconds.
const REGEX_TEXT_BYTES_MAX: usize = 512;

impl TextSearch {
    pub fn new(text: &str) -> Self {
        let compile = || RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build().ok();
        let regex = (text.len() <= REGEX_TEXT_BYTES_MAX).then(compile).flatten();
        Self(regex.map_or_else(|| Matcher::Lowercase(text.to_lowercase()), Matcher::Regex))
    }

    pub fn is_in(&self, bytes: &[u8]) -> bool {
        match &self.0 {
            Matcher::Regex(regex) => regex.is_match(bytes),
            Matcher::Lowercase(text) => String::from_utf8_lossy(bytes).to_lowercase().contains(text),
        }
    }

    /// Searches the key, the value and the headers.
    pub fn matches(&self, record: &DecodedRecord<'_>) -> bool {
        let mut headers = record.headers;
        self.is_in_field(&record.value)
            || self.is_in_field(&record.key)
            || headers
                .any(|header| self.is_in(header.name) || header.value.is_some_and(|value| self.is_in(value)))
    }

    /// Searches the decoded text, or the bytes if there is none.
    pub fn is_in_field(&self, field: &Field<'_>) -> bool {
        let Some(bytes) = field.bytes() else { return false };
        let decoded = if field.is_verbatim() { None } else { field.text() };
        let text = decoded.as_deref().map_or(bytes, str::as_bytes);
        // JSON has escapes for quotes, and often for all letters beyond ASCII.
        self.is_in(text)
            || (text.contains(&b'\\') && field.datum().is_some_and(|datum| self.is_in_strings(datum)))
    }

    fn is_in_strings(&self, datum: &Datum) -> bool {
        match datum {
            Datum::Text(text) => self.is_in(text.as_bytes()),
            Datum::List(items) => items.iter().any(|item| self.is_in_strings(item)),
            Datum::Object(fields) => {
                fields.iter().any(|(name, value)| self.is_in(name.as_bytes()) || self.is_in_strings(value))
            }
            _ => false,
        }
    }
}
