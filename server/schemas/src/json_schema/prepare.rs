//! Prepares a document for `boon`: meters every subschema, and removes the keywords that it cannot check.

use boon::Draft;
use regex::RegexBuilder;
use serde_json::{Map, Value, json};

use super::meter;
use crate::datum::Datum;

/// The keywords whose members are names, and not keywords.
const BY_NAME: [&str; 7] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
    "dependentRequired",
];
/// The keywords that take time for each entry, whatever the value is.
const WITH_ENTRIES: [&str; 6] =
    ["allOf", "anyOf", "oneOf", "patternProperties", "dependencies", "dependentSchemas"];
const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The keywords of drafts 4 to 7 that have no effect beside a `$ref`.
const IGNORED_BESIDE_REFERENCE: &str = "additionalItems additionalProperties allOf anyOf const contains dependencies else \
    enum exclusiveMaximum exclusiveMinimum if items maxItems maxLength maxProperties maximum minItems minLength \
    minProperties minimum multipleOf not oneOf pattern patternProperties properties propertyNames required then type \
    uniqueItems";

/// The time of the compilation grows with the square of their number.
const SUBSCHEMAS_MAX: usize = 20_000;
const PATTERNS_MAX: usize = 500;
/// A longer pattern counts as several.
const PATTERN_TEXT_BYTES: usize = 256;
const PATTERN_BYTES_MAX: usize = 128 << 10;

/// Counts over all documents of a schema.
#[derive(Default)]
pub(super) struct Preparer {
    subschemas: usize,
    patterns: usize,
    is_before_2019: bool,
}

impl Preparer {
    pub(super) fn document(&mut self, text: &str) -> Result<Value, String> {
        let document = Datum::parse(text.trim_start_matches('\u{feff}'))?;
        let mut document = serde_json::to_value(document).map_err(|error| error.to_string())?;
        let draft = document.get("$schema").and_then(Value::as_str).and_then(Draft::from_url);
        self.is_before_2019 = draft.is_none_or(|draft| draft < Draft::V2019_09);
        self.walk(&mut document)?;
        Ok(document)
    }

    /// A `$ref` can point anywhere, so every object counts as a schema, also under an unknown keyword.
    fn walk(&mut self, value: &mut Value) -> Result<(), String> {
        self.subschemas += usize::from(value.is_object() || value.is_boolean());
        if self.subschemas > SUBSCHEMAS_MAX {
            return Err(format!("the schema has more than {SUBSCHEMAS_MAX} subschemas"));
        }
        match value {
            Value::Array(items) => items.iter_mut().try_for_each(|item| self.walk(item)),
            Value::Object(schema) if !schema.is_empty() => self.subschema(schema),
            _ => Ok(()),
        }
    }

    fn subschema(&mut self, schema: &mut Map<String, Value>) -> Result<(), String> {
        // The meter is a keyword beside the `$ref`, which older drafts would ignore.
        let reference = schema.get("$ref").filter(|url| self.is_before_2019 && url.is_string()).cloned();
        if reference.is_some() {
            schema.retain(|key, _| {
                key != "$ref" && !IGNORED_BESIDE_REFERENCE.split(' ').any(|ignored| ignored == key)
            });
        }
        schema.retain(|key, value| self.is_checkable(key, value));
        for (key, value) in schema.iter_mut() {
            self.keyword(key, value)?;
        }
        if let Some(reference) = reference {
            schema.insert("allOf".to_owned(), json!([{"$ref": reference}]));
        }
        let size = |value: &Value| value.as_array().map(Vec::len).or(value.as_object().map(Map::len));
        let entries: usize = WITH_ENTRIES.iter().filter_map(|key| size(schema.get(*key)?)).sum();
        let cheap: usize = ["enum", "required"].iter().filter_map(|key| size(schema.get(*key)?)).sum();
        // The schema's own format becomes an annotation, as it is in the current drafts.
        if schema.get("format").is_none_or(Value::is_string) {
            schema.insert("format".to_owned(), meter::format_for(entries + cheap / 32).into());
        }
        Ok(())
    }

    fn keyword(&mut self, key: &str, value: &mut Value) -> Result<(), String> {
        let misplaced = || Err(format!("a $ref in \"{key}\" is not in a schema"));
        match value {
            _ if matches!(key, "enum" | "const") && has_reference(value) => misplaced(),
            _ if matches!(key, "enum" | "const") => Ok(()),
            Value::Object(members) if BY_NAME.contains(&key) && is_reference(members) => misplaced(),
            Value::Object(members) if BY_NAME.contains(&key) => {
                if key == "patternProperties" && !members.keys().all(|pattern| self.is_supported(pattern)) {
                    return Err("a pattern of patternProperties is not supported".to_owned());
                }
                members.values_mut().try_for_each(|member| self.walk(member))
            }
            _ => self.walk(value),
        }
    }

    fn is_checkable(&mut self, key: &str, value: &Value) -> bool {
        match (key, value) {
            ("$schema", Value::String(url)) => Draft::from_url(url).is_some(),
            ("pattern", Value::String(pattern)) => self.is_supported(pattern),
            // The crate divides in binary, and would reject 19.99 as a multiple of 0.01.
            ("multipleOf", Value::Number(divisor)) => {
                divisor.as_f64().is_some_and(|divisor| divisor.fract() == 0.0)
            }
            _ => true,
        }
    }

    /// Returns false for look-arounds and backreferences, which have no matcher in linear time, and beyond the limits.
    fn is_supported(&mut self, pattern: &str) -> bool {
        // The crate parses a pattern again for each class that it translates.
        self.patterns += 1 + (pattern.len() / PATTERN_TEXT_BYTES).pow(2);
        // These classes are ASCII in JSON Schema, and much larger in the syntax of the crate `regex`.
        let ascii = ["\\w", "\\W", "\\d", "\\D"]
            .iter()
            .fold(pattern.to_owned(), |pattern, class| pattern.replace(class, "\\x61"));
        self.patterns <= PATTERNS_MAX
            && RegexBuilder::new(&ascii).size_limit(PATTERN_BYTES_MAX).build().is_ok()
    }
}

fn is_reference(members: &Map<String, Value>) -> bool {
    REFERENCES.iter().any(|key| members.get(*key).is_some_and(Value::is_string))
}

fn has_reference(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_reference),
        Value::Object(members) => is_reference(members) || members.values().any(has_reference),
        _ => false,
    }
}
