//! The flag `--json`: standard output gets one object on one line when the command ends, and all other text goes to standard
//! error. `docs/json.md` lists the fields.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

pub use super::compat::{print, push};
use super::escape::is_control;

/// Belongs to the process, like the standard output that it reserves.
static IS_ON: AtomicBool = AtomicBool::new(false);

/// Returns whether the running command has `--json`.
pub fn is_on() -> bool {
    IS_ON.load(Ordering::Relaxed)
}

/// Runs a command with standard output reserved for its object.
pub(super) fn while_on<T>(command: impl FnOnce() -> T) -> T {
    IS_ON.store(true, Ordering::Relaxed);
    let outcome = command();
    IS_ON.store(false, Ordering::Relaxed);
    outcome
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
