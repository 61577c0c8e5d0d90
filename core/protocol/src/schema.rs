//! Checks a message against its schema before `kafka_protocol` decodes it. The check allocates nothing and rejects
//! lengths that exceed the message, for which the decoder would allocate memory.

use std::ops::RangeInclusive;

use super::{
    apis::ApiKey,
    primitives::{Malformed, Reader},
};

/// The maximum number of array elements and tagged fields in a message. An element of one byte takes up to 70 bytes
/// after decoding, so that this limits a request to about 7 MB.
pub const ELEMENTS_MAX: usize = 100_000;

/// The same for the response of a broker. That to Metadata has 7 for each partition with three replicas.
pub(super) const RESPONSE_ELEMENTS_MAX: usize = 100 * ELEMENTS_MAX;

/// The encoding of the messages of an API.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    pub key: ApiKey,
    pub name: &'static str,
    /// The oldest version that the schema describes.
    pub min: i16,
    /// The newest one. Clients send it if they have its codec.
    pub max: i16,
    /// The first flexible version: compact lengths and tagged fields (KIP-482).
    pub flexible: i16,
    pub(crate) request: Option<Layout>,
    pub(crate) response: Option<Layout>,
}

impl Schema {
    #[must_use]
    pub const fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible
    }

    #[must_use]
    pub const fn has_flexible_response_header(&self, version: i16) -> bool {
        self.is_flexible(version) && self.key.has_response_header_tags()
    }
}

/// The fields of a struct, in the order of their encoding.
pub type Layout = &'static [Field];

#[derive(Debug)]
pub struct Field {
    pub(crate) kind: Kind,
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) tag: Option<u32>,
    pub(crate) is_throttle_time: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// A number or UUID of so many bytes.
    Fixed(usize),
    String,
    Bytes,
    Array(&'static Kind),
    Struct(Layout),
    NullableStruct(Layout),
}

/// Checks `body` against `layout`. Trailing bytes are ignored.
pub fn check(layout: Layout, body: &[u8], version: i16, flexible: bool) -> Result<(), Malformed> {
    let mut checker = SchemaChecker { reader: Reader::new(body), version, flexible, elements: ELEMENTS_MAX };
    checker.structure(layout)
}

/// Like [`check`], with the limit for responses.
pub fn check_response(layout: Layout, body: &[u8], version: i16, flexible: bool) -> Result<(), Malformed> {
    let mut checker =
        SchemaChecker { reader: Reader::new(body), version, flexible, elements: RESPONSE_ELEMENTS_MAX };
    checker.structure(layout)
}

/// Skips the fields of a response before its throttle time; `None` if the version has none.
pub(crate) fn skip_to_throttle_time(
    layout: Layout,
    reader: Reader<'_>,
    version: i16,
    flexible: bool,
) -> Option<Reader<'_>> {
    let before =
        layout.iter().position(|field| field.is_throttle_time && field.versions.contains(&version))?;
    let mut checker = SchemaChecker { reader, version, flexible, elements: RESPONSE_ELEMENTS_MAX };
    untagged(layout.get(..before)?, version).try_for_each(|kind| checker.value(kind)).ok()?;
    Some(checker.reader)
}

struct SchemaChecker<'a> {
    reader: Reader<'a>,
    version: i16,
    flexible: bool,
    elements: usize,
}

impl SchemaChecker<'_> {
    fn structure(&mut self, layout: Layout) -> Result<(), Malformed> {
        untagged(layout, self.version).try_for_each(|kind| self.value(kind))?;
        self.tags(layout)
    }

    fn value(&mut self, kind: Kind) -> Result<(), Malformed> {
        match kind {
            Kind::Fixed(bytes) => self.reader.take(bytes).map(drop),
            Kind::String => self.reader.nullable_string(self.flexible).map(drop),
            Kind::Bytes => self.reader.nullable_bytes(self.flexible).map(drop),
            Kind::Array(element) => self.array(*element),
            Kind::Struct(layout) => self.structure(layout),
            Kind::NullableStruct(layout) => match self.reader.i8()? {
                1 => self.structure(layout),
                _ => Ok(()),
            },
        }
    }

    fn array(&mut self, element: Kind) -> Result<(), Malformed> {
        let least = |kind| match kind {
            Kind::Fixed(bytes) => bytes,
            Kind::String if !self.flexible => 2,
            Kind::Bytes | Kind::Array(_) if !self.flexible => 4,
            _ => 1,
        };
        let element_bytes_min = match element {
            Kind::Struct(layout) => {
                untagged(layout, self.version).map(least).sum::<usize>() + usize::from(self.flexible)
            }
            kind => least(kind),
        };
        let count = self.reader.nullable_count(self.flexible, element_bytes_min)?.unwrap_or(0);
        self.elements = self.elements.checked_sub(count).ok_or(Malformed::TooManyElements)?;
        (0..count).try_for_each(|_| self.value(element))
    }

    fn tags(&mut self, layout: Layout) -> Result<(), Malformed> {
        let Self { ref mut reader, ref mut elements, version, flexible } = *self;
        reader.tags(flexible, |tag, value| {
            *elements = elements.checked_sub(1).ok_or(Malformed::TooManyElements)?;
            let Some(known) = layout.iter().find(|field| field.tag == Some(tag)) else { return Ok(()) };
            if !known.versions.contains(&version) {
                return Err(Malformed::Version);
            }
            let mut inner = SchemaChecker { reader: value, version, flexible, elements: *elements };
            inner.value(known.kind)?;
            *elements = inner.elements;
            inner.reader.finish().map_err(|_| Malformed::TagLength)
        })
    }
}

/// The fields of a version that precede the tagged ones.
fn untagged(layout: Layout, version: i16) -> impl Iterator<Item = Kind> {
    let present = layout.iter().filter(move |field| field.tag.is_none() && field.versions.contains(&version));
    present.map(|field| field.kind)
}

#[cfg(test)]
#[path = "schema_test.rs"]
mod tests;
