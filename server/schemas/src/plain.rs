//! The formats without a schema. Numbers are big-endian, as Kafka's serializers write them.

use std::str::FromStr;

use uuid::Uuid;

use crate::{
    Datum, Format,
    datum::{check_payload_size, excerpt},
};

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns JSON or text with its format; `None` for binary data.
pub(crate) fn detect(bytes: &[u8]) -> Option<(Format, Datum)> {
    // Small integers and the prefix of a schema id are valid UTF-8, but contain NUL.
    let text = str::from_utf8(bytes).ok().filter(|_| !bytes.contains(&0))?;
    // Other JSON is ambiguous: the key `17` is the same kind of thing as the key `17a`.
    if begins_as_json(text)
        && let Ok(json) = decode(&Format::Json, bytes)
    {
        return Some((Format::Json, json));
    }
    Some((Format::Text, Datum::Text(text.to_owned())))
}

pub(crate) fn begins_as_json(text: &str) -> bool {
    text.trim_start_matches(BYTE_ORDER_MARK).trim_start().starts_with(['{', '['])
}

pub(crate) fn decode(format: &Format, bytes: &[u8]) -> Result<Datum, String> {
    Ok(match format {
        Format::Json => {
            check_payload_size(bytes.len())?;
            Datum::parse(utf8(bytes)?.trim_start_matches(BYTE_ORDER_MARK))?
        }
        Format::Hex => Datum::Text(hex(bytes)),
        Format::Base64 => Datum::base64(bytes),
        Format::Int16 => Datum::Int(i16::from_be_bytes(sized(format, bytes)?).into()),
        Format::Int32 => Datum::Int(i32::from_be_bytes(sized(format, bytes)?).into()),
        Format::Int64 => Datum::Int(i64::from_be_bytes(sized(format, bytes)?)),
        Format::Float => Datum::single(f32::from_be_bytes(sized(format, bytes)?)),
        Format::Double => Datum::Float(f64::from_be_bytes(sized(format, bytes)?)),
        Format::Uuid => {
            let uuid = Uuid::from_slice(bytes).or_else(|_| Uuid::try_parse_ascii(bytes));
            Datum::Text(uuid.map_err(|_| "not a UUID, neither in 16 bytes nor as text")?.to_string())
        }
        Format::Auto | Format::Text | Format::Schema { .. } => Datum::Text(utf8(bytes)?.to_owned()),
    })
}

pub(crate) fn encode(format: &Format, typed: &[u8]) -> Result<Vec<u8>, String> {
    let text = || utf8(typed).map(|text| text.trim_start_matches(BYTE_ORDER_MARK).trim());
    let invalid = || {
        let shown = excerpt(&String::from_utf8_lossy(typed.get(..256).unwrap_or(typed)));
        format!("'{}' is not a valid {}", shown.escape_debug(), format.name())
    };
    let encoded = match format {
        Format::Auto | Format::Text | Format::Schema { .. } => Some(typed.to_vec()),
        Format::Json => {
            let text = utf8(typed)?.trim_start_matches(BYTE_ORDER_MARK);
            Datum::parse(text)?;
            Some(text.into())
        }
        Format::Hex => from_hex(text()?),
        Format::Base64 => Datum::Text(text()?.split_ascii_whitespace().collect()).to_bytes(),
        Format::Int16 => number(text()?, i16::to_be_bytes),
        Format::Int32 => number(text()?, i32::to_be_bytes),
        Format::Int64 => number(text()?, i64::to_be_bytes),
        Format::Float => Datum::Text(text()?.into()).to_float().map(f32::to_be_bytes).map(Vec::from),
        Format::Double => Datum::Text(text()?.into()).to_float().map(f64::to_be_bytes).map(Vec::from),
        // Kafka's `UUIDSerializer` writes text.
        Format::Uuid => Uuid::try_parse(text()?).ok().map(|uuid| uuid.to_string().into()),
    };
    encoded.ok_or_else(invalid)
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|error| format!("invalid UTF-8 at byte {}", error.valid_up_to()))
}

fn sized<const N: usize>(format: &Format, bytes: &[u8]) -> Result<[u8; N], String> {
    bytes.try_into().map_err(|_| format!("{} has {N} bytes, not {}", format.name(), bytes.len()))
}

fn number<T: FromStr, const N: usize>(text: &str, to_bytes: fn(T) -> [u8; N]) -> Option<Vec<u8>> {
    text.parse().ok().map(|number| to_bytes(number).into())
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let characters = text.strip_prefix("0x").unwrap_or(text).chars().filter(|c| !c.is_ascii_whitespace());
    let digits: Vec<u8> = characters.map(|c| u8::try_from(c.to_digit(16)?).ok()).collect::<Option<_>>()?;
    let (pairs, []) = digits.as_chunks() else { return None };
    Some(pairs.iter().map(|[high, low]| high << 4 | low).collect())
}
