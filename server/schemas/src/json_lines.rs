//! Records as JSON Lines, which give the same bytes when they are read back.
//!
//! A key or value whose JSON does not determine its bytes has them in base64 too, with a checksum of the JSON. The checksum
//! detects an edit of the JSON, after which the base64 is stale.

mod checksum;
mod field;
mod reader;
mod writer;

pub use self::reader::{LineReader, LineRecord};
pub(crate) use self::writer::write;
