//! Converts the key or the value of a line to its bytes.

use std::collections::HashMap;

use super::{checksum, reader::Header};
use crate::{
    Datum, Encoder, Format, Message, Part, SchemaId, SchemaKind, SchemaSource, Schemas,
    avro::Notation,
    datum::excerpt,
    encoder::Original,
    field::{AVRO, BYTES, NULL},
    registry::{Query, Wait},
    wire_format,
};

/// Lines may name any number of schemas.
const ENCODERS_MAX: usize = 64;

/// The members of a line that begin with `key` or with `value`.
pub(super) struct LineField {
    pub(super) datum: Option<Datum>,
    /// The exported bytes, and the checksum of their JSON.
    pub(super) bytes: Option<Vec<u8>>,
    pub(super) checksum: Option<String>,
    pub(super) format: Option<String>,
    pub(super) schema_id: Option<SchemaId>,
    pub(super) message: Option<String>,
}

pub(super) struct FieldEncoder {
    schemas: Schemas,
    topic: String,
    part: Part,
    selected: Format,
    /// For a line without a format. `None` until the registry has decided it.
    pub(super) default: Option<Format>,
    /// See [`crate::LineReader::for_registry`].
    pub(super) checks_ids: bool,
    /// The other part is encoded again by the registry, so a kept schema id must fit the subject of this one.
    pub(super) is_moved: bool,
    pub(super) has_rounded: bool,
    encoders: HashMap<(Format, Option<SchemaId>), Encoder>,
}

impl LineField {
    /// A line has no base64 for text and for compact JSON.
    pub(super) fn exported_bytes(&self) -> Option<Vec<u8>> {
        let plain = || match (Format::plain(self.format.as_deref()?)?, self.datum.as_ref()?) {
            (Format::Text, Datum::Text(text)) => Some(text.clone()),
            (Format::Json, datum) => Some(datum.to_string()),
            _ => None,
        };
        self.bytes.clone().or_else(|| plain().map(String::into_bytes))
    }

    fn was_exported_as(&self, datum: &Datum) -> bool {
        self.checksum.as_ref().is_some_and(|checksum| checksum::is_of(checksum, datum))
    }

    fn may_have_lost_digits(&self, datum: &Datum) -> bool {
        self.bytes.is_some()
            && self.checksum.as_ref().is_some_and(|checksum| checksum::may_have_lost_digits(checksum, datum))
    }

    /// Encodes JSON whose exported bytes no known schema reads.
    fn payload(&self, encoder: &Encoder, mut datum: Datum, name: &str) -> Result<Vec<u8>, String> {
        let in_doubt = |problem: &str| {
            format!(
                "{problem}, pass its own schema with --schema-registry or --{name}-format, or remove {name}_base64 to write the \
                 JSON as it is"
            )
        };
        let encode = |notation| encoder.payload(&datum, Some(notation));
        let payload = match (self.format.as_deref(), &self.bytes) {
            (Some(AVRO), Some(_)) => encode(Notation::Exported)
                .map_err(|problem| encode(Notation::Natural).err().unwrap_or_else(|| in_doubt(&problem)))?,
            (Some(AVRO), None) => encode(Notation::Natural)?,
            _ => encoder.payload(&datum, encoder.notation)?,
        };
        // In these formats, only a decimal has more digits than a double.
        let is_binary = matches!(encoder.kind(), Some(SchemaKind::Avro | SchemaKind::Protobuf));
        if self.may_have_lost_digits(&datum)
            && (datum.may_be_rounded()
                || (datum.may_have_rounded_fractions()
                    && (!is_binary || encoder.read(&payload, false)?.has_decimal())))
        {
            return Err(in_doubt("its long numbers may have been rounded: edit with jq 1.7"));
        }
        Ok(payload)
    }

    /// Returns the prefix and the payload of the bytes, if they have the exported JSON in the format of `encoder`.
    fn split(&self, encoder: &Encoder) -> Option<(&[u8], Original<'_>)> {
        let bytes = self.bytes.as_deref()?;
        let framed = self
            .schema_id
            .and(wire_format::without_prefix(bytes, encoder.kind().unwrap_or(SchemaKind::Json)));
        let mut readings = framed.into_iter().chain([bytes]).flat_map(|payload| encoder.original(payload));
        let original = readings.find(|original| self.was_exported_as(&original.shown))?;
        Some((bytes.strip_suffix(original.payload)?, original))
    }

    /// Returns true if the bytes are text, which `auto` shows as a JSON object or list.
    fn is_json_text(&self, datum: &Datum) -> bool {
        self.format.as_deref() == Some(Format::Json.name())
            && self.schema_id.is_none()
            && matches!(datum, Datum::Object(_) | Datum::List(_))
    }
}

