//! Reads Protocol Buffers without allocating. A generated decoder would allocate a hundred bytes for each empty message of
//! two bytes.

use prost::encoding::decode_varint;

/// The bytes are not a valid message.
#[derive(Debug)]
pub(super) struct InvalidMessage;

pub(super) enum Value<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    /// A string or a message.
    Bytes(&'a [u8]),
    Fixed32,
}

/// Calls `visit` with the number and the value of each field.
pub(super) fn for_each_field<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u64, Value<'a>) -> Result<(), InvalidMessage>,
) -> Result<(), InvalidMessage> {
    while !message.is_empty() {
        let (number, value) = take_field(&mut message).ok_or(InvalidMessage)?;
        visit(number, value)?;
    }
    Ok(())
}

/// Calls `visit` with each string or message at a path of field numbers.
pub(super) fn for_each_at<'a>(
    message: &'a [u8],
    path: &[u64],
    visit: &mut impl FnMut(&'a [u8]) -> Result<(), InvalidMessage>,
) -> Result<(), InvalidMessage> {
    let Some((first, rest)) = path.split_first() else { return visit(message) };
    for_each_field(message, |number, value| match value {
        Value::Bytes(inner) if number == *first => for_each_at(inner, rest, visit),
        _ => Ok(()),
    })
}

/// The string at a path of field numbers; empty if there is none.
pub(super) fn string_at<'a>(message: &'a [u8], path: &[u64]) -> Result<&'a str, InvalidMessage> {
    let mut found = "";
    for_each_at(message, path, &mut |bytes| {
        found = str::from_utf8(bytes).map_err(|_| InvalidMessage)?;
        Ok(())
    })?;
    Ok(found)
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let key = decode_varint(rest).ok()?;
    let value = match key & 7 {
        0 => Value::Varint(decode_varint(rest).ok()?),
        1 => Value::Fixed64(rest.split_off(..8)?.try_into().ok()?),
        2 => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            Value::Bytes(rest.split_off(..length)?)
        }
        5 => rest.split_off(..4).map(|_| Value::Fixed32)?,
        _ => return None,
    };
    Some((key >> 3, value))
}
