//! JSON Schema, which `boon` validates in both directions.

#[cfg(test)]
mod json_schema_test;
mod meter;
mod prepare;
mod relax;

use std::{collections::BTreeSet, error::Error};

use boon::{
    CompileError, Compiler, Draft, ErrorKind, InstanceToken, SchemaIndex, Schemas, UrlLoader, ValidationError,
};
use serde_json::{Value, json};

use self::prepare::Preparer;
use crate::{
    datum::{Datum, Mismatch, excerpt},
    escape::percent_decoded,
    outline::Outline,
};

/// The base of relative references in a schema without an `$id`.
const BASE_URL: &str = "schema:///";
const MAIN_URL: &str = "schema:///(schema)";
const CONDITION_URL: &str = "schema:///(condition)";

pub(crate) struct JsonSchema {
    schemas: Schemas,
    main: SchemaIndex,
    /// Has `main` as a condition, for which the crate keeps no details of errors.
    condition: SchemaIndex,
    pub(crate) title: String,
    pub(crate) patterns: usize,
    /// The keywords that are not checked, or only in part.
    pub(crate) unchecked: BTreeSet<String>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, references: &[(String, String)]) -> Result<Self, String> {
        let mut preparer = Preparer::default();
        let mut main = preparer.document(text)?;
        let title = main.get("title").and_then(Value::as_str).unwrap_or_default().to_owned();
        let references = references.iter().map(|(name, text)| match preparer.document(text) {
            Ok(document) => Ok((name.clone(), document)),
            Err(error) => Err(format!("{}: {error}", excerpt(name))),
        });
        let mut references = references.collect::<Result<Vec<_>, _>>()?;
        let patterns = preparer.patterns();
        let documents = references.iter_mut().map(|(_, document)| document).chain([&mut main]);
        let unchecked = preparer.finish(&mut Vec::from_iter(documents));
        let mut compiler = Compiler::new();
        // This replaces the default loader, which reads files.
        compiler.use_loader(Box::new(References(references)));
        // The default of Confluent's registry and clients.
        compiler.set_default_draft(Draft::V7);
        meter::install(&mut compiler);
        let mut schemas = Schemas::new();
        let explain = |error| describe(&error).replace(MAIN_URL, "the schema").replace(BASE_URL, "");
        compiler.add_resource(MAIN_URL, main).map_err(explain)?;
        let main = compiler.compile(MAIN_URL, &mut schemas).map_err(explain)?;
        compiler
            .add_resource(CONDITION_URL, json!({"if": {"$ref": MAIN_URL}, "else": false}))
            .map_err(explain)?;
        let condition = compiler.compile(CONDITION_URL, &mut schemas).map_err(explain)?;
        Ok(Self { schemas, main, condition, title, patterns, unchecked })
    }

    pub(crate) fn encode(&self, datum: &Datum) -> Result<Vec<u8>, String> {
        let payload = datum.to_string().into_bytes();
        self.violation(datum, payload.len())?.map_or(Ok(payload), Err)
    }

    /// Returns the way in which a value breaks the schema. The error is a limit, which leaves that unknown.
    pub(crate) fn violation(&self, datum: &Datum, payload_bytes: usize) -> Result<Option<String>, String> {
        let json = serde_json::to_value(datum).map_err(|error| error.to_string())?;
        if meter::run(meter::steps_for(payload_bytes), || {
            self.schemas.validate(&json, self.condition).is_ok()
        })? {
            return Ok(None);
        }
        let explain = || self.schemas.validate(&json, self.main).err().map(|error| mismatch(&error).into());
        let reason = meter::run(meter::EXPLANATION_STEPS, explain).ok().flatten();
        Ok(reason.or_else(|| Some("the value is invalid, and too large to find the field".to_owned())))
    }
}

