//! A key or value that is decoded at its first use.

use std::{borrow::Cow, sync::OnceLock};

use crate::{
    Datum, Format, Message, Part, Schema, SchemaId, SchemaKind, internal::InternalTopic, plain,
    registry::Failure, wire_format::Framed,
};

/// The names that [`Field::format`] has beside those of [`Format::PLAIN`].
pub(crate) const NULL: &str = "null";
pub(crate) const BYTES: &str = "bytes";
const INTERNAL: &str = "internal";
const AVRO: &str = "avro";
const PROTOBUF: &str = "protobuf";
const JSON_SCHEMA: &str = "json-schema";

/// The key or the value of a [`crate::DecodedRecord`].
pub struct Field<'a> {
    bytes: Option<&'a [u8]>,
    plan: Plan<'a>,
    content: OnceLock<Content>,
}

/// The steps that are left when the schemas are loaded.
pub(crate) enum Plan<'a> {
    Plain(Format),
    /// JSON after the id of its schema.
    FramedJson(Framed<'a>),
    /// The key has the type of the value.
    Internal(InternalTopic, Part, Option<&'a [u8]>),
    /// The schema that the record names, and the one that the user has selected. The first that fits is used.
    Schemas {
        framed: Option<Framed<'a>>,
        named: Option<Result<Schema, Failure>>,
        selected: Option<Selection>,
    },
    Failed(String),
}

/// A schema of the user's choice.
#[derive(Clone)]
pub(crate) struct Selection {
    pub(crate) schema: Schema,
    pub(crate) message: Message,
    /// The user has named the message too, so it replaces that of a record's indexes.
    pub(crate) is_message_fixed: bool,
}

struct Content {
    format: &'static str,
    datum: Option<Datum>,
    schema_id: Option<SchemaId>,
    message: Option<Message>,
    problem: Option<String>,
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

    /// Returns true, without decoding, if the text of the field is its bytes.
    pub(crate) fn is_verbatim(&self) -> bool {
        matches!(self.plan, Plan::Plain(Format::Auto | Format::Text | Format::Json) | Plan::Failed(_))
    }

    fn content(&self) -> &Content {
        self.content.get_or_init(|| self.bytes.map_or(Content::new(NULL, None), |bytes| self.plan.run(bytes)))
    }
}

impl Plan<'_> {
    fn run(&self, bytes: &[u8]) -> Content {
        let content = |format, decoded: Result<Datum, String>| match decoded {
            Ok(datum) => Content::new(format, Some(datum)),
            Err(problem) => Content::failed(bytes, problem),
        };
        match self {
            Self::Plain(Format::Auto) => Content::detected(bytes),
            Self::Plain(format) => content(format.name(), plain::decode(format, bytes)),
            Self::FramedJson(framed) => Content {
                schema_id: Some(framed.id),
                ..content(Format::Json.name(), plain::decode(&Format::Json, framed.payload()))
            },
            Self::Internal(topic, Part::Key, _) => content(INTERNAL, topic.decode_key(bytes)),
            Self::Internal(topic, Part::Value, key) => content(INTERNAL, topic.decode_value(*key, bytes)),
            Self::Schemas { framed, named, selected } => {
                decode_by_schemas(bytes, framed.as_ref(), named.as_ref(), selected.as_ref())
            }
            Self::Failed(problem) => Content::failed(bytes, problem.clone()),
        }
    }
}

fn decode_by_schemas(
    bytes: &[u8],
    framed: Option<&Framed<'_>>,
    named: Option<&Result<Schema, Failure>>,
    selected: Option<&Selection>,
) -> Content {
    let mut problem = None;
    if let Some(framed) = framed {
        let named = named.map(|named| (named.as_ref(), None));
        let selected = selected
            .map(|selected| (Ok(&selected.schema), selected.is_message_fixed.then_some(&selected.message)));
        for (schema, message) in named.into_iter().chain(selected) {
            let decoded = schema.map_err(Failure::to_string).and_then(|schema| {
                let (message, payload) = framed.split(schema, message).map_err(|reason| mismatch(&reason))?;
                Content::decoded(message, payload)
            });
            match decoded {
                Ok(content) => return Content { schema_id: Some(framed.id), ..content },
                Err(reason) if !framed.is_doubtful => drop(problem.get_or_insert(reason)),
                Err(_) => {}
            }
        }
    }
    // Avro without an id may begin with the same bytes as one.
    match (selected.map(|selected| Content::decoded(selected.message.clone(), bytes)), problem) {
        (Some(Ok(content)), _) => content,
        (_, Some(problem)) => {
            Content { schema_id: framed.map(|framed| framed.id), ..Content::failed(bytes, problem) }
        }
        (Some(Err(problem)), None) => Content::failed(bytes, problem),
        (None, None) => Content::detected(bytes),
    }
}

fn mismatch(reason: &str) -> String {
    format!("the bytes do not fit the schema: {reason}")
}

impl Content {
    fn new(format: &'static str, datum: Option<Datum>) -> Self {
        Self { format, datum, schema_id: None, message: None, problem: None }
    }

    fn detected(bytes: &[u8]) -> Self {
        plain::detect(bytes)
            .map_or(Self::new(BYTES, None), |(format, datum)| Self::new(format.name(), Some(datum)))
    }

    fn failed(bytes: &[u8], problem: String) -> Self {
        Self { problem: Some(problem), ..Self::detected(bytes) }
    }

    fn decoded(message: Message, payload: &[u8]) -> Result<Self, String> {
        let datum = message.decode(payload).map_err(|reason| mismatch(&reason))?;
        let format = match message.kind() {
            SchemaKind::Avro => AVRO,
            SchemaKind::Protobuf => PROTOBUF,
            SchemaKind::Json => JSON_SCHEMA,
        };
        Ok(Self { message: Some(message), ..Self::new(format, Some(datum)) })
    }
}
