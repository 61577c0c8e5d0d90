//! The message indexes of Confluent's wire format: the positions of a message and its parents in their file.
//!
//! A `map` field adds a nested message for its entries. Confluent's Java client counts the messages of the registered
//! text, and the other clients count those of a descriptor, which include the entries. These agree for a schema that a
//! serializer has registered, because the registry then writes the entries out as messages.

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

#[derive(Default)]
pub(super) struct Declared {
    pub(super) name: String,
    /// Counts the messages that the schema spells out.
    pub(super) indexes: Vec<i32>,
    /// Also counts the entries of `map` fields.
    pub(super) descriptor_indexes: Vec<i32>,
}

/// Lists the messages of a file, without map entries. `is_text` is false for a registered descriptor.
pub(super) fn declared(file: &FileDescriptorProto, is_text: bool) -> Vec<Declared> {
    let root = Declared { name: file.package().to_owned(), ..Declared::default() };
    let mut list = Vec::new();
    add_children(&mut list, &root, &file.message_type, is_text);
    list
}

fn add_children(list: &mut Vec<Declared>, parent: &Declared, messages: &[DescriptorProto], is_text: bool) {
    let mut implied = 0;
    for (index, message) in (0..).zip(messages) {
        // An entry that the text spells out has `map_entry` as its only option, which is not interpreted yet.
        let options = message.options.as_ref();
        if options.is_some_and(|options| options.map_entry()) {
            implied += i32::from(is_text);
        } else if options.is_none_or(|options| options.uninterpreted_option.is_empty()) {
            let child = || Declared {
                name: format!("{}.{}", parent.name, message.name()).trim_start_matches('.').to_owned(),
                indexes: [parent.indexes.as_slice(), &[index - implied]].concat(),
                descriptor_indexes: [parent.descriptor_indexes.as_slice(), &[index]].concat(),
            };
            list.push(child());
            add_children(list, &child(), &message.nested_type, is_text);
        }
    }
}
