//! The descriptors of a pool in the form that decoding needs for each record.

use std::{collections::HashMap, sync::Arc};

use prost::encoding::WireType;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

use super::well_known::WellKnown;

pub(super) struct Table {
    messages: Vec<MessageType>,
    positions: HashMap<String, usize>,
}

pub(super) struct MessageType {
    pub(super) descriptor: MessageDescriptor,
    /// In the order of the file, and then the extensions.
    pub(super) fields: Vec<Field>,
    /// The numbers of the fields in ascending order, with their positions.
    numbers: Vec<(u32, usize)>,
    pub(super) oneof_count: usize,
    pub(super) well_known: Option<WellKnown>,
}

pub(super) struct Field {
    pub(super) name: Arc<str>,
    pub(super) number: u32,
    pub(super) kind: Kind,
    /// The wire type of one value.
    pub(super) wire_type: WireType,
    /// The position of the field's type in the table, if it is a message.
    pub(super) message: Option<usize>,
    pub(super) shape: Shape,
    pub(super) oneof: Option<usize>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    /// An absent value is the default.
    Implicit,
    Optional,
    Required,
    List,
    Map,
}

impl Table {
    pub(super) fn new(pool: &DescriptorPool) -> Result<Self, String> {
        let positions = pool.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect();
        let messages = pool.all_messages().map(|message| MessageType::new(message, &positions));
        Ok(Self { messages: messages.collect::<Result<_, _>>()?, positions })
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&MessageType> {
        self.messages.get(*self.positions.get(name)?)
    }

    pub(super) fn message_of(&self, field: &Field) -> Option<&MessageType> {
        self.messages.get(field.message?)
    }
}

impl MessageType {
    fn new(descriptor: MessageDescriptor, positions: &HashMap<String, usize>) -> Result<Self, String> {
        let field = |name: &str, number, kind: Kind, is_group, shape| Field {
            name: name.into(),
            number,
            wire_type: if is_group { WireType::StartGroup } else { kind.wire_type() },
            message: kind.as_message().and_then(|message| positions.get(message.full_name()).copied()),
            kind,
            shape,
            oneof: None,
        };
        let mut own: Vec<_> = descriptor.fields().collect();
        own.sort_by_key(|own| own.path().last().copied());
        let own = own.iter().map(|own| {
            let shape = match own {
                _ if own.is_map() => Shape::Map,
                _ if own.is_list() => Shape::List,
                _ if own.is_required() => Shape::Required,
                _ if own.supports_presence() => Shape::Optional,
                _ => Shape::Implicit,
            };
            let proto = own.field_descriptor_proto();
            let oneof = proto.oneof_index.filter(|_| !proto.proto3_optional());
            let oneof = oneof.and_then(|index| index.try_into().ok());
            Field { oneof, ..field(own.name(), own.number(), own.kind(), own.is_group(), shape) }
        });
        let extensions = descriptor.extensions().map(|added| {
            let shape = if added.is_list() { Shape::List } else { Shape::Optional };
            field(added.json_name(), added.number(), added.kind(), added.is_group(), shape)
        });
        let fields: Vec<_> = own.chain(extensions).collect();
        let mut numbers: Vec<_> = fields.iter().map(|field| field.number).zip(0..).collect();
        numbers.sort_unstable();
        if descriptor.is_map_entry() && !matches!(numbers.as_slice(), [(1, _), (2, _)]) {
            return Err(format!("the map entry {} needs the fields 1 and 2", descriptor.full_name()));
        }
        let oneof_count = fields.iter().filter_map(|field| field.oneof).max().map_or(0, |last| last + 1);
        Ok(Self { well_known: WellKnown::of(&descriptor), descriptor, fields, numbers, oneof_count })
    }

    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<(usize, &Field)> {
        let found = self.numbers.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        let (_, position) = *self.numbers.get(found)?;
        Some((position, self.fields.get(position)?))
    }
}
