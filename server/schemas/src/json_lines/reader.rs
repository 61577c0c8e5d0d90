//! Reads a record from one line of JSON.

use std::collections::BTreeMap;

use quorate_protocol::builder::NewRecord;
use serde_json::value::RawValue;

use super::field::{FieldEncoder, LineField};
use crate::{
    Datum, Format, Part, SchemaId, Schemas,
    plain::{self, BYTE_ORDER_MARK},
};

/// The content of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LineRecord {
    pub partition: Option<i32>,
    /// If the line has none, the caller sets the timestamp of `record`.
    pub has_timestamp: bool,
    /// The line has a key, which may be null.
    pub has_key: bool,
    pub record: NewRecord,
    /// `aborted` or `unfinished`, if the line has `"committed":false`.
    pub transaction: Option<String>,
}

/// Reads the lines of [`crate::DecodedRecord::json_line`], also edited or handwritten ones.
pub struct LineReader {
    key: FieldEncoder,
    value: FieldEncoder,
}

/// The members of a line. Each is parsed by itself, so that a value has the whole limit of depth.
struct Members<'a>(BTreeMap<String, &'a RawValue>);

pub(super) type Header = (Vec<u8>, Option<Vec<u8>>);

impl LineReader {
    pub(crate) fn new(schemas: Schemas, topic: &str, key: &Format, value: &Format) -> Self {
        let mut reader = Self {
            key: FieldEncoder::new(schemas.clone(), topic, Part::Key, key),
            value: FieldEncoder::new(schemas, topic, Part::Value, value),
        };
        (reader.key.is_moved, reader.value.is_moved) = (value.needs_registry(), key.needs_registry());
        reader
    }

    /// For a user who has named the registry. A key without `key_format` gets [`Schemas::implied_key_format`], and a decoded key or
    /// value keeps its schema id only if that gives the same JSON in this registry.
    #[must_use]
    pub fn for_registry(mut self) -> Self {
        (self.key.default, self.key.checks_ids, self.value.checks_ids) = (None, true, true);
        self
    }

    /// Sets the format of the values in lines without `value_format`.
    #[must_use]
    pub fn with_default_value_format(mut self, default_value_format: Format) -> Self {
        self.value.default = Some(default_value_format);
        self
    }

    /// Returns whether a line has had an exported number in its rounded form, which counts as no edit.
    pub fn has_rounded(&self) -> bool {
        self.key.has_rounded || self.value.has_rounded
    }

    /// Returns `None` for a blank line. Suspends only to load a schema.
    pub async fn read(&mut self, line: &[u8]) -> Result<Option<LineRecord>, String> {
        let line = plain::utf8(line)?.trim_start_matches(BYTE_ORDER_MARK).trim_ascii_end();
        if line.is_empty() {
            return Ok(None);
        }
        let members = Members::parse(line)?;
        let has =
            |name: &str| members.0.contains_key(name) || members.0.contains_key(&format!("{name}_base64"));
        // Any other JSON would become a tombstone.
        if !has("value") {
            return Err("the object has no member \"value\": a line is a record such as {\"key\":\"a\",\"value\":{\"n\":1}}".to_owned());
        }
        let (partition, timestamp) =
            (members.number::<i32>("partition")?, members.number::<i64>("timestamp")?);
        let mut headers = members.get("headers")?.map(read_headers).transpose()?.unwrap_or_default();
        let key = members.field("key")?;
        let (exported, key) = (key.exported_bytes(), self.key.encode(key, &mut headers).await?);
        // Later records of a key that is encoded again go by the hash of its new bytes.
        let partition = partition.filter(|_| exported.is_none() || exported == key);
        let value = self.value.encode(members.field("value")?, &mut headers).await?;
        let is_uncommitted = members.get("committed")? == Some(Datum::Bool(false));
        Ok(Some(LineRecord {
            partition: partition.filter(|partition| *partition >= 0),
            has_timestamp: timestamp.is_some(),
            has_key: has("key"),
            transaction: if is_uncommitted { members.text("transaction")? } else { None },
            record: NewRecord { timestamp: timestamp.unwrap_or_default(), key, value, headers },
        }))
    }
}

impl<'a> Members<'a> {
    fn parse(line: &'a str) -> Result<Self, String> {
        serde_json::from_str(line).map(Self).map_err(|error| {
            if error.is_data() {
                return "expected a JSON object".to_owned();
            }
            format!("invalid JSON: {}", error.to_string().replace(" line 1 column ", " column "))
        })
    }

    fn field(&self, name: &str) -> Result<LineField, String> {
        Ok(LineField {
            datum: self.get(name)?,
            bytes: self.bytes(&format!("{name}_base64"))?,
            checksum: self.text(&format!("{name}_checksum"))?,
            format: self.text(&format!("{name}_format"))?,
            schema_id: self.get(&format!("{name}_schema_id"))?.and_then(|id| {
                id.to_integer()
                    .map(SchemaId::Number)
                    .or_else(|| id.as_str()?.parse().ok().map(SchemaId::Guid))
            }),
            message: self.text(&format!("{name}_message"))?,
        })
    }

    fn get(&self, name: &str) -> Result<Option<Datum>, String> {
        let Some(raw) = self.0.get(name) else { return Ok(None) };
        Datum::parse(raw.get()).map(Some).map_err(|problem| format!("{name}: {problem}"))
    }

    /// Reads a member for which null is the same as its absence.
    fn convert<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl Fn(&Datum) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let datum = self.get(name)?.filter(|datum| *datum != Datum::Null);
        datum.map(|datum| convert(&datum).ok_or_else(|| format!("{name}: expected {expected}"))).transpose()
    }

    /// Kafka has -1 for no partition and no timestamp.
    fn number<T: TryFrom<i128> + From<i8> + Ord>(&self, name: &str) -> Result<Option<T>, String> {
        self.convert(name, "a whole number from 0", |datum| {
            datum.to_integer().filter(|number| *number >= T::from(-1))
        })
    }

    fn text(&self, name: &str) -> Result<Option<String>, String> {
        self.convert(name, "a string", |datum| datum.as_str().map(str::to_owned))
    }

    fn bytes(&self, name: &str) -> Result<Option<Vec<u8>>, String> {
        self.convert(name, "base64", Datum::to_bytes)
    }
}

fn read_headers(headers: Datum) -> Result<Vec<Header>, String> {
    match headers {
        Datum::Null => Ok(Vec::new()),
        Datum::Object(fields) => {
            Ok(fields.iter().map(|(name, value)| (name.as_bytes().into(), as_bytes(value))).collect())
        }
        Datum::List(headers) => headers.iter().map(read_header).collect(),
        _ => Err("headers: expected a list or an object".to_owned()),
    }
}

fn read_header(header: &Datum) -> Result<Header, String> {
    let member =
        |name: &str| match (header.get(name).and_then(as_bytes), header.get(&format!("{name}_base64"))) {
            (bytes, None | Some(Datum::Null)) => Ok(bytes),
            (None, Some(base64)) => {
                base64.to_bytes().map(Some).ok_or_else(|| format!("headers: {name}_base64: expected base64"))
            }
            (Some(_), Some(_)) => Err(format!("headers: {name} and {name}_base64: remove one of the two")),
        };
    Ok((member("name")?.ok_or("headers: expected objects with \"name\" and \"value\"")?, member("value")?))
}

fn as_bytes(datum: &Datum) -> Option<Vec<u8>> {
    (*datum != Datum::Null).then(|| datum.to_text().into_owned().into())
}