/// Returns a value for the user to fill in. It follows only the references within `document`, and ignores constraints.
pub(crate) fn template(document: &Datum, schema: &Datum, outline: &mut Outline) -> Option<Datum> {
    let mut inner = |schema| template(document, schema, outline);
    let listed = |key| schema.get(key).and_then(Datum::as_list).unwrap_or_default();
    if let Some(pointer) = schema.get("$ref").and_then(Datum::as_str) {
        let target = pointer.strip_prefix("#/")?.split('/').try_fold(document, Datum::get)?;
        return outline.within(pointer, |outline| template(document, target, outline))?;
    }
    if let Some(given) = schema.get("const").or(schema.get("default")).or(listed("enum").first()) {
        return Some(given.clone());
    }
    let mut types = listed("type").iter().chain(schema.get("type")).filter_map(Datum::as_str);
    Some(match (types.find(|name| *name != "null"), schema.get("properties").and_then(Datum::as_object)) {
        (Some("string"), _) => Datum::Text(String::new()),
        (Some("integer" | "number"), _) => Datum::Int(0),
        (Some("boolean"), _) => Datum::Bool(false),
        (Some("array"), _) => Datum::List(schema.get("items").and_then(inner).into_iter().collect()),
        (None, None) if listed("allOf").is_empty() => {
            ["oneOf", "anyOf"].into_iter().flat_map(listed).find_map(inner)?
        }
        (_, fields) => {
            let mut all = Vec::new();
            for part in listed("allOf").iter().filter_map(&mut inner) {
                let Some(members) = part.as_object() else { return Some(part) };
                all.extend_from_slice(members);
            }
            all.extend(
                fields.into_iter().flatten().filter_map(|(name, field)| Some((name.clone(), inner(field)?))),
            );
            let mut members = Vec::new();
            for member in all {
                members.retain(|(name, _)| *name != member.0);
                members.push(member);
            }
            Datum::Object(members)
        }
    })
}

/// Returns the documents that the `$ref`s of a schema name, without fragments.
pub(crate) fn references(text: &str) -> Vec<String> {
    let schema = Datum::parse(text).unwrap_or(Datum::Null);
    let (mut pending, mut found) = (vec![&schema], Vec::new());
    while let Some(value) = pending.pop() {
        let document = value.get("$ref").and_then(Datum::as_str).and_then(|url| url.split('#').next());
        found.extend(document.filter(|document| !document.is_empty()).map(percent_decoded));
        pending.extend(value.as_list().unwrap_or_default());
        pending.extend(value.as_object().unwrap_or_default().iter().map(|(_, value)| value));
    }
    found.sort();
    found.dedup();
    found
}

/// The only source of other documents.
struct References(Vec<(String, Value)>);

impl UrlLoader for References {
    /// The name of a reference is the text of a `$ref`, and `url` is that text resolved against some base.
    fn load(&self, url: &str) -> Result<Value, Box<dyn Error>> {
        let decoded = percent_decoded(url);
        let fit = |(name, document): &(String, Value)| {
            let name = percent_decoded(name.split('#').next().unwrap_or_default());
            let path: Vec<_> = name.split('/').skip_while(|part| matches!(*part, "" | "." | "..")).collect();
            let id = document.get("$id").or(document.get("id")).and_then(Value::as_str);
            let by_id = (id.map(|id| id.trim_end_matches('#')) == Some(url)).then_some(0);
            let by_path = decoded.ends_with(&format!("/{}", path.join("/"))).then_some(path.len());
            (name == decoded).then_some(usize::MAX).or(by_path).or(by_id)
        };
        let fitting = self.0.iter().filter_map(|reference| Some((fit(reference)?, &reference.1)));
        let (_, document) = fitting.max_by_key(|(fit, _)| *fit).ok_or("not a reference")?;
        Ok(document.clone())
    }
}

fn describe(error: &CompileError) -> String {
    match error {
        CompileError::LoadUrlError { url, .. } => {
            format!("the $ref {url} is not among the schema's references, and no URL is ever loaded")
        }
        CompileError::ValidationError { url, src } => {
            format!("{}: {}", url.trim_end_matches('#'), mismatch(src))
        }
        other => format!("{other:#}"),
    }
}

/// Reports the cause that is deepest in the value. Among the branches of a `oneOf` that is most likely the intended one,
/// and else a branch of the value's type.
fn mismatch(error: &ValidationError<'_, '_>) -> Mismatch {
    let weight = |cause: &ValidationError<'_, '_>| {
        let has_type = !matches!(cause.kind, ErrorKind::Type { .. });
        (cause.causes.is_empty(), cause.instance_location.tokens.len(), has_type)
    };
    let (mut pending, mut best) = (vec![error], error);
    while let Some(cause) = pending.pop() {
        if weight(cause) > weight(best) {
            best = cause;
        }
        // The causes of this error have locations within the name.
        if matches!(cause.kind, ErrorKind::PropertyName { .. }) {
            best = cause;
            break;
        }
        pending.extend(cause.causes.iter().rev());
    }
    let reason = match &best.kind {
        ErrorKind::Type { got, want } => {
            let names: Vec<_> = want.iter().map(|name| name.to_string()).collect();
            format!("expected {}, found {got}", names.join(" or "))
        }
        ErrorKind::FalseSchema => "the schema allows no value here".to_owned(),
        other => other.to_string(),
    };
    best.instance_location.tokens.iter().rev().fold(Mismatch::new(reason), |mismatch, token| match token {
        InstanceToken::Prop(name) => mismatch.in_field(name),
        InstanceToken::Item(index) => mismatch.in_item(*index),
    })
}
