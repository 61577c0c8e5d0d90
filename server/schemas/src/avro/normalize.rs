//! Joins a schema and its references into one that `apache-avro` accepts.
//!
//! Registries hold schemas that only Java's parser accepts without its validation: names with hyphens, defaults of the
//! wrong type, `"doc": null`, and types that several references define. So only the parts that affect the encoding
//! reach the crate, with full names.

use std::collections::{HashMap, HashSet};

use apache_avro::{
    AvroResult, Schema,
    validator::{self, EnumSymbolNameValidator, RecordFieldNameValidator, SchemaNameValidator},
};
use serde_json::{Value, json};

use crate::datum::{Datum, excerpt};

/// The attribute of a field that has the position of its default.
pub(super) const DEFAULT_POSITION: &str = "default-position";

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const NAME_BYTES_MAX: usize = 512;
/// References can nest types deeper than one text can.
const DEPTH_MAX: usize = 256;
/// The crate copies each type once for every record around it.
const COPIES_MAX: usize = 300_000;

/// Returns the schema, and the defaults of its fields.
pub(super) fn parse(text: &str, references: &[(String, String)]) -> Result<(Schema, Vec<Datum>), String> {
    let main = Datum::parse(&without_comments(text))?;
    // An invalid reference matters only if a type is missing.
    let parsed = references.iter().map(|(name, text)| (name, Datum::parse(&without_comments(text))));
    let parsed: Vec<_> = parsed.collect();
    let others = || parsed.iter().filter_map(|(_, schema)| schema.as_ref().ok());
    let mut joiner = Joiner::default();
    joiner.collect(&main, "", true)?;
    for schema in others() {
        joiner.define(schema, "", false)?;
    }
    for schema in others() {
        joiner.collect(schema, "", false)?;
    }
    let joined = joiner.join(&main, "").map_err(|error| {
        let invalid = parsed.iter().find_map(|(name, schema)| Some((name, schema.as_ref().err()?)));
        invalid.map_or_else(|| error.clone(), |(name, reason)| format!("{error}; {name} has {reason}"))
    })?;
    accept_all_names();
    Ok((Schema::parse(joined).map_err(|error| error.to_string())?, joiner.defaults))
}

#[derive(Default)]
struct Joiner<'a> {
    /// The first definition of each full name.
    definitions: HashMap<String, &'a Datum>,
    joined: HashSet<String>,
    defaults: Vec<Datum>,
    depth: usize,
    records_around: usize,
    copies: usize,
}

impl<'a> Joiner<'a> {
    /// Adds a named type, and returns its full name.
    fn define(
        &mut self,
        schema: &'a Datum,
        namespace: &str,
        is_main: bool,
    ) -> Result<Option<String>, String> {
        let Some(name) = defined_name(schema, namespace) else { return Ok(None) };
        if name.len() > NAME_BYTES_MAX {
            return Err(format!("the name {} exceeds the limit of {NAME_BYTES_MAX} bytes", excerpt(&name)));
        }
        let first = *self.definitions.entry(name.clone()).or_insert(schema);
        let differs = |key: &&str| first.get(key) != schema.get(key);
        if is_main && !std::ptr::eq(first, schema) && ["fields", "symbols", "size"].iter().any(differs) {
            return Err(format!("the type {name} has two different definitions"));
        }
        Ok(Some(name))
    }

    fn collect(&mut self, schema: &'a Datum, namespace: &str, is_main: bool) -> Result<(), String> {
        let name = self.define(schema, namespace, is_main)?;
        let namespace = name.as_deref().map_or(namespace, namespace_of);
        let fields = schema.get("fields").and_then(Datum::as_list).unwrap_or_default();
        let inner = ["type", "items", "values"].into_iter().filter_map(|key| schema.get(key));
        let branches = schema.as_list().unwrap_or_default().iter();
        let mut children = branches.chain(inner).chain(fields.iter().filter_map(|field| field.get("type")));
        children.try_for_each(|child| self.collect(child, namespace, is_main))
    }

    fn join(&mut self, schema: &'a Datum, namespace: &str) -> Result<Value, String> {
        self.copies += self.records_around + 1;
        if self.depth >= DEPTH_MAX || self.copies > COPIES_MAX {
            return Err("the schema has too many types, or they are nested too deeply".to_owned());
        }
        self.depth += 1;
        let joined = match schema {
            Datum::Text(name) => self.by_name(name, namespace),
            Datum::List(branches) => branches.iter().map(|branch| self.join(branch, namespace)).collect(),
            Datum::Object(_) => self.complex(schema, namespace),
            other => Err(format!("{} is not a type", excerpt(&other.to_string()))),
        };
        self.depth -= 1;
        joined
    }

    fn complex(&mut self, schema: &'a Datum, namespace: &str) -> Result<Value, String> {
        let kind = required(schema, "type")?;
        match kind.as_str() {
            Some("record" | "error" | "enum" | "fixed") => {
                self.named(defined_name(schema, namespace).ok_or("a record, enum or fixed has no \"name\"")?)
            }
            Some("array") => {
                Ok(json!({"type": "array", "items": self.join(required(schema, "items")?, namespace)?}))
            }
            Some("map") => {
                Ok(json!({"type": "map", "values": self.join(required(schema, "values")?, namespace)?}))
            }
            Some(primitive) if PRIMITIVES.contains(&primitive) => {
                Ok(with_logical_type(json!({"type": primitive}), schema))
            }
            _ => self.join(kind, namespace),
        }
    }

