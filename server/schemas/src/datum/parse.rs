//! Reads JSON with `serde_json`, and takes the digits of the numbers that it would round from the text.

use std::{fmt, sync::Arc};

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::{Budget, Datum};

pub(super) fn parse(text: &str) -> Result<Datum, String> {
    let mut parser = Parser { rest: text, integers_passed: 0, budget: Budget::largest() };
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let datum = parser.deserialize(&mut deserializer).and_then(|datum| deserializer.end().map(|()| datum));
    datum.map_err(|error| if error.is_data() { error.to_string() } else { format!("invalid JSON: {error}") })
}

struct Parser<'a> {
    /// The text after the last number whose digits were needed.
    rest: &'a str,
    /// The integers in `rest` that are already parsed.
    integers_passed: usize,
    budget: Budget,
}

impl<'a> Parser<'a> {
    /// Returns the next number of `rest`. `serde_json` has validated the text up to its end.
    fn next_number(&mut self) -> Option<&'a str> {
        let (mut is_in_string, mut is_escaped) = (false, false);
        let start = self.rest.bytes().position(|byte| {
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            !is_in_string && matches!(byte, b'-' | b'0'..=b'9')
        })?;
        let rest = self.rest.get(start..)?;
        let end =
            rest.bytes().position(|byte| !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'));
        let (number, rest) = rest.split_at_checked(end.unwrap_or(rest.len()))?;
        self.rest = rest;
        Some(number)
    }
}

impl<'de> DeserializeSeed<'de> for &mut Parser<'_> {
    type Value = Datum;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<Datum, D::Error> {
        self.budget.spend(0).map_err(de::Error::custom)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Parser<'_> {
    type Value = Datum;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Datum, E> {
        Ok(Datum::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Datum, E> {
        Ok(Datum::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Datum, E> {
        self.integers_passed += 1;
        Ok(Datum::Int(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Datum, E> {
        self.integers_passed += 1;
        Ok(Datum::unsigned(number))
    }

    fn visit_f64<E: de::Error>(self, _rounded: f64) -> Result<Datum, E> {
        for _ in 0..std::mem::take(&mut self.integers_passed) {
            self.next_number();
        }
        self.next_number().map(Datum::number).ok_or_else(|| E::custom("invalid number"))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Datum, E> {
        self.budget.spend(text.len()).map_err(E::custom)?;
        Ok(Datum::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Datum, A::Error> {
        self.budget.enter().map_err(de::Error::custom)?;
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(&mut *self)? {
            items.push(item);
        }
        self.budget.leave();
        Ok(Datum::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Datum, A::Error> {
        self.budget.enter().map_err(de::Error::custom)?;
        let mut fields = Vec::new();
        while let Some(name) = access.next_key_seed(FieldName)? {
            self.budget.spend(name.len()).map_err(de::Error::custom)?;
            fields.push((name, access.next_value_seed(&mut *self)?));
        }
        self.budget.leave();
        Ok(Datum::Object(fields))
    }
}

/// Reads the name of a field with one allocation.
struct FieldName;

impl<'de> DeserializeSeed<'de> for FieldName {
    type Value = Arc<str>;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<Arc<str>, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName {
    type Value = Arc<str>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<Arc<str>, E> {
        Ok(name.into())
    }
}
