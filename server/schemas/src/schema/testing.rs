//! Shorthands for the tests of the formats.

use proptest::{prelude::*, sample::Index};

use super::{Message, Schema, SchemaKind};
use crate::datum::Datum;

pub(crate) fn parse(kind: SchemaKind, text: &str, references: &[(&str, &str)]) -> Result<Schema, String> {
    let references: Vec<_> =
        references.iter().map(|(name, text)| (name.to_string(), text.to_string())).collect();
    Schema::parse(kind, text, &references)
}

pub(crate) fn first(kind: SchemaKind, text: &str) -> Message {
    parse(kind, text, &[]).unwrap().message_by_name(None).unwrap()
}

pub(crate) fn encode(message: &Message, json: &str) -> Result<Vec<u8>, String> {
    message.encode(&Datum::parse(json).unwrap())
}

pub(crate) fn decode(message: &Message, payload: &[u8]) -> Result<String, String> {
    message.decode(payload).map(|datum| datum.to_string())
}

/// Encodes and decodes. An error is returned as the text.
pub(crate) fn echo(message: &Message, json: &str) -> String {
    encode(message, json).and_then(|payload| decode(message, &payload)).unwrap_or_else(|error| error)
}

pub(crate) fn compact(json: &str) -> String {
    Datum::parse(json).unwrap().to_string()
}

/// Runs on less than the 2 MiB of a thread, which leaves room for the callers.
pub(crate) fn on_small_stack(work: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        std::thread::Builder::new().stack_size(1536 << 10).spawn_scoped(scope, work).unwrap().join().unwrap();
    });
}

/// Overwrites, inserts and removes a few bytes.
pub(crate) fn mutations(original: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec((any::<Index>(), any::<u8>(), 0..4), 1..4).prop_map(move |changes| {
        let mut bytes = original.clone();
        for (index, byte, action) in changes {
            let at = index.index(bytes.len());
            match action {
                0 => bytes.insert(at, byte),
                1 => _ = bytes.remove(at),
                _ => bytes[at] = byte,
            }
        }
        bytes
    })
}

/// A payload is refused without a panic, or its JSON can be written again and then stays the same.
pub(crate) fn assert_refused_or_stable(message: &Message, payload: &[u8]) {
    let sorted = |json: &str| serde_json::from_str::<serde_json::Value>(json).ok();
    let again = decode(message, payload)
        .and_then(|json| Ok((decode(message, &encode(message, &json)?).unwrap(), json)));
    match again {
        Ok((again, json)) => assert_eq!(sorted(&again), sorted(&json)),
        Err(error) => assert!(!error.contains("internal error"), "{error}"),
    }
}
