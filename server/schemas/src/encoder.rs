//! Converts text to the bytes of a key or value.

use std::fmt;

use crate::{
    Datum, Format, Message, Part, SchemaId, SchemaKind, Schemas,
    decoder::select,
    plain::{self, BYTE_ORDER_MARK},
    registry::Query,
    wire_format,
};

/// Encodes keys or values in one format.
#[derive(Clone)]
pub struct Encoder(Target);

#[derive(Clone)]
enum Target {
    Plain(Format),
    /// The schema of a file has no id, so its payload has no prefix.
    Schema(Message, Option<i32>),
}

impl Encoder {
    pub(crate) async fn new(
        schemas: &Schemas,
        topic: &str,
        part: Part,
        format: &Format,
    ) -> Result<Self, String> {
        let Format::Schema { source, .. } = format else { return Ok(Self(Target::Plain(format.clone()))) };
        if let Some(name) = format.file() {
            return Ok(Self(Target::Schema(select(schemas.file(name)?, format)?.message, None)));
        }
        // The cache could have the version before the one that the user has just registered.
        let query = Query::of(source, &part.subject(topic).into());
        let found = Box::pin(schemas.registry_for(format)?.load(&query)).await;
        let found = found.map_err(|failure| failure.to_string())?;
        let id = found.id.ok_or_else(|| format!("the schema registry has returned no id for {query}"))?;
        Ok(Self(Target::Schema(select(&found.schema, format)?.message, Some(id))))
    }

    /// A schema takes JSON. A single string needs no quotes.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        if let Target::Plain(format) = &self.0 {
            return plain::encode(format, text);
        }
        let text = plain::utf8(text)?.trim_start_matches(BYTE_ORDER_MARK);
        Datum::parse(text).and_then(|datum| self.encode_datum(&datum)).or_else(|problem| {
            if text.trim_start().starts_with(['{', '[', '"']) {
                return Err(problem);
            }
            self.encode_datum(&Datum::Text(text.to_owned())).map_err(|_| problem)
        })
    }

    /// The id before each payload.
    pub fn schema_id(&self) -> Option<SchemaId> {
        if let Target::Schema(_, id) = self.0 { id.map(SchemaId::Number) } else { None }
    }

    pub(crate) fn is_protobuf(&self) -> bool {
        matches!(&self.0, Target::Schema(message, _) if message.kind() == SchemaKind::Protobuf)
    }

    pub(crate) fn encode_datum(&self, datum: &Datum) -> Result<Vec<u8>, String> {
        match (&self.0, datum) {
            (Target::Schema(message, id), _) => {
                let mut bytes = id.map(|id| wire_format::prefix(id, message)).unwrap_or_default();
                bytes.extend(message.encode(datum)?);
                Ok(bytes)
            }
            (Target::Plain(Format::Json), _) => Ok(datum.to_string().into()),
            (Target::Plain(format), Datum::Text(text)) => plain::encode(format, text.as_bytes()),
            (Target::Plain(format), _) => plain::encode(format, datum.to_string().as_bytes()),
        }
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Target::Plain(format) => write!(formatter, "Encoder({format})"),
            Target::Schema(message, id) => write!(formatter, "Encoder({}, {id:?})", message.name()),
        }
    }
}
