//! Writes a record as one line of JSON.

use std::collections::BTreeSet;

use serde::{Serialize, Serializer, ser::SerializeMap};

use super::checksum;
use crate::{Datum, DecodedRecord, Field, Format, Part, SchemaId, escape::escape_controls};

pub(crate) fn write(record: &DecodedRecord<'_>) -> String {
    // All keys are strings, so this does not fail.
    escape_controls(serde_json::to_string(&Line(record)).unwrap_or_default())
}

struct Line<'a>(&'a DecodedRecord<'a>);

impl Serialize for Line<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(record) = self;
        let header = |name, value: Option<_>| {
            let value = value.map_or(("value".into(), Datum::Null), |value| text_or_base64("value", value));
            Datum::Object(vec![text_or_base64("name", name), value])
        };
        let mut line = serializer.serialize_map(None)?;
        line.serialize_entry("topic", &*record.topic)?;
        line.serialize_entry("partition", &record.partition)?;
        line.serialize_entry("offset", &record.offset)?;
        line.serialize_entry("timestamp", &record.timestamp)?;
        line.serialize_entry(
            "headers",
            &Datum::List(record.headers.map(|each| header(each.name, each.value)).collect()),
        )?;
        for part in [Part::Key, Part::Value] {
            write_field(&mut line, part.name(), record.field(part))?;
        }
        line.end()
    }
}

fn text_or_base64(name: &str, bytes: &[u8]) -> (std::sync::Arc<str>, Datum) {
    match str::from_utf8(bytes) {
        Ok(text) => (name.into(), Datum::Text(text.to_owned())),
        Err(_) => (format!("{name}_base64").into(), Datum::base64(bytes)),
    }
}

fn write_field<M: SerializeMap>(line: &mut M, name: &str, field: &Field<'_>) -> Result<(), M::Error> {
    let base64 = field.bytes().filter(|bytes| !determines_bytes(field, bytes)).map(Datum::base64);
    let shown = field.datum().or(base64.as_ref()).unwrap_or(&Datum::Null);
    line.serialize_entry(name, shown)?;
    let text = |text: &str| Datum::Text(text.to_owned());
    let schema_id = field.schema_id().map(|id| match id {
        SchemaId::Number(id) => Datum::Int(id.into()),
        SchemaId::Guid(guid) => Datum::Text(guid.to_string()),
    });
    let checksum = base64.as_ref().map(|_| Datum::Text(checksum::of(shown)));
    for (suffix, value) in [
        ("format", Some(text(field.format()))),
        ("schema_id", schema_id),
        ("message", field.message().map(text)),
        ("problem", field.problem().map(text)),
        ("warning", field.warning().map(Datum::Text)),
        ("base64", base64),
        ("checksum", checksum),
    ] {
        if let Some(value) = value {
            line.serialize_entry(&format!("{name}_{suffix}"), &value)?;
        }
    }
    Ok(())
}

fn determines_bytes(field: &Field<'_>, bytes: &[u8]) -> bool {
    match field.datum() {
        // Without base64, a null is a tombstone.
        None | Some(Datum::Null) => false,
        Some(_) if field.format() == Format::Text.name() => true,
        // A line with a schema id would be encoded by that schema.
        Some(datum) if field.format() == Format::Json.name() && field.schema_id().is_none() => {
            survives_jq(datum) && datum.to_string().as_bytes() == bytes
        }
        Some(_) => false,
    }
}

/// Returns true if programs that read all numbers as doubles write the same JSON, except for escapes.
fn survives_jq(datum: &Datum) -> bool {
    match datum {
        Datum::Null | Datum::Bool(_) | Datum::Text(_) => true,
        Datum::Int(number) => number.unsigned_abs() < 1 << 53,
        Datum::Float(number) => number.fract() != 0.0 && number.abs() >= 1e-4,
        Datum::Uint(_) | Datum::Decimal(_) => false,
        Datum::List(items) => items.iter().all(survives_jq),
        Datum::Object(fields) => {
            let mut names = BTreeSet::new();
            fields.iter().all(|(name, value)| names.insert(name) && survives_jq(value))
        }
    }
}
