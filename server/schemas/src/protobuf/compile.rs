//! Parses a file and its imports into a pool of descriptors.

use std::collections::HashSet;

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use prost_reflect::{
    DescriptorPool,
    prost_types::{
        DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
    },
};
use protox::file::File;

use super::{
    built_in,
    indexes::{self, Declared},
};
use crate::datum::excerpt;

/// The pool stores the full name of every declaration.
const NAME_BYTES_MAX: usize = 512;
const DECLARATIONS_MAX: usize = 50_000;
/// Larger files report errors without line numbers: the pool searches all positions for each error.
const POSITIONS_MAX: usize = 20_000;

pub(super) fn compile(
    name: &str,
    text: &str,
    references: &[(String, String)],
) -> Result<(DescriptorPool, Vec<Declared>), String> {
    let mut compiler = Compiler { references, ..Compiler::default() };
    // A reference may have the name of the main file.
    let is_taken = references.iter().any(|(reference, _)| reference == name);
    let name = if is_taken { format!("./{name}") } else { name.to_owned() };
    let (mut file, is_text) = parse(&name, text)?;
    compiler.reduce(&mut file)?;
    let declared = indexes::declared(&file, is_text);
    compiler.add(file).map_err(|error| match compiler.missing.first() {
        Some(import) => format!("the import \"{}\" was not found, and so: {error}", excerpt(import)),
        None => error,
    })?;
    if compiler.pool.get_file_by_name("google/protobuf/any.proto").is_some() {
        for content in built_in::CONTENTS_OF_ANY {
            // This fails only if the schema has its own copy of the type.
            let _ = compiler.import(content);
        }
    }
    Ok((compiler.pool, declared))
}

/// Returns the imports of a file, or none if it is invalid.
pub(crate) fn imports(text: &str) -> Vec<String> {
    parse("", text).map(|(file, _)| file.dependency).unwrap_or_default()
}

/// Also returns whether the schema is text. A file with a declaration has a character that base64 lacks.
fn parse(name: &str, text: &str) -> Result<(FileDescriptorProto, bool), String> {
    let editions = || format!("{name} uses Protobuf editions, and only proto2 and proto3 are supported");
    let text = text.trim_start_matches('\u{feff}');
    let descriptor = STANDARD.decode(text.trim()).ok();
    if let Some(mut file) = descriptor.and_then(|bytes| FileDescriptorProto::decode(bytes.as_slice()).ok()) {
        file.name = Some(name.to_owned());
        return if file.syntax() == "editions" { Err(editions()) } else { Ok((file, false)) };
    }
    let is_edition = |line: &str| {
        line.trim_start().strip_prefix("edition").is_some_and(|rest| rest.trim_start().starts_with('='))
    };
    match File::from_source(name, text) {
        Ok(file) => Ok((file.into(), true)),
        Err(_) if text.lines().any(is_edition) => Err(editions()),
        // Only `Debug` has the file and the line.
        Err(error) => Err(format!("{error:?}")),
    }
}

#[derive(Default)]
struct Compiler<'a> {
    references: &'a [(String, String)],
    pool: DescriptorPool,
    importers: Vec<String>,
    missing: Vec<String>,
    declarations: usize,
}

