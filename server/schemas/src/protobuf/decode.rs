//! Converts Protobuf's wire format to JSON.

use std::{borrow::Cow, mem, sync::Arc};

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, key_len, skip_field};
use prost_reflect::Kind;

use super::{
    table::{Field, MessageType, Shape, Table},
    well_known::{TYPE_MEMBER, UNKNOWN_MEMBER, WellKnown},
};
use crate::datum::{Budget, Datum, Mismatch};

type Members = Vec<(Arc<str>, Datum)>;

pub(super) fn decode(
    table: &Table,
    message: &MessageType,
    payload: &[u8],
    is_exact: bool,
) -> Result<Datum, Mismatch> {
    Decoder { table, budget: Budget::for_payload(payload.len()), is_exact }.message(message, payload)
}

/// The occurrences of a field so far.
#[derive(Default)]
enum Slot<'p> {
    #[default]
    Absent,
    Scalar(Datum),
    /// Several occurrences of a message merge, which is the same as decoding their concatenation.
    Message(Cow<'p, [u8]>),
    List(Vec<Datum>),
    Map(Members),
}

/// One value as the wire has it.
#[derive(Clone, Copy)]
pub(super) enum Raw<'p> {
    Number(u64),
    Bytes(&'p [u8]),
}

struct Decoder<'a> {
    table: &'a Table,
    budget: Budget,
    /// For an edit. A decimal keeps its fields, because its number lacks the precision.
    is_exact: bool,
}

