//! Derives types, codec and layout from one description, for the APIs whose versions `kafka_protocol` lacks. All their versions
//! are flexible.
//!
//! The types resemble those of the crate. Strings are plain, and a field that a version lacks is left out without an error.

pub(crate) use bytes::Bytes;
use bytes::{BufMut, BytesMut};
pub(crate) use kafka_protocol::protocol::StrBytes;
pub(crate) use uuid::Uuid;

use super::{
    outgoing::{OutgoingFrame, TransferableRecords},
    primitives::{STRING_BYTES_MAX, Writer as _},
};
pub(crate) use super::{
    primitives::{Malformed, Reader},
    schema::{Field, Kind, Layout},
};

/// Defines structs in the notation of `schemas::notation::layout`, with these differences:
///
/// | field | meaning |
/// |--|--|
/// | `topics: [FetchTopic]` | a struct has a name, and its own entry |
/// | `rack: string or null` | an `Option`; other fields must not be null |
/// | `lag(1..): int64 = -1` | a default other than that of the type. A tagged field with its default is not sent |
macro_rules! structs {
    ($($name:ident { $(
        $(#[tag = $tag:literal])? $field:ident $(($($versions:tt)+))?: $kind:tt $(or $null:ident)? $(= $default:expr)?
    ),* $(,)? })+) => {$(
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct $name {
            $(pub $field: structs!(@type $kind $($null)?),)*
        }

        const _: () = {
            use $crate::{derived::*, schemas::notation::{first, layout}};

            impl Default for $name {
                fn default() -> Self {
                    Self { $($field: first!($($default,)? Default::default()),)* }
                }
            }

            pastey::paste! {
                impl $name {$(
                    #[must_use]
                    pub fn [<with_ $field>](mut self, value: structs!(@type $kind $($null)?)) -> Self {
                        self.$field = value;
                        self
                    }
                )*}
            }

            impl Struct for $name {
                const LAYOUT: Layout = &[$(Field {
                    kind: <structs!(@type $kind $($null)?) as Value>::KIND,
                    versions: layout!(@versions $($($versions)+)?),
                    tag: first!($(Some($tag),)? None),
                    is_throttle_time: layout!(@is_throttle_time $field),
                }),*];

                fn fields(&self) -> impl Iterator<Item = &dyn Codec> {
                    [$(&self.$field as &dyn Codec),*].into_iter()
                }

                fn fields_mut(&mut self) -> impl Iterator<Item = &mut dyn Codec> {
                    [$(&mut self.$field as &mut dyn Codec),*].into_iter()
                }
            }
        };
    )+};
    (@type $kind:tt null) => { Option<structs!(@type $kind)> };
    (@type bool) => { bool };
    (@type int8) => { i8 };
    (@type int16) => { i16 };
    (@type uint16) => { u16 };
    (@type int32) => { i32 };
    (@type int64) => { i64 };
    (@type uuid) => { $crate::derived::Uuid };
    (@type string) => { $crate::derived::StrBytes };
    (@type bytes) => { $crate::derived::Bytes };
    (@type [$element:tt]) => { Vec<structs!(@type $element)> };
    (@type $struct:ident) => { $struct };
}

/// Implements the traits of `kafka_protocol` for the request or the response of an API.
macro_rules! message {
    ($message:ty, header $header:literal, versions $min:literal..=$max:literal) => {
        const _: () = {
            use $crate::{derived, own_bodies::*};

            impl Message for $message {
                const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $message {
                fn header_version(_: i16) -> i16 {
                    $header
                }
            }

            impl Encodable for $message {
                fn encode<B: ByteBufMut>(&self, buffer: &mut B, version: i16) -> anyhow::Result<()> {
                    anyhow::ensure!(($min..=$max).contains(&version), derived::Malformed::Version);
                    derived::encode(self, buffer, version);
                    Ok(())
                }

                fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                    let mut body = Vec::new();
                    self.encode(&mut body, version).map(|()| body.len())
                }
            }

            impl Decodable for $message {
                fn decode<B: ByteBuf>(buffer: &mut B, version: i16) -> anyhow::Result<Self> {
                    anyhow::ensure!(($min..=$max).contains(&version), derived::Malformed::Version);
                    let (body, mut message) = (buffer.copy_to_bytes(buffer.remaining()), Self::default());
                    derived::decode(&mut message, &body, version)?;
                    Ok(message)
                }
            }
        };
    };
}

pub(crate) use {message, structs};

/// The type of a field.
pub(crate) trait Value: Codec + Default {
    const KIND: Kind;
}

pub(crate) trait Codec {
    fn write(&self, output: &mut Output<'_>);

    /// Replaces a default value.
    fn read(&mut self, input: &mut Input<'_>) -> Result<(), Malformed>;
}

pub(crate) trait Struct: Default {
    const LAYOUT: Layout;

    /// The values of the fields of [`Struct::LAYOUT`].
    fn fields(&self) -> impl Iterator<Item = &dyn Codec>;

    fn fields_mut(&mut self) -> impl Iterator<Item = &mut dyn Codec>;
}

pub(crate) struct Output<'a> {
    /// The values since the last byte array.
    pending: BytesMut,
    /// Moves those values and a byte array to the target, so that large arrays are copied at most once.
    write_bytes: &'a mut dyn FnMut(&mut BytesMut, &[u8]),
    version: i16,
}

pub(crate) struct Input<'a> {
    reader: Reader<'a>,
    /// The message, of which strings and byte arrays are slices.
    body: &'a Bytes,
    version: i16,
}

pub(crate) fn encode(value: &dyn Codec, target: &mut dyn BufMut, version: i16) {
    let rest = write(value, version, &mut |pending, bytes| {
        pending.count(true, Some(bytes.len()));
        target.put_slice(pending);
        pending.clear();
        target.put_slice(bytes);
    });
    target.put_slice(&rest);
}

/// Like [`encode`], with `records` in place of the byte arrays.
pub(crate) fn encode_with_records(
    value: &dyn Codec,
    records: &mut dyn Iterator<Item = TransferableRecords>,
    frame: &mut OutgoingFrame,
    version: i16,
) {
    let rest = write(value, version, &mut |pending, _| {
        let records = records.next().unwrap_or_default();
        pending.count(true, Some(records.len()));
        frame.buffer().put_slice(pending);
        pending.clear();
        frame.push(records);
    });
    frame.buffer().put_slice(&rest);
}

/// Returns the values after the last byte array.
fn write(value: &dyn Codec, version: i16, write_bytes: &mut dyn FnMut(&mut BytesMut, &[u8])) -> BytesMut {
    let mut output = Output { pending: BytesMut::with_capacity(256), write_bytes, version };
    value.write(&mut output);
    output.pending
}

/// Decodes a body whose number of elements the check against its schema has limited.
pub(crate) fn decode(value: &mut dyn Codec, body: &Bytes, version: i16) -> Result<(), Malformed> {
    value.read(&mut Input { reader: Reader::new(body), body, version })
}

impl<S: Struct> Value for S {
    const KIND: Kind = Kind::Struct(S::LAYOUT);
}

impl<S: Struct> Codec for S {
    fn write(&self, output: &mut Output<'_>) {
        let default = S::default();
        write_fields(S::LAYOUT, &mut self.fields(), &mut default.fields(), output);
    }

    fn read(&mut self, input: &mut Input<'_>) -> Result<(), Malformed> {
        read_fields(S::LAYOUT, &mut self.fields_mut(), input)
    }
}

fn write_fields<'a>(
    layout: Layout,
    values: &mut dyn Iterator<Item = &'a dyn Codec>,
    defaults: &mut dyn Iterator<Item = &'a dyn Codec>,
    output: &mut Output<'_>,
) {
    let (version, mut tagged) = (output.version, Vec::new());
    let fields = layout.iter().zip(values.zip(defaults));
    for (field, (value, default)) in fields.filter(|(field, _)| field.versions.contains(&version)) {
        let Some(tag) = field.tag else {
            value.write(output);
            continue;
        };
        let [value, default] = [value, default].map(|value| {
            let mut bytes = Vec::new();
            encode(value, &mut bytes, version);
            bytes
        });
        tagged.extend((value != default).then_some((tag, value)));
    }
    output.pending.unsigned_varint(u32::try_from(tagged.len()).unwrap_or_default());
    tagged.iter().for_each(|(tag, value)| output.pending.tag(*tag, value));
}

