//! A message for the user to fill in.

use std::collections::BTreeSet;

use super::{
    decode::{Raw, decode, scalar},
    table::{MessageType, Shape, Table},
};
use crate::{Datum, outline::Outline};

/// Has the first field of each `oneof`.
pub(super) fn of(table: &Table, message: &MessageType, outline: &mut Outline) -> Option<Datum> {
    match message.well_known {
        Some(_) => decode(table, message, &[], false).ok(),
        None => outline.within(message.descriptor.full_name(), |outline| members(table, message, outline)),
    }
}

fn members(table: &Table, message: &MessageType, outline: &mut Outline) -> Datum {
    let (mut members, mut oneofs) = (Vec::new(), BTreeSet::new());
    for field in message.fields.iter().filter(|field| field.oneof.is_none_or(|oneof| oneofs.insert(oneof))) {
        let value = match table.message_of(field) {
            _ if field.shape == Shape::Map => Some(Datum::Object(Vec::new())),
            Some(inner) => of(table, inner, outline),
            None if let Some(values) = field.kind.as_enum() => {
                Some(Datum::Text(values.default_value().name().to_owned()))
            }
            None => scalar(&field.kind, Raw::ZERO).ok(),
        };
        let value =
            if field.shape == Shape::List { Some(Datum::List(value.into_iter().collect())) } else { value };
        members.extend(value.map(|value| (field.name.clone(), value)));
    }
    Datum::Object(members)
}
