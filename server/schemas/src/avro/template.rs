//! A value of a schema for the user to fill in.

use super::{
    logical::Meaning,
    types::{Node, Type, Types},
};
use crate::{Datum, schema::TEMPLATE_DEPTH_MAX};

/// `outer` has the names of the enclosing records. A list is empty, and an optional value null, where one of them would recur.
pub(super) fn of<'a>(types: &'a Types, node: &'a Node, outer: &mut Vec<&'a str>) -> Datum {
    let zeros = |meaning: &Meaning, size: usize| meaning.decode(&vec![0; size]).unwrap_or(Datum::Int(0));
    let mut present = |id| Some(of(types, types.get(id), outer)).filter(|value| *value != Datum::Null);
    match &node.kind {
        Type::Null => Datum::Null,
        Type::Boolean => Datum::Bool(false),
        Type::Int(time) | Type::Long(time) => {
            time.and_then(|time| time.format(0)).map_or(Datum::Int(0), Datum::Text)
        }
        Type::Float | Type::Double => Datum::Float(0.0),
        Type::String => Datum::Text(String::new()),
        Type::Uuid => zeros(&Meaning::Uuid, size_of::<u128>()),
        Type::Bytes(meaning) => zeros(meaning, 0),
        Type::Fixed(size, meaning) => zeros(meaning, *size),
        Type::Enum(symbols) => symbols.symbols.first().cloned().map_or(Datum::Null, Datum::Text),
        Type::Array(items) => Datum::List(present(*items).into_iter().collect()),
        Type::Map(_) => Datum::Object(Vec::new()),
        Type::Union(branches) => branches.iter().copied().find_map(present).unwrap_or(Datum::Null),
        Type::Record(_) if outer.len() == TEMPLATE_DEPTH_MAX || outer.contains(&node.name.as_str()) => {
            Datum::Null
        }
        Type::Record(record) => {
            outer.push(&node.name);
            let fields =
                record.fields.iter().map(|field| (field.name.clone(), of(types, types.get(field.id), outer)));
            let fields = fields.collect();
            outer.pop();
            Datum::Object(fields)
        }
    }
}