fn read_fields(
    layout: Layout,
    values: &mut dyn Iterator<Item = &mut dyn Codec>,
    input: &mut Input<'_>,
) -> Result<(), Malformed> {
    let (body, version, mut tagged) = (input.body, input.version, Vec::new());
    for (field, value) in layout.iter().zip(values).filter(|(field, _)| field.versions.contains(&version)) {
        match field.tag {
            Some(tag) => tagged.push((tag, value)),
            None => value.read(input)?,
        }
    }
    input.reader.tags(true, |tag, reader| {
        let known = tagged.iter_mut().find(|(known, _)| *known == tag);
        known.map_or(Ok(()), |(_, value)| value.read(&mut Input { reader, body, version }))
    })
}

impl<S: Struct> Value for Option<S> {
    const KIND: Kind = Kind::NullableStruct(S::LAYOUT);
}

impl<S: Struct> Codec for Option<S> {
    fn write(&self, output: &mut Output<'_>) {
        output.pending.put_i8(if self.is_some() { 1 } else { -1 });
        self.iter().for_each(|value| value.write(output));
    }

    fn read(&mut self, input: &mut Input<'_>) -> Result<(), Malformed> {
        if input.reader.i8()? == 1 { self.insert(S::default()).read(input) } else { Ok(()) }
    }
}

