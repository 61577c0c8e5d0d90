//! The decoded form of a key or value: JSON with exact numbers and ordered fields.

#[cfg(test)]
mod datum_test;
mod edit;
mod limits;
mod mismatch;
mod number;
mod parse;
mod time;

use std::{borrow::Cow, fmt, sync::Arc};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};
use serde::{Serialize, Serializer, ser::Error};
use serde_json::value::RawValue;

pub(crate) use self::{
    limits::{Budget, check_payload_size},
    mismatch::{Mismatch, excerpt, truncate},
    number::Exact,
    time::{Temporal, TimeUnit},
};

/// A JSON value. `Display` writes compact JSON, and `{:#}` indented JSON.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Datum {
    Null,
    Bool(bool),
    Int(i64),
    /// An integer above `i64::MAX`.
    Uint(u64),
    /// JSON has no numbers that are not finite, so these are written as `"NaN"`, `"Infinity"` and `"-Infinity"`.
    Float(f64),
    /// The exact text of a JSON number.
    Decimal(String),
    Text(String),
    List(Vec<Datum>),
    Object(Vec<(Arc<str>, Datum)>),
}

impl Datum {
    /// Parses JSON. A number becomes a `Decimal` if no other variant is written with the same digits.
    pub fn parse(text: &str) -> Result<Self, String> {
        parse::parse(text)
    }

    /// Returns a field of an object. Of two fields with one name the last counts.
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Object(fields) = self else { return None };
        fields.iter().rev().find(|(key, _)| **key == *name).map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_list(&self) -> Option<&[Self]> {
        if let Self::List(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_object(&self) -> Option<&[(Arc<str>, Self)]> {
        if let Self::Object(fields) = self { Some(fields) } else { None }
    }

    pub(crate) fn unsigned(number: u64) -> Self {
        i64::try_from(number).map_or(Self::Uint(number), Self::Int)
    }

    pub(crate) fn base64(bytes: &[u8]) -> Self {
        Self::Text(STANDARD.encode(bytes))
    }

    /// Reads base64 in either alphabet, with or without padding and line ends.
    pub(crate) fn to_bytes(&self) -> Option<Vec<u8>> {
        let text = self.as_str()?.replace(['\r', '\n'], "");
        let text = text.trim_end_matches('=');
        STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text)).ok()
    }

    /// Returns a string without quotes, and any other value as JSON.
    pub(crate) fn to_text(&self) -> Cow<'_, str> {
        self.as_str().map_or_else(|| self.to_string().into(), Cow::from)
    }

    /// Returns the length of a string or a decimal, and otherwise 0.
    pub(crate) fn text_bytes(&self) -> usize {
        if let Self::Text(text) | Self::Decimal(text) = self { text.len() } else { 0 }
    }

    /// Estimates the length as JSON.
    fn json_bytes(&self) -> usize {
        2 + match self {
            Self::List(items) => items.iter().map(Self::json_bytes).sum(),
            Self::Object(fields) => fields.iter().map(|(name, value)| name.len() + value.json_bytes()).sum(),
            other => other.text_bytes(),
        }
    }

    /// Returns true if no value is inside of more than `levels` lists and objects.
    pub(crate) fn has_depth_at_most(&self, levels: usize) -> bool {
        let fits = |value: &Self| levels > 0 && value.has_depth_at_most(levels - 1);
        match self {
            Self::List(items) => items.iter().all(fits),
            Self::Object(fields) => fields.iter().all(|(_, value)| fits(value)),
            _ => true,
        }
    }
}

impl Serialize for Datum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Int(number) => serializer.serialize_i64(*number),
            Self::Uint(number) => serializer.serialize_u64(*number),
            Self::Float(number) if number.is_finite() => serializer.serialize_f64(*number),
            Self::Float(number) if number.is_nan() => serializer.serialize_str("NaN"),
            Self::Float(number) if *number > 0.0 => serializer.serialize_str("Infinity"),
            Self::Float(_) => serializer.serialize_str("-Infinity"),
            Self::Decimal(text) => match serde_json::from_str::<&RawValue>(text) {
                Ok(number) => number.serialize(serializer),
                Err(_) => serializer.serialize_str(text),
            },
            Self::Text(text) => serializer.serialize_str(text),
            Self::List(items) => serializer.collect_seq(items),
            Self::Object(fields) => {
                serializer.collect_map(fields.iter().map(|(name, value)| (&**name, value)))
            }
        }
    }
}

impl fmt::Display for Datum {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = if formatter.alternate() {
            serde_json::to_string_pretty(self)
        } else {
            serde_json::to_string(self)
        };
        formatter.write_str(&text.map_err(fmt::Error::custom)?)
    }
}
