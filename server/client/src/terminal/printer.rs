//! The result of a command, which is printed as text or as JSON. `docs/json.md` lists the fields.
//!
//! A command of one step returns an `Output`. A command of several steps passes the result of each to the [`Printer`], so that
//! a later failure does not lose it.

use std::fmt::Display;

use serde_json::{Map, Value, json};

use super::{
    compat,
    escape::escaped,
    json,
    output::{write_lines, write_unescaped},
    table::{Row, tabulate},
};

/// A result in both forms: the fields of a JSON object, and text.
#[must_use]
pub(crate) struct Output {
    fields: Value,
    pub(crate) text: String,
}

impl Output {
    /// Text from a cluster must be [`escaped`] before it is joined with other lines.
    pub(crate) fn new(fields: Value, text: String) -> Self {
        Self { fields, text }
    }

    pub(crate) fn line(fields: Value, line: impl Display) -> Self {
        Self::lines(fields, [line])
    }

    pub(crate) fn lines(fields: Value, lines: impl IntoIterator<Item: Display>) -> Self {
        Self::new(fields, lines.into_iter().map(|line| escaped(line) + "\n").collect())
    }

    /// In JSON, the rows are the items of the field `list`.
    pub(crate) fn table<const N: usize>(
        list: &str,
        header: [&str; N],
        rows: impl IntoIterator<Item = Row<N>>,
    ) -> Self {
        let (items, text) = tabulate(header, rows);
        Self::new(json!({ list: items }), text)
    }

    /// Adds the fields of an object.
    pub(crate) fn with(self, fields: Value) -> Self {
        Self::new(json::merged(self.fields, fields), self.text)
    }
}

/// Prints the result of one command: its text at once, or with `--json` its fields when it ends.
#[derive(Debug, Default)]
pub struct Printer {
    pub(super) fields: Map<String, Value>,
}

impl Printer {
    /// Runs a command. With `as_json` it then prints the fields as one line, with `error` after a failure.
    pub fn run<E: Display>(as_json: bool, command: impl FnOnce(&mut Self) -> Result<(), E>) -> Result<(), E> {
        let mut printer = Self::default();
        if !as_json {
            let outcome = command(&mut printer);
            // The fields are empty unless the caller is inside `with_json`.
            compat::print(printer.fields.into());
            return outcome;
        }
        let outcome = json::while_on(|| command(&mut printer));
        if let Err(error) = &outcome {
            printer.fields.insert("error".to_owned(), error.to_string().into());
        }
        write_unescaped(json::line(&printer.fields.into()) + "\n");
        outcome
    }

    pub(crate) fn print(&mut self, output: Output) {
        self.set(output.fields);
        self.text(&output.text);
    }

    /// Adds the fields of an object, which replace those of the same names.
    pub fn set(&mut self, object: Value) {
        if let (true, Value::Object(fields)) = (json::is_on(), object) {
            self.fields.extend(fields);
        }
    }

    /// Appends an item to a list. To have the list also without items, [`set`](Self::set) an empty one first.
    pub fn push(&mut self, list: &str, item: Value) {
        if json::is_on()
            && let Value::Array(items) = self.fields.entry(list).or_insert_with(|| json!([]))
        {
            items.push(item);
        }
    }

    /// Adds exactly one line to the text.
    pub fn line(&mut self, line: impl Display) {
        self.text(&(escaped(line) + "\n"));
    }

    /// Adds lines to the text. Text from a cluster must be [`escaped`] before it is joined with other lines.
    pub fn text(&mut self, text: &str) {
        if !json::is_on() {
            write_lines(text);
        }
    }
}
