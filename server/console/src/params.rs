//! The parameters of a URL and the fields of a form.

use std::{collections::BTreeSet, str::FromStr};

use crate::{error::Error, ui};

/// Lookups are linear, so this limits their cost.
const PAIRS_MAX: usize = 2000;
/// A broker closes the connection of a request with a longer string.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Names with values, in their order. Not `Debug`, as a value may be a password.
#[derive(Clone, Default)]
pub(crate) struct Params(Vec<(String, String)>);

impl Params {
    /// Decodes `application/x-www-form-urlencoded`. Invalid UTF-8 becomes U+FFFD.
    pub(crate) fn parse(encoded: &[u8]) -> Result<Self, Error> {
        let mut pairs: Vec<_> = form_urlencoded::parse(encoded).into_owned().take(PAIRS_MAX + 1).collect();
        if pairs.len() > PAIRS_MAX {
            return Err(Error::invalid(format!("the request has more than {PAIRS_MAX} parameters")));
        }
        for pair in pairs.iter_mut().filter(|pair| pair.0 == ui::ENCODED_FIELD) {
            *pair = form_urlencoded::parse(pair.1.as_bytes()).into_owned().next().unwrap_or_default();
        }
        Ok(Self(pairs))
    }

    pub(crate) fn of(pairs: &[(&str, &str)]) -> Self {
        Self(pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The first value of `name`; empty if there is none.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.pairs().find(|pair| pair.0 == name).map_or("", |pair| pair.1)
    }

    /// `None` also for an empty value, which a form sends for a field without input.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|value| !value.is_empty())
    }

    /// As [`Params::text`], for a value that becomes a string in a request to a broker.
    pub(crate) fn string(&self, name: &str) -> Result<&str, Error> {
        let value = Some(self.text(name)).filter(|value| value.len() <= STRING_BYTES_MAX);
        value.ok_or_else(|| Error::invalid(format!("'{name}' is longer than {STRING_BYTES_MAX} bytes")))
    }

    /// As [`Params::string`], and not empty.
    pub(crate) fn required(&self, name: &str) -> Result<&str, Error> {
        let value = Some(self.string(name)?).filter(|value| !value.is_empty());
        value.ok_or_else(|| Error::invalid(format!("'{name}' is required")))
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let invalid = |_| Error::invalid(format!("'{name}' is not a number, or out of range"));
        self.get(name).map(|value| value.trim().parse().map_err(invalid)).transpose()
    }

    pub(crate) fn required_number<T: FromStr>(&self, name: &str) -> Result<T, Error> {
        self.number(name)?.ok_or_else(|| Error::invalid(format!("'{name}' is required")))
    }

    /// True also for an empty value.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.pairs().any(|pair| pair.0 == name)
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Adds `fields`, which replace the values of the same names.
    pub(crate) fn merge(&mut self, fields: Self) {
        let replaced = BTreeSet::from_iter(fields.pairs().map(|(name, _)| name));
        self.0.retain(|(name, _)| !replaced.contains(name.as_str()));
        self.0.extend(fields.0);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn fields_replace_the_query_and_are_limited() {
        let mut params = Params::of(&[("a", "1"), ("b", "2")]);
        params.merge(Params::parse(b"a=&c=%ff%").unwrap());
        assert_eq!(["a", "b", "c"].map(|name| params.get(name)), [None, Some("2"), Some("\u{fffd}%")]);
        assert!(Params::parse("a&".repeat(PAIRS_MAX + 1).as_bytes()).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn any_name_passes_through_a_url(name in "(?s)(.|[&=+%#?/])*") {
            let url = ui::url("/", &[("id", &name)]);
            let params = Params::parse(&url.as_bytes()[2..]).unwrap();
            prop_assert_eq!(params.pairs().collect::<Vec<_>>(), [("id", name.as_str())]);
        }
    }
}
