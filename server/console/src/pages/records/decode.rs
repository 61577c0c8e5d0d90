//! Decodes batches in bounded memory, and in slices of time between which the thread serves other pages.

use std::borrow::Cow;

use quorate_client::records::{StoredRecord, decompress, records_of};
use quorate_protocol::{batch::Batch, records::Records};
use quorate_schemas::{RecordInput, encode_record};
use tokio::sync::{Semaphore, SemaphorePermit};

/// A batch of 1 MiB may decompress to 164 MiB.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;
/// The reads of all pages that may hold a response and a decompressed batch at the same time.
const READS_MAX: usize = 8;
/// About a millisecond.
const STEPS_PER_YIELD: usize = 1024;
/// A step is a record or a header. The checksum and the codec of a small batch take as long as this many.
const STEPS_PER_BATCH: usize = 16;

/// Waits for the permit to fetch and decode. It must not be held while waiting for a browser.
pub(super) async fn permit() -> Option<SemaphorePermit<'static>> {
    static READS: Semaphore = Semaphore::const_new(READS_MAX);
    READS.acquire().await.ok()
}

/// Counts its work, for budgets.
#[derive(Default)]
pub(super) struct Decoder {
    /// The bytes that decompression has added to the fetched ones.
    pub(super) added_bytes: usize,
    pub(super) steps: usize,
}

impl Decoder {
    /// Returns the encoded records, or the reason why they cannot be read.
    pub(super) async fn payload<'a>(&mut self, batch: &Batch<'a>) -> Result<Cow<'a, [u8]>, String> {
        if self.ends_slice(STEPS_PER_BATCH) {
            tokio::task::yield_now().await;
        }
        batch.check_crc().map_err(|error| error.to_string())?;
        let payload = decompress(batch, DECOMPRESSED_BYTES_MAX as u64).await;
        let bytes = payload.as_ref().map_or(DECOMPRESSED_BYTES_MAX, |payload| payload.len());
        self.added_bytes += bytes.saturating_sub(batch.payload().len());
        payload
    }

    /// Passes the records of `payload` to `visit` until it returns false.
    pub(super) async fn visit<'a>(
        &mut self,
        batch: &'a Batch<'_>,
        payload: &'a [u8],
        visit: &mut dyn FnMut(StoredRecord<'a>) -> bool,
    ) -> Result<(), String> {
        for stored in records_of(batch.header(), payload) {
            let stored = stored.map_err(|error| error.to_string())?;
            if self.ends_slice(1 + stored.record.headers.len()) {
                tokio::task::yield_now().await;
            }
            if !visit(stored) {
                break;
            }
        }
        Ok(())
    }

    fn ends_slice(&mut self, steps: usize) -> bool {
        self.steps += steps;
        self.steps % STEPS_PER_YIELD < steps
    }
}

pub(super) fn input<'a>(partition: i32, stored: &StoredRecord<'a>) -> RecordInput<'a> {
    RecordInput::new(partition, stored.offset, stored.timestamp, stored.record)
}

/// A record that outlives its batch. It keeps the encoding, which takes no memory for each of a million headers.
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