impl FieldEncoder {
    pub(super) fn new(schemas: Schemas, topic: &str, part: Part, selected: &Format) -> Self {
        let (topic, selected, default) = (topic.to_owned(), selected.clone(), Some(Format::Auto));
        Self {
            schemas,
            topic,
            part,
            selected,
            default,
            checks_ids: false,
            is_moved: false,
            has_rounded: false,
            encoders: HashMap::new(),
        }
    }

    pub(super) async fn encode(
        &mut self,
        mut field: LineField,
        headers: &mut Vec<Header>,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(datum) = field.datum.take() else { return Ok(field.bytes) };
        if datum == Datum::Null && field.format.as_deref() == Some(NULL) && field.checksum.is_some() {
            return Ok(None);
        }
        let (name, is_unedited) = (self.part.name(), field.was_exported_as(&datum));
        let stays_text = is_unedited && self.selected == Format::Text && field.is_json_text(&datum);
        if (self.keeps_format(&field) || stays_text) && field.bytes.is_some() {
            if field.checksum.is_none() {
                return Err(format!(
                    "{name} and {name}_base64 without {name}_checksum: remove one of the two"
                ));
            } else if is_unedited && (field.schema_id.is_none() || self.has_own_id(&field, headers)) {
                self.has_rounded |= field.may_have_lost_digits(&datum);
                return self.check_id(&field).await.map(|()| field.bytes);
            }
        }
        if datum != Datum::Null || is_unedited {
            return self.convert(&field, datum, headers).await.map(Some);
        }
        if field.format.as_deref() == Some(AVRO) && self.convert(&field, datum, &mut Vec::new()).await.is_ok()
        {
            return Err(format!(
                "null is also a {name} of its schema: for no {name}, set {name}_format to \"null\""
            ));
        }
        Ok(None)
    }

    fn keeps_format(&self, field: &LineField) -> bool {
        self.selected == Format::Auto
            || field.format.as_deref().and_then(Format::plain).as_ref() == Some(&self.selected)
    }

    /// Returns false if the id of the line was edited.
    fn has_own_id(&self, field: &LineField, headers: &[Header]) -> bool {
        let header = headers.iter().rfind(|(name, _)| name == self.part.schema_id_header());
        let places = [header.and_then(|(_, value)| value.as_deref()), field.bytes.as_deref()];
        let own = places.into_iter().flatten().find_map(wire_format::split_id);
        field.bytes.is_some() && own.map(|(id, _)| id) == field.schema_id
    }

