//! A message for the user to fill in.

use std::collections::BTreeSet;

use super::{
    decode::{Raw, decode, scalar},
    table::{MessageType, Shape, Table},
};
use crate::{Datum, schema::TEMPLATE_DEPTH_MAX};

/// Has the first field of each `oneof`. `outer` has the names of the enclosing messages, which are left out where they recur.
pub(super) fn of<'a>(table: &'a Table, message: &'a MessageType, outer: &mut Vec<&'a str>) -> Option<Datum> {
    let name = message.descriptor.full_name();
    if message.well_known.is_some() {
        return decode(table, message, &[]).ok();
    } else if outer.len() == TEMPLATE_DEPTH_MAX || outer.contains(&name) {
        return None;
    }
    outer.push(name);
    let (mut members, mut oneofs) = (Vec::new(), BTreeSet::new());
    for field in message.fields.iter().filter(|field| field.oneof.is_none_or(|oneof| oneofs.insert(oneof))) {
        let value = match table.message_of(field) {
            _ if field.shape == Shape::Map => Some(Datum::Object(Vec::new())),
            Some(inner) => of(table, inner, outer),
            None => scalar(&field.kind, Raw::ZERO).ok(),
        };
        let value =
            if field.shape == Shape::List { Some(Datum::List(value.into_iter().collect())) } else { value };
        members.extend(value.map(|value| (field.name.clone(), value)));
    }
    outer.pop();
    Some(Datum::Object(members))
}
