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
    checksum.split('-').any(|part| part == exact)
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
            let exact = datum.to_string();
            let rounded = exact.parse::<f64>().ok().filter(|_| rounds).map(|number| format!("{number:e}"));
            let text = normalize(&rounded.unwrap_or(exact));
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

/// Returns the significant digits with an exponent: `125e-1` for `12.50`.
fn normalize(number: &str) -> String {
    let (sign, number) = number.strip_prefix('-').map_or(("", number), |number| ("-", number));
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let significant = digits.trim_end_matches('0');
    let exponent =
        i128::from(exponent.parse::<i64>().unwrap_or(0)) + whole.len() as i128 - significant.len() as i128;
    match significant.trim_start_matches('0') {
        "" => "0".to_owned(),
        significant => format!("{sign}{significant}e{exponent}"),
    }
}
