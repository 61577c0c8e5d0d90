//! Request and response headers, with the tagged fields that brokers add for each other.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::{Epoch, LogIndex};
use thiserror::Error;

use super::{
    apis::ApiKey,
    primitives::{Malformed, Reader, Writer as _},
    schema::Schema,
    schemas,
};

/// Tag in the request header: the controller epoch of the receiver that the sender expects.
const TAG_CONTROLLER_EPOCH: u32 = 10_000;
/// Tag in request and response headers: an index in the metadata log.
const TAG_IMAGE_INDEX: u32 = 10_001;

/// Header fields between brokers, in addition to Kafka's. Empty for Kafka clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InternalFields {
    /// In a request: the active controller's epoch. A controller with another epoch rejects the request.
    pub controller_epoch: Option<Epoch>,
    /// In a request: the index of the sender's metadata image. In a response: the index that the sender's image must
    /// reach to contain the change.
    pub image_index: Option<LogIndex>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader<'a> {
    pub key: ApiKey,
    pub version: i16,
    /// The response has the same one.
    pub correlation_id: i32,
    /// Sent by the client: any bytes, at most 32,767. Must not be trusted or logged without escaping.
    pub client_id: Option<&'a [u8]>,
    pub internal_fields: InternalFields,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum HeaderError {
    /// The connection is closed, as in Kafka.
    #[error("API key {0} is not supported on this listener")]
    UnknownKey(i16),
    #[error("the request header is malformed: {0}")]
    Malformed(#[from] Malformed),
}

/// The first eight bytes of every request header version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestPrefix {
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
}

/// Reads the common prefix of all request header versions, so that an ApiVersions request of an unknown version
/// gets a response.
pub fn read_prefix(frame: &[u8]) -> Result<RequestPrefix, Malformed> {
    let mut reader = Reader::new(frame);
    Ok(RequestPrefix { key: ApiKey(reader.i16()?), version: reader.i16()?, correlation_id: reader.i32()? })
}

/// Reads the client id from the start of a request of any API and version.
#[must_use]
pub fn read_client_id(frame: &[u8]) -> Option<&[u8]> {
    Reader::new(frame.get(size_of::<u64>()..)?).string_bytes(false).ok()?
}

/// Reads a request header. The reader then is at the start of the body.
pub fn decode_request<'a>(
    reader: &mut Reader<'a>,
) -> Result<(RequestHeader<'a>, &'static Schema), HeaderError> {
    let key = ApiKey(reader.i16()?);
    let version = reader.i16()?;
    let correlation_id = reader.i32()?;
    let schema = schemas::find(key).ok_or(HeaderError::UnknownKey(key.0))?;
    // The client id is not compact in header version 2 (KIP-482).
    let client_id = reader.string_bytes(false)?;
    let internal_fields = read_internal_fields(reader, schema.is_flexible(version))?;
    Ok((RequestHeader { key, version, correlation_id, client_id, internal_fields }, schema))
}

pub fn write_request(buffer: &mut BytesMut, header: &RequestHeader<'_>, flexible: bool) {
    buffer.put_i16(header.key.0);
    buffer.put_i16(header.version);
    buffer.put_i32(header.correlation_id);
    match header.client_id {
        None => buffer.put_i16(-1),
        Some(id) => {
            let id = id.get(..id.len().min(i16::MAX as usize)).unwrap_or_default();
            buffer.put_i16(i16::try_from(id.len()).unwrap_or(i16::MAX));
            buffer.put_slice(id);
        }
    }
    if flexible {
        write_internal_fields(buffer, &header.internal_fields);
    }
}

/// Appends a response header. `flexible` is [`Schema::has_flexible_response_header`].
pub fn write_response(
    buffer: &mut BytesMut,
    correlation_id: i32,
    flexible: bool,
    internal_fields: &InternalFields,
) {
    buffer.put_i32(correlation_id);
    if flexible {
        write_internal_fields(buffer, internal_fields);
    }
}

