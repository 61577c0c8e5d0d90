//! Decodes the keys and values of records, without holding the thread of the console for long.

use std::{mem, pin::pin, time::Duration};

use futures_util::FutureExt as _;
use quorate_client::records::StoredRecord;
use quorate_consensus::runtime::{Clock, Moment};
use quorate_schemas::{DecodedRecord, RecordDecoder, RecordInput, Schemas};
use tokio::{runtime::Handle, sync::Semaphore, task};

use super::{copy::RecordCopy, formats::Formats};

/// A larger record takes several milliseconds, and is decoded on another thread.
const INLINE_BYTES_MAX: usize = 128 << 10;
const SLICE: Duration = Duration::from_millis(1);
/// A filter may take 100 ms for a small record, and every step of every other page would wait for that.
const SLOW_RECORD_TIME: Duration = Duration::from_millis(5);
/// A single slow record may only have been preempted. A second among so many is a sign of the filter.
const SLOW_RECORD_WINDOW: usize = 64;
/// After that second one, all records go to another thread for this multiple of its time.
const OFFLOAD_FACTOR: u32 = 100;

pub(super) struct FieldDecoder {
    pub(super) decoder: RecordDecoder,
    /// The time of all decoding and filtering, without the waits for schemas.
    pub(super) busy: Duration,
    /// The part of `busy` since the last yield.
    slice: Duration,
    records_since_slow: usize,
    offloads_until: Moment,
    schemas: Schemas,
    topic: String,
    formats: Formats,
    clock: Clock,
}

impl FieldDecoder {
    pub(super) fn new(
        schemas: &Schemas,
        topic: &str,
        formats: &Formats,
        clock: &Clock,
    ) -> Result<Self, String> {
        Ok(Self {
            decoder: formats.decoder(schemas, topic)?,
            busy: Duration::ZERO,
            slice: Duration::ZERO,
            records_since_slow: SLOW_RECORD_WINDOW,
            offloads_until: Moment::default(),
            schemas: schemas.clone(),
            topic: topic.to_owned(),
            formats: formats.clone(),
            clock: clock.clone(),
        })
    }

    /// Loads the schemas of a record. Returns false if the registry takes longer than `timeout`.
    pub(super) async fn load(
        &mut self,
        partition: i32,
        stored: &StoredRecord<'_>,
        timeout: Duration,
    ) -> bool {
        let mut loading = pin!(self.decoder.decode(input(partition, stored)));
        // Only the first record of a schema needs a timer.
        (&mut loading).now_or_never().is_some() || self.clock.timeout(timeout, loading).await.is_ok()
    }

    /// Returns the result of `inspect` for the decoded record. Waits for the registry as long as its client does.
    pub(super) async fn inspect<T: Send + 'static>(
        &mut self,
        partition: i32,
        stored: &StoredRecord<'_>,
        inspect: impl FnOnce(&DecodedRecord<'_>) -> T + Send + 'static,
    ) -> Result<T, String> {
        let record = self.decoder.decode(input(partition, stored)).await;
        let (start, fields) = (self.clock.now(), [stored.record.key, stored.record.value]);
        let headers =
            stored.record.headers.map(|header| 1 + header.name.len() + header.value.map_or(0, <[u8]>::len));
        let bytes: usize = fields.into_iter().flatten().map(<[u8]>::len).chain(headers).sum();
        let is_inline = bytes <= INLINE_BYTES_MAX && start >= self.offloads_until;
        let result = if is_inline {
            Ok(inspect(&record))
        } else {
            self.inspect_on_another_thread(partition, stored, inspect).await
        };
        drop(record);
        let elapsed = self.clock.now().since(start);
        if is_inline && elapsed >= SLOW_RECORD_TIME {
            if mem::take(&mut self.records_since_slow) < SLOW_RECORD_WINDOW {
                self.offloads_until = start.plus(elapsed * OFFLOAD_FACTOR);
            }
        } else if is_inline {
            self.records_since_slow += 1;
        }
        self.busy += elapsed;
        self.slice += elapsed;
        if self.slice >= SLICE {
            self.slice = Duration::ZERO;
            task::yield_now().await;
        }
        result
    }

    async fn inspect_on_another_thread<T: Send + 'static>(
        &mut self,
        partition: i32,
        stored: &StoredRecord<'_>,
        inspect: impl FnOnce(&DecodedRecord<'_>) -> T + Send + 'static,
    ) -> Result<T, String> {
        /// The decoded form of a large record may take 64 MiB.
        static LARGE_RECORDS: Semaphore = Semaphore::const_new(1);
        let permit = LARGE_RECORDS.acquire().await;
        // The decoder has the schemas and the failures that it has waited for.
        let mut decoder = mem::replace(&mut self.decoder, self.formats.decoder(&self.schemas, &self.topic)?);
        let (copy, runtime) = (RecordCopy::whole(partition, stored), Handle::current());
        let inspected = task::spawn_blocking(move || {
            // The work continues if the page is closed.
            let _permit = permit;
            let result = inspect(&runtime.block_on(decoder.decode(input(partition, &copy.stored()))));
            (result, decoder)
        });
        let (result, decoder) = inspected.await.map_err(|_| "the decoder has failed: see the node's log")?;
        self.decoder = decoder;
        Ok(result)
    }
}

fn input<'a>(partition: i32, stored: &StoredRecord<'a>) -> RecordInput<'a> {
    RecordInput::new(partition, stored.offset, stored.timestamp, stored.record)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use quorate_protocol::{
        batch::HEADER_BYTES, builder::BatchBuilder, compression::Codec, records::Records,
    };

    use super::*;

    #[tokio::test]
    async fn a_slow_filter_moves_to_another_thread() {
        let batch = BatchBuilder::new(Codec::None.into()).simple(0, None, None).build_uncompressed();
        let record = Records::of(&batch[HEADER_BYTES..], 1).next().unwrap().unwrap();
        let stored = StoredRecord { offset: 0, timestamp: 0, record };
        let mut fields =
            FieldDecoder::new(&Schemas::default(), "t", &Formats::default(), &Clock::system()).unwrap();
        for is_inline in [true, true, false] {
            let slow = |_: &DecodedRecord<'_>| {
                thread::sleep(SLOW_RECORD_TIME * 10);
                thread::current().id()
            };
            assert_eq!(fields.inspect(0, &stored, slow).await.unwrap() == thread::current().id(), is_inline);
        }
    }
}
