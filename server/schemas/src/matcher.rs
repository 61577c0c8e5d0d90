//! Decides whether a decoded record meets the conditions of a search.

use std::{collections::BTreeMap, mem};

use serde::{Deserialize, Serialize};

use crate::{DecodedRecord, Filter, TextSearch};

/// A record must meet all that are set.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Conditions {
    /// The whole key, as stored or as decoded.
    pub key: Option<String>,
    /// See [`TextSearch`].
    pub text: Option<String>,
    /// See [`Filter`].
    pub expression: Option<String>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Verdict<T = ()> {
    Match(T),
    Mismatch,
    /// The record may match. With the reason why that is unknown.
    Unreadable(String),
}

/// The fields that an expression has looked for, each with whether any record had it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct FieldPresence(BTreeMap<String, bool>);

pub struct Matcher {
    pub(crate) conditions: Conditions,
    text: Option<TextSearch>,
    filter: Option<Filter>,
    presence: Vec<Option<bool>>,
}

impl Matcher {
    /// Fails for an invalid expression.
    pub fn new(conditions: &Conditions) -> Result<Self, String> {
        Ok(Self {
            conditions: conditions.clone(),
            text: conditions.text.as_deref().map(TextSearch::new),
            filter: conditions.expression.as_deref().map(Filter::parse).transpose()?,
            presence: Vec::new(),
        })
    }

    pub fn check(&mut self, record: &DecodedRecord<'_>) -> Verdict {
        let DecodedRecord { key, value, .. } = record;
        let mut unreadable = None;
        if let Some(wanted) = &self.conditions.key
            && key.bytes() != Some(wanted.as_bytes())
            && key.text().is_none_or(|text| text != wanted.as_str())
        {
            let Some(problem) = key.problem() else { return Verdict::Mismatch };
            unreadable = Some(problem);
        }
        if self.text.as_ref().is_some_and(|text| !text.matches(record)) {
            let Some(problem) =
                value.problem().or_else(|| key.problem()).or_else(|| self.foreign_encoding(record))
            else {
                return Verdict::Mismatch;
            };
            unreadable = Some(problem);
        }
        match self.filter.as_ref().map_or(Ok(true), |filter| filter.check(record, &mut self.presence)) {
            Ok(true) => {
                unreadable.map_or(Verdict::Match(()), |problem| Verdict::Unreadable(problem.to_owned()))
            }
            Ok(false) => Verdict::Mismatch,
            Err(problem) => Verdict::Unreadable(problem),
        }
    }

    /// Returns the reason why the bytes of a value that is not decoded may have the text in another form.
    fn foreign_encoding(&self, record: &DecodedRecord<'_>) -> Option<&'static str> {
        let bytes = record.value.bytes()?;
        let is_of_apicurio = { record.headers }.any(|header| header.name.starts_with(b"apicurio.value."))
            || matches!(bytes, [0, 0, 0, 0, 0, 0, _, _, _, _, ..]);
        let is_foreign = is_of_apicurio
            || matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
            || (!self.conditions.text.as_deref().is_none_or(str::is_ascii) && str::from_utf8(bytes).is_err());
        (is_foreign && record.value.datum().is_none())
            .then_some("the value is neither UTF-8 text nor in Confluent's wire format")
    }

    /// Covers the records since its last call.
    pub fn take_presence(&mut self) -> FieldPresence {
        let fields = self.filter.iter().flat_map(Filter::fields).zip(mem::take(&mut self.presence));
        FieldPresence(fields.filter_map(|(name, is_present)| Some((name, is_present?))).collect())
    }
}

impl FieldPresence {
    pub fn add(&mut self, other: Self) {
        other.0.into_iter().for_each(|(name, is_present)| *self.0.entry(name).or_default() |= is_present);
    }

    /// Names the fields that no record had, which may be mistyped.
    pub fn warning(&self) -> Option<String> {
        let absent = Vec::from_iter(
            self.0.iter().filter(|(_, is_present)| !**is_present).map(|(name, _)| name.as_str()),
        );
        (!absent.is_empty())
            .then(|| format!("no record that the filter has checked has {}", absent.join(" or ")))
    }
}