impl Decoder<'_> {
    fn message(&mut self, message: &MessageType, bytes: &[u8]) -> Result<Datum, Mismatch> {
        self.budget.enter()?;
        let (slots, unknown) = self.read_fields(message, bytes)?;
        let is_shown = |(field, slot): &(&Field, &Slot<'_>)| {
            field.shape != Shape::Optional || !matches!(slot, Slot::Absent)
        };
        let mut members = Vec::with_capacity(message.fields.iter().zip(&slots).filter(is_shown).count());
        for (field, slot) in message.fields.iter().zip(slots) {
            if let Some(value) = self.finish(field, slot).map_err(|error| error.in_field(&field.name))? {
                self.budget.spend(field.name.len())?;
                members.push((Arc::clone(&field.name), value));
            }
        }
        if !unknown.is_empty() {
            self.budget.spend(unknown.len())?;
            members.push((UNKNOWN_MEMBER.into(), Datum::base64(&unknown)));
        }
        let is_not_finite = |member: &_| matches!(member, (_, Datum::Float(number)) if !number.is_finite());
        let datum = match message.well_known {
            None => Ok(Datum::Object(members)),
            Some(WellKnown::Decimal) if self.is_exact => Ok(Datum::Object(members)),
            Some(WellKnown::Value) if self.is_exact && members.iter().all(is_not_finite) => {
                Err(Mismatch::new(
                    "JSON has no Value that is empty or not finite, so an edit would change it: write a new record",
                ))
            }
            Some(WellKnown::Any) => self.any(members),
            Some(other) => other.simplify(members),
        };
        self.budget.leave();
        datum
    }

    /// Returns a slot for each field, and the bytes of the fields that the message does not declare.
    fn read_fields<'p>(
        &mut self,
        message: &MessageType,
        mut input: &'p [u8],
    ) -> Result<(Vec<Slot<'p>>, Vec<u8>), Mismatch> {
        self.budget.spend(message.fields.len() * size_of::<usize>())?;
        let mut slots: Vec<Slot<'p>> = message.fields.iter().map(|_| Slot::Absent).collect();
        let mut oneofs = vec![None; message.oneof_count];
        let mut unknown = Vec::new();
        while !input.is_empty() {
            let start = input;
            let (number, wire_type) =
                decode_key(&mut input).map_err(|_| Mismatch::new("a field has an invalid tag"))?;
            let raw = read(&mut input, number, wire_type);
            let Some((position, field)) = message.field(number) else {
                raw.map_err(|error| error.in_field(&number.to_string()))?;
                unknown.extend_from_slice(start.get(..start.len() - input.len()).unwrap_or_default());
                continue;
            };
            let earlier = field.oneof.and_then(|oneof| oneofs.get_mut(oneof)?.replace(position));
            if let Some(slot) =
                earlier.filter(|earlier| *earlier != position).and_then(|earlier| slots.get_mut(earlier))
            {
                *slot = Slot::Absent;
            }
            if let Some(slot) = slots.get_mut(position) {
                raw.and_then(|raw| self.merge(field, slot, wire_type, raw))
                    .map_err(|error| error.in_field(&field.name))?;
            }
        }
        Ok((slots, unknown))
    }

    fn merge<'p>(
        &mut self,
        field: &Field,
        slot: &mut Slot<'p>,
        wire_type: WireType,
        raw: Raw<'p>,
    ) -> Result<(), Mismatch> {
        let is_packed =
            field.shape == Shape::List && wire_type == WireType::LengthDelimited && field.message.is_none();
        if wire_type != field.wire_type && !is_packed {
            return Err(wrong_wire_type(field, wire_type));
        }
        if wire_type == WireType::StartGroup {
            // Finding the end of a group reads it once more for each group around it.
            self.budget.spend(raw.bytes().len())?;
        }
        *slot = match (field.shape, mem::take(slot)) {
            (Shape::List, earlier) => {
                let mut items = if let Slot::List(items) = earlier { items } else { Vec::new() };
                self.items(field, &mut items, wire_type, raw).map_err(|error| error.in_item(items.len()))?;
                Slot::List(items)
            }
            (Shape::Map, earlier) => {
                let mut entries = if let Slot::Map(entries) = earlier { entries } else { Vec::new() };
                entries.push(self.entry(field, raw.bytes())?);
                Slot::Map(entries)
            }
            (_, Slot::Message(mut bytes)) => {
                let copied = if let Cow::Borrowed(first) = bytes { first.len() } else { 0 };
                self.budget.spend(copied + raw.bytes().len())?;
                bytes.to_mut().extend_from_slice(raw.bytes());
                Slot::Message(bytes)
            }
            _ if field.message.is_some() => Slot::Message(raw.bytes().into()),
            _ => Slot::Scalar(self.value(field, raw)?),
        };
        Ok(())
    }

    fn items(
        &mut self,
        field: &Field,
        items: &mut Vec<Datum>,
        wire_type: WireType,
        raw: Raw<'_>,
    ) -> Result<(), Mismatch> {
        self.budget.enter()?;
        if wire_type == field.wire_type {
            items.push(self.value(field, raw)?);
        } else {
            let mut packed = raw.bytes();
            while !packed.is_empty() {
                items.push(self.value(field, read(&mut packed, field.number, field.wire_type)?)?);
            }
        }
        self.budget.leave();
        Ok(())
    }

    fn entry(&mut self, map: &Field, mut input: &[u8]) -> Result<(Arc<str>, Datum), Mismatch> {
        let entry = self.table.message_of(map).and_then(|entry| entry.field(1).zip(entry.field(2)));
        let ((_, key_field), (_, value_field)) = entry.ok_or_else(|| Mismatch::new("invalid map entry"))?;
        let (mut key, mut value) = (Raw::ZERO, Raw::ZERO);
        while !input.is_empty() {
            let (number, wire_type) =
                decode_key(&mut input).map_err(|_| Mismatch::new("a field has an invalid tag"))?;
            let raw = read(&mut input, number, wire_type)?;
            let (field, target) = match number {
                1 => (key_field, &mut key),
                2 => (value_field, &mut value),
                _ => continue,
            };
            if wire_type != field.wire_type {
                return Err(wrong_wire_type(field, wire_type));
            }
            *target = raw;
        }
        self.budget.enter()?;
        let key: Arc<str> = self.value(key_field, key)?.to_text().into();
        let value = self.value(value_field, value).map_err(|error| error.in_field(&key))?;
        self.budget.leave();
        Ok((key, value))
    }

    /// Returns `None` for an absent field that has presence.
    fn finish(&mut self, field: &Field, slot: Slot<'_>) -> Result<Option<Datum>, Mismatch> {
        Ok(Some(match (slot, field.shape) {
            (Slot::Scalar(value), _) => value,
            (Slot::Message(bytes), _) => self.value(field, Raw::Bytes(&bytes))?,
            (Slot::List(items), _) => Datum::List(items),
            (Slot::Map(entries), _) => Datum::Object(entries),
            (Slot::Absent, Shape::Optional) => return Ok(None),
            (Slot::Absent, Shape::Required) => return Err(Mismatch::new("it is required, but missing")),
            (Slot::Absent, Shape::Implicit) => self.value(field, Raw::ZERO)?,
            (Slot::Absent, Shape::List) => Datum::List(Vec::new()),
            (Slot::Absent, Shape::Map) => Datum::Object(Vec::new()),
        }))
    }

    fn value(&mut self, field: &Field, raw: Raw<'_>) -> Result<Datum, Mismatch> {
        if let Some(message) = self.table.message_of(field) {
            return self.message(message, raw.bytes());
        }
        let datum = scalar(&field.kind, raw)?;
        self.budget.spend(datum.text_bytes()).map(|()| datum)
    }

    /// The content of a type that the schema lacks stays base64.
    fn any(&mut self, mut members: Members) -> Result<Datum, Mismatch> {
        let [(type_member, Datum::Text(url)), (_, content)] = members.as_mut_slice() else {
            return Ok(Datum::Object(members));
        };
        *type_member = TYPE_MEMBER.into();
        let message = url.rsplit('/').next().and_then(|name| self.table.by_name(name));
        if let Some((message, bytes)) = message.zip(content.to_bytes()) {
            match self.message(message, &bytes)? {
                Datum::Object(fields) if message.well_known.is_none() => _ = members.splice(1.., fields),
                simple => *content = simple,
            }
        }
        Ok(Datum::Object(members))
    }
}

