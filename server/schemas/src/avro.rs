//! Avro. `apache-avro` parses the schema, which then becomes a table of types.
//!
//! Values are read and written over that table. The crate's reader allocates any length that a payload claims, up to a
//! limit of the whole process, and its values lose the order of maps. The tests compare both directions with the crate.

#[cfg(test)]
mod avro_test;
mod binary;
mod decode;
mod encode;
mod logical;
mod normalize;
mod template;
mod types;

pub(crate) use self::encode::{Notation, Precedents};
use self::types::{Type, Types};
use crate::{
    datum::{Datum, Mismatch},
    outline::Outline,
};

pub(crate) struct AvroSchema {
    types: Types,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, references: &[(String, String)]) -> Result<Self, String> {
        let (schema, defaults) = normalize::parse(text, references)?;
        Ok(Self { types: Types::new(&schema, &defaults)? })
    }

    /// Returns true for the schema of a record, which no JSON Schema resembles.
    pub(crate) fn is_record(text: &str) -> bool {
        Datum::parse(text).is_ok_and(|schema| schema.get("type").and_then(Datum::as_str) == Some("record"))
    }

    pub(crate) fn name(&self) -> &str {
        &self.types.root().name
    }

    pub(crate) fn decode(&self, payload: &[u8], wraps_numbers: bool) -> Result<Datum, Mismatch> {
        // Confluent's serializers write top-level bytes without their length.
        match self.types.root().kind {
            Type::Bytes(meaning) => meaning.decode(payload),
            _ => decode::decode(&self.types, self.types.root(), payload, wraps_numbers),
        }
    }

    /// Returns a part of a decoded value without the wrapper that names its branch.
    pub(crate) fn unwrapped<'a>(&self, datum: &'a Datum) -> &'a Datum {
        match datum.as_object() {
            Some([(name, value)]) if self.types.is_wrapper(name) => value,
            _ => datum,
        }
    }

    pub(crate) fn template(&self) -> Datum {
        template::of(&self.types, self.types.root(), &mut Outline::default())
    }

    pub(crate) fn encode(
        &self,
        datum: &Datum,
        notation: Option<Notation>,
        precedents: &Precedents,
    ) -> Result<Vec<u8>, Mismatch> {
        let payload = encode::encode(&self.types, self.types.root(), datum, notation, precedents)?;
        match self.types.root().kind {
            Type::Bytes(_) => Ok(binary::Input(&payload).bytes()?.to_vec()),
            _ => Ok(payload),
        }
    }
}
