//! Converts JSON to a `DynamicMessage`, which writes the wire format.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use prost::{
    Message,
    encoding::{DecodeContext, decode_key},
};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value};

use super::well_known::{self, TYPE_MEMBER, UNKNOWN_MEMBER, WellKnown};
use crate::datum::{Budget, Datum, Mismatch};

/// Each level of a `Struct` is three levels of messages and maps, which must stay within the limit of decoding.
const STRUCT_DEPTH_MAX: usize = 30;

type Member = (Arc<str>, Datum);

pub(super) fn encode(descriptor: &MessageDescriptor, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
    Ok(Encoder { budget: Budget::for_encoding(datum) }.message(descriptor, datum)?.encode_to_vec())
}

struct Encoder {
    budget: Budget,
}

impl Encoder {
    fn message(&mut self, descriptor: &MessageDescriptor, datum: &Datum) -> Result<DynamicMessage, Mismatch> {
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
    ) -> Result<DynamicMessage, Mismatch> {
        self.budget.spend(descriptor.fields().len())?;
        let mut message = DynamicMessage::new(descriptor.clone());
        let mut given = HashSet::new();
        for (name, datum) in members {
            let field =
                descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
            let result = match field {
                Some(field) if !given.insert(field.number()) => Err(Mismatch::new("it has two values")),
                Some(field) => self.set_field(&mut message, &field, datum),
                None if &**name == UNKNOWN_MEMBER => self.set_unknown(&mut message, datum),
                None if descriptor.get_extension_by_json_name(name).is_some() => {
                    self.set_extension(&mut message, name, datum)
                }
                None => return Err(unknown_field(descriptor, name)),
            };
            result.map_err(|error| error.in_field(name))?;
        }
        match descriptor.fields().find(|field| field.is_required() && !message.has_field(field)) {
            Some(field) => Err(Mismatch::new("it is required, but missing").in_field(field.name())),
            None => Ok(message),
        }
    }

    fn set_field(
        &mut self,
        message: &mut DynamicMessage,
        field: &FieldDescriptor,
        datum: &Datum,
    ) -> Result<(), Mismatch> {
        let kind = field.kind();
        let holds_null =
            !field.is_list() && kind.as_message().and_then(WellKnown::of) == Some(WellKnown::Value);
        if *datum == Datum::Null && !holds_null {
            return Ok(());
        }
        if let Some(oneof) = field.containing_oneof() {
            self.budget.spend(oneof.fields().len())?;
            if let Some(other) = oneof.fields().find(|other| message.has_field(other)) {
                return Err(Mismatch::new(format!(
                    "the oneof {} already has the field {}",
                    oneof.name(),
                    other.name()
                )));
            }
        }
        let value = match kind.as_message() {
            Some(entry) if field.is_map() => self.map(entry, datum)?,
            _ if field.is_list() => self.list(&kind, datum)?,
            _ => self.value(&kind, datum)?,
        };
        message.set_field(field, value);
        Ok(())
    }

    fn set_extension(
        &mut self,
        message: &mut DynamicMessage,
        name: &str,
        datum: &Datum,
    ) -> Result<(), Mismatch> {
        if let Some(extension) =
            message.descriptor().get_extension_by_json_name(name).filter(|_| *datum != Datum::Null)
        {
            let kind = extension.kind();
            let value =
                if extension.is_list() { self.list(&kind, datum)? } else { self.value(&kind, datum)? };
            message.set_extension(&extension, value);
        }
        Ok(())
    }

    fn set_unknown(&mut self, message: &mut DynamicMessage, datum: &Datum) -> Result<(), Mismatch> {
        let invalid = || Mismatch::expected("fields that the schema lacks, in base64", datum);
        let (descriptor, bytes) = (message.descriptor(), datum.to_bytes().ok_or_else(invalid)?);
        // A group can hold a field in every two bytes.
        self.budget.spend(bytes.len() * size_of::<Datum>())?;
        let mut input = bytes.as_slice();
        while !input.is_empty() {
            let (number, wire_type) = decode_key(&mut input).map_err(|_| invalid())?;
            if descriptor.get_field(number).is_some() || descriptor.get_extension(number).is_some() {
                return Err(invalid());
            }
            message
                .merge_field(number, wire_type, &mut input, DecodeContext::default())
                .map_err(|_| invalid())?;
        }
        Ok(())
    }