/// Splits a response into correlation id, internal fields and body.
pub fn read_response(mut frame: Bytes, flexible: bool) -> Result<(i32, InternalFields, Bytes), Malformed> {
    let mut reader = Reader::new(&frame);
    let correlation_id = reader.i32()?;
    let internal_fields = read_internal_fields(&mut reader, flexible)?;
    let header = reader.position();
    Ok((correlation_id, internal_fields, frame.split_off(header)))
}

fn read_internal_fields(reader: &mut Reader<'_>, flexible: bool) -> Result<InternalFields, Malformed> {
    let mut internal_fields = InternalFields::default();
    reader.tags(flexible, |tag, mut value| {
        match tag {
            TAG_CONTROLLER_EPOCH => internal_fields.controller_epoch = Some(Epoch(unsigned(value.i64()?)?)),
            TAG_IMAGE_INDEX => internal_fields.image_index = Some(LogIndex(unsigned(value.i64()?)?)),
            _ => return Ok(()),
        }
        value.finish().map_err(|_| Malformed::TagLength)
    })?;
    Ok(internal_fields)
}

fn unsigned(value: i64) -> Result<u64, Malformed> {
    u64::try_from(value).map_err(|_| Malformed::Value)
}

fn write_internal_fields(buffer: &mut BytesMut, internal_fields: &InternalFields) {
    let fields = [
        (TAG_CONTROLLER_EPOCH, internal_fields.controller_epoch.map(|epoch| epoch.0)),
        (TAG_IMAGE_INDEX, internal_fields.image_index.map(|index| index.0)),
    ];
    let present = fields.iter().filter(|(_, value)| value.is_some()).count();
    buffer.unsigned_varint(u32::try_from(present).unwrap_or_default());
    for (tag, value) in fields {
        if let Some(value) = value {
            buffer.tag(tag, &value.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_of_both_versions_are_decoded() {
        let internal_fields =
            InternalFields { controller_epoch: Some(Epoch(7)), image_index: Some(LogIndex(99)) };
        for (version, flexible, internal_fields) in
            [(3, false, InternalFields::default()), (13, true, internal_fields)]
        {
            let header = RequestHeader {
                key: ApiKey::METADATA,
                version,
                correlation_id: -5,
                client_id: Some(b"\xff"),
                internal_fields,
            };
            let mut buffer = BytesMut::new();
            write_request(&mut buffer, &header, flexible);
            let mut reader = Reader::new(&buffer);
            let (read, _) = decode_request(&mut reader).unwrap();
            assert_eq!(read, header);
            assert_eq!(reader.finish(), Ok(()));
        }
    }

    #[test]
    fn a_truncated_header_is_an_error() {
        let internal_fields = InternalFields { controller_epoch: Some(Epoch(1)), image_index: None };
        let header = RequestHeader {
            key: ApiKey::FETCH,
            version: 12,
            correlation_id: 1,
            client_id: Some(b"me"),
            internal_fields,
        };
        let mut buffer = BytesMut::new();
        write_request(&mut buffer, &header, true);
        for cut in 0..buffer.len() {
            assert!(decode_request(&mut Reader::new(&buffer[..cut])).is_err(), "truncated at {cut}");
        }
    }

    #[test]
    fn a_response_is_split_into_header_and_body() {
        let internal_fields = InternalFields { controller_epoch: None, image_index: Some(LogIndex(4)) };
        let mut buffer = BytesMut::new();
        write_response(&mut buffer, 17, true, &internal_fields);
        buffer.put_slice(b"body");
        assert_eq!(
            read_response(buffer.freeze(), true),
            Ok((17, internal_fields, Bytes::from_static(b"body")))
        );
    }

    #[test]
    fn an_unknown_api_key_is_reported() {
        let bytes = [0x03, 0xe7, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
        assert_eq!(decode_request(&mut Reader::new(&bytes)).unwrap_err(), HeaderError::UnknownKey(999));
    }
}
