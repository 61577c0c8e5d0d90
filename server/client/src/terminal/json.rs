//! The flag `--json`: standard output gets one object on one line when the command ends, and all other text goes to standard
//! error. `docs/json.md` lists the fields.

use std::{
    fmt::Display,
    sync::{Mutex, MutexGuard, PoisonError},
};

use serde_json::{Map, Value, json};

use super::escape::is_control;

/// The fields of the running command's result, or none without `--json`.
static RESULT: Mutex<Option<Map<String, Value>>> = Mutex::new(None);

/// Returns whether the running command has `--json`.
pub fn is_on() -> bool {
    result().is_some()
}

/// Adds the fields of an object to the result, where they replace those of the same names. The result is printed when the
/// command ends, also if it fails. Without `--json` nothing happens.
pub fn print(object: Value) {
    if let (Some(result), Value::Object(fields)) = (result().as_mut(), object) {
        result.extend(fields);
    }
}

/// Appends an item to a list of the result. To have the list also without items, [`print()`] an empty one first.
pub fn push(list: &str, item: Value) {
    let mut result = result();
    let list = result.as_mut().map(|result| result.entry(list).or_insert_with(|| Value::Array(Vec::new())));
    if let Some(Value::Array(items)) = list {
        items.push(item);
    }
}

/// Runs a command with `--json`. Returns its outcome, and the line of its result, with the field `error` after a failure.
pub(super) fn collect<E: Display>(command: impl FnOnce() -> Result<(), E>) -> (Result<(), E>, String) {
    *result() = Some(Map::new());
    let outcome = command();
    let mut fields = result().take().unwrap_or_default();
    if let Err(error) = &outcome {
        fields.insert("error".to_owned(), error.to_string().into());
    }
    (outcome, line(&Value::Object(fields)))
}

/// Formats a value as one line. The control characters that JSON allows in strings are escaped too.
pub fn line(value: &Value) -> String {
    let mut line = String::new();
    for c in value.to_string().chars() {
        if is_control(c) { line += &format!("\\u{:04x}", u32::from(c)) } else { line.push(c) }
    }
    line
}

/// Returns an object with the fields of two.
pub fn merged(mut object: Value, other: Value) -> Value {
    if let (Value::Object(fields), Value::Object(others)) = (&mut object, other) {
        fields.extend(others);
    }
    object
}

/// Replaces Kafka's -1 for an unknown id, offset or time.
pub fn known<N: Default + PartialOrd>(number: N) -> Option<N> {
    (number >= N::default()).then_some(number)
}

/// Replaces the empty string with which a message omits a text.
pub fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Splits a name such as `orders-0` into `topic` and `partition`.
pub fn partition(name: &str) -> Value {
    let (topic, index) = name.rsplit_once('-').unwrap_or((name, ""));
    json!({ "topic": topic, "partition": index.parse::<i32>().ok() })
}

fn result() -> MutexGuard<'static, Option<Map<String, Value>>> {
    RESULT.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::escape::escaped;

    #[test]
    fn every_character_survives_and_none_reaches_a_terminal() {
        let text = String::from_iter('\0'..='\u{3000}');
        let value = json!({ &text: [&text] });
        let printed = line(&value);
        assert_eq!(escaped(&printed), printed);
        assert_eq!(serde_json::from_str::<Value>(&printed).unwrap(), value);
    }

    #[test]
    fn the_topic_of_a_partition_may_have_dashes() {
        assert_eq!(partition("a-1-20"), json!({ "topic": "a-1", "partition": 20 }));
    }
}
