//! Reads Kafka's structs by a description of their fields.
//!
//! The coordinators' own decoders keep only the fields that they use, and only of the records that Quorate writes.

use std::{ops::RangeInclusive, sync::Arc};

use quorate_consensus::ids::base64_id;
use quorate_protocol::{
    primitives::{Malformed, Reader},
    schema::ELEMENTS_MAX,
};

use crate::Datum;

pub(super) type Fields = Vec<(Arc<str>, Datum)>;

pub(super) struct RecordType {
    pub(super) number: i16,
    pub(super) name: &'static str,
    pub(super) key: &'static [Field],
    pub(super) value: &'static [Field],
    pub(super) version_max: i16,
    /// The first version of the value with compact lengths and tagged fields.
    pub(super) flexible: i16,
}

pub(super) struct Field {
    name: &'static str,
    kind: Kind,
    versions: RangeInclusive<i16>,
    tag: Option<u32>,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// A tagged field without content, whose presence means true.
    Flag,
    Int16,
    Uint16,
    Int32,
    Int64,
    /// An INT8 with the names of its values from 0. An unused one is empty.
    Named(&'static [&'static str]),
    Uuid,
    Text,
    Bytes,
    List(&'static Kind),
    Struct(&'static [Field]),
    /// It begins with 1 unless it is null.
    NullableStruct(&'static [Field]),
}

pub(super) const fn field(name: &'static str, kind: Kind) -> Field {
    in_versions(0..=i16::MAX, name, kind)
}

pub(super) const fn since(version: i16, name: &'static str, kind: Kind) -> Field {
    in_versions(version..=i16::MAX, name, kind)
}

pub(super) const fn in_versions(versions: RangeInclusive<i16>, name: &'static str, kind: Kind) -> Field {
    Field { name, kind, versions, tag: None }
}

pub(super) const fn tagged(tag: u32, name: &'static str, kind: Kind) -> Field {
    Field { tag: Some(tag), ..field(name, kind) }
}

/// A type whose value has one version, which is flexible.
pub(super) const fn record(
    number: i16,
    name: &'static str,
    key: &'static [Field],
    value: &'static [Field],
) -> RecordType {
    RecordType { number, name, key, value, version_max: 0, flexible: 0 }
}

/// Absent and unknown tagged fields are left out. Trailing bytes are ignored, as in Kafka.
pub(super) fn read(
    layout: &[Field],
    mut reader: Reader<'_>,
    version: i16,
    is_flexible: bool,
) -> Result<Fields, Malformed> {
    StructReader { version, is_flexible, elements_left: ELEMENTS_MAX }.fields(layout, &mut reader)
}

struct StructReader {
    version: i16,
    is_flexible: bool,
    elements_left: usize,
}

impl StructReader {
    fn fields(&mut self, layout: &[Field], reader: &mut Reader<'_>) -> Result<Fields, Malformed> {
        let (mut fields, version) = (Fields::new(), self.version);
        for field in layout.iter().filter(|field| field.tag.is_none() && field.versions.contains(&version)) {
            fields.push((field.name.into(), self.value(field.kind, reader)?));
        }
        reader.tags(self.is_flexible, |tag, mut content| {
            if let Some(field) = layout.iter().find(|field| field.tag == Some(tag)) {
                fields.push((field.name.into(), self.value(field.kind, &mut content)?));
            }
            Ok(())
        })?;
        Ok(fields)
    }

    fn value(&mut self, kind: Kind, reader: &mut Reader<'_>) -> Result<Datum, Malformed> {
        let text = |text: &str| Datum::Text(text.to_owned());
        Ok(match kind {
            Kind::Flag => Datum::Bool(true),
            Kind::Int16 => Datum::Int(reader.i16()?.into()),
            Kind::Uint16 => Datum::Int(reader.i16()?.cast_unsigned().into()),
            Kind::Int32 => Datum::Int(reader.i32()?.into()),
            Kind::Int64 => Datum::Int(reader.i64()?),
            Kind::Named(names) => {
                let number = reader.i8()?;
                let name = usize::try_from(number).ok().and_then(|index| names.get(index));
                name.filter(|name| !name.is_empty()).map_or(Datum::Int(number.into()), |name| text(name))
            }
            Kind::Uuid => Datum::Text(base64_id(reader.uuid()?)),
            Kind::Text => reader.nullable_string(self.is_flexible)?.map_or(Datum::Null, text),
            Kind::Bytes => reader.nullable_bytes(self.is_flexible)?.map_or(Datum::Null, Datum::base64),
            Kind::List(element) => {
                let Some(count) = reader.nullable_count(self.is_flexible, 1)? else { return Ok(Datum::Null) };
                self.elements_left =
                    self.elements_left.checked_sub(count).ok_or(Malformed::TooManyElements)?;
                Datum::List((0..count).map(|_| self.value(*element, reader)).collect::<Result<_, _>>()?)
            }
            Kind::NullableStruct(_) if reader.i8()? != 1 => Datum::Null,
            Kind::Struct(layout) | Kind::NullableStruct(layout) => {
                Datum::Object(self.fields(layout, reader)?)
            }
        })
    }
}
