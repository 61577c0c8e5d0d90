//! Reads a segment from the disk, verifies it, and stores its objects.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures_util::{FutureExt, TryStreamExt, stream};
use quorate_protocol::outgoing::FileRegion;
use tokio::sync::SemaphorePermit;

use super::{
    leadership::Context,
    limits::{PART_BYTES, READS_MAX},
    problem::Problem,
};
use crate::{
    broker::bucket::Bucket,
    ids::{LeaderEpoch, Offset},
    log::ReadPace,
    partition::replica::{Replica, Upload},
    tiered::{
        manifest::{ObjectKind, ObjectName, Owner, RemoteLog, RemoteSegment},
        segment::{META_BYTES_MAX, SegmentMetaBuilder},
        store::{Condition, StoreErrorKind},
    },
};

/// The parts of one segment in flight. A connection to S3 carries 50 to 100 MB/s.
const PARTS_IN_FLIGHT_MAX: usize = 4;
/// The size of a read with [`ReadPace::Stepwise`].
const STEP_BYTES: usize = 128 << 10;

/// The batches of an attempt, which are deleted if it fails or is cancelled before they are [`Staged`].
pub(super) struct Uncommitted<'a> {
    context: &'a Context,
    owner: Owner,
    log: Option<ObjectName>,
    /// The key and the id of an incomplete multipart upload.
    multipart: Option<(String, String)>,
}

impl<'a> Uncommitted<'a> {
    pub(super) fn new(context: &'a Context, owner: Owner) -> Self {
        Self { context, owner, log: None, multipart: None }
    }

    async fn put_log(&mut self, name: ObjectName, reader: &mut Reader<'a>) -> Result<(), Problem> {
        let (bucket, key) = (&self.context.bucket, name.key(self.owner));
        if reader.rest.length <= PART_BYTES {
            let part = reader.next().await?;
            self.log = Some(name);
            bucket.put(&key, part.bytes.clone(), Condition::None).await?;
            return Ok(());
        }
        let id = bucket.begin_upload(&key).await?;
        self.multipart = Some((key.clone(), id.clone()));
        let parts = stream::try_unfold(reader, Reader::next_until_end);
        let sent = parts.map_ok(|part| part.put(self.context, &key, &id)).try_buffered(PARTS_IN_FLIGHT_MAX);
        let tags = sent.try_collect().boxed().await?;
        self.log = Some(name);
        bucket.complete_upload(&key, &id, tags).await?;
        self.multipart = None;
        Ok(())
    }
}

impl Drop for Uncommitted<'_> {
    fn drop(&mut self) {
        if let Some((key, id)) = self.multipart.take() {
            self.context.deletions.abort(key, id);
        }
        self.context.deletions.add(self.owner, self.log.take().into_iter());
    }
}

/// A segment whose batches are in the bucket. Its writer keeps it while the other objects fail, so that it stores no further copy.
pub(super) struct Staged {
    segment: RemoteSegment,
    meta: Bytes,
}

impl Staged {
    pub(super) fn is_of(&self, upload: &Upload) -> bool {
        let RemoteSegment { base, end, bytes, .. } = self.segment;
        (base, end, bytes) == (upload.base, upload.end, upload.region.length as u64)
    }

    /// Stores the other objects, which have the same bytes in each call. Returns the manifest that refers to them.
    pub(super) async fn complete(
        &self,
        bucket: &Bucket,
        log: &RemoteLog,
        epochs: &[(LeaderEpoch, Offset)],
    ) -> Result<RemoteLog, Problem> {
        let next = log.with_segment(self.segment, epochs)?;
        let meta = (self.segment.name(ObjectKind::Meta), self.meta.clone());
        for (name, bytes) in [meta].into_iter().chain(next.new_page()) {
            bucket.put(&name.key(log.owner()), bytes, Condition::None).await?;
        }
        Ok(next)
    }

    /// Returns whether the batches are still there. An operator may have tidied up a full bucket.
    pub(super) async fn is_stored(&self, bucket: &Bucket, owner: Owner) -> Result<bool, Problem> {
        match bucket.get_range(&self.segment.name(ObjectKind::Log).key(owner), 0..1).await {
            Err(error) if error.kind == StoreErrorKind::NotFound => Ok(false),
            read => Ok(read.map(|_| true)?),
        }
    }
}

