//! Prepares a document for `boon`: meters every subschema, and removes the keywords that it cannot check.

use boon::Draft;
use regex::RegexBuilder;
use serde_json::{Map, Value, json};

use super::meter;
use crate::{
    datum::{Datum, excerpt},
    escape::percent_decoded,
};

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
const LITERALS: [&str; 2] = ["enum", "const"];
const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The keywords of drafts 4 to 7 that have no effect beside a `$ref`.
const IGNORED_BESIDE_REFERENCE: &str = "additionalItems additionalProperties allOf anyOf const contains dependencies else \
    enum exclusiveMaximum exclusiveMinimum if items maxItems maxLength maxProperties maximum minItems minLength \
    minProperties minimum multipleOf not oneOf pattern patternProperties properties propertyNames required then type \
    uniqueItems";

/// The time of the compilation grows with the square of their number.
const SUBSCHEMAS_MAX: usize = 20_000;
/// The `$ref` that moves into an `allOf` has no meter, so references to that place can form a chain without one.
const REFERENCES_INTO_ALL_OF_MAX: usize = 50;
/// The comparisons with an `enum`, or the lookups of `required`, that count as one step.
const ENTRIES_PER_STEP: usize = 32;
const PATTERNS_MAX: usize = 500;
/// A longer pattern counts as several.
const PATTERN_TEXT_BYTES: usize = 256;
const PATTERN_BYTES_MAX: usize = 128 << 10;

/// Counts over all documents of a schema.
#[derive(Default)]
pub(super) struct Preparer {
    subschemas: usize,
    patterns: usize,
    references_into_all_of: usize,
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

    /// Returns an upper bound of the patterns that are kept.
    pub(super) fn patterns(&self) -> usize {
        self.patterns.min(PATTERNS_MAX)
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
        for url in REFERENCES.iter().filter_map(|key| schema.get(*key)?.as_str()) {
            self.check_target(url)?;
        }
        // The meter is a keyword beside the `$ref`, which older drafts would ignore.
        let reference = schema.get("$ref").filter(|url| self.is_before_2019 && url.is_string()).cloned();
        if reference.is_some() {
            schema.retain(|key, _| {
                key != "$ref" && !IGNORED_BESIDE_REFERENCE.split(' ').any(|ignored| ignored == key)
            });
        }
        schema.retain(|key, value| self.is_checkable(key, value));
        if let Some(Value::Object(patterns)) = schema.get_mut("patternProperties") {
            let count = patterns.len();
            patterns.retain(|pattern, _| self.is_supported(pattern));
            // Any other property may be one that the pattern allows.
            if patterns.len() < count {
                schema.insert("additionalProperties".to_owned(), true.into());
            }
        }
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
            schema.insert("format".to_owned(), meter::format_for(entries + cheap / ENTRIES_PER_STEP).into());
        }
        // The crate compares with an `enum` before the meter, which a mismatch then skips.
        if cheap > ENTRIES_PER_STEP
            && schema.get("allOf").is_none_or(Value::is_array)
            && let Some(values) = schema.remove("enum")
            && let Value::Array(all) = schema.entry("allOf").or_insert(json!([]))
        {
            all.push(json!({"enum": values}));
        }
        Ok(())
    }

    fn keyword(&mut self, key: &str, value: &mut Value) -> Result<(), String> {
        match value {
            _ if LITERALS.contains(&key) => Ok(()),
            Value::Object(members) if BY_NAME.contains(&key) => {
                members.values_mut().try_for_each(|member| self.walk(member))
            }
            _ => self.walk(value),
        }
    }

    /// Refuses a pointer to a place that `walk` does not treat as a schema, because that has no meter.
    fn check_target(&mut self, url: &str) -> Result<(), String> {
        let pointer = percent_decoded(url.split_once('#').unwrap_or_default().1);
        let mut tokens = pointer.split('/').skip(1);
        while let Some(keyword) = tokens.next() {
            if LITERALS.contains(&keyword) || (BY_NAME.contains(&keyword) && tokens.next().is_none()) {
                return Err(format!("the $ref {} does not point to a schema", excerpt(url)));
            }
        }
        self.references_into_all_of += usize::from(pointer.rsplit('/').nth(1) == Some("allOf"));
        if self.references_into_all_of > REFERENCES_INTO_ALL_OF_MAX {
            return Err(format!(
                "more than {REFERENCES_INTO_ALL_OF_MAX} $refs point to an entry of an allOf"
            ));
        }
        Ok(())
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
