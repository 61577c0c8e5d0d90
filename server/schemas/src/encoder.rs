//! Converts text to the bytes of a key or value.

use std::{fmt, sync::Arc};

use crate::{
    Datum, Format, Message, SchemaId, SchemaKind, SchemaSource,
    avro::{Notation, Precedents},
    plain::{self, BYTE_ORDER_MARK},
    registry::Registered,
    wire_format,
};

/// Encodes keys or values in one format. Its creation warns on standard error if a JSON Schema is checked only in part.
#[derive(Clone)]
pub struct Encoder {
    format: Format,
    pub(crate) message: Option<Message>,
    /// The schema of a file has none, so its payload has no prefix.
    id: Option<i32>,
    pub(crate) notation: Option<Notation>,
    precedents: Arc<Precedents>,
}

/// A payload before an edit.
pub(crate) struct Original<'a> {
    pub(crate) reader: Encoder,
    pub(crate) payload: &'a [u8],
    /// The JSON that was edited.
    pub(crate) shown: Datum,
}

impl Encoder {
    pub(crate) fn new(
        format: &Format,
        schema: Option<Registered>,
        notation: Option<Notation>,
    ) -> Result<Self, String> {
        let message = schema.as_ref().map(|schema| schema.source.message(format)).transpose()?;
        let id = schema.inspect(|schema| schema.source.warn_of_unchecked()).and_then(|schema| schema.id);
        Ok(Self { format: format.clone(), message, id, notation, precedents: Arc::default() })
    }

    /// A schema takes JSON. A single string needs no quotes.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        self.encode_text(text, |datum| self.encode_datum(&datum))
    }

    /// As [`Encoder::encode`], for an edit of `original`, whose first bytes are its prefix. `reader` has its own schema.
    pub(crate) fn encode_edit(
        &self,
        text: &[u8],
        original: &[u8],
        prefix_bytes: usize,
        reader: Option<Self>,
    ) -> Result<Vec<u8>, String> {
        let (prefix, payload) = original.split_at(prefix_bytes.min(original.len()));
        if self.id.is_some() && self.prefix()? != prefix {
            let Some(reader) = reader else { return self.encode(text) };
            let encoded = self
                .encode_text(text, |datum| self.edited_payload(datum, &reader.original(payload)?, false))?;
            return Ok([self.prefix()?, encoded].concat());
        }
        let encoded =
            self.encode_text(text, |datum| self.edited_payload(datum, &self.original(payload)?, false))?;
        Ok([prefix, &self.in_form_of(original, encoded)].concat())
    }

    /// The id before each payload.
    pub fn schema_id(&self) -> Option<SchemaId> {
        self.id.map(SchemaId::Number)
    }

    pub(crate) fn kind(&self) -> Option<SchemaKind> {
        self.message.as_ref().map(Message::kind)
    }

    pub(crate) fn encode_datum(&self, datum: &Datum) -> Result<Vec<u8>, String> {
        Ok([self.prefix()?, self.payload(datum, self.notation)?].concat())
    }

    pub(crate) fn prefix(&self) -> Result<Vec<u8>, String> {
        if let Some(SchemaSource::FramedFile(_)) = self.format.source() {
            return Err("a file has no schema id for a new record: use the format id:N".to_owned());
        }
        let (Some(id), Some(message)) = (self.id, &self.message) else { return Ok(Vec::new()) };
        Ok(wire_format::prefix(id, message))
    }

    /// Decodes a payload of this format. See [`Message::read`].
    pub(crate) fn read(&self, payload: &[u8], is_exact: bool) -> Result<Datum, String> {
        match &self.message {
            Some(message) => message.read(payload, is_exact),
            None => plain::decode(&self.format, payload),
        }
    }

    pub(crate) fn original<'a>(&self, payload: &'a [u8]) -> Result<Original<'a>, String> {
        Ok(Original { shown: self.read(payload, false)?, reader: self.clone(), payload })
    }

    /// Encodes an edit so that only what was edited changes. See [`Datum::restore_types`] for `is_reformatted`.
    pub(crate) fn edited_payload(
        &self,
        edited: Datum,
        Original { reader, payload, shown }: &Original<'_>,
        is_reformatted: bool,
    ) -> Result<Vec<u8>, String> {
        let has_types = reader.kind() == self.kind()
            && matches!(self.kind(), Some(SchemaKind::Avro | SchemaKind::Protobuf));
        let exact = has_types.then(|| reader.read(payload, true)).transpose()?;
        let mut typed = edited.clone();
        typed.restore_types(shown, exact.as_ref().unwrap_or(shown), is_reformatted);
        // Another schema may lack a branch.
        let encoded = self
            .payload(&typed, Some(Notation::Natural))
            .or_else(|_| self.payload(&edited, Some(Notation::Exported)))?;
        Ok(self.in_form_of(payload, encoded))
    }

    /// A UUID is text, unless it replaces one of 16 bytes.
    fn in_form_of(&self, original: &[u8], encoded: Vec<u8>) -> Vec<u8> {
        let is_binary_uuid = self.format == Format::Uuid && original.len() == size_of::<u128>();
        let uuid = is_binary_uuid.then(|| uuid::Uuid::try_parse_ascii(&encoded).ok()).flatten();
        uuid.map_or(encoded, |uuid| uuid.as_bytes().to_vec())
    }

    fn encode_text(
        &self,
        text: &[u8],
        encode: impl Fn(Datum) -> Result<Vec<u8>, String>,
    ) -> Result<Vec<u8>, String> {
        if self.message.is_none() {
            return plain::encode(&self.format, text);
        }
        let text = plain::utf8(text)?.trim_start_matches(BYTE_ORDER_MARK);
        Datum::parse(text).and_then(&encode).or_else(|problem| {
            if text.trim_start().starts_with(['{', '[', '"']) {
                return Err(problem);
            }
            encode(Datum::Text(text.to_owned())).map_err(|_| problem)
        })
    }

    pub(crate) fn payload(&self, datum: &Datum, notation: Option<Notation>) -> Result<Vec<u8>, String> {
        match &self.message {
            Some(message) => message.encode_from(datum, notation, &self.precedents),
            None if self.format == Format::Json => Ok(datum.to_string().into()),
            None => plain::encode(&self.format, datum.to_text().as_bytes()),
        }
    }
}

impl fmt::Debug for Encoder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Encoder({}, {:?})", self.format, self.id)
    }
}
