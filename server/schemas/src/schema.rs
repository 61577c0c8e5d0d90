//! A compiled schema of any kind, and its messages.

#[cfg(test)]
mod schema_test;
#[cfg(test)]
pub(crate) mod testing;

use std::{
    fmt,
    panic::{self, AssertUnwindSafe},
    path::Path,
    sync::Arc,
    thread,
};

use serde::{Deserialize, Serialize};

use crate::{
    Format,
    avro::{AvroSchema, Notation, Precedents},
    datum::{Datum, Mismatch, check_payload_size, excerpt, truncate},
    files,
    json_schema::{self, JsonSchema},
    outline::Outline,
    plain,
    protobuf::ProtobufSchema,
    source::Source,
};

/// The parsers of schemas and filters recurse with large frames. Only the touched pages take memory.
const COMPILER_STACK_BYTES: usize = 64 << 20;
/// The crates quote schemas and values in their errors.
const ERROR_CHARS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SchemaKind {
    Avro,
    Protobuf,
    Json,
}

impl fmt::Display for SchemaKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Avro => "Avro",
            Self::Protobuf => "Protobuf",
            Self::Json => "JSON Schema",
        })
    }
}

enum Compiled {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

/// A schema with its references resolved. Clones share it.
#[derive(Clone)]
pub struct Schema {
    compiled: Arc<Compiled>,
}

impl Schema {
    /// Compiles a schema as a registry returns it. `references` has the names and texts of all schemas that it needs,
    /// directly or not. Nothing is loaded from a file or a URL.
    pub fn parse(kind: SchemaKind, text: &str, references: &[(String, String)]) -> Result<Self, String> {
        on_compiler_thread(|| Self::compile(kind, "schema", text, references))
    }

    /// Compiles an `.avsc`, `.proto` or `.json` file, with the imports and named types that it needs from beside it.
    pub fn read(path: &Path) -> Result<Self, String> {
        Source::read(path)?.schema().cloned()
    }

    pub(crate) fn compile(
        kind: SchemaKind,
        name: &str,
        text: &str,
        references: &[(String, String)],
    ) -> Result<Self, String> {
        files::check_sizes(text, references)?;
        let compiled = match kind {
            SchemaKind::Avro => AvroSchema::parse(text, references).map(Compiled::Avro),
            SchemaKind::Protobuf => ProtobufSchema::parse(name, text, references).map(Compiled::Protobuf),
            SchemaKind::Json => JsonSchema::parse(text, references).map(Compiled::Json),
        };
        let noun = if kind == SchemaKind::Json { "" } else { " schema" };
        let compiled = compiled.map_err(|error| format!("invalid {kind}{noun}: {error}"))?;
        Ok(Self { compiled: Arc::new(compiled) })
    }

    pub fn kind(&self) -> SchemaKind {
        match *self.compiled {
            Compiled::Avro(_) => SchemaKind::Avro,
            Compiled::Protobuf(_) => SchemaKind::Protobuf,
            Compiled::Json(_) => SchemaKind::Json,
        }
    }

    pub(crate) fn patterns(&self) -> usize {
        if let Compiled::Json(schema) = &*self.compiled { schema.patterns } else { 0 }
    }

    /// Lists the keywords of a JSON Schema that are not checked, or only in part.
    pub(crate) fn unchecked(&self) -> Option<String> {
        let Compiled::Json(JsonSchema { unchecked, .. }) = &*self.compiled else { return None };
        (!unchecked.is_empty()).then(|| Mismatch::list(unchecked.iter().map(String::as_str)))
    }

    /// Returns the full names of the messages, nested ones after their parents. Avro and JSON Schema have one message.
    pub fn messages(&self) -> Vec<String> {
        self.names().map(str::to_owned).collect()
    }

    /// Finds a message by its full name, or by an end of it that is unique. `None` is the first message.
    pub fn message_by_name(&self, name: Option<&str>) -> Result<Message, String> {
        let Some(name) = name else { return self.message_by_indexes(&[]) };
        let name = name.trim_start_matches('.');
        if let Some(position) = self.names().position(|full| full == name) {
            return Ok(Message { schema: self.clone(), position });
        }
        let suffix = format!(".{name}");
        let matching: Vec<_> = self.names().enumerate().filter(|(_, full)| full.ends_with(&suffix)).collect();
        match matching.as_slice() {
            [(position, _)] => Ok(Message { schema: self.clone(), position: *position }),
            [] => Err(format!(
                "the schema has no message {}; its messages are: {}",
                excerpt(name),
                Mismatch::list(self.names())
            )),
            _ => Err(format!(
                "the message name {} is ambiguous; use one of: {}",
                excerpt(name),
                Mismatch::list(matching.iter().map(|(_, full)| *full))
            )),
        }
    }

