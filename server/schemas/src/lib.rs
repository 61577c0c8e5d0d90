//! Keys and values as JSON: Avro, Protobuf and JSON Schema, a client of schema registries, filters, and JSON Lines.
//!
//! [`Schemas`] has a registry and local files. For a [`Format`] it gives a [`RecordDecoder`], an [`Encoder`] or a
//! [`LineReader`]. Errors are clauses for the user, in lower case.
#![forbid(unsafe_code)]

mod avro;
mod datum;
mod decoder;
mod encoder;
mod escape;
mod field;
mod files;
mod filter;
mod format;
mod internal;
mod json_lines;
mod json_schema;
mod plain;
mod protobuf;
mod registry;
mod schema;
mod schemas;
#[cfg(test)]
mod tests;
mod text_search;
mod wire_format;

pub use self::{
    datum::Datum,
    decoder::{DecodedRecord, RecordDecoder, RecordInput},
    encoder::Encoder,
    field::Field,
    filter::Filter,
    format::{Format, Part, SchemaSource},
    json_lines::{LineReader, LineRecord},
    registry::RegistryConfig,
    schema::{Message, Schema, SchemaKind},
    schemas::Schemas,
    text_search::TextSearch,
    wire_format::SchemaId,
};
