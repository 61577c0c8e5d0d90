//! Protobuf. `protox` parses the files, and `prost-reflect` resolves them.
//!
//! Payloads are read over a table of its descriptors. `DynamicMessage::decode` has no limit on memory, loses the order
//! of maps, and does not report the field of an error.

mod built_in;
mod compile;
mod decode;
mod encode;
mod indexes;
#[cfg(test)]
mod protobuf_test;
mod table;
mod template;
mod well_known;

pub(crate) use self::{built_in::is_built_in, compile::imports};
use self::{
    indexes::Declared,
    table::{MessageType, Table},
};
use crate::{
    datum::{Datum, Mismatch},
    outline::Outline,
};

pub(crate) struct ProtobufSchema {
    table: Table,
    /// The messages of the main file.
    declared: Vec<Declared>,
}

impl ProtobufSchema {
    /// A text is a `.proto` file, or a `FileDescriptorProto` in base64.
    pub(crate) fn parse(name: &str, text: &str, references: &[(String, String)]) -> Result<Self, String> {
        let (pool, declared) = compile::compile(name, text, references)?;
        Ok(Self { table: Table::new(&pool)?, declared })
    }

    pub(crate) fn name(&self, position: usize) -> Option<&str> {
        self.declared.get(position).map(|message| message.name.as_str())
    }

    pub(crate) fn indexes(&self, position: usize) -> &[i32] {
        self.declared.get(position).map_or(&[], |message| &message.indexes)
    }

    pub(crate) fn position(&self, indexes: &[i32]) -> Result<usize, String> {
        if self.declared.is_empty() {
            return Err("the schema has no message".to_owned());
        }
        let messages = || self.declared.iter();
        let by_descriptor = || messages().position(|message| message.descriptor_indexes == indexes);
        let position = messages().position(|message| indexes.is_empty() || message.indexes == indexes);
        position.or_else(by_descriptor).ok_or_else(|| {
            format!("the schema has no message with the indexes {:?}", indexes.get(..10).unwrap_or(indexes))
        })
    }

    pub(crate) fn decode(&self, position: usize, payload: &[u8], is_exact: bool) -> Result<Datum, Mismatch> {
        decode::decode(&self.table, self.message(position)?, payload, is_exact)
    }

    pub(crate) fn encode(&self, position: usize, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        encode::encode(&self.message(position)?.descriptor, datum)
    }

    pub(crate) fn template(&self, position: usize) -> Option<Datum> {
        template::of(&self.table, self.message(position).ok()?, &mut Outline::default())
    }

    fn message(&self, position: usize) -> Result<&MessageType, Mismatch> {
        let message = self.name(position).and_then(|name| self.table.by_name(name));
        message.ok_or_else(|| Mismatch::new("the schema has no such message"))
    }
}
