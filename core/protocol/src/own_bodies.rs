//! Defines messages of Quorate's own APIs with the traits of Kafka's, so that they are sent and forwarded like those.
//!
//! They have one version, which is flexible. A later release adds tagged fields, which this one skips.

use bytes::{BufMut as _, Bytes, BytesMut};
pub(crate) use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, VersionRange,
    buf::{ByteBuf, ByteBufMut},
};
use quorate_consensus::ids::NodeId;

use super::{
    errors::ErrorCode,
    primitives::{Malformed, Reader, Writer as _},
};

/// The type of a field.
pub(crate) trait Field: Sized {
    fn write(&self, buffer: &mut BytesMut);

    /// `reader` reads `body`, of which byte arrays are slices.
    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, Malformed>;
}

/// Defines a `request` with its key and response, a `response`, which begins with an error code and a message, or a `struct`
/// within them. Tagged fields follow the others, as `0 => { name: Type },`, and are omitted if they have their default.
macro_rules! message {
    ($(#[$doc:meta])* request $name:ident($key:ident) -> $response:ty { $($fields:tt)* }) => {
        message!(@body $(#[$doc])* $name, header 2, $($fields)*);

        impl $crate::own_bodies::Request for $name {
            const KEY: i16 = $crate::apis::ApiKey::$key.0;
            type Response = $response;
        }
    };
    ($(#[$doc:meta])* response $name:ident { $($fields:tt)* }) => {
        message!(@body $(#[$doc])* $name, header 1, error: ErrorCode, message: Option<String>, $($fields)*);

        impl $name {
            #[must_use]
            pub fn failed(error: ErrorCode, message: impl Into<String>) -> Self {
                Self { error, message: Some(message.into()), ..Self::default() }
            }
        }

        error_paths! { $name, [error] }
    };
    (
        $(#[$doc:meta])* struct $name:ident {
            $($(#[$about:meta])* $field:ident: $type:ty,)*
            $($tag:literal => { $(#[$tag_about:meta])* $tagged:ident: $tagged_type:ty },)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[$about])* pub $field: $type,)*
            $($(#[$tag_about])* pub $tagged: $tagged_type,)*
        }

        impl $crate::own_bodies::Field for $name {
            fn write(&self, buffer: &mut BytesMut) {
                $($crate::own_bodies::Field::write(&self.$field, buffer);)*
                $crate::own_bodies::write_tags(buffer, &[$(($tag, $crate::own_bodies::unless_default(&self.$tagged)),)*]);
            }

            fn read(reader: &mut Reader<'_>, _body: &Bytes) -> Result<Self, Malformed> {
                let mut _fields = Self {
                    $($field: $crate::own_bodies::Field::read(reader, _body)?,)*
                    $($tagged: Default::default(),)*
                };
                reader.tags(true, |_tag, mut _reader| {
                    $(if _tag == $tag {
                        _fields.$tagged = $crate::own_bodies::Field::read(&mut _reader, _body)?;
                    })*
                    Ok(())
                })?;
                Ok(_fields)
            }
        }
    };
    (@body $(#[$doc:meta])* $name:ident, header $header:literal, $($fields:tt)*) => {
        message!($(#[$doc])* struct $name { $($fields)* });

        const _: () = {
            use $crate::own_bodies::*;

            impl Message for $name {
                const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version(_: i16) -> i16 {
                    $header
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, buffer: &mut B, _: i16) -> anyhow::Result<()> {
                    let mut body = BytesMut::new();
                    Field::write(self, &mut body);
                    buffer.put_slice(&body);
                    Ok(())
                }

                fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                    let mut body = BytesMut::new();
                    self.encode(&mut body, version).map(|()| body.len())
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(buffer: &mut B, _: i16) -> anyhow::Result<Self> {
                    let body = buffer.copy_to_bytes(buffer.remaining());
                    Ok(<Self as Field>::read(&mut Reader::new(&body), &body)?)
                }
            }
        };
    };
}

pub(crate) use message;

pub(crate) fn unless_default<T: Field + Default + PartialEq>(value: &T) -> Option<BytesMut> {
    let mut bytes = BytesMut::new();
    value.write(&mut bytes);
    (*value != T::default()).then_some(bytes)
}

pub(crate) fn write_tags(buffer: &mut BytesMut, fields: &[(u32, Option<BytesMut>)]) {
    let present = fields.iter().filter_map(|(tag, bytes)| Some((*tag, bytes.as_ref()?)));
    buffer.put_u8(present.clone().count() as u8);
    present.for_each(|(tag, bytes)| buffer.tag(tag, bytes));
}

impl Field for bool {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.bool(*self);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.bool()
    }
}

impl Field for i32 {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.put_i32(*self);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.i32()
    }
}

impl Field for i64 {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.put_i64(*self);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.i64()
    }
}

impl Field for u64 {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.put_u64(*self);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.i64().map(i64::cast_unsigned)
    }
}

impl Field for ErrorCode {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.put_i16(self.0);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.i16().map(Self)
    }
}

impl Field for String {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.nullable_string(true, Some(self));
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.string(true).map(str::to_owned)
    }
}

impl Field for Option<String> {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.nullable_string(true, self.as_deref());
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        Ok(reader.nullable_string(true)?.map(str::to_owned))
    }
}

impl Field for Bytes {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.nullable_bytes(true, Some(self));
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, Malformed> {
        Ok(body.slice_ref(reader.nullable_bytes(true)?.ok_or(Malformed::Value)?))
    }
}

impl Field for NodeId {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.put_i32(self.0);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        reader.i32().map(Self)
    }
}

/// The check against the schema has limited the number of elements.
impl<T: Field> Field for Vec<T> {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.count(true, Some(self.len()));
        self.iter().for_each(|element| element.write(buffer));
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, Malformed> {
        (0..reader.count(true, 1)?).map(|_| T::read(reader, body)).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fmt::Debug;

    use bytes::{Bytes, BytesMut};
    use quorate_consensus::runtime::Rng;

    use crate::{bodies::Body, primitives::Malformed};

    type Decode<M> = fn(Bytes, i16) -> Result<M, Malformed>;

    /// `fields` is the encoding that other releases expect, without the tagged fields.
    pub(crate) fn assert_codec<M: Body + Debug + PartialEq>(message: &M, decode: Decode<M>, fields: &[u8]) {
        let mut encoded = BytesMut::new();
        message.encode(&mut encoded, 0).unwrap();
        assert_eq!(encoded, [fields, &[0]].concat());
        assert_eq!(message.compute_size(0).unwrap(), encoded.len());
        for tags in [&[0][..], &[1, 9, 1, 7]] {
            let body = Bytes::from([fields, tags].concat());
            assert_eq!(decode(body.clone(), 0).as_ref(), Ok(message));
            assert!((0..body.len()).all(|cut| decode(body.slice(..cut), 0).is_err()));
        }
        let rng = Rng::seeded(1);
        for _ in 0..2000 {
            let ([at, value, ..], mut mutated) = (rng.uuid().into_bytes(), encoded.clone());
            *mutated.get_mut(usize::from(at) % encoded.len()).unwrap() = value;
            let Ok(decoded) = decode(mutated.split().freeze(), 0) else { continue };
            decoded.encode(&mut mutated, 0).unwrap();
            assert_eq!(decode(mutated.freeze(), 0), Ok(decoded));
        }
    }
}
