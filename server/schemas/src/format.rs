//! The names of the formats of keys and values.

use std::{fmt, str::FromStr};

use crate::datum::excerpt;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The name of the header in which Confluent's serializers can write the schema id.
    pub fn schema_id_header(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }

    /// The subject under Confluent's default strategy.
    pub(crate) fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }
}

/// The conversion between the bytes of a key or value and their text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Format {
    /// Detects the format of each record. Writes the text unchanged.
    #[default]
    Auto,
    Text,
    Json,
    Hex,
    Base64,
    Int16,
    Int32,
    Int64,
    Float,
    Double,
    Uuid,
    /// Avro, Protobuf or JSON Schema. `message` selects one of Protobuf's messages.
    Schema {
        source: SchemaSource,
        message: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SchemaSource {
    /// Reads by the id in each record, and writes by the latest version of the topic's subject.
    Registry,
    /// The latest version, unless one is given.
    Subject {
        name: String,
        version: Option<i32>,
    },
    Id(i32),
    /// The name of a file that [`crate::Schemas`] has read.
    File(String),
    /// As `File`, for records without a schema id.
    PlainFile(String),
    /// As `File`, for records with a schema id.
    FramedFile(String),
}

impl Format {
    /// The formats without a schema.
    pub const PLAIN: [Self; 11] = [
        Self::Auto,
        Self::Text,
        Self::Json,
        Self::Hex,
        Self::Base64,
        Self::Int16,
        Self::Int32,
        Self::Int64,
        Self::Float,
        Self::Double,
        Self::Uuid,
    ];
    pub const REGISTRY: Self = Self::Schema { source: SchemaSource::Registry, message: None };

    pub fn file(&self) -> Option<&str> {
        use SchemaSource::{File, FramedFile, PlainFile};
        if let Self::Schema { source: File(name) | PlainFile(name) | FramedFile(name), .. } = self {
            Some(name)
        } else {
            None
        }
    }

    pub fn needs_registry(&self) -> bool {
        matches!(self, Self::Schema { .. }) && self.file().is_none()
    }

    pub(crate) fn source(&self) -> Option<&SchemaSource> {
        if let Self::Schema { source, .. } = self { Some(source) } else { None }
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Text => "text",
            Self::Json => "json",
            Self::Hex => "hex",
            Self::Base64 => "base64",
            Self::Int16 => "int16",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Float => "float",
            Self::Double => "double",
            Self::Uuid => "uuid",
            Self::Schema { .. } => "registry",
        }
    }

    pub(crate) fn plain(name: &str) -> Option<Self> {
        Self::PLAIN.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(format) = Self::plain(text) {
            return Ok(format);
        }
        // A path may contain the character too.
        let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.'));
        let split = text.rsplit_once('#').filter(|(source, name)| {
            !name.is_empty() && is_name(name) && (!is_file(text) || is_file(source))
        });
        let (source, message) = split.map_or((text, None), |(source, name)| (source, Some(name.to_owned())));
        Ok(Self::Schema { source: parse_source(source)?, message })
    }
}

fn parse_source(text: &str) -> Result<SchemaSource, String> {
    let positive = |number: &str| number.parse::<i32>().ok().filter(|number| *number > 0);
    let invalid = |expected: &str| format!("invalid format '{}': {expected}", excerpt(text).escape_debug());
    if text.eq_ignore_ascii_case("registry") {
        return Ok(SchemaSource::Registry);
    }
    if let Some(id) = text.strip_prefix("id:") {
        return positive(id).map(SchemaSource::Id).ok_or_else(|| invalid("a schema id is a number from 1"));
    }
    if let Some(subject) = text.strip_prefix("subject:") {
        let (name, version) = match subject.rsplit_once('@') {
            Some((name, "latest")) => (name, None),
            Some((name, version)) if version.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') => {
                (name, Some(positive(version).ok_or_else(|| invalid("a version is a number from 1"))?))
            }
            _ => (subject, None),
        };
        // A proxy would resolve these as parts of the path.
        if matches!(name, "" | "." | "..") {
            return Err(invalid("the name of the subject is missing"));
        }
        return Ok(SchemaSource::Subject { name: name.to_owned(), version });
    }
    if is_file(text) {
        return Ok(match text.split_once(':') {
            Some(("plain", name)) => SchemaSource::PlainFile(name.to_owned()),
            Some(("framed", name)) => SchemaSource::FramedFile(name.to_owned()),
            _ => SchemaSource::File(text.to_owned()),
        });
    }
    let plain = Format::PLAIN.map(|format| format.name()).join(", ");
    Err(invalid(&format!("use {plain}, registry, subject:NAME, id:N, or a file .avsc, .proto or .json")))
}

pub(crate) fn is_file(name: &str) -> bool {
    let is_known =
        |extension: &str| ["avsc", "proto", "json"].iter().any(|end| extension.eq_ignore_ascii_case(end));
    name.rsplit_once('.').is_some_and(|(_, extension)| is_known(extension))
}

impl fmt::Display for Format {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Schema { source, message } = self else { return formatter.write_str(self.name()) };
        match source {
            SchemaSource::Registry => formatter.write_str(self.name()),
            SchemaSource::Subject { name, version: Some(version) } => {
                write!(formatter, "subject:{name}@{version}")
            }
            SchemaSource::Subject { name, .. } if name.contains(['@', '#']) => {
                write!(formatter, "subject:{name}@latest")
            }
            SchemaSource::Subject { name, .. } => write!(formatter, "subject:{name}"),
            SchemaSource::Id(id) => write!(formatter, "id:{id}"),
            SchemaSource::File(name) => formatter.write_str(name),
            SchemaSource::PlainFile(name) => write!(formatter, "plain:{name}"),
            SchemaSource::FramedFile(name) => write!(formatter, "framed:{name}"),
        }?;
        message.iter().try_for_each(|message| write!(formatter, "#{message}"))
    }
}