/// Stores the batches of a segment.
pub(super) async fn store(
    objects: &mut Uncommitted<'_>,
    replica: &Arc<Replica>,
    log: &RemoteLog,
    upload: Upload,
    attempt: u32,
) -> Result<Staged, Problem> {
    let (context, base, end) = (objects.context, upload.base, upload.end);
    let stored = store_verified(objects, replica, log, upload, attempt).await;
    if let Err(Problem::Unreadable(_)) = stored {
        // A replica that finds the damage is repaired from the others.
        let replica = replica.clone();
        context.run_blocking(move || replica.tiering().verify_upload(base..end)).await?;
    }
    stored
}

async fn store_verified(
    objects: &mut Uncommitted<'_>,
    replica: &Arc<Replica>,
    log: &RemoteLog,
    upload: Upload,
    attempt: u32,
) -> Result<Staged, Problem> {
    let (bytes, writer) = (upload.region.length as u64, log.revision().writer);
    let mut segment =
        RemoteSegment::new(upload.base..upload.end, bytes, -1, upload.newest_ms, writer, attempt);
    // A segment that the manifest would refuse is not read.
    log.with_segment(segment, &upload.epochs)?;

    let (context, replica, builder) = (objects.context, replica.clone(), SegmentMetaBuilder::new());
    let mut reader = Reader { context, replica, rest: upload.region, index: 0, builder };
    objects.put_log(segment.name(ObjectKind::Log), &mut reader).await?;
    let meta = reader.builder.finish(upload.producer_snapshot, upload.aborted).map_err(unreadable)?;
    let (base, end) = (upload.base, upload.end);
    // No checksum covers the offset of a batch. The log start offset may lie inside the first one.
    if (meta.base() < base && !log.segments().is_empty()) || meta.end() > end {
        return Err(unreadable(format!("its batches are not within the offsets {base} to {end}")));
    }
    segment.max_timestamp = meta.max_timestamp();
    let encoded = meta.ending_at(end).encode();
    if encoded.len() as u64 > META_BYTES_MAX {
        return Err(unreadable("its producer states and aborted transactions exceed 256 MiB"));
    }
    // A restore or a repair may add a segment with both objects to the manifest, so only a sweep can decide that it is an orphan.
    objects.log = None;
    Ok(Staged { segment, meta: encoded })
}

/// Reads the parts of a segment in order.
struct Reader<'a> {
    context: &'a Context,
    replica: Arc<Replica>,
    rest: FileRegion,
    index: usize,
    builder: SegmentMetaBuilder,
}

struct Part<'a> {
    index: usize,
    bytes: Bytes,
    _memory: SemaphorePermit<'a>,
}

impl<'a> Reader<'a> {
    async fn next_until_end(&mut self) -> Result<Option<(Part<'a>, &mut Self)>, Problem> {
        if self.rest.length == 0 {
            return Ok(None);
        }
        let part = self.next().await?;
        Ok(Some((part, self)))
    }

    async fn next(&mut self) -> Result<Part<'a>, Problem> {
        let (context, index) = (self.context, self.index);
        let region = FileRegion { length: self.rest.length.min(PART_BYTES), ..self.rest.clone() };
        self.rest.position += region.length as u64;
        self.rest.length -= region.length;
        self.index += 1;

        let memory = context.limits.admit_part(&context.node, region.length).await.ok_or(Problem::Ended)?;
        let pace = context.storage.read_pace_of(&self.replica);
        let _threads =
            context.limits.reads.acquire_many(if pace == ReadPace::Full { 1 } else { READS_MAX }).await;
        let mut builder = std::mem::take(&mut self.builder);
        let verify = move || -> Result<_, Problem> {
            let bytes = read(&region, pace).map_err(unreadable)?;
            builder.push(&bytes).map_err(unreadable)?;
            Ok((bytes, builder))
        };
        let (bytes, builder) = context.run_blocking(verify).await??;
        self.builder = builder;
        Ok(Part { index, bytes, _memory: memory })
    }
}

impl Part<'_> {
    async fn put(self, context: &Context, key: &str, id: &str) -> Result<String, Problem> {
        Ok(context.bucket.put_part(key, id, self.index, self.bytes.clone()).await?)
    }
}

/// Blocks. In steps, the disk has one small read in its queue, so that fsyncs do not wait for long.
fn read(region: &FileRegion, pace: ReadPace) -> io::Result<Bytes> {
    if pace == ReadPace::Full {
        return region.read();
    }
    let mut bytes = vec![0; region.length];
    for (position, step) in (region.position..).step_by(STEP_BYTES).zip(bytes.chunks_mut(STEP_BYTES)) {
        // A read of a missing page would start the kernel's larger read-ahead.
        region.file.read_ahead(position, step.len() as u64);
        if region.file.read_at(step, position)? < step.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes.into())
}

fn unreadable(error: impl ToString) -> Problem {
    Problem::Unreadable(error.to_string())
}
