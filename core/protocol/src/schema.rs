//! Checks a message against its schema before `kafka_protocol` decodes it. The check allocates nothing and rejects
//! lengths that exceed the message, for which the decoder would allocate memory.
//!
//! A schema is a string with one token per field, in the order of the encoding:
//!
//! | token | field |
//! |--|--|
//! | `b` `h` `i` `l` `u` | INT8, INT16, INT32, INT64 (or FLOAT64), UUID |
//! | `s` `y` | STRING, BYTES; nullable or not |
//! | `( x )` | array of a primitive type |
//! | `[ … ]` | array of structs |
//! | `{ … }` | nullable struct |
//! | `: … ;` | struct that is never null |
//! | `< 0 x >` | tagged field 0 of type x |
//!
//! A token may have a version range: `b4+` from version 4 on, `b8-10` from 8 to 10, `(-5` up to 5. In flexible versions
//! every struct ends with tagged fields and lengths are compact; the schema does not mention it.

use super::primitives::{Malformed, Reader};

/// The maximum number of array elements and tagged fields in a message. An element of one byte takes up to 70 bytes
/// after decoding, so that this limits a request to about 7 MB.
pub const ELEMENTS_MAX: usize = 100_000;

/// The same for the response of a broker. That to Metadata has 7 for each partition with three replicas.
const RESPONSE_ELEMENTS_MAX: usize = 100 * ELEMENTS_MAX;

/// The maximum nesting; Kafka's deepest schema has 5 levels.
const DEPTH_MAX: usize = 8;

/// Checks `body` against `schema`. Trailing bytes are ignored.
pub fn check(schema: &str, body: &[u8], version: i16, flexible: bool) -> Result<(), Malformed> {
    let mut checker = SchemaChecker { reader: Reader::new(body), version, flexible, elements: ELEMENTS_MAX };
    checker.structure(schema, DEPTH_MAX)
}

/// Like [`check`], with the limit for responses.
pub fn check_response(schema: &str, body: &[u8], version: i16, flexible: bool) -> Result<(), Malformed> {
    let mut checker =
        SchemaChecker { reader: Reader::new(body), version, flexible, elements: RESPONSE_ELEMENTS_MAX };
    checker.structure(schema, DEPTH_MAX)
}

struct SchemaChecker<'a> {
    reader: Reader<'a>,
    version: i16,
    flexible: bool,
    elements: usize,
}

impl SchemaChecker<'_> {
    fn structure(&mut self, schema: &str, depth: usize) -> Result<(), Malformed> {
        let version = self.version;
        for field in Fields(schema).filter(|field| field.kind != b'<' && field.is_in(version)) {
            self.value(&field, depth)?;
        }
        self.tags(schema, depth)
    }

    fn value(&mut self, field: &Field<'_>, depth: usize) -> Result<(), Malformed> {
        match field.kind {
            b'b' => self.reader.take(1).map(drop),
            b'h' => self.reader.take(2).map(drop),
            b'i' => self.reader.take(4).map(drop),
            b'l' => self.reader.take(8).map(drop),
            b'u' => self.reader.take(16).map(drop),
            b's' => self.reader.nullable_string(self.flexible).map(drop),
            b'y' => self.reader.nullable_bytes(self.flexible).map(drop),
            b'(' | b'[' => self.elements(field, depth.checked_sub(1).ok_or(Malformed::Version)?),
            b'{' => match self.reader.i8()? {
                1 => self.structure(field.inner, depth.checked_sub(1).ok_or(Malformed::Version)?),
                _ => Ok(()),
            },
            b':' => self.structure(field.inner, depth.checked_sub(1).ok_or(Malformed::Version)?),
            _ => Err(Malformed::Version),
        }
    }

    fn elements(&mut self, array: &Field<'_>, depth: usize) -> Result<(), Malformed> {
        let mut least = fields_min(array.inner, self.version, self.flexible);
        if array.kind == b'[' {
            least += usize::from(self.flexible);
        }
        let count = self.reader.nullable_count(self.flexible, least)?.unwrap_or(0);
        self.elements = self.elements.checked_sub(count).ok_or(Malformed::TooManyElements)?;
        for _ in 0..count {
            if array.kind == b'[' {
                self.structure(array.inner, depth)?;
            } else if let Some(element) = Fields(array.inner).next() {
                self.value(&element, depth)?;
            }
        }
        Ok(())
    }

    fn tags(&mut self, schema: &str, depth: usize) -> Result<(), Malformed> {
        if !self.flexible {
            return Ok(());
        }
        let mut elements = self.elements;
        let mut reader = self.reader;
        reader.tags(true, |tag, value| {
            elements = elements.checked_sub(1).ok_or(Malformed::TooManyElements)?;
            let mut fields = Fields(schema).filter(|field| field.kind == b'<');
            let Some(known) = fields.find(|field| field.tag() == Some(tag)) else { return Ok(()) };
            if !known.is_in(self.version) {
                return Err(Malformed::Version);
            }
            let mut inner = SchemaChecker { reader: value, version: self.version, flexible: true, elements };
            for field in Fields(known.inner).skip(1) {
                inner.value(&field, depth)?;
            }
            elements = inner.elements;
            inner.reader.finish().map_err(|_| Malformed::TagLength)
        })?;
        self.elements = elements;
        self.reader = reader;
        Ok(())
    }
}