    /// Returns the schema of the line's id with the payload, if that gives the exported JSON.
    async fn own_reading<'a>(&mut self, field: &'a LineField) -> Option<Original<'a>> {
        let reader = self.encoder(field, Format::REGISTRY, Some(field.schema_id?)).await.ok()?;
        field.split(&reader).map(|(_, original)| original)
    }

    async fn check_id(&mut self, field: &LineField) -> Result<(), String> {
        let is_decoded =
            field.format.as_deref().is_some_and(|name| name != BYTES && Format::plain(name).is_none());
        let is_checked = self.selected == Format::Auto && (self.is_moved || (self.checks_ids && is_decoded));
        let Some(id) = field.schema_id.filter(|_| is_checked) else { return Ok(()) };
        let own = self.own_reading(field).await.ok_or_else(|| self.foreign(id))?.reader;
        // The keys of many tables have the same fields.
        if self.is_moved && self.schemas.has_subject(&self.topic, self.part).await? {
            let latest = self.encoder(field, Format::REGISTRY, None).await?;
            if own.message.as_ref().map(Message::name) != latest.message.as_ref().map(Message::name) {
                return Err(self.foreign(id));
            }
        }
        Ok(())
    }

    fn foreign(&self, id: SchemaId) -> String {
        let name = self.part.name();
        format!(
            "schema {id} of this registry does not give the exported {name}: use --{name}-format registry to encode it again, \
             or no registry to keep its bytes"
        )
    }

    async fn convert(
        &mut self,
        field: &LineField,
        mut datum: Datum,
        headers: &mut Vec<Header>,
    ) -> Result<Vec<u8>, String> {
        let name = self.part.name();
        let named = |problem| format!("{name}: {problem}");
        let (format, id) = self.target(field).await?;
        let encoder = self.encoder(field, format.clone(), id).await.map_err(named)?;
        let keeps_framing = match format.source() {
            None => self.keeps_format(field),
            Some(SchemaSource::File(_) | SchemaSource::FramedFile(_)) => true,
            Some(_) => id.is_some() && self.has_own_id(field, headers),
        };
        let (prefix, mut original) = field.split(&encoder).unzip();
        if let Some(id) =
            id.filter(|_| if keeps_framing { original.is_none() } else { encoder.schema_id().is_none() })
        {
            return Err(self.foreign(id));
        }
        // A union in another order reads the same number from the bytes, in another branch.
        let prefers_own = !keeps_framing
            && encoder.kind() == Some(SchemaKind::Avro)
            && encoder.schema_id() != field.schema_id;
        let needs_own = prefers_own || original.is_none() || format.file().is_some();
        let mut own = if needs_own { self.own_reading(field).await } else { None };
        original.take_if(|_| prefers_own && own.is_some());
        let payload = match original.as_mut().or(own.as_mut()) {
            Some(original) => {
                let is_reformatted = datum.may_be_rounded();
                self.has_rounded |= datum.restore_digits(&mut original.shown).map_err(named)?;
                encoder.edited_payload(datum, original, is_reformatted)
            }
            None => field.payload(&encoder, datum, name),
        };
        let payload = payload.map_err(named)?;
        let Some(prefix) = prefix.filter(|_| keeps_framing) else {
            // Deserializers would prefer the header to the new schema.
            let keeps_header = keeps_framing && format.source().is_none();
            headers.retain(|(name, _)| keeps_header || name != self.part.schema_id_header());
            return Ok([encoder.prefix()?, payload].concat());
        };
        let json = |reader: &Encoder| reader.read(&payload, false).map(|datum| datum.to_string());
        if own.is_some_and(|own| json(&own.reader) != json(&encoder)) {
            return Err(format!(
                "the file is not the schema of the {name}'s id: use --{name}-format registry, or plain:FILE"
            ));
        }
        Ok([prefix, &payload].concat())
    }

    /// Returns the format to write, with the id of the line if that selects the schema.
    async fn target(&mut self, field: &LineField) -> Result<(Format, Option<SchemaId>), String> {
        let lacks_schema = self.is_moved
            && self.part == Part::Key
            && self.selected == Format::Auto
            && field.schema_id.is_none();
        if lacks_schema && field.format.is_some() && self.schemas.has_subject(&self.topic, self.part).await? {
            return Err(
                "the topic has a subject for keys, and this key no schema: use --key-format registry or text"
                    .to_owned(),
            );
        }
        let (name, selected, keeps_format) = (self.part.name(), &self.selected, self.keeps_format(field));
        let format = match (field.format.as_deref(), field.schema_id) {
            (Some(BYTES), _) if keeps_format || *selected == Format::Base64 => Format::Base64,
            (Some(BYTES), _) => {
                return Err(format!("the {name} was not decoded, so it cannot be encoded as {selected}"));
            }
            _ if !keeps_format => selected.clone(),
            (None | Some(NULL), _) => match &self.default {
                Some(format) => format.clone(),
                None => self.default.insert(self.schemas.implied_key_format(&self.topic).await?).clone(),
            },
            (Some(stated), id) => match (Format::plain(stated), id) {
                (Some(format), id) if format != Format::Json || id.is_none() => format,
                (_, Some(_)) if self.schemas.has_registry() => return Ok((Format::REGISTRY, id)),
                (_, id) => {
                    let remedy = match id {
                        Some(id) => format!("so it needs its schema {id}: use --schema-registry"),
                        None => format!(
                            "and '{}' does not name its schema: use --{name}-format",
                            excerpt(stated).escape_debug()
                        ),
                    };
                    return Err(format!("the {name} was edited or has no {name}_base64, {remedy}"));
                }
            },
        };
        Ok((format, None))
    }

    /// The Protobuf message of the line applies, unless the format names one.
    async fn encoder(
        &mut self,
        field: &LineField,
        format: Format,
        id: Option<SchemaId>,
    ) -> Result<Encoder, String> {
        let encoder = self.cached((format.clone(), id)).await?;
        match format {
            Format::Schema { source, message: None } if encoder.kind() == Some(SchemaKind::Protobuf) => {
                self.cached((Format::Schema { source, message: field.message.clone() }, id)).await
            }
            _ => Ok(encoder),
        }
    }

    async fn cached(&mut self, key: (Format, Option<SchemaId>)) -> Result<Encoder, String> {
        if let Some(encoder) = self.encoders.get(&key) {
            return Ok(encoder.clone());
        }
        let encoder = match &key {
            (format, None) => self.schemas.encoder(&self.topic, self.part, format).await?,
            (format, Some(id)) => {
                let query = Query::Id(*id, self.part.subject(&self.topic).into());
                let found = Box::pin(self.schemas.registry_for(format)?.find(&query, Wait::Full)).await?;
                Encoder::new(format, Some(found), self.schemas.notation)?
            }
        };
        if self.encoders.len() == ENCODERS_MAX {
            self.encoders.clear();
        }
        self.encoders.insert(key, encoder.clone());
        Ok(encoder)
    }
}
