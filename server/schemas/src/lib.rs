//! Keys and values as JSON: Avro, Protobuf and JSON Schema, a client of schema registries, filters, and JSON Lines.
//!
//! [`Schemas`] has a registry and local files. For a [`Format`] it gives a [`RecordDecoder`], an [`Encoder`] or a
//! [`LineReader`]. A server uses [`IsolatedDecoder`] and [`IsolatedEncoder`] instead. Errors are clauses for the user, in lower case.
//!
//! Libraries compile the schemas, but this crate reads Avro and Protobuf payloads itself: `avro` and `protobuf` have the
//! reasons. An unlimited allocation would end `quorate consume`, which, unlike the console, decodes in its own process.
//! Property tests compare these readers with those of the libraries.
//!
//! Only a configuration or a command line names a registry or a schema file. No schema loads a URL, and none is registered.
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
mod isolation;
mod json_lines;
mod json_schema;
mod matcher;
mod outline;
mod plain;
mod plan;
mod protobuf;
mod registry;
mod schema;
mod schemas;
mod source;
#[cfg(test)]
mod tests;
mod text_search;
mod view;
mod wire_format;

pub use self::{
    datum::Datum,
    decoder::{DecodedRecord, RecordDecoder, RecordInput},
    encoder::Encoder,
    field::Field,
    filter::Filter,
    format::{Format, Part, SchemaSource},
    isolation::{IsolatedDecoder, IsolatedEncoder, encode_record, serve_decoder},
    json_lines::{LineReader, LineRecord},
    matcher::{Conditions, FieldPresence, Matcher, Verdict},
    registry::RegistryConfig,
    schema::{Message, Schema, SchemaKind},
    schemas::Schemas,
    text_search::TextSearch,
    view::{FieldView, RecordView, View},
    wire_format::SchemaId,
};
