//! Converts JSON to Protobuf's wire format. A `DynamicMessage` would drop -0.0 as a default, and shuffle maps.

use std::{collections::BTreeMap, sync::Arc};

use prost::{
    Message,
    encoding::{DecodeContext, WireType, decode_key, encode_key, encode_varint, key_len, skip_field},
};
use prost_reflect::{DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::well_known::{self, TYPE_MEMBER, UNKNOWN_MEMBER, WellKnown};
use crate::datum::{Budget, Datum, Mismatch};

/// Each level of a `Struct` is three levels of messages and maps, which must stay within the limit of decoding.
const STRUCT_DEPTH_MAX: usize = 30;

type Member = (Arc<str>, Datum);
/// The bytes of the given fields by their numbers.
type Fields = BTreeMap<u32, Vec<u8>>;

pub(super) fn encode(descriptor: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
    Encoder { budget: Budget::for_encoding(datum) }.message(descriptor, datum)
}

struct Encoder {
    budget: Budget,
}

impl Encoder {
    fn message(&mut self, descriptor: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        self.budget.enter()?;
        let message = match (WellKnown::of(descriptor), datum) {
            (Some(WellKnown::Collection | WellKnown::Value), _) => standard(descriptor, datum),
            (Some(WellKnown::Any), _) if datum.get(TYPE_MEMBER).is_some() => self.any(descriptor, datum),
            (_, Datum::Object(members)) => self.members(descriptor, &mut members.iter()),
            (Some(WellKnown::Timestamp | WellKnown::Duration | WellKnown::FieldMask), _) => {
                standard(descriptor, datum)
            }
            (Some(WellKnown::Wrapper), _) => {
                self.members(descriptor, &mut [("value".into(), datum.clone())].iter())
            }
            (Some(WellKnown::Decimal), _) => self.message(descriptor, &well_known::decimal_fields(datum)?),
            _ => Err(Mismatch::expected("an object", datum)),
        };
        self.budget.leave();
        message
    }

    fn members(
        &mut self,
        descriptor: &MessageDescriptor,
        members: &mut dyn Iterator<Item = &Member>,
    ) -> Result<Vec<u8>, Mismatch> {
        self.budget.spend(descriptor.fields().len())?;
        let (mut fields, mut unknown) = (Fields::new(), Vec::new());
        for (name, datum) in members {
            let field =
                descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
            let named = |error: Mismatch| error.in_field(name);
            let (number, bytes) = match (field, descriptor.get_extension_by_json_name(name)) {
                (Some(field), _) if fields.contains_key(&field.number()) => {
                    return Err(named(Mismatch::new("it has two values")));
                }
                (Some(field), _) => (field.number(), self.field(&fields, &field, datum)),
                (None, Some(_)) if *datum == Datum::Null => continue,
                (None, Some(extension)) => (extension.number(), self.extension(&extension, datum)),
                (None, None) if &**name == UNKNOWN_MEMBER => {
                    unknown.extend(unknown_bytes(descriptor, datum).map_err(named)?);
                    continue;
                }
                (None, None) => return Err(unknown_field(descriptor, name)),
            };
            fields.insert(number, bytes.map_err(named)?);
        }
        match descriptor.fields().find(|field| field.is_required() && !is_set(&fields, field)) {
            Some(field) => Err(Mismatch::new("it is required, but missing").in_field(field.name())),
            None => Ok(Vec::from_iter(fields.into_values().chain([unknown])).concat()),
        }
    }

    fn field(
        &mut self,
        earlier: &Fields,
        field: &FieldDescriptor,
        datum: &Datum,
    ) -> Result<Vec<u8>, Mismatch> {
        let slot = Slot::of(field);
        let holds_null =
            !field.is_list() && slot.kind.as_message().and_then(WellKnown::of) == Some(WellKnown::Value);
        if *datum == Datum::Null && !holds_null {
            return Ok(Vec::new());
        }
        if let Some(oneof) = field.containing_oneof() {
            self.budget.spend(oneof.fields().len())?;
            if let Some(other) = oneof.fields().find(|other| is_set(earlier, other)) {
                let reason = format!("the oneof {} already has the field {}", oneof.name(), other.name());
                return Err(Mismatch::new(reason));
            }
        }
        match slot.kind.as_message() {
            Some(entry) if field.is_map() => self.map(&slot, entry, datum),
            _ if field.is_list() => self.list(&slot, field.is_packed(), datum),
            _ => self.single(field, datum),
        }
    }

    fn extension(&mut self, own: &ExtensionDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        let slot = Slot { number: own.number(), kind: own.kind(), is_group: own.is_group() };
        if own.is_list() { self.list(&slot, own.is_packed(), datum) } else { self.tagged(&slot, datum) }
    }

    /// A field without presence omits its default.
    fn single(&mut self, field: &FieldDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        let mut bytes = self.tagged(&Slot::of(field), datum)?;
        if !field.supports_presence() && bytes.iter().skip(key_len(field.number())).all(|byte| *byte == 0) {
            bytes.clear();
        }
        Ok(bytes)
    }

    fn list(&mut self, slot: &Slot, is_packed: bool, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        self.budget.enter()?;
        let mut bytes = Vec::new();
        let items = datum.as_list().ok_or_else(|| Mismatch::expected("a list", datum))?;
        for (index, item) in items.iter().enumerate() {
            let item = if is_packed { self.value(&slot.kind, item) } else { self.tagged(slot, item) };
            bytes.extend(item.map_err(|error| error.in_item(index))?);
        }
        self.budget.leave();
        Ok(if is_packed && !bytes.is_empty() { slot.tag(WireType::LengthDelimited, &bytes) } else { bytes })
    }

    /// Of equal keys the last counts, as for a reader of the wire format.
    fn map(&mut self, slot: &Slot, entry: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        self.budget.enter()?;
        let (key_field, value_field) = (entry.map_entry_key_field(), entry.map_entry_value_field());
        let (mut keys, mut values) = (Vec::new(), BTreeMap::new());
        for (name, value) in datum.as_object().ok_or_else(|| Mismatch::expected("an object", datum))? {
            let key = match (key_field.kind(), name.parse()) {
                (Kind::Bool, Ok(key)) => Datum::Bool(key),
                _ => Datum::Text(name.to_string()),
            };
            let mut part = |field, datum| self.single(field, datum).map_err(|error| error.in_field(name));
            let key = part(&key_field, &key)?;
            if values.insert(key.clone(), part(&value_field, value)?).is_none() {
                keys.push(key);
            }
        }
        self.budget.leave();
        let pairs = keys.iter().filter_map(|key| values.remove_entry(key));
        let entries = pairs.map(|(key, value)| [key, value].concat());
        Ok(entries.flat_map(|entry| slot.tag(WireType::LengthDelimited, &entry)).collect())
    }

    fn tagged(&mut self, slot: &Slot, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        let wire_type = if slot.is_group { WireType::StartGroup } else { slot.kind.wire_type() };
        Ok(slot.tag(wire_type, &self.value(&slot.kind, datum)?))
    }

    fn value(&mut self, kind: &Kind, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        if let Kind::Message(descriptor) = kind {
            return self.message(descriptor, datum);
        }
        self.budget.spend(datum.text_bytes())?;
        scalar(kind, datum)
    }

    fn any(&mut self, descriptor: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        let url = datum.get(TYPE_MEMBER).and_then(Datum::as_str).unwrap_or_default();
        let content =
            url.rsplit('/').next().and_then(|name| descriptor.parent_pool().get_message_by_name(name));
        let members = datum.as_object().unwrap_or_default();
        let value = datum.get("value").filter(|_| members.len() == 2);
        let bytes = match (content, value) {
            (Some(content), _) if WellKnown::of(&content).is_none() => {
                self.budget.enter()?;
                let content =
                    self.members(&content, &mut members.iter().filter(|(name, _)| &**name != TYPE_MEMBER))?;
                self.budget.leave();
                Some(content)
            }
            (Some(content), Some(value)) => {
                Some(self.message(&content, value).map_err(|error| error.in_field("value"))?)
            }
            (Some(_), None) => {
                return Err(Mismatch::new("an Any of this type has the members @type and value"));
            }
            (None, value) => value.and_then(Datum::to_bytes),
        };
        let unknown = || {
            Mismatch::new("the schema lacks the type of the Any, so its content must be \"value\" in base64")
        };
        let fields = [
            ("type_url".into(), Datum::Text(url.to_owned())),
            ("value".into(), Datum::base64(&bytes.ok_or_else(unknown)?)),
        ];
        self.members(descriptor, &mut fields.iter())
    }
}

/// A field or an extension.
struct Slot {
    number: u32,
    kind: Kind,
    is_group: bool,
}

impl Slot {
    fn of(field: &FieldDescriptor) -> Self {
        Self { number: field.number(), kind: field.kind(), is_group: field.is_group() }
    }

    fn tag(&self, wire_type: WireType, value: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_key(self.number, wire_type, &mut bytes);
        if wire_type == WireType::LengthDelimited {
            encode_varint(value.len() as u64, &mut bytes);
        }
        bytes.extend(value);
        if wire_type == WireType::StartGroup {
            encode_key(self.number, WireType::EndGroup, &mut bytes);
        }
        bytes
    }
}

fn is_set(fields: &Fields, field: &FieldDescriptor) -> bool {
    fields.get(&field.number()).is_some_and(|bytes| !bytes.is_empty())
}

fn unknown_bytes(descriptor: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
    let invalid = || Mismatch::expected("fields that the schema lacks, in base64", datum);
    let bytes = datum.to_bytes().ok_or_else(invalid)?;
    let mut input = bytes.as_slice();
    while !input.is_empty() {
        let (number, wire_type) = decode_key(&mut input).map_err(|_| invalid())?;
        if descriptor.get_field(number).is_some() || descriptor.get_extension(number).is_some() {
            return Err(invalid());
        }
        skip_field(wire_type, number, &mut input, DecodeContext::default()).map_err(|_| invalid())?;
    }
    Ok(bytes)
}

fn unknown_field(descriptor: &MessageDescriptor, name: &str) -> Mismatch {
    let known = descriptor.descriptor_proto().field.iter().map(|field| field.name());
    Mismatch::unknown_field(name, descriptor.full_name(), known)
}

/// Reads a well-known type with the crate's implementation of the standard JSON.
fn standard(descriptor: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
    if !datum.has_depth_at_most(STRUCT_DEPTH_MAX) {
        return Err(Mismatch::new(format!("a Struct is nested more than {STRUCT_DEPTH_MAX} levels deep")));
    }
    let message =
        serde_json::to_value(datum).and_then(|json| DynamicMessage::deserialize(descriptor.clone(), json));
    let expected = match descriptor.name() {
        "Timestamp" => "a timestamp such as \"2024-10-04T12:30:00Z\"",
        "Duration" => "a duration such as \"1.5s\"",
        _ => descriptor.full_name(),
    };
    message.map(|message| message.encode_to_vec()).map_err(|_| Mismatch::expected(expected, datum))
}

fn scalar(kind: &Kind, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
    let integer = |number: i64| match kind {
        Kind::Fixed32 | Kind::Sfixed32 => (number as u32).to_le_bytes().to_vec(),
        Kind::Fixed64 | Kind::Sfixed64 => number.to_le_bytes().to_vec(),
        Kind::Sint32 | Kind::Sint64 => varint((number << 1) ^ (number >> 63)),
        _ => varint(number),
    };
    let (value, expected) = match kind {
        Kind::Bool if let Datum::Bool(value) = datum => return Ok(vec![u8::from(*value)]),
        Kind::Bool => (None, "true or false"),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
            (datum.to_integer::<i32>().map(i64::from).map(integer), "an int32")
        }
        Kind::Uint32 | Kind::Fixed32 => (datum.to_integer::<u32>().map(i64::from).map(integer), "a uint32"),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (datum.to_integer().map(integer), "an int64"),
        Kind::Uint64 | Kind::Fixed64 => (datum.to_integer().map(u64::cast_signed).map(integer), "a uint64"),
        Kind::Float => (datum.to_float().map(f32::to_le_bytes).map(Vec::from), "a float"),
        Kind::Double => (datum.to_float().map(f64::to_le_bytes).map(Vec::from), "a double"),
        Kind::String => (datum.as_str().map(Vec::from), "a string"),
        Kind::Bytes => (datum.to_bytes(), "bytes in base64"),
        Kind::Message(_) => (None, "an object"),
        Kind::Enum(values) => {
            let named =
                datum.as_str().and_then(|name| values.get_value_by_name(name)).map(|value| value.number());
            return named.or_else(|| datum.to_integer()).map(i64::from).map(integer).ok_or_else(|| {
                let names = values.enum_descriptor_proto().value.iter().map(|value| value.name());
                Mismatch::expected_one_of(names, datum)
            });
        }
    };
    value.ok_or_else(|| Mismatch::expected(expected, datum))
}

fn varint(number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number.cast_unsigned(), &mut bytes);
    bytes
}
