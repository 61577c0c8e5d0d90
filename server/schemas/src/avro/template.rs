//! A value of a schema for the user to fill in.

use super::{
    decode::decode,
    encode::{Notation, encode},
    logical::Meaning,
    types::{Field, Node, Type, Types},
};
use crate::{Datum, outline::Outline};

/// A field has its default, and an optional one without a default is null.
pub(super) fn of(types: &Types, node: &Node, outline: &mut Outline) -> Datum {
    let zeros = |meaning: &Meaning, size: usize| meaning.decode(&vec![0; size]).unwrap_or(Datum::Int(0));
    let mut present = |id| Some(of(types, types.get(id), outline)).filter(|value| *value != Datum::Null);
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
        Type::Union(branches) if branches.iter().any(|id| matches!(types.get(*id).kind, Type::Null)) => {
            Datum::Null
        }
        Type::Union(branches) => branches.iter().copied().find_map(present).unwrap_or(Datum::Null),
        Type::Record(record) => {
            let members = |outline: &mut Outline| {
                let mut value =
                    |field| default(types, field).unwrap_or_else(|| of(types, types.get(field.id), outline));
                Datum::Object(record.fields.iter().map(|field| (field.name.clone(), value(field))).collect())
            };
            outline.within(&node.name, members).unwrap_or(Datum::Null)
        }
    }
}

/// A schema has its defaults in another notation.
fn default(types: &Types, field: &Field) -> Option<Datum> {
    let node = types.get(field.id);
    let bytes =
        encode(types, node, field.default.as_ref()?, Some(Notation::Default), &Default::default()).ok()?;
    decode(types, node, &bytes, false).ok()
}
