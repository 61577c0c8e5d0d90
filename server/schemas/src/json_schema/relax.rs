//! Keeps a keyword that is not checked from rejecting a valid value.
//!
//! Without one of its keywords, a subschema matches more values. That makes `not`, `oneOf`, `if` and `maxContains` reject
//! more. So these are relaxed too, wherever they contain such a subschema or refer to one.

use std::collections::{BTreeSet, HashSet};

use serde_json::{Map, Value, json};

use super::prepare::{BY_NAME, LITERALS, REFERENCES, append_to_all_of};
use crate::escape::percent_decoded;

/// Marks a subschema that has lost a keyword.
pub(super) const MARKER: &str = "(unchecked)";
/// A round follows at least one more `$ref`. After these, every `$ref` counts as one to a relaxed subschema.
const ROUNDS_MAX: usize = 32;

/// Only `boon` resolves references. Here a `$ref` may point to any subschema whose name ends its fragment, which at worst
/// relaxes a keyword without need. The name of a document is empty.
#[derive(Default)]
struct Relaxer {
    /// The keys, indexes and anchors of the subschemas that match too many values.
    relaxed: HashSet<String>,
    /// The keywords that move, each after a name of its subschema. A pointer through one has no target afterwards.
    moved: HashSet<Vec<String>>,
    rounds: usize,
    is_rewriting: bool,
    keywords: BTreeSet<String>,
}

/// Returns the keywords that it has relaxed.
pub(super) fn relax(documents: &mut [&mut Value]) -> BTreeSet<String> {
    let mut relaxer = Relaxer::default();
    while relaxer.round(documents) {}
    relaxer.is_rewriting = true;
    relaxer.round(documents);
    relaxer.keywords
}

impl Relaxer {
    /// Returns true if it has found more to relax.
    fn round(&mut self, documents: &mut [&mut Value]) -> bool {
        let known = self.relaxed.len() + self.moved.len();
        // The last round rewrites, and must find nothing new.
        self.rounds += usize::from(!self.is_rewriting);
        for document in documents {
            self.walk("", document);
        }
        self.relaxed.len() + self.moved.len() > known
    }

    /// Returns true if the value has a relaxed subschema, or refers to one.
    fn walk(&mut self, name: &str, value: &mut Value) -> bool {
        let mut is_relaxed = false;
        match value {
            Value::Object(schema) => is_relaxed = self.subschema(name, schema),
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    is_relaxed |= self.walk(&index.to_string(), item);
                }
            }
            _ => {}
        }
        is_relaxed
    }

    fn subschema(&mut self, name: &str, schema: &mut Map<String, Value>) -> bool {
        let mut keys = Vec::new();
        for (key, value) in schema.iter_mut() {
            if self.keyword(key, value) {
                keys.push(key.clone());
            }
        }
        if keys.is_empty() {
            return false;
        }
        let names = names(name, schema);
        for key in &keys {
            for keyword in moving(key) {
                self.moved.extend(names.iter().map(|name| vec![name.clone(), (*keyword).to_owned()]));
            }
            if self.is_rewriting {
                self.rewrite(key, schema);
            }
        }
        self.relaxed.extend(names);
        true
    }

    fn keyword(&mut self, key: &str, value: &mut Value) -> bool {
        match value {
            _ if LITERALS.contains(&key) => false,
            Value::String(url) if REFERENCES.contains(&key) => {
                self.rounds > ROUNDS_MAX
                    || self.has_moved(url)
                    || tokens(url).last().is_some_and(|name| self.relaxed.contains(name))
            }
            Value::Object(members) if BY_NAME.contains(&key) => {
                let mut is_relaxed = false;
                for (name, member) in members {
                    is_relaxed |= self.walk(name, member);
                }
                is_relaxed
            }
            _ => key == MARKER || self.walk(key, value),
        }
    }

    fn has_moved(&self, url: &str) -> bool {
        tokens(url).windows(2).any(|step| self.moved.contains(step))
    }

    /// Subschemas stay in the document, because a `$ref` may name their ids and anchors.
    fn rewrite(&mut self, key: &str, schema: &mut Map<String, Value>) {
        let mut moved =
            Map::from_iter(moving(key).iter().filter_map(|keyword| schema.remove_entry(*keyword)));
        // This leaves nothing for `unevaluatedProperties` and `unevaluatedItems` to reject.
        let evaluates_all = || json!({"additionalProperties": {}, "items": {}});
        let (keyword, replacement) = match key {
            "not" => (key, json!({"anyOf": [{}, moved]})),
            "if" => (key, json!({"anyOf": [evaluates_all(), moved]})),
            "oneOf" => (key, json!({"anyOf": moved.remove(key)})),
            "contains" if schema.remove("maxContains").is_some() => ("maxContains", json!({})),
            _ if REFERENCES.contains(&key)
                && schema.get(key).and_then(Value::as_str).is_some_and(|url| self.has_moved(url)) =>
            {
                schema.remove(key);
                (key, evaluates_all())
            }
            _ => return,
        };
        append_to_all_of(schema, replacement);
        self.keywords.insert(keyword.to_owned());
    }
}

/// Returns the keywords that move into an `allOf` if `key` has a relaxed subschema.
fn moving(key: &str) -> &'static [&'static str] {
    match key {
        "not" => &["not"],
        "oneOf" => &["oneOf"],
        "if" => &["if", "then", "else"],
        _ => &[],
    }
}

/// Returns each name by which a fragment can refer to a subschema.
fn names(key: &str, schema: &Map<String, Value>) -> Vec<String> {
    let texts =
        |keywords: [&'static str; 2]| keywords.map(|keyword| schema.get(keyword).and_then(Value::as_str));
    let mut names = vec![key.to_owned()];
    names.extend(texts(["$anchor", "$dynamicAnchor"]).into_iter().flatten().map(str::to_owned));
    for id in texts(["$id", "id"]).into_iter().flatten() {
        names.push(String::new());
        names.extend(tokens(id));
    }
    names
}

/// Splits the fragment of a URL. An anchor is one token, and a pointer begins with an empty one.
fn tokens(url: &str) -> Vec<String> {
    let fragment = percent_decoded(url.split_once('#').unwrap_or_default().1);
    fragment.split('/').map(|token| token.replace("~1", "/").replace("~0", "~")).collect()
}
