//! A record that outlives its batch.

use quorate_client::records::StoredRecord;
use quorate_protocol::records::{RecordHeader, Records};

/// Keeps the encoding of a batch, which takes no memory for each of a million headers.
pub(super) struct RecordCopy {
    pub(super) partition: i32,
    offset: i64,
    timestamp: i64,
    encoded: Vec<u8>,
}

impl RecordCopy {
    pub(super) fn whole(partition: i32, stored: &StoredRecord<'_>) -> Self {
        Self::new(partition, stored, usize::MAX, usize::MAX)
    }

    /// Enough of a record to find its schemas.
    pub(super) fn beginning(partition: i32, stored: &StoredRecord<'_>) -> Self {
        Self::new(partition, stored, 1 << 10, 100)
    }

    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    pub(super) fn stored(&self) -> StoredRecord<'_> {
        let record =
            Records::of(&self.encoded, 1).flatten().next().expect("the record has been encoded here");
        StoredRecord { offset: self.offset, timestamp: self.timestamp, record }
    }

    fn new(partition: i32, stored: &StoredRecord<'_>, field_bytes_max: usize, headers_max: usize) -> Self {
        let StoredRecord { offset, timestamp, record } = *stored;
        let write = |body: &mut Vec<u8>, field: Option<&[u8]>| {
            let field = field.map(|bytes| bytes.get(..field_bytes_max).unwrap_or(bytes));
            write_length(body, field.map(<[u8]>::len));
            body.extend_from_slice(field.unwrap_or_default());
        };
        // The attributes, and the deltas of timestamp and offset.
        let mut body = vec![0; 3];
        write(&mut body, record.key);
        write(&mut body, record.value);
        write_length(&mut body, Some(record.headers.len().min(headers_max)));
        for RecordHeader { name, value } in record.headers.take(headers_max) {
            write(&mut body, Some(name));
            write(&mut body, value);
        }
        let mut encoded = Vec::new();
        write_length(&mut encoded, Some(body.len()));
        encoded.append(&mut body);
        Self { partition, offset, timestamp, encoded }
    }
}

/// A zigzag varint, with -1 for null.
fn write_length(into: &mut Vec<u8>, length: Option<usize>) {
    let mut rest = length.map_or(1, |length| 2 * length);
    while rest >= 0x80 {
        into.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    into.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*, test_runner::RngSeed};
    use quorate_protocol::{
        batch::HEADER_BYTES,
        builder::{BatchBuilder, NewRecord},
        compression::Codec,
    };

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

        #[test]
        fn a_copy_equals_its_record(
            key in option::of(vec(any::<u8>(), 0..3)),
            value in option::of(vec(any::<u8>(), 0..200)),
            headers in vec((vec(any::<u8>(), 0..3), option::of(vec(any::<u8>(), 0..3))), 0..3),
        ) {
            let new = NewRecord { timestamp: 0, key, value, headers };
            let batch = BatchBuilder::new(Codec::None.into()).record(&new).build_uncompressed();
            let record = Records::of(&batch[HEADER_BYTES..], 1).next().unwrap().unwrap();
            let copy = RecordCopy::whole(0, &StoredRecord { offset: 7, timestamp: 8, record });
            prop_assert_eq!((copy.stored().offset, copy.stored().timestamp, copy.stored().record), (7, 8, record));
        }
    }
}