impl<'p> Raw<'p> {
    /// The default of every type.
    pub(super) const ZERO: Self = Self::Number(0);

    fn bytes(self) -> &'p [u8] {
        if let Self::Bytes(bytes) = self { bytes } else { &[] }
    }
}

fn read<'p>(input: &mut &'p [u8], number: u32, wire_type: WireType) -> Result<Raw<'p>, Mismatch> {
    let raw = match wire_type {
        WireType::Varint => decode_varint(input).ok().map(Raw::Number),
        WireType::SixtyFourBit => input.split_off(..8).map(little_endian),
        WireType::ThirtyTwoBit => input.split_off(..4).map(little_endian),
        WireType::LengthDelimited => {
            let length = decode_varint(input).ok().and_then(|length| usize::try_from(length).ok());
            length.and_then(|length| input.split_off(..length)).map(Raw::Bytes)
        }
        WireType::StartGroup | WireType::EndGroup => {
            let start = *input;
            let skipped = skip_field(wire_type, number, input, DecodeContext::default()).ok();
            skipped
                .and_then(|()| start.get(..(start.len() - input.len()).checked_sub(key_len(number))?))
                .map(Raw::Bytes)
        }
    };
    raw.ok_or_else(|| Mismatch::new("the value is malformed, or the data ends too early"))
}

fn little_endian<'p>(bytes: &[u8]) -> Raw<'p> {
    Raw::Number(bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

/// A number that is too wide for its type is truncated, as the specification demands.
pub(super) fn scalar(kind: &Kind, raw: Raw<'_>) -> Result<Datum, Mismatch> {
    let number = if let Raw::Number(number) = raw { number } else { 0 };
    let zigzag = |number: u64| (number >> 1).cast_signed() ^ -(number & 1).cast_signed();
    Ok(match kind {
        Kind::Bool => Datum::Bool(number != 0),
        Kind::Int32 | Kind::Sfixed32 => Datum::Int((number as i32).into()),
        Kind::Uint32 | Kind::Fixed32 => Datum::Int((number as u32).into()),
        Kind::Sint32 => Datum::Int(zigzag((number as u32).into())),
        Kind::Int64 | Kind::Sfixed64 => Datum::Int(number.cast_signed()),
        Kind::Uint64 | Kind::Fixed64 => Datum::unsigned(number),
        Kind::Sint64 => Datum::Int(zigzag(number)),
        Kind::Float => Datum::single(f32::from_bits(number as u32)),
        Kind::Double => Datum::Float(f64::from_bits(number)),
        Kind::String => match str::from_utf8(raw.bytes()) {
            Ok(text) => Datum::Text(text.to_owned()),
            Err(_) => return Err(Mismatch::new("the string is not UTF-8")),
        },
        Kind::Bytes | Kind::Message(_) => Datum::base64(raw.bytes()),
        Kind::Enum(values) => match values.get_value(number as i32) {
            Some(value) => Datum::Text(value.name().to_owned()),
            None => Datum::Int((number as i32).into()),
        },
    })
}

/// Protobuf's libraries keep such a field as an unknown one. Here it shows that the schema is the wrong one.
#[cold]
fn wrong_wire_type(field: &Field, found: WireType) -> Mismatch {
    let name = |wire_type| match wire_type {
        WireType::Varint => "VARINT",
        WireType::SixtyFourBit => "I64",
        WireType::LengthDelimited => "LEN",
        WireType::StartGroup => "SGROUP",
        WireType::EndGroup => "EGROUP",
        WireType::ThirtyTwoBit => "I32",
    };
    Mismatch::new(format!("expected the wire type {}, found {}", name(field.wire_type), name(found)))
}
