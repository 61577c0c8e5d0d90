//! A key or value that is decoded at its first use.

use std::{borrow::Cow, sync::OnceLock};

use crate::{Datum, Format, Message, SchemaId, SchemaKind, plain, plan::Plan};

/// The names that [`Field::format`] has beside those of [`Format::PLAIN`].
pub(crate) const NULL: &str = "null";
pub(crate) const BYTES: &str = "bytes";
pub(crate) const INTERNAL: &str = "internal";
pub(crate) const AVRO: &str = "avro";
const PROTOBUF: &str = "protobuf";
const JSON_SCHEMA: &str = "json-schema";

/// The key or the value of a [`crate::DecodedRecord`].
pub struct Field<'a> {
    bytes: Option<&'a [u8]>,
    plan: Plan<'a>,
    content: OnceLock<Content>,
}

pub(crate) struct Content {
    pub(crate) format: &'static str,
    pub(crate) datum: Option<Datum>,
    pub(crate) schema_id: Option<SchemaId>,
    /// The bytes before the payload.
    pub(crate) prefix_bytes: usize,
    pub(crate) message: Option<Message>,
    pub(crate) problem: Option<String>,
}

impl<'a> Field<'a> {
    pub(crate) fn new(bytes: Option<&'a [u8]>, plan: Plan<'a>) -> Self {
        Self { bytes, plan, content: OnceLock::new() }
    }

    /// `None` for null.
    pub fn bytes(&self) -> Option<&'a [u8]> {
        self.bytes
    }

    /// `None` for null, and for bytes that are not decoded.
    pub fn datum(&self) -> Option<&Datum> {
        self.content().datum.as_ref()
    }

    /// `null`, `bytes`, `avro`, `protobuf`, `json-schema`, `internal`, or the name of a format without a schema.
    pub fn format(&self) -> &'static str {
        self.content().format
    }

    /// Returns true if [`Field::text`] is JSON.
    pub fn is_json(&self) -> bool {
        [Format::Json.name(), AVRO, PROTOBUF, JSON_SCHEMA, INTERNAL].contains(&self.format())
    }

    /// The datum as [`crate::Encoder::encode`] takes it. It may contain control characters.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        Some(match self.datum()? {
            datum if self.is_json() => datum.to_string().into(),
            Datum::Text(text) => text.as_str().into(),
            // JSON has numbers that are not finite in quotes.
            number => number.to_string().trim_matches('"').to_owned().into(),
        })
    }

    pub fn schema_id(&self) -> Option<SchemaId> {
        self.content().schema_id
    }

    /// The full name of a Protobuf message.
    pub fn message(&self) -> Option<&str> {
        self.content().message.as_ref().filter(|_| self.format() == PROTOBUF).map(Message::name)
    }

    /// The reason why the format does not apply. The field is then JSON, text or bytes.
    pub fn problem(&self) -> Option<&str> {
        // Detection never fails, and would parse JSON.
        if matches!(self.plan, Plan::Plain(Format::Auto)) { None } else { self.content().problem.as_deref() }
    }

    /// The way in which decoded JSON breaks its JSON Schema. Serializers need not validate.
    pub fn warning(&self) -> Option<String> {
        let reason = self.content().message.as_ref()?.violation(self.datum()?, self.bytes?.len()).ok()??;
        Some(format!("it does not fit its JSON Schema: {reason}"))
    }

    /// The reason why the fields of binary data or of malformed JSON are unknown. Other text has none.
    pub(crate) fn opacity(&self) -> Option<String> {
        let (bytes, binary) =
            (self.bytes?, "it is neither UTF-8 text nor in Confluent's wire format: select its format");
        match self.datum() {
            None => Some(binary.to_owned()),
            Some(Datum::Text(text)) if self.format() == Format::Text.name() => {
                // A line of a log may begin with a bracket too, and Protobuf whose first field is a string with a line end.
                let is_json = plain::begins_as_json(text)
                    && (text.contains(['{', '"']) || text.trim_end().ends_with(']'));
                let is_binary =
                    text.starts_with('\n') || text.contains(|c: char| c.is_control() && !c.is_whitespace());
                if is_json {
                    plain::decode(&Format::Json, bytes).err()
                } else {
                    is_binary.then(|| binary.to_owned())
                }
            }
            Some(_) => None,
        }
    }

    /// Returns true, without decoding, if the text of the field is its bytes.
    pub(crate) fn is_verbatim(&self) -> bool {
        matches!(self.plan, Plan::Plain(Format::Auto | Format::Text | Format::Json) | Plan::Failed(_))
    }

    pub(crate) fn content(&self) -> &Content {
        self.content.get_or_init(|| self.bytes.map_or(Content::new(NULL, None), |bytes| self.plan.run(bytes)))
    }
}

pub(crate) fn mismatch(reason: &str) -> String {
    format!("the bytes do not fit the schema: {reason}")
}

impl Content {
    pub(crate) fn new(format: &'static str, datum: Option<Datum>) -> Self {
        Self { format, datum, schema_id: None, prefix_bytes: 0, message: None, problem: None }
    }

    pub(crate) fn detected(bytes: &[u8]) -> Self {
        plain::detect(bytes)
            .map_or(Self::new(BYTES, None), |(format, datum)| Self::new(format.name(), Some(datum)))
    }

    pub(crate) fn failed(bytes: &[u8], problem: String) -> Self {
        Self { problem: Some(problem), ..Self::detected(bytes) }
    }

    pub(crate) fn decoded(message: Message, payload: &[u8]) -> Result<Self, String> {
        let datum = message.read(payload, false).map_err(|reason| mismatch(&reason))?;
        let format = match message.kind() {
            SchemaKind::Avro => AVRO,
            SchemaKind::Protobuf => PROTOBUF,
            SchemaKind::Json => JSON_SCHEMA,
        };
        Ok(Self { message: Some(message), ..Self::new(format, Some(datum)) })
    }
}