/// Implements the traits for a type from its kind, and the bodies of `write` and `read`.
macro_rules! value {
    ($($(<$element:ident>)? for $type:ty: $kind:expr, |$value:ident, $output:ident| $write:expr, |$input:ident| $read:expr;)+) => {$(
        impl$(<$element: Value>)? Value for $type {
            const KIND: Kind = $kind;
        }

        impl$(<$element: Value>)? Codec for $type {
            fn write(&self, $output: &mut Output<'_>) {
                let $value = self;
                $write;
            }

            fn read(&mut self, $input: &mut Input<'_>) -> Result<(), Malformed> {
                *self = $read;
                Ok(())
            }
        }
    )+};
}

value! {
    for bool: Kind::Fixed(1), |value, output| output.pending.bool(*value), |input| input.reader.bool()?;
    for i8: Kind::Fixed(1), |value, output| output.pending.put_i8(*value), |input| input.reader.i8()?;
    for i16: Kind::Fixed(2), |value, output| output.pending.put_i16(*value), |input| input.reader.i16()?;
    for u16: Kind::Fixed(2), |value, output| output.pending.put_u16(*value), |input| input.reader.i16()?.cast_unsigned();
    for i32: Kind::Fixed(4), |value, output| output.pending.put_i32(*value), |input| input.reader.i32()?;
    for i64: Kind::Fixed(8), |value, output| output.pending.put_i64(*value), |input| input.reader.i64()?;
    for Uuid: Kind::Fixed(16), |value, output| output.pending.uuid(*value), |input| input.reader.uuid()?;
    for StrBytes: Kind::String, |value, output| output.string(Some(value)), |input| required(input.string())?;
    for Option<StrBytes>: Kind::String, |value, output| output.string(value.as_ref()), |input| input.string()?;
    for Bytes: Kind::Bytes, |value, output| (output.write_bytes)(&mut output.pending, value),
        |input| input.body.slice_ref(required(input.reader.nullable_bytes(true))?);
    <T> for Vec<T>: Kind::Array(&T::KIND), |value, output| output.array(Some(value)), |input| required(input.array())?;
    <T> for Option<Vec<T>>: Kind::Array(&T::KIND), |value, output| output.array(value.as_deref()), |input| input.array()?;
}

fn required<T>(value: Result<Option<T>, Malformed>) -> Result<T, Malformed> {
    value?.ok_or(Malformed::Value)
}

impl Output<'_> {
    /// Truncates a string that the receiver would reject, such as an error message with many names.
    fn string(&mut self, value: Option<&StrBytes>) {
        let value = value.map(|value| value.split_at(value.floor_char_boundary(STRING_BYTES_MAX)).0);
        self.pending.nullable_string(true, value);
    }

    fn array<T: Value>(&mut self, elements: Option<&[T]>) {
        self.pending.count(true, elements.map(<[T]>::len));
        elements.into_iter().flatten().for_each(|element| element.write(self));
    }
}

impl Input<'_> {
    fn string(&mut self) -> Result<Option<StrBytes>, Malformed> {
        let bytes = self.reader.string_bytes(true)?.map(|bytes| self.body.slice_ref(bytes));
        bytes.map(|bytes| StrBytes::from_utf8(bytes).map_err(|_| Malformed::NotUtf8)).transpose()
    }

    fn array<T: Value>(&mut self) -> Result<Option<Vec<T>>, Malformed> {
        let Some(count) = self.reader.nullable_count(true, 1)? else { return Ok(None) };
        let element = |_| {
            let mut element = T::default();
            element.read(self).map(|()| element)
        };
        (0..count).map(element).collect::<Result<_, _>>().map(Some)
    }
}

#[cfg(test)]
#[path = "derived_test.rs"]
mod tests;
