//! Decodes the keys and values of records, without holding the thread of the console for long.

use std::{mem, pin::pin, time::Duration};

use futures_util::FutureExt as _;
use quorate_client::records::StoredRecord;
use quorate_consensus::runtime::Clock;
use quorate_schemas::{DecodedRecord, RecordDecoder, RecordInput, Schemas};
use tokio::{runtime::Handle, sync::Semaphore, task};

use super::{copy::RecordCopy, formats::Formats};

/// A larger record takes several milliseconds, and is decoded on another thread.
const INLINE_BYTES_MAX: usize = 128 << 10;
const SLICE: Duration = Duration::from_millis(1);

pub(super) struct FieldDecoder {
    pub(super) decoder: RecordDecoder,
    /// The time of all decoding and filtering, without the waits for schemas.
    pub(super) busy: Duration,
    /// The part of `busy` since the last yield.
    slice: Duration,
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
        let result = if bytes <= INLINE_BYTES_MAX {
            Ok(inspect(&record))
        } else {
            self.inspect_on_another_thread(partition, stored, inspect).await
        };
        drop(record);
        let elapsed = self.clock.now().since(start);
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
