//! A checksum of JSON that does not depend on whitespace, escapes, the order of fields or the notation of numbers.

use std::{collections::BTreeMap, hash::Hasher as _};

use twox_hash::XxHash32;

use crate::Datum;

/// Returns the checksum of the datum. If jq or JavaScript would round its numbers, the checksum of their result follows.
pub(super) fn of(datum: &Datum) -> String {
    let (exact, rounded) = (compute(datum, false), compute(datum, true));
    if exact == rounded { exact } else { format!("{exact}-{rounded}") }
}

pub(super) fn is_of(checksum: &str, datum: &Datum) -> bool {
    let exact = compute(datum, false);
    let (own, rounded) = checksum.split_once('-').unwrap_or((checksum, ""));
    exact == own || (exact == rounded && datum.clone().may_be_rounded())
}

/// Returns whether the exported datum had numbers that jq would round, and differs from this one.
pub(super) fn may_have_lost_digits(checksum: &str, datum: &Datum) -> bool {
    checksum.split_once('-').is_some_and(|(own, _)| own != compute(datum, false))
}

fn compute(datum: &Datum, rounds: bool) -> String {
    let mut hasher = XxHash32::with_seed(0);
    add(&mut hasher, datum, rounds);
    format!("{:08x}", hasher.finish_32())
}

fn add(hasher: &mut XxHash32, datum: &Datum, rounds: bool) {
    match datum {
        Datum::Null => add_item(hasher, b'n', 0, ""),
        Datum::Bool(value) => add_item(hasher, b'b', usize::from(*value), ""),
        Datum::Text(text) => add_item(hasher, b's', text.len(), text),
        Datum::Float(number) if !number.is_finite() => {
            add(hasher, &Datum::Text(datum.to_string().trim_matches('"').to_owned()), rounds);
        }
        Datum::Int(_) | Datum::Uint(_) | Datum::Float(_) | Datum::Decimal(_) => {
            let text = datum.normalized(rounds);
            add_item(hasher, b'd', text.len(), &text);
        }
        Datum::List(items) => {
            add_item(hasher, b'l', items.len(), "");
            items.iter().for_each(|item| add(hasher, item, rounds));
        }
        Datum::Object(fields) => {
            // Of two fields with one name, jq keeps the last.
            let mut sorted = BTreeMap::new();
            sorted.extend(fields.iter().map(|(name, value)| (name, value)));
            add_item(hasher, b'o', sorted.len(), "");
            for (name, value) in sorted {
                add_item(hasher, b's', name.len(), name);
                add(hasher, value, rounds);
            }
        }
    }
}

fn add_item(hasher: &mut XxHash32, tag: u8, length: usize, text: &str) {
    hasher.write(&[tag]);
    hasher.write(&(length as u64).to_be_bytes());
    hasher.write(text.as_bytes());
}
