//! Decodes the batches of a Fetch response.

use std::borrow::Cow;

use quorate_protocol::{
    batch::{Batch, BatchError, BatchHeader, Batches},
    compression::{Codec, Decompressor, STORED_BYTES_MAX},
    records::{MalformedRecord, Record, Records},
};

/// Small enough to be cleared for each batch.
const CHUNK_BYTES: usize = 16 << 10;
/// About a millisecond of the slowest codec.
const CHUNKS_PER_YIELD: usize = 16;

/// A record with its place in the log.
#[derive(Clone, Copy)]
pub struct StoredRecord<'a> {
    pub offset: i64,
    /// In ms since the Unix epoch; -1 without one.
    pub timestamp: i64,
    pub record: Record<'a>,
}

/// Omits a truncated last batch, which the next fetch returns whole.
pub(crate) fn whole_batches(bytes: &[u8]) -> impl Iterator<Item = Result<Batch<'_>, BatchError>> {
    Batches::of(bytes).take_while(|batch| !matches!(batch, Err(BatchError::Incomplete { .. })))
}

/// Returns the encoded records of a batch. Yields to other tasks while it decompresses.
///
/// # Errors
/// The compressed data are invalid, or decompress to more than `bytes_max`.
pub async fn decompress<'a>(batch: &Batch<'a>, bytes_max: u64) -> Result<Cow<'a, [u8]>, String> {
    let codec = batch.header().codec().ok_or("unknown compression codec")?;
    if codec == Codec::None {
        return Ok(Cow::Borrowed(batch.payload()));
    }
    let mut stream =
        Decompressor::new(codec, batch.payload(), bytes_max).map_err(|error| error.to_string())?;
    let (mut plain, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES]);
    loop {
        for _ in 0..CHUNKS_PER_YIELD {
            match stream.fill(&mut chunk).map_err(|error| error.to_string())? {
                0 => return Ok(Cow::Owned(plain)),
                count => plain.extend_from_slice(chunk.get(..count).unwrap_or_default()),
            }
        }
        tokio::task::yield_now().await;
    }
}

/// Verifies a batch, and returns its encoded records unless it is a marker or `is_hidden`.
pub(crate) async fn visible_records<'a>(
    batch: &Batch<'a>,
    is_hidden: bool,
) -> Result<Option<Cow<'a, [u8]>>, String> {
    batch.check_crc().map_err(|error| error.to_string())?;
    if is_hidden || batch.header().attributes.is_control() {
        return Ok(None);
    }
    decompress(batch, STORED_BYTES_MAX).await.map(Some)
}

/// Iterates over the result of [`decompress`].
pub fn records_of<'a>(
    header: &'a BatchHeader,
    payload: &'a [u8],
) -> impl Iterator<Item = Result<StoredRecord<'a>, MalformedRecord>> {
    let append_time = header.attributes.is_log_append_time().then_some(header.max_timestamp);
    Records::of(payload, header.count).map(move |record| {
        record.map(|record| StoredRecord {
            offset: header.base_offset.0.saturating_add(i64::from(record.offset_delta)),
            timestamp: append_time.unwrap_or(header.base_timestamp.saturating_add(record.timestamp_delta)),
            record,
        })
    })
}
