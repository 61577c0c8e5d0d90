//! Selects records by key, header and text. It compares bytes, so case matters.

use memchr::memmem::Finder;
use quorate_client::records::{Header, parse_header};
use quorate_protocol::records::{Record, RecordHeader};

use crate::params::Params;

/// A record must meet all conditions that are set.
pub(super) struct Filter {
    /// The whole key.
    key: Option<Vec<u8>>,
    /// Without a value, any header of that name.
    header: Option<Header>,
    /// A part of the key, of the value or of a header.
    text: Option<Finder<'static>>,
}

impl Filter {
    pub(super) fn new(params: &Params) -> Self {
        Self {
            key: params.get("key").map(Vec::from),
            header: params
                .get("header")
                .map(|text| parse_header(text).unwrap_or_else(|| (text.into(), None))),
            text: params.get("text").map(|text| Finder::new(text).into_owned()),
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.key.is_some() || self.header.is_some() || self.text.is_some()
    }

    /// Returns false if none of the encoded records can match, which takes far less time than decoding them.
    pub(super) fn may_match(&self, payload: &[u8]) -> bool {
        let header = self.header.as_ref().map(|(name, value)| value.as_ref().unwrap_or(name));
        self.text.as_ref().is_none_or(|text| text.find(payload).is_some())
            && self.key.iter().chain(header).all(|part| memchr::memmem::find(payload, part).is_some())
    }

    pub(super) fn matches(&self, record: &Record<'_>) -> bool {
        let has_header = |is_wanted: &dyn Fn(RecordHeader<'_>) -> bool| { record.headers }.any(is_wanted);
        self.key.as_deref().is_none_or(|key| record.key == Some(key))
            && self.header.as_ref().is_none_or(|(name, value)| {
                has_header(&|header| {
                    header.name == name && (value.is_none() || header.value == value.as_deref())
                })
            })
            && self.text.as_ref().is_none_or(|text| {
                let is_in = |field: Option<&[u8]>| field.is_some_and(|bytes| text.find(bytes).is_some());
                is_in(record.value)
                    || is_in(record.key)
                    || has_header(&|header| is_in(Some(header.name)) || is_in(header.value))
            })
    }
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
    fn keys_and_headers_match_whole_and_text_matches_in_any_field() {
        let headers = ["via=a", "via=b=c", "empty="].map(|text| parse_header(text).unwrap()).into();
        let record =
            NewRecord { timestamp: 0, key: Some("k-10".into()), value: Some("Zürich".into()), headers };
        let batch = BatchBuilder::new(Codec::None.into()).record(&record).build_uncompressed();
        let payload = &batch[HEADER_BYTES..];
        let record = Records::of(payload, 1).next().unwrap().unwrap();
        let filter = |query: &str| Filter::new(&Params::parse(query.as_bytes()).unwrap());
        for query in "key= key=k-10 header=via header=via=b=c header=empty= text=ür text=-1 text=mpt text=b="
            .split(' ')
        {
            assert!(filter(query).may_match(payload) && filter(query).matches(&record), "{query}");
        }
        for query in "key=k-1 header=vi header=via= header=empty=a text=zür key=k-10&text=x".split(' ') {
            assert!(!filter(query).matches(&record), "{query}");
        }
    }
}
