//! Reads a record from one line of JSON.

use std::collections::{BTreeMap, HashMap};

use quorate_protocol::builder::NewRecord;
use serde_json::value::RawValue;

use super::checksum;
use crate::{
    Datum, Encoder, Format, Part, SchemaSource, Schemas,
    datum::excerpt,
    field::{BYTES, NULL},
    plain::{self, BYTE_ORDER_MARK},
    wire_format,
};

/// Lines may name any number of schemas.
const ENCODERS_MAX: usize = 64;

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
}

/// Reads the lines of [`crate::DecodedRecord::json_line`], also edited or handwritten ones.
pub struct LineReader {
    schemas: Schemas,
    topic: String,
    key_format: Format,
    value_format: Format,
    default_value_format: Format,
    encoders: HashMap<(Part, Format), Encoder>,
}

/// The members of a line. Each is parsed by itself, so that a value has the whole limit of depth.
struct Members<'a>(BTreeMap<String, &'a RawValue>);

type Header = (Vec<u8>, Option<Vec<u8>>);

impl LineReader {
    pub(crate) fn new(schemas: Schemas, topic: &str, key: &Format, value: &Format) -> Self {
        Self {
            schemas,
            topic: topic.to_owned(),
            key_format: key.clone(),
            value_format: value.clone(),
            default_value_format: Format::Auto,
            encoders: HashMap::new(),
        }
    }

    /// Sets the format of the values in lines without `value_format`.
    #[must_use]
    pub fn with_default_value_format(self, default_value_format: Format) -> Self {
        Self { default_value_format, ..self }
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
        let key = self.read_field(&members, Part::Key, &mut headers).await?;
        let value = self.read_field(&members, Part::Value, &mut headers).await?;
        Ok(Some(LineRecord {
            partition: partition.filter(|partition| *partition >= 0),
            has_timestamp: timestamp.is_some(),
            has_key: has("key"),
            record: NewRecord { timestamp: timestamp.unwrap_or_default(), key, value, headers },
        }))
    }

    async fn read_field(
        &mut self,
        members: &Members<'_>,
        part: Part,
        headers: &mut Vec<Header>,
    ) -> Result<Option<Vec<u8>>, String> {
        let name = part.name();
        let (datum, bytes) = (members.get(name)?, members.bytes(&format!("{name}_base64"))?);
        let Some(datum) = datum else { return Ok(bytes) };
        let stated = members.text(&format!("{name}_format"))?;
        let selected = if part == Part::Key { &self.key_format } else { &self.value_format };
        let keeps_format =
            *selected == Format::Auto || stated.as_deref().and_then(Format::plain).as_ref() == Some(selected);
        if keeps_format && bytes.is_some() {
            let checksum = members.text(&format!("{name}_checksum"))?;
            let checksum = checksum.ok_or_else(|| {
                format!("{name} and {name}_base64 without {name}_checksum: remove one of the two")
            })?;
            if checksum::is_of(&checksum, &datum) {
                return Ok(bytes);
            }
        }
        if datum == Datum::Null {
            return Ok(None);
        }
        let format = match stated.as_deref() {
            Some(BYTES) if !keeps_format && *selected != Format::Base64 => {
                return Err(format!("the {name} was not decoded, so it cannot be encoded as {selected}"));
            }
            _ if !keeps_format => selected.clone(),
            None | Some(NULL) if part == Part::Value => self.default_value_format.clone(),
            None | Some(NULL) => Format::Auto,
            Some(stated) => self.format_of_line(members, name, stated)?,
        };
        let message = members.text(&format!("{name}_message"))?;
        let encoded = self
            .encode(part, &format, message, &datum)
            .await
            .map_err(|problem| format!("{name}: {problem}"))?;
        // Deserializers would prefer the header to the new schema.
        if !keeps_format || matches!(format, Format::Schema { .. }) {
            headers.retain(|(name, _)| name != wire_format::header_name(part));
        }
        let is_binary_uuid =
            format == Format::Uuid && bytes.is_some_and(|bytes| bytes.len() == size_of::<u128>());
        let uuid = is_binary_uuid.then(|| uuid::Uuid::try_parse_ascii(&encoded).ok()).flatten();
        Ok(Some(uuid.map_or(encoded, |uuid| uuid.as_bytes().to_vec())))
    }

    fn format_of_line(&self, members: &Members<'_>, name: &str, stated: &str) -> Result<Format, String> {
        let id = members.get(&format!("{name}_schema_id"))?.and_then(|id| id.to_integer::<i32>());
        match (Format::plain(stated), id) {
            _ if stated == BYTES => Ok(Format::Base64),
            (Some(format), id) if format != Format::Json || id.is_none() => Ok(format),
            (_, Some(id)) if self.schemas.has_registry() => {
                Ok(Format::Schema { source: SchemaSource::Id(id), message: None })
            }
            (_, Some(id)) => Err(format!(
                "the {name} was edited or has no {name}_base64, so it needs its schema {id}: use --schema-registry"
            )),
            _ => Err(format!(
                "the {name} was edited or has no {name}_base64, and '{}' does not name its schema: use --{name}-format",
                excerpt(stated).escape_debug()
            )),
        }
    }

    /// The Protobuf message of the line applies, unless the format names one.
    async fn encode(
        &mut self,
        part: Part,
        format: &Format,
        message: Option<String>,
        datum: &Datum,
    ) -> Result<Vec<u8>, String> {
        let mut encoder = self.encoder(part, format).await?;
        if let Format::Schema { source, message: None } = format
            && message.is_some()
            && encoder.is_protobuf()
        {
            encoder = self.encoder(part, &Format::Schema { source: source.clone(), message }).await?;
        }
        encoder.encode_datum(datum)
    }

    async fn encoder(&mut self, part: Part, format: &Format) -> Result<Encoder, String> {
        let key = (part, format.clone());
        if let Some(encoder) = self.encoders.get(&key) {
            return Ok(encoder.clone());
        }
        let encoder = self.schemas.encoder(&self.topic, part, format).await?;
        if self.encoders.len() == ENCODERS_MAX {
            self.encoders.clear();
        }
        self.encoders.insert(key, encoder.clone());
        Ok(encoder)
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

    fn get(&self, name: &str) -> Result<Option<Datum>, String> {
        self.0
            .get(name)
            .map(|raw| Datum::parse(raw.get()).map_err(|problem| format!("{name}: {problem}")))
            .transpose()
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
    match datum {
        Datum::Null => None,
        Datum::Text(text) => Some(text.as_bytes().into()),
        other => Some(other.to_string().into()),
    }
}
