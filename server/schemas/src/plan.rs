//! Decides how the bytes of a key or value are read, once their schemas are loaded. Pure.

use std::sync::Arc;

use quorate_protocol::records::Record;

use crate::{
    Datum, Field, Format, Message, Part, Schema, SchemaId, SchemaSource,
    field::{BYTES, Content, INTERNAL, mismatch},
    internal::InternalTopic,
    plain,
    source::{Loaded, Source},
    wire_format::Framed,
};

/// The format of a topic's keys or values.
pub(crate) struct Planner {
    pub(crate) part: Part,
    pub(crate) format: Format,
    pub(crate) internal: Option<InternalTopic>,
    pub(crate) selected: Option<Result<Arc<Selection>, String>>,
}

/// A schema of the user's choice.
pub(crate) struct Selection {
    message: Message,
    format: Format,
}

/// The steps that decode a [`Field`] at its first use.
pub(crate) enum Plan<'a> {
    Plain(Format),
    /// JSON after the id of its schema.
    FramedJson(Framed<'a>),
    /// The key has the type of the value.
    Internal(InternalTopic, Part, Option<&'a [u8]>),
    Schemas(Candidates<'a>),
    Failed(String),
    /// As `Failed`, without parsing anything.
    Abandoned(String),
}

/// The schema that the record names takes precedence over the selected one.
pub(crate) struct Candidates<'a> {
    framed: Option<Framed<'a>>,
    named: Option<Loaded>,
    selected: Option<Arc<Selection>>,
}

impl Planner {
    pub(crate) fn new(
        topic: &str,
        part: Part,
        format: &Format,
        file: Option<&Source>,
    ) -> Result<Self, String> {
        let selected = file.map(|file| Selection::new(file, format)).transpose()?.map(Ok);
        Ok(Self { part, format: format.clone(), internal: InternalTopic::of(topic), selected })
    }

    pub(crate) fn detects(&self) -> bool {
        self.format == Format::Auto && self.internal.is_none()
    }

    pub(crate) fn bytes<'a>(&self, record: &Record<'a>) -> Option<&'a [u8]> {
        if self.part == Part::Key { record.key } else { record.value }
    }

    /// Returns the id whose schema [`Planner::field`] needs. Older records of a subject have older versions.
    pub(crate) fn id(&self, record: &Record<'_>) -> Option<SchemaId> {
        let uses_id = self.detects()
            || matches!(self.format.source(), Some(SchemaSource::Registry | SchemaSource::Subject { .. }));
        Some(Framed::find(self.part, self.bytes(record).filter(|_| uses_id)?, record.headers)?.id)
    }

    pub(crate) fn field<'a>(&self, record: &Record<'a>, named: Option<Loaded>) -> Field<'a> {
        let Some(bytes) = self.bytes(record) else { return Field::new(None, Plan::Plain(Format::Auto)) };
        let source = self.format.source();
        let needs_id = matches!(source, Some(SchemaSource::Registry | SchemaSource::FramedFile(_)));
        let mut framed = Framed::find(self.part, bytes, record.headers)
            .filter(|_| !matches!(source, Some(SchemaSource::PlainFile(_))));
        framed.iter_mut().for_each(|framed| framed.is_doubtful &= !needs_id);
        let plan = match (&self.format, self.internal, framed) {
            (Format::Auto, Some(topic), _) => Plan::Internal(topic, self.part, record.key),
            (Format::Json, _, Some(framed)) if !framed.is_doubtful => Plan::FramedJson(framed),
            (.., None) if needs_id => {
                Plan::Failed("no schema id: the bytes are not in Confluent's wire format".to_owned())
            }
            (Format::Auto, _, Some(_)) | (Format::Schema { .. }, ..) => {
                match self.selected.clone().transpose() {
                    Ok(selected) => Plan::Schemas(Candidates { framed, named, selected }),
                    Err(problem) => Plan::Failed(problem),
                }
            }
            (format, ..) => Plan::Plain(format.clone()),
        };
        Field::new(Some(bytes), plan)
    }
}

impl Plan<'_> {
    pub(crate) fn run(&self, bytes: &[u8]) -> Content {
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
            Self::Schemas(candidates) => candidates.decode(bytes),
            Self::Failed(problem) => Content::failed(bytes, problem.clone()),
            Self::Abandoned(problem) => {
                Content { problem: Some(problem.clone()), ..Content::new(BYTES, None) }
            }
        }
    }
}

impl Candidates<'_> {
    fn decode(&self, bytes: &[u8]) -> Content {
        let (framed, named) = (self.framed.as_ref(), self.named.as_ref());
        let schema_id = framed.filter(|framed| !framed.is_doubtful).map(|framed| framed.id);
        let by_id =
            framed.zip(named).map(|(framed, named)| decode_framed(framed, named.as_ref()?.schema()?, None));
        let problem = match by_id {
            Some(Ok(content)) => return content,
            failed => failed.and_then(Result::err).filter(|_| schema_id.is_some()),
        };
        match (self.selected.as_ref().map(|selected| selected.decode(bytes, framed)), problem) {
            (Some(Ok(content)), _) => content,
            (_, Some(problem)) | (Some(Err(problem)), None) => {
                Content { schema_id, ..Content::failed(bytes, problem) }
            }
            (None, None) => Content::detected(bytes),
        }
    }
}

fn decode_framed(framed: &Framed<'_>, schema: &Schema, message: Option<&Message>) -> Result<Content, String> {
    let invalid = || mismatch("invalid message indexes after the id");
    let (indexes, payload) = framed.split(schema.kind()).ok_or_else(invalid)?;
    let message = message.cloned().map_or_else(|| schema.message_by_indexes(&indexes), Ok);
    let content = Content::decoded(message.map_err(|reason| mismatch(&reason))?, payload)?;
    Ok(Content { schema_id: Some(framed.id), prefix_bytes: framed.bytes.len() - payload.len(), ..content })
}

impl Selection {
    pub(crate) fn new(source: &Source, format: &Format) -> Result<Arc<Self>, String> {
        Ok(Arc::new(Self { message: source.message(format)?, format: format.clone() }))
    }

    /// Avro without an id may begin with the same bytes as one, so both readings are tried.
    fn decode(&self, bytes: &[u8], framed: Option<&Framed<'_>>) -> Result<Content, String> {
        let plain = || Content::decoded(self.message.clone(), bytes);
        let Some(framed) = framed else { return plain() };
        // A message that the user has named replaces that of the record's indexes.
        let message = matches!(self.format, Format::Schema { message: Some(_), .. }).then_some(&self.message);
        let with_id = decode_framed(framed, &self.message.schema, message);
        let format = &self.format;
        match (with_id, format.source()) {
            (with_id, Some(SchemaSource::FramedFile(_))) => with_id,
            (with_id, _) if !framed.is_usual() => plain().or_else(|problem| with_id.map_err(|_| problem)),
            (Ok(content), Some(SchemaSource::Id(id))) if framed.id == SchemaId::Number(*id) => Ok(content),
            (Ok(_), _) if !framed.is_in_header && plain().is_ok() => {
                let file = format.file().unwrap_or("FILE.avsc");
                Err(format!(
                    "the bytes fit with and without a schema id: use the format plain:{file} or framed:{file}"
                ))
            }
            (with_id, _) => with_id.or_else(|problem| plain().map_err(|_| problem)),
        }
    }
}
