//! Converts the key or the value of a line to its bytes.

use std::collections::HashMap;

use super::{checksum, reader::Header};
use crate::{
    Datum, Encoder, Format, Part, SchemaId, SchemaKind, SchemaSource, Schemas,
    avro::Notation,
    datum::excerpt,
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
    /// The other part is encoded by the registry, so a kept schema id must be one of that registry too.
    pub(super) checks_ids: bool,
    encoders: HashMap<(Format, Option<SchemaId>), Encoder>,
}

impl LineField {
    fn was_exported_as(&self, datum: &Datum) -> bool {
        self.checksum.as_ref().is_some_and(|checksum| checksum::is_of(checksum, datum))
    }

    /// Returns the prefix and the payload of the bytes, if they have the exported JSON in the format of `encoder`.
    fn split(&self, encoder: &Encoder) -> Option<(&[u8], &[u8])> {
        let bytes = self.bytes.as_deref()?;
        let framed = self
            .schema_id
            .and(wire_format::without_prefix(bytes, encoder.kind().unwrap_or(SchemaKind::Json)));
        let fits =
            |payload: &&[u8]| encoder.read(payload, false).is_ok_and(|datum| self.was_exported_as(&datum));
        Some(bytes.split_at(bytes.len() - framed.into_iter().chain([bytes]).find(fits)?.len()))
    }
}

impl FieldEncoder {
    pub(super) fn new(schemas: Schemas, topic: &str, part: Part, selected: &Format) -> Self {
        let (topic, selected, default) = (topic.to_owned(), selected.clone(), Some(Format::Auto));
        Self { schemas, topic, part, selected, default, checks_ids: false, encoders: HashMap::new() }
    }

    pub(super) async fn encode(
        &mut self,
        mut field: LineField,
        headers: &mut Vec<Header>,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(datum) = field.datum.take() else { return Ok(field.bytes) };
        let (name, is_unedited) = (self.part.name(), field.was_exported_as(&datum));
        if self.keeps_format(&field) && field.bytes.is_some() {
            if field.checksum.is_none() {
                return Err(format!(
                    "{name} and {name}_base64 without {name}_checksum: remove one of the two"
                ));
            } else if is_unedited {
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

    async fn check_id(&mut self, field: &LineField) -> Result<(), String> {
        let Some(id) = field.schema_id.filter(|_| self.checks_ids && self.selected == Format::Auto) else {
            return Ok(());
        };
        let encoder = self.encoder(field, Format::REGISTRY, Some(id)).await;
        encoder.ok().and_then(|encoder| field.split(&encoder)).map(drop).ok_or_else(|| self.foreign(id))
    }

    fn foreign(&self, id: SchemaId) -> String {
        let name = self.part.name();
        format!(
            "schema {id} of this registry does not give the exported {name}: use --{name}-format registry to encode it again"
        )
    }

    async fn convert(
        &mut self,
        field: &LineField,
        datum: Datum,
        headers: &mut Vec<Header>,
    ) -> Result<Vec<u8>, String> {
        let (name, header_name) = (self.part.name(), wire_format::header_name(self.part));
        let named = |problem| format!("{name}: {problem}");
        let (format, id) = self.target(field).await?;
        let mut encoder = self.encoder(field, format.clone(), id).await.map_err(named)?;
        let header =
            headers.iter().rfind(|(name, _)| name == header_name).and_then(|(_, value)| value.as_deref());
        // The id of the line may be edited too.
        let own_id = header.or(field.bytes.as_deref()).and_then(wire_format::split_id).map(|(id, _)| id);
        let keeps_framing = match format.source() {
            None => self.keeps_format(field),
            Some(SchemaSource::File(_) | SchemaSource::FramedFile(_)) => true,
            Some(_) => id.is_some() && id == own_id && field.bytes.is_some(),
        };
        let original = field.split(&encoder);
        // Deserializers would prefer the header to the new schema.
        if !keeps_framing || (original.is_none() && format.source().is_some()) {
            headers.retain(|(name, _)| name != header_name);
        }
        match (original, id) {
            (Some((prefix, payload)), _) => {
                let prefix = if keeps_framing { prefix.to_vec() } else { encoder.prefix()? };
                Ok([prefix, encoder.edited_payload(datum, payload, true).map_err(named)?].concat())
            }
            (None, Some(id)) if keeps_framing || encoder.schema_id().is_none() => Err(self.foreign(id)),
            (None, _)
                if field
                    .checksum
                    .as_ref()
                    .is_some_and(|checksum| checksum::is_of_rounded(checksum, &datum)) =>
            {
                Err(format!("numbers of the {name} have been rounded, as by jq 1.6: use the exported line"))
            }
            (None, _) => {
                encoder.notation =
                    (field.format.as_deref() == Some(AVRO)).then_some(Notation::Natural).or(encoder.notation);
                encoder.encode_datum(&datum).map_err(named)
            }
        }
    }

    /// Returns the format to write, with the id of the line if that selects the schema.
    async fn target(&mut self, field: &LineField) -> Result<(Format, Option<SchemaId>), String> {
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
                let found = Box::pin(self.schemas.registry_for(format)?.find(&query, Wait::Full)).await;
                Encoder::new(
                    format,
                    Some(found.map_err(|failure| failure.to_string())?),
                    self.schemas.notation,
                )?
            }
        };
        if self.encoders.len() == ENCODERS_MAX {
            self.encoders.clear();
        }
        self.encoders.insert(key, encoder.clone());
        Ok(encoder)
    }
}
