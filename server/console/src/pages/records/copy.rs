//! A record that outlives its batch.

use quorate_client::records::StoredRecord;
use quorate_protocol::records::Records;
use quorate_schemas::encode_record;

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
        let mut encoded = Vec::new();
        encode_record(&mut encoded, &record, field_bytes_max, headers_max);
        Self { partition, offset, timestamp, encoded }
    }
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