    fn by_name(&mut self, name: &str, namespace: &str) -> Result<Value, String> {
        if PRIMITIVES.contains(&name) {
            return Ok(name.into());
        }
        // Java also finds a type without a namespace from within one.
        let qualified = full_name(name, namespace);
        let is_global = !self.definitions.contains_key(&qualified) && self.definitions.contains_key(name);
        self.named(if is_global { name.to_owned() } else { qualified })
    }

    /// Returns the definition of a type at its first use, and its name later.
    fn named(&mut self, name: String) -> Result<Value, String> {
        let schema = *self
            .definitions
            .get(&name)
            .ok_or_else(|| format!("the type {} is not defined", excerpt(&name)))?;
        // The leading dot keeps the crate from adding the enclosing namespace.
        let absolute = if name.contains('.') { name.clone() } else { format!(".{name}") };
        if !self.joined.insert(name.clone()) {
            return Ok(absolute.into());
        }
        let copy =
            |key| required(schema, key).map(|value| json!(value)).map_err(|error| format!("{name}: {error}"));
        Ok(match schema.get("type").and_then(Datum::as_str) {
            Some("enum") => json!({"type": "enum", "name": absolute, "symbols": copy("symbols")?}),
            Some("fixed") => {
                with_logical_type(json!({"type": "fixed", "name": absolute, "size": copy("size")?}), schema)
            }
            _ => {
                let fields = schema.get("fields").and_then(Datum::as_list);
                let fields = fields.ok_or_else(|| format!("the record {name} has no list of \"fields\""))?;
                self.records_around += 1;
                let fields: Result<Vec<_>, _> = fields.iter().map(|field| self.field(field, &name)).collect();
                self.records_around -= 1;
                json!({"type": "record", "name": absolute, "fields": fields?})
            }
        })
    }

    fn field(&mut self, field: &'a Datum, record: &str) -> Result<Value, String> {
        let (Some(name), Some(kind)) = (field.get("name").and_then(Datum::as_str), field.get("type")) else {
            return Err(format!("a field of {record} has no \"name\" or no \"type\""));
        };
        let aliases = field.get("aliases").and_then(Datum::as_list).unwrap_or_default();
        let aliases: Vec<_> = aliases.iter().filter_map(Datum::as_str).collect();
        let position = field.get("default").map(|default| {
            self.defaults.push(default.clone());
            self.defaults.len() - 1
        });
        let kind = self.join(kind, namespace_of(record))?;
        Ok(json!({"name": name, "type": kind, "aliases": aliases, DEFAULT_POSITION: position}))
    }
}

fn required<'a>(schema: &'a Datum, key: &str) -> Result<&'a Datum, String> {
    schema.get(key).ok_or_else(|| format!("a type has no \"{key}\""))
}

fn with_logical_type(mut joined: Value, schema: &Datum) -> Value {
    if let (Some(attributes), Some(Datum::Text(_))) = (joined.as_object_mut(), schema.get("logicalType")) {
        let keys = ["logicalType", "precision", "scale"].into_iter();
        attributes.extend(keys.filter_map(|key| Some((key.to_owned(), json!(schema.get(key)?)))));
    }
    joined
}

fn defined_name(schema: &Datum, namespace: &str) -> Option<String> {
    let text = |key| schema.get(key).and_then(Datum::as_str);
    let name =
        text("name").filter(|_| matches!(text("type"), Some("record" | "error" | "enum" | "fixed")))?;
    Some(full_name(name, text("namespace").unwrap_or(namespace)))
}

fn full_name(name: &str, namespace: &str) -> String {
    let full = if name.contains('.') { name.to_owned() } else { format!("{namespace}.{name}") };
    full.trim_start_matches('.').to_owned()
}

fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

/// Java's parser allows comments, and files often begin with a licence. Line numbers stay the same.
fn without_comments(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text.trim_start_matches('\u{feff}');
    let (mut is_in_string, mut is_escaped) = (false, false);
    while let Some(next) = rest.chars().next() {
        let comment_end = match rest.as_bytes() {
            [b'/', b'/', ..] if !is_in_string => Some(rest.find('\n').unwrap_or(rest.len())),
            [b'/', b'*', ..] if !is_in_string => Some(rest.find("*/").map_or(rest.len(), |at| at + 2)),
            _ => None,
        };
        let (passed, after) = rest.split_at(comment_end.unwrap_or(next.len_utf8()));
        plain.extend(passed.chars().filter(|c| comment_end.is_none() || *c == '\n'));
        is_in_string ^= next == '"' && !is_escaped;
        is_escaped = next == '\\' && !is_escaped;
        rest = after;
    }
    plain
}

struct AnyName;

impl SchemaNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<usize> {
        Ok(name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _name: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl EnumSymbolNameValidator for AnyName {
    fn validate(&self, _symbol: &str) -> AvroResult<()> {
        Ok(())
    }
}

/// The crate's validators belong to the process, and only the first call sets them. If a program has set its own, they stay.
fn accept_all_names() {
    let _ = validator::set_schema_name_validator(Box::new(AnyName));
    let _ = validator::set_record_field_name_validator(Box::new(AnyName));
    let _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
}
