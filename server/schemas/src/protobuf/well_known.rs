//! The messages that JSON shows in another form than an object of their fields.

use std::sync::Arc;

use prost_reflect::MessageDescriptor;

use crate::datum::{Datum, Exact, Mismatch, Temporal, TimeUnit};

/// The member that holds the type of an `Any`.
pub(super) const TYPE_MEMBER: &str = "@type";
/// The member that holds the fields which the schema does not declare, in base64.
pub(super) const UNKNOWN_MEMBER: &str = "@unknown";

const NANOS_PER_SECOND: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    /// `StringValue` and the like, which stand for their only field.
    Wrapper,
    /// `Struct` and `ListValue`, which stand for their only field too.
    Collection,
    Value,
    /// Confluent's `Decimal`.
    Decimal,
}

impl WellKnown {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        if message.full_name() == "confluent.type.Decimal" {
            return Some(Self::Decimal);
        }
        Some(match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Timestamp" => Self::Timestamp,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "Struct" | "ListValue" => Self::Collection,
            "Value" => Self::Value,
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value"
            | "StringValue" | "UInt32Value" | "UInt64Value" => Self::Wrapper,
            _ => return None,
        })
    }

    /// Converts the decoded fields. A value that has no such form, like a timestamp after the year 9999, stays an object.
    pub(super) fn simplify(self, mut fields: Vec<(Arc<str>, Datum)>) -> Result<Datum, Mismatch> {
        let simple = match (self, fields.as_mut_slice()) {
            (Self::Timestamp, [(_, Datum::Int(seconds)), (_, Datum::Int(nanos @ 0..NANOS_PER_SECOND))]) => {
                let (unit, fraction) = TimeUnit::of_nanos(*nanos);
                Temporal::Timestamp(unit).format_parts(*seconds, fraction).map(Datum::Text)
            }
            (Self::Duration, [(_, Datum::Int(seconds)), (_, Datum::Int(nanos))]) => {
                duration(*seconds, *nanos)
            }
            (Self::FieldMask, [(_, Datum::List(paths))]) => field_mask(paths),
            (Self::Value, []) => Some(Datum::Null),
            (Self::Value, [(name, _)]) if &**name == "null_value" => Some(Datum::Null),
            (Self::Wrapper | Self::Collection | Self::Value, [(name, value)])
                if &**name != UNKNOWN_MEMBER =>
            {
                Some(std::mem::replace(value, Datum::Null))
            }
            (Self::Decimal, [(_, unscaled), _, (_, Datum::Int(scale))]) => {
                unscaled.to_bytes().map(|unscaled| Datum::decimal(&unscaled, *scale)).transpose()?
            }
            _ => None,
        };
        Ok(simple.unwrap_or(Datum::Object(fields)))
    }
}

/// Returns the fields of Confluent's `Decimal`, as Java fills them.
pub(super) fn decimal_fields(datum: &Datum) -> Result<Datum, Mismatch> {
    let exact = Exact::of(datum).ok_or_else(|| Mismatch::expected("a decimal", datum))?;
    Ok(Datum::Object(vec![
        ("value".into(), Datum::base64(&exact.unscaled.to_signed_bytes_be())),
        ("precision".into(), Datum::unsigned(exact.unscaled.magnitude().to_string().len() as u64)),
        ("scale".into(), Datum::Int(exact.scale)),
    ]))
}

fn duration(seconds: i64, nanos: i64) -> Option<Datum> {
    /// The 10,000 years of the specification.
    const SECONDS_MAX: u64 = 315_576_000_000;
    let is_in_range =
        seconds.unsigned_abs() <= SECONDS_MAX && nanos.unsigned_abs() < NANOS_PER_SECOND.unsigned_abs();
    if !is_in_range || seconds.signum() * nanos.signum() < 0 {
        return None;
    }
    let mut text = format!("{}{}", if seconds < 0 || nanos < 0 { "-" } else { "" }, seconds.abs());
    let (unit, fraction) = TimeUnit::of_nanos(nanos.abs());
    unit.push_fraction(&mut text, fraction);
    Some(Datum::Text(text + "s"))
}

/// The standard form has the paths in lower camel case, which only names in plain snake case survive.
fn field_mask(paths: &[Datum]) -> Option<Datum> {
    let camel_case = |path: &Datum| {
        let path = path.as_str().filter(|path| !path.is_empty())?;
        let mut words = path.split('_');
        let mut camel = words.next()?.to_owned();
        for word in words {
            let rest = word.strip_prefix(|c: char| c.is_ascii_lowercase())?;
            camel += &(word.get(..1)?.to_ascii_uppercase() + rest);
        }
        path.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'.')).then_some(camel)
    };
    Some(Datum::Text(paths.iter().map(camel_case).collect::<Option<Vec<_>>>()?.join(",")))
}