impl Compiler<'_> {
    fn add(&mut self, file: FileDescriptorProto) -> Result<(), String> {
        self.importers.push(file.name().to_owned());
        let imported = file.dependency.iter().try_for_each(|import| self.import(import));
        self.importers.pop();
        imported?;
        self.pool.add_file_descriptor_proto(file).map_err(|error| format!("{error:?}"))
    }

    fn import(&mut self, name: &str) -> Result<(), String> {
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        if self.importers.iter().any(|importer| importer == name) {
            return Err(format!("{} imports itself, directly or through other files", excerpt(name)));
        }
        let reference = self.references.iter().find(|(reference, _)| reference == name);
        let text = reference.map(|(_, text)| text.clone()).or_else(|| built_in::source(name));
        let mut file = match (built_in::well_known(name), text) {
            (Some(file), _) => file,
            (None, Some(text)) => parse(name, &text)?.0,
            // Many imports only declare options, so an absent file is an error only if a type is missing.
            (None, None) => {
                self.missing.push(name.to_owned());
                FileDescriptorProto { name: Some(name.to_owned()), ..FileDescriptorProto::default() }
            }
        };
        self.reduce(&mut file)?;
        self.add(file)
    }

    /// Removes the parts that do not affect the encoding, and checks the limits. Custom options need files that
    /// registries often lack, and the parser of their values recurses without a limit.
    fn reduce(&mut self, file: &mut FileDescriptorProto) -> Result<(), String> {
        file.options = None;
        file.service.clear();
        file.extension
            .retain(|field| !field.extendee().trim_start_matches('.').starts_with("google.protobuf."));
        file.source_code_info.take_if(|positions| positions.location.len() > POSITIONS_MAX);
        // An import costs about as much as twenty fields.
        self.declarations += file.dependency.len() * 20;
        let scope = self.declare(0, file.package())?;
        file.extension.iter_mut().try_for_each(|field| self.reduce_field(scope, field))?;
        file.enum_type.iter_mut().try_for_each(|inner| self.reduce_enum(scope, inner))?;
        file.message_type.iter_mut().try_for_each(|inner| self.reduce_message(scope, inner))
    }

    fn reduce_message(&mut self, scope: usize, message: &mut DescriptorProto) -> Result<(), String> {
        let scope = self.declare(scope, message.name())?;
        if let Some(options) = &mut message.options {
            retain_flag(&mut options.uninterpreted_option, "map_entry");
        }
        message.reserved_range.clear();
        message.reserved_name.clear();
        // proto2 allows both `user_id` and `userId`, and the pool rejects their equal JSON names.
        let mut folded_names = HashSet::new();
        for field in &mut message.field {
            if !folded_names.insert(field.name().replace('_', "").to_lowercase()) {
                field.json_name = Some(field.number().to_string());
            }
        }
        for range in &mut message.extension_range {
            range.options = None;
            self.declarations += 100;
        }
        for oneof in &mut message.oneof_decl {
            oneof.options = None;
            self.declare(scope, oneof.name())?;
        }
        let mut fields = message.field.iter_mut().chain(&mut message.extension);
        fields.try_for_each(|field| self.reduce_field(scope, field))?;
        message.enum_type.iter_mut().try_for_each(|inner| self.reduce_enum(scope, inner))?;
        message.nested_type.iter_mut().try_for_each(|inner| self.reduce_message(scope, inner))
    }

    fn reduce_field(&mut self, scope: usize, field: &mut FieldDescriptorProto) -> Result<(), String> {
        if let Some(options) = &mut field.options {
            // The pool reads this flag before it interprets options.
            retain_flag(&mut options.uninterpreted_option, "packed");
            let packed = options.uninterpreted_option.pop().map(|option| option.identifier_value() == "true");
            options.packed = options.packed.or(packed);
        }
        self.declare(scope, field.name()).map(drop)
    }

    fn reduce_enum(&mut self, scope: usize, inner: &mut EnumDescriptorProto) -> Result<(), String> {
        self.declare(scope, inner.name())?;
        if let Some(options) = &mut inner.options {
            retain_flag(&mut options.uninterpreted_option, "allow_alias");
        }
        inner.reserved_range.clear();
        inner.reserved_name.clear();
        for value in &mut inner.value {
            value.options = None;
            self.declare(scope, value.name())?;
        }
        Ok(())
    }

    /// Takes the length of the enclosing name, and returns that of the full name.
    fn declare(&mut self, scope: usize, name: &str) -> Result<usize, String> {
        self.declarations += 1;
        if self.declarations > DECLARATIONS_MAX {
            return Err(format!("the schema has more than {DECLARATIONS_MAX} declarations"));
        }
        if scope + name.len() > NAME_BYTES_MAX {
            return Err(format!(
                "the full name of {} exceeds the limit of {NAME_BYTES_MAX} bytes",
                excerpt(name)
            ));
        }
        Ok(scope + name.len() + 1)
    }
}

/// Keeps one boolean option if it is set. Only `packed` has another default than false.
fn retain_flag(options: &mut Vec<UninterpretedOption>, name: &str) {
    options.retain(|option| {
        let is_named =
            matches!(option.name.as_slice(), [part] if !part.is_extension && part.name_part == name);
        is_named
            && (option.identifier_value() == "true"
                || (name == "packed" && option.identifier_value() == "false"))
    });
    options.truncate(1);
}