/// The minimum size of a struct without its tagged fields.
fn fields_min(schema: &str, version: i16, flexible: bool) -> usize {
    let least = |field: Field<'_>| match field.kind {
        b'b' | b'{' => 1,
        b'h' => 2,
        b'i' => 4,
        b'l' => 8,
        b'u' => 16,
        b's' if !flexible => 2,
        b'y' | b'(' | b'[' if !flexible => 4,
        b'<' => 0,
        _ => 1,
    };
    Fields(schema).filter(|field| field.is_in(version)).map(least).sum()
}

/// A token of a schema, with the content of its bracket.
struct Field<'s> {
    kind: u8,
    versions: &'s str,
    inner: &'s str,
}

impl Field<'_> {
    fn is_in(&self, version: i16) -> bool {
        let number =
            |text: &str, default| if text.is_empty() { default } else { text.parse().unwrap_or(default) };
        match (self.versions.strip_suffix('+'), self.versions.split_once('-')) {
            (Some(from), _) => version >= number(from, 0),
            (None, Some((from, to))) => version >= number(from, 0) && version <= number(to, i16::MAX),
            (None, None) => self.versions.is_empty() || version == number(self.versions, -1),
        }
    }

    fn tag(&self) -> Option<u32> {
        self.inner.split_ascii_whitespace().next()?.parse().ok()
    }
}

/// Iterates over the tokens of a struct.
struct Fields<'s>(&'s str);

impl<'s> Iterator for Fields<'s> {
    type Item = Field<'s>;

    fn next(&mut self) -> Option<Field<'s>> {
        let text = self.0.trim_ascii_start();
        let kind = *text.as_bytes().first()?;
        let end = text.find(' ').unwrap_or(text.len());
        let (token, rest) = text.split_at_checked(end)?;
        let versions = token.get(1..)?;
        if !matches!(kind, b'(' | b'[' | b'{' | b':' | b'<') {
            self.0 = rest;
            return Some(Field { kind, versions, inner: "" });
        }
        let close = closing(rest)?;
        let (inner, after) = rest.split_at_checked(close)?;
        self.0 = after.get(1..)?;
        Some(Field { kind, versions, inner })
    }
}

/// The position of the bracket that closes the one before `text`.
fn closing(text: &str) -> Option<usize> {
    let mut open = 1;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'(' | b'[' | b'{' | b':' | b'<' => open += 1,
            b')' | b']' | b'}' | b';' | b'>' => open -= 1,
            _ => {}
        }
        if open == 0 {
            return Some(at);
        }
    }
    None
}

#[cfg(test)]
#[path = "schema_test.rs"]
mod tests;