    fn list(&mut self, kind: &Kind, datum: &Datum) -> Result<Value, Mismatch> {
        self.budget.enter()?;
        let mut values = Vec::new();
        for item in datum.as_list().ok_or_else(|| Mismatch::expected("a list", datum))? {
            values.push(self.value(kind, item).map_err(|error| error.in_item(values.len()))?);
        }
        self.budget.leave();
        Ok(Value::List(values))
    }

    fn map(&mut self, entry: &MessageDescriptor, datum: &Datum) -> Result<Value, Mismatch> {
        self.budget.enter()?;
        let (key_kind, value_kind) =
            (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
        let mut entries = HashMap::new();
        for (name, value) in datum.as_object().ok_or_else(|| Mismatch::expected("an object", datum))? {
            let key = match (&key_kind, name.parse()) {
                (Kind::Bool, Ok(key)) => Datum::Bool(key),
                _ => Datum::Text(name.to_string()),
            };
            let key = self.value(&key_kind, &key).map_err(|error| error.in_field(name))?.into_map_key();
            let key = key.ok_or_else(|| Mismatch::new("the map has keys of an invalid type"))?;
            entries.insert(key, self.value(&value_kind, value).map_err(|error| error.in_field(name))?);
        }
        self.budget.leave();
        Ok(Value::Map(entries))
    }

    fn value(&mut self, kind: &Kind, datum: &Datum) -> Result<Value, Mismatch> {
        if let Kind::Message(descriptor) = kind {
            return self.message(descriptor, datum).map(Value::Message);
        }
        self.budget.spend(datum.text_bytes())?;
        scalar(kind, datum)
    }

    fn any(&mut self, descriptor: &MessageDescriptor, datum: &Datum) -> Result<DynamicMessage, Mismatch> {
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
                Some(content.encode_to_vec())
            }
            (Some(content), Some(value)) => {
                Some(self.message(&content, value).map_err(|error| error.in_field("value"))?.encode_to_vec())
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

fn unknown_field(descriptor: &MessageDescriptor, name: &str) -> Mismatch {
    let known = descriptor.descriptor_proto().field.iter().map(|field| field.name());
    Mismatch::unknown_field(name, descriptor.full_name(), known)
}

/// Reads a well-known type with the crate's implementation of the standard JSON.
fn standard(descriptor: &MessageDescriptor, datum: &Datum) -> Result<DynamicMessage, Mismatch> {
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
    message.map_err(|_| Mismatch::expected(expected, datum))
}

fn scalar(kind: &Kind, datum: &Datum) -> Result<Value, Mismatch> {
    let (value, expected) = match kind {
        Kind::Bool => {
            (if let Datum::Bool(value) = datum { Some(Value::Bool(*value)) } else { None }, "true or false")
        }
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => (datum.to_integer().map(Value::I32), "an int32"),
        Kind::Uint32 | Kind::Fixed32 => (datum.to_integer().map(Value::U32), "a uint32"),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (datum.to_integer().map(Value::I64), "an int64"),
        Kind::Uint64 | Kind::Fixed64 => (datum.to_integer().map(Value::U64), "a uint64"),
        Kind::Float => (datum.to_float().map(Value::F32), "a float"),
        Kind::Double => (datum.to_float().map(Value::F64), "a double"),
        Kind::String => (datum.as_str().map(|text| Value::String(text.to_owned())), "a string"),
        Kind::Bytes => (datum.to_bytes().map(|bytes| Value::Bytes(bytes.into())), "bytes in base64"),
        Kind::Message(_) => (None, "an object"),
        Kind::Enum(values) => {
            let named =
                datum.as_str().and_then(|name| values.get_value_by_name(name)).map(|value| value.number());
            return named.or_else(|| datum.to_integer()).map(Value::EnumNumber).ok_or_else(|| {
                let names =
                    Mismatch::list(values.enum_descriptor_proto().value.iter().map(|value| value.name()));
                Mismatch::expected(&format!("one of [{names}]"), datum)
            });
        }
    };
    value.ok_or_else(|| Mismatch::expected(expected, datum))
}
