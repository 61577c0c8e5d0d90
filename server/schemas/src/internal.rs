//! The records of the internal topics. A key begins with its type, and a value with its version.

mod groups;
mod layout;
mod states;

use quorate_metadata::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use quorate_protocol::primitives::Reader;

use self::layout::{RecordType, read};
use crate::Datum;

/// The types of the records in a topic.
#[derive(Clone, Copy)]
pub(crate) struct InternalTopic(&'static [RecordType]);

impl InternalTopic {
    pub(crate) fn of(topic: &str) -> Option<Self> {
        match topic {
            CONSUMER_OFFSETS => Some(Self(groups::TYPES)),
            TRANSACTION_STATE => Some(Self(states::TRANSACTION_TYPES)),
            SHARE_GROUP_STATE => Some(Self(states::SHARE_TYPES)),
            _ => None,
        }
    }

    pub(crate) fn decode_key(self, key: &[u8]) -> Result<Datum, String> {
        let mut reader = Reader::new(key);
        let record = self.read_type(&mut reader)?;
        let fields = read(record.key, reader, 0, false)
            .map_err(|error| format!("invalid key of {}: {error}", record.name))?;
        Ok(Datum::Object(
            [("type".into(), Datum::Text(record.name.to_owned()))].into_iter().chain(fields).collect(),
        ))
    }

    pub(crate) fn decode_value(self, key: Option<&[u8]>, value: &[u8]) -> Result<Datum, String> {
        let record = self.read_type(&mut Reader::new(key.unwrap_or_default()))?;
        let invalid = |error| format!("invalid value of {}: {error}", record.name);
        let mut reader = Reader::new(value);
        let version = reader.i16().map_err(invalid)?;
        if !(0..=record.version_max).contains(&version) {
            return Err(format!("unknown version {version} of {}", record.name));
        }
        let mut fields = read(record.value, reader, version, version >= record.flexible).map_err(invalid)?;
        groups::decode_consumer_protocol(&mut fields);
        Ok(Datum::Object(fields))
    }

    fn read_type(self, key: &mut Reader<'_>) -> Result<&'static RecordType, String> {
        let number = key.i16().map_err(|_| "the key has no record type")?;
        let record = self.0.iter().find(|record| record.number == number);
        record.ok_or_else(|| format!("unknown record type {number}"))
    }
}
