//! Selects records by their bytes, so that only those have to be decoded whose bytes do not decide.

use quorate_client::records::{Header, parse_header};
use quorate_protocol::records::Record;
use quorate_schemas::{Conditions, TextSearch};

use crate::params::Params;

/// A record must meet all conditions that are set.
pub(super) struct Filter {
    pub(super) conditions: Conditions,
    /// Without a value, any header of that name.
    header: Option<Header>,
    /// A part of the key, of the value or of a header, in any case.
    text: Option<TextSearch>,
    /// The text has characters that some writers of JSON escape.
    may_be_escaped: bool,
}

/// The relation between the bytes of a record and its decoded text.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Encoding {
    /// The bytes are the text, apart from the escapes of JSON.
    Literal,
    /// As `Literal`, in a batch that has failed [`Filter::may_match_literally`].
    LiteralMismatch,
    Decoded,
}

impl Filter {
    pub(super) fn new(params: &Params) -> Self {
        let is_never_escaped = |c: char| c.is_ascii_alphanumeric() || " _-.,:@".contains(c);
        let mut conditions = Conditions::default();
        [conditions.key, conditions.text] = ["key", "text"].map(|name| params.get(name).map(str::to_owned));
        conditions.expression = Some(params.text("filter").trim().to_owned()).filter(|text| !text.is_empty());
        Self {
            conditions,
            header: params
                .get("header")
                .map(|text| parse_header(text).unwrap_or_else(|| (text.into(), None))),
            text: params.get("text").map(TextSearch::new),
            may_be_escaped: !params.text("text").chars().all(is_never_escaped),
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.header.is_some() || self.conditions != Conditions::default()
    }

    /// Returns false if none of the encoded records has the header, which takes far less time than parsing them.
    pub(super) fn may_have_header(&self, payload: &[u8]) -> bool {
        self.header.as_ref().is_none_or(|(name, value)| contains(payload, value.as_ref().unwrap_or(name)))
    }

    /// Returns false if none of the encoded records has the key and the text in its bytes.
    pub(super) fn may_match_literally(&self, payload: &[u8]) -> bool {
        self.conditions.key.as_ref().is_none_or(|key| contains(payload, key.as_bytes()))
            && self.text.as_ref().is_none_or(|text| text.is_in(payload) || self.has_escape(payload))
    }

    /// `None` if the decoded record decides.
    pub(super) fn matches_bytes(&self, record: &Record<'_>, encoding: Encoding) -> Option<bool> {
        let has_header = |(name, value): &Header| {
            { record.headers }
                .any(|header| header.name == name && (value.is_none() || header.value == value.as_deref()))
        };
        if encoding == Encoding::LiteralMismatch || !self.header.as_ref().is_none_or(has_header) {
            return Some(false);
        }
        let has_key = self.conditions.key.as_ref().is_none_or(|key| record.key == Some(key.as_bytes()));
        if encoding == Encoding::Decoded {
            return (has_key && self.text.is_none() && self.conditions.expression.is_none()).then_some(true);
        }
        if !has_key {
            return Some(false);
        }
        let fields = || [record.value, record.key].into_iter().flatten();
        let headers = record.headers.flat_map(|header| [Some(header.name), header.value]).flatten();
        let has_text =
            self.text.as_ref().is_none_or(|text| fields().chain(headers).any(|bytes| text.is_in(bytes)));
        if !has_text && !fields().any(|bytes| self.has_escape(bytes)) {
            return Some(false);
        }
        (has_text && self.conditions.expression.is_none()).then_some(true)
    }

    fn has_escape(&self, bytes: &[u8]) -> bool {
        self.may_be_escaped && memchr::memchr(b'\\', bytes).is_some()
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    memchr::memmem::find(bytes, part).is_some()
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{
        batch::HEADER_BYTES,
        builder::{BatchBuilder, NewRecord},
        compression::Codec,
        records::Records,
    };

    use super::*;

    #[test]
    fn keys_and_headers_match_whole_and_text_matches_in_any_field_and_case() {
        let headers = ["via=a", "via=b=c", "empty="].map(|text| parse_header(text).unwrap()).into();
        let record =
            NewRecord { timestamp: 0, key: Some("k-10".into()), value: Some("Zürich".into()), headers };
        let batch = BatchBuilder::new(Codec::None.into()).record(&record).build_uncompressed();
        let payload = &batch[HEADER_BYTES..];
        let record = Records::of(payload, 1).next().unwrap().unwrap();
        let filter = |query: &str| Filter::new(&Params::parse(query.as_bytes()).unwrap());
        for query in "key= key=k-10 header=via header=via=b=c header=empty= text=zÜR text=-1 text=MPT text=b="
            .split(' ')
        {
            assert!(
                filter(query).may_have_header(payload) && filter(query).may_match_literally(payload),
                "{query}"
            );
            assert_eq!(filter(query).matches_bytes(&record, Encoding::Literal), Some(true), "{query}");
        }
        for query in
            "key=k-1 key=K-10 header=vi header=via= header=empty=a text=zur key=k-10&text=x".split(' ')
        {
            assert_eq!(filter(query).matches_bytes(&record, Encoding::Literal), Some(false), "{query}");
        }
        for query in ["key=7", "text=x", "filter=true"] {
            assert_eq!(filter(query).matches_bytes(&record, Encoding::Decoded), None, "{query}");
        }
    }
}