    /// Finds a message by the indexes of Confluent's wire format. No indexes are the first message.
    pub fn message_by_indexes(&self, indexes: &[i32]) -> Result<Message, String> {
        let position = match &*self.compiled {
            Compiled::Protobuf(schema) => schema.position(indexes)?,
            Compiled::Avro(_) | Compiled::Json(_) => 0,
        };
        Ok(Message { schema: self.clone(), position })
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        (0..).map_while(|position| self.name(position))
    }

    fn name(&self, position: usize) -> Option<&str> {
        match &*self.compiled {
            Compiled::Avro(schema) => (position == 0).then(|| schema.name()),
            Compiled::Protobuf(schema) => schema.name(position),
            Compiled::Json(schema) => (position == 0).then_some(&schema.title),
        }
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Schema").field(&self.kind()).field(&self.name(0)).finish()
    }
}

/// One type of a schema, which converts payloads without any framing.
#[derive(Clone, Debug)]
pub struct Message {
    pub(crate) schema: Schema,
    position: usize,
}

impl Message {
    pub fn kind(&self) -> SchemaKind {
        self.schema.kind()
    }

    /// Returns the full name of the message or Avro type, or the title of a JSON Schema.
    pub fn name(&self) -> &str {
        self.schema.name(self.position).unwrap_or_default()
    }

    /// Returns the message indexes of Confluent's wire format, which only Protobuf has.
    pub fn indexes(&self) -> &[i32] {
        match &*self.schema.compiled {
            Compiled::Protobuf(schema) => schema.indexes(self.position),
            Compiled::Avro(_) | Compiled::Json(_) => &[],
        }
    }

    pub fn decode(&self, payload: &[u8]) -> Result<Datum, String> {
        let datum = self.read(payload, false)?;
        self.violation(&datum, payload.len())?.map_or(Ok(datum), Err)
    }

    /// As [`Message::decode`], without the validation of JSON. With `is_exact`, numbers have a form that keeps their types.
    pub(crate) fn read(&self, payload: &[u8], is_exact: bool) -> Result<Datum, String> {
        check_payload_size(payload.len())?;
        guarded(|| match &*self.schema.compiled {
            Compiled::Avro(schema) => Ok(schema.decode(payload, is_exact)?),
            Compiled::Protobuf(schema) => Ok(schema.decode(self.position, payload, is_exact)?),
            Compiled::Json(_) => plain::decode(&Format::Json, payload),
        })
    }

    pub(crate) fn violation(&self, datum: &Datum, payload_bytes: usize) -> Result<Option<String>, String> {
        let Compiled::Json(schema) = &*self.schema.compiled else { return Ok(None) };
        guarded(|| schema.violation(datum, payload_bytes))
    }

    /// See [`AvroSchema::unwrapped`].
    pub(crate) fn unwrapped<'a>(&self, datum: &'a Datum) -> &'a Datum {
        if let Compiled::Avro(schema) = &*self.schema.compiled { schema.unwrapped(datum) } else { datum }
    }

    /// Returns a value for the user to fill in. `text` is that of the schema.
    pub(crate) fn template(&self, text: &str) -> Option<Datum> {
        match &*self.schema.compiled {
            Compiled::Avro(schema) => Some(schema.template()),
            Compiled::Protobuf(schema) => schema.template(self.position),
            Compiled::Json(_) => {
                let document = Datum::parse(text).ok()?;
                json_schema::template(&document, &document, &mut Outline::default())
            }
        }
    }

    /// Accepts the JSON of `decode`, and the standard JSON of Avro and Protobuf. A value with two readings is an error.
    pub fn encode(&self, datum: &Datum) -> Result<Vec<u8>, String> {
        self.encode_from(datum, None, &Precedents::default())
    }

    pub(crate) fn encode_from(
        &self,
        datum: &Datum,
        notation: Option<Notation>,
        precedents: &Precedents,
    ) -> Result<Vec<u8>, String> {
        let payload = guarded(|| match &*self.schema.compiled {
            Compiled::Avro(schema) => Ok(schema.encode(datum, notation, precedents)?),
            Compiled::Protobuf(schema) => Ok(schema.encode(self.position, datum)?),
            Compiled::Json(schema) => schema.encode(datum),
        })?;
        check_payload_size(payload.len())?;
        Ok(payload)
    }
}

pub(crate) fn on_compiler_thread<T: Send>(
    compile: impl FnOnce() -> Result<T, String> + Send,
) -> Result<T, String> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("compiler".to_owned()).stack_size(COMPILER_STACK_BYTES);
        let compiler = builder.spawn_scoped(scope, || guarded(compile));
        let compiler = compiler.map_err(|error| format!("cannot start a thread: {error}"))?;
        compiler.join().unwrap_or_else(|_| Err("internal error in the compiler".to_owned()))
    })
}

/// Turns a panic into an error, and shortens a long error. The work shares no mutable state.
fn guarded<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let result = panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let reason =
            panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(format!("internal error: {}", reason.unwrap_or("a panic")))
    });
    result.map_err(|error| truncate(&error, ERROR_CHARS_MAX))
}
