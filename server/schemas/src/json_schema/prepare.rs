//! Prepares a document for `boon`: meters every subschema, and removes the keywords that it cannot check.

use std::collections::BTreeSet;

use boon::Draft;
use regex::RegexBuilder;
use serde_json::{Map, Value, json};

use super::{meter, relax};
use crate::{
    datum::{Datum, excerpt},
    escape::percent_decoded,
};

/// The keywords whose members are names, and not keywords.
pub(super) const BY_NAME: [&str; 7] = [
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
pub(super) const LITERALS: [&str; 2] = ["enum", "const"];
pub(super) const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The keywords of drafts 4 to 7 that have no effect beside a `$ref`.
const IGNORED_BESIDE_REFERENCE: &str = "additionalItems additionalProperties allOf anyOf const contains dependencies else \
    enum exclusiveMaximum exclusiveMinimum if items maxItems maxLength maxProperties maximum minItems minLength \
    minProperties minimum multipleOf not oneOf pattern patternProperties properties propertyNames required then type \
    uniqueItems";
/// The formats that the drafts define. No validator rejects a value for another one.
const FORMATS: &str = "date date-time duration email hostname idn-email idn-hostname ipv4 ipv6 iri iri-reference \
    json-pointer regex relative-json-pointer time uri uri-reference uri-template uuid";
/// The classes as `boon` translates them. In the syntax of the crate `regex` they have other sizes.
const CLASSES: [(&str, &str); 6] = [
    (r"\d", "[0-9]"),
    (r"\D", "[^0-9]"),
    (r"\w", "[A-Za-z0-9_]"),
    (r"\W", "[^A-Za-z0-9_]"),
    (r"\s", "[ \t-\r\u{a0}\u{feff}\u{2003}\u{2029}]"),
    (r"\S", "[^ \t-\r\u{a0}\u{feff}\u{2003}\u{2029}]"),
];

/// The time of the compilation grows with the square of their number.
const SUBSCHEMAS_MAX: usize = 20_000;
/// The `$ref` that moves into an `allOf` has no meter, so references to that place can form a chain without one.
const REFERENCES_INTO_ALL_OF_MAX: usize = 50;
/// The comparisons with an `enum`, or the lookups of `required`, that count as one step.
const ENTRIES_PER_STEP: usize = 32;
const PATTERNS_MAX: usize = 500;
/// A longer pattern counts as several.
const PATTERN_TEXT_BYTES: usize = 256;
/// Every pattern may have this size when compiled. Each repetition takes 1 KiB for `.`, and 40 KiB for `\p{L}`.
const SMALL_PATTERN_BYTES: usize = 128 << 10;
/// The larger patterns of a schema share this. With the small ones, it fits into a decoding process of the console.
const LARGE_PATTERNS_BYTES_MAX: usize = 32 << 20;
/// `boon` fails at 10 MiB.
const PATTERN_BYTES_MAX: usize = 8 << 20;

/// Counts over all documents of a schema.
#[derive(Default)]
pub(super) struct Preparer {
    subschemas: usize,
    patterns: usize,
    large_patterns_bytes: usize,
    /// Descriptions of the keywords that were removed.
    unchecked: BTreeSet<String>,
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

    /// Takes all documents of the schema. Returns the keywords that are not checked, or only in part.
    pub(super) fn finish(mut self, documents: &mut [&mut Value]) -> BTreeSet<String> {
        if !self.unchecked.is_empty() {
            self.unchecked.extend(relax::relax(documents));
        }
        self.unchecked
    }

    /// Returns an upper bound of the patterns that are kept. A large one counts as several.
    pub(super) fn patterns(&self) -> usize {
        self.patterns.min(PATTERNS_MAX) + self.large_patterns_bytes / SMALL_PATTERN_BYTES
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
        let unchecked = self.remove_unchecked(schema);
        if !unchecked.is_empty() {
            schema.insert(relax::MARKER.to_owned(), Value::Null);
        }
        self.unchecked.extend(unchecked);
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
        {
            append_to_all_of(schema, json!({"enum": values}));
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

    /// Removes the keywords that cannot be checked, and returns their descriptions.
    fn remove_unchecked(&mut self, schema: &mut Map<String, Value>) -> Vec<String> {
        let describe = |pattern: &str| format!("pattern {:?}", excerpt(pattern));
        let mut unchecked = Vec::new();
        schema.retain(|key, value| {
            unchecked.push(match (key.as_str(), &*value) {
                ("$schema", Value::String(url)) => return Draft::from_url(url).is_some(),
                ("pattern", Value::String(pattern)) if !self.is_supported(pattern) => describe(pattern),
                // The crate divides in binary, and would reject 19.99 as a multiple of 0.01.
                ("multipleOf", Value::Number(divisor))
                    if divisor.as_f64().is_none_or(|divisor| divisor.fract() != 0.0) =>
                {
                    format!("multipleOf {divisor}")
                }
                // In the later drafts it is only an annotation.
                ("format", Value::String(name))
                    if self.is_before_2019 && FORMATS.split(' ').any(|known| known == name) =>
                {
                    key.clone()
                }
                _ => return true,
            });
            false
        });
        if let Some(Value::Object(patterns)) = schema.get_mut("patternProperties") {
            let count = patterns.len();
            patterns.retain(|pattern, _| {
                let is_supported = self.is_supported(pattern);
                unchecked.extend((!is_supported).then(|| describe(pattern)));
                is_supported
            });
            // Any other property may be one that the pattern allows.
            if patterns.len() < count {
                schema.insert("additionalProperties".to_owned(), true.into());
            }
        }
        unchecked
    }

    /// Returns false for look-arounds and backreferences, which have no matcher in linear time, and beyond the limits.
    fn is_supported(&mut self, pattern: &str) -> bool {
        let compile = |pattern: &str, bytes| RegexBuilder::new(pattern).size_limit(bytes).build();
        // The crate parses a pattern again for each class that it translates.
        self.patterns += 1 + (pattern.len() / PATTERN_TEXT_BYTES).pow(2);
        if self.patterns > PATTERNS_MAX || matches!(compile(pattern, 0), Err(regex::Error::Syntax(_))) {
            return false;
        }
        let translate = |part: &str| {
            CLASSES.iter().fold(part.to_owned(), |part, (name, class)| part.replace(name, class))
        };
        let pattern = Vec::from_iter(pattern.split(r"\\").map(translate)).join(r"\\");
        // The crate `regex` reports only whether a size is enough.
        let (mut bytes, left) = (SMALL_PATTERN_BYTES, LARGE_PATTERNS_BYTES_MAX - self.large_patterns_bytes);
        let mut compiled = compile(&pattern, bytes);
        while matches!(compiled, Err(regex::Error::CompiledTooBig(_)))
            && bytes * 2 <= left.min(PATTERN_BYTES_MAX)
        {
            bytes *= 2;
            compiled = compile(&pattern, bytes);
        }
        if bytes == SMALL_PATTERN_BYTES {
            return compiled.is_ok();
        }
        // A search can take that size again for each group. A failure counts too, which limits the time.
        let needed = compiled.ok().map(|regex| bytes * regex.captures_len()).filter(|needed| *needed <= left);
        self.large_patterns_bytes += needed.unwrap_or(bytes);
        needed.is_some()
    }
}

/// An `allOf` that is no list stays, for `boon` to refuse.
pub(super) fn append_to_all_of(schema: &mut Map<String, Value>, entry: Value) {
    if let Value::Array(all) = schema.entry("allOf").or_insert(json!([])) {
        all.push(entry);
    }
}
