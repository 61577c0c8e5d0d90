//! Describes the segments of a partition from their own objects, without its manifest.

use std::collections::BTreeSet;

use quorate_protocol::batch::Batches;

use super::{
    Bucket,
    load::{self, DAMAGED_READS, LoadError},
};
use crate::{
    ids::{LeaderEpoch, Offset},
    tiered::{
        envelope::FormatError,
        keys,
        manifest::{ObjectKind, ObjectName, Owner, RemoteSegment},
        segment::{Block, META_BYTES_MAX, SegmentMeta},
        store::{Depth, StoreError, StoreErrorKind},
    },
};

/// The blocks of one request, 8 MiB.
const BLOCKS_PER_READ: usize = 32;

/// The leader epochs of some batches, each with its first offset.
pub(super) type Epochs = Vec<(LeaderEpoch, Offset)>;

/// The writer and the attempt of an upload. Those in a manifest rise with the offsets.
pub(super) type Upload = (u32, u32);

/// The objects in the prefix of a partition.
pub(super) struct StoredSegments<'a> {
    bucket: &'a Bucket,
    owner: Owner,
    /// The segments of which the listing has both objects.
    pub(super) listed: BTreeSet<(Offset, Upload)>,
    pub(super) last_writer: u32,
}

impl<'a> StoredSegments<'a> {
    pub(super) async fn list(bucket: &'a Bucket, owner: Owner) -> Result<Self, StoreError> {
        let prefix = keys::partition_prefix(owner.partition, owner.tiered_epoch);
        let keys = bucket.list_all(&prefix, Depth::All).await?.keys;
        let names =
            Vec::from_iter(keys.iter().filter_map(|key| ObjectName::parse(key.strip_prefix(&prefix)?)));
        let of_kind = |kind| {
            BTreeSet::from_iter(
                names
                    .iter()
                    .filter(|name| name.kind == kind)
                    .map(|name| (name.base, (name.writer, name.attempt))),
            )
        };
        let last_writer = names.iter().map(|name| name.writer).max().unwrap_or(0);
        Ok(Self {
            bucket,
            owner,
            listed: &of_kind(ObjectKind::Log) & &of_kind(ObjectKind::Meta),
            last_writer,
        })
    }

    /// Returns whether the objects of a segment exist. With `reads_index` or `reads_batches`, these must be intact too.
    pub(super) async fn has(
        &self,
        segment: &RemoteSegment,
        reads_index: bool,
        reads_batches: bool,
    ) -> Result<bool, StoreError> {
        let place = (segment.base, (segment.writer, segment.attempt));
        // A listing may be stale, so only a read shows that an object is missing.
        if self.listed.contains(&place) && !reads_index && !reads_batches {
            return Ok(true);
        }
        let check = async {
            let (key, meta) = self.meta(place).await?;
            let blocks = Vec::from_iter(meta.into_index().blocks_from(Offset(0)));
            let checked = if reads_batches {
                &blocks[..]
            } else {
                blocks.last().map(std::slice::from_ref).unwrap_or_default()
            };
            for blocks in checked.chunks(BLOCKS_PER_READ) {
                self.epochs_in(&key, blocks).await?;
            }
            Ok(())
        };
        Ok(unless_damaged(check.await)?.is_some())
    }

    /// Returns the entry of a manifest for a segment, and its leader epochs; `None` if it is damaged. `now_ms` stands for the time
    /// of a segment without timestamps.
    pub(super) async fn describe(
        &self,
        place: (Offset, Upload),
        now_ms: i64,
    ) -> Result<Option<(RemoteSegment, Epochs)>, StoreError> {
        let describe = async {
            let ((key, meta), (base, (writer, attempt))) = (self.meta(place).await?, place);
            let (max_timestamp, offsets) = (meta.max_timestamp(), base..meta.segment_end());
            let newest_ms = if max_timestamp < 0 { now_ms } else { max_timestamp };
            let segment =
                RemoteSegment::new(offsets, meta.bytes(), max_timestamp, newest_ms, writer, attempt);
            let blocks = Vec::from_iter(meta.into_index().blocks_from(Offset(0)));
            Ok((segment, self.epochs(&key, &blocks).await?))
        };
        Ok(unless_damaged(describe.await)?.filter(|(segment, _)| segment.base < segment.end))
    }

    /// Also returns the key of the `.log`.
    async fn meta(
        &self,
        (base, (writer, attempt)): (Offset, Upload),
    ) -> Result<(String, SegmentMeta), LoadError> {
        let [log, key] = [ObjectKind::Log, ObjectKind::Meta]
            .map(|kind| ObjectName::new(base, writer, attempt, kind).key(self.owner));
        let read = || async {
            let object = load::get(self.bucket, &key, META_BYTES_MAX).await?;
            SegmentMeta::decode(&object.bytes).map_err(|error| LoadError::Format { key: key.clone(), error })
        };
        Ok((log, repeat_damaged(read).await?))
    }

    /// Epochs never fall, so it reads the first and the last block, and those between only where the epoch changes.
    async fn epochs(&self, key: &str, blocks: &[Block]) -> Result<Epochs, LoadError> {
        let read = async |at: usize| {
            Ok::<_, LoadError>((at, self.epochs_in(key, blocks.get(at..=at).unwrap_or_default()).await?))
        };
        let (mut done, mut found) = read(0).await?;
        let mut later = if blocks.len() > 1 { vec![read(blocks.len() - 1).await?] } else { Vec::new() };
        while let Some((next, epochs)) = later.pop() {
            if next == done + 1 || found.last().map(|last| last.0) == epochs.first().map(|first| first.0) {
                found.extend(epochs);
                done = next;
            } else {
                later.extend([(next, epochs), read(done.midpoint(next)).await?]);
            }
        }
        found.dedup_by_key(|(epoch, _)| *epoch);
        // The batches of a mirror may have none.
        found.retain(|(epoch, _)| epoch.0 >= 0);
        Ok(found)
    }

    /// Reads and verifies consecutive blocks.
    async fn epochs_in(&self, key: &str, blocks: &[Block]) -> Result<Epochs, LoadError> {
        repeat_damaged(|| self.read_blocks(key, blocks)).await
    }

    async fn read_blocks(&self, key: &str, blocks: &[Block]) -> Result<Epochs, LoadError> {
        let damaged = || LoadError::Format { key: key.to_owned(), error: FormatError::Damaged };
        let Some((first, last)) = blocks.first().zip(blocks.last()) else { return Err(damaged()) };
        let bytes =
            self.bucket.get_range(key, first.positions.start..last.positions.end).await.map_err(|error| {
                match error.kind {
                    StoreErrorKind::NotFound => LoadError::Missing { key: key.to_owned() },
                    StoreErrorKind::Invalid => damaged(),
                    _ => error.into(),
                }
            })?;
        let mut rest = &bytes[..];
        if !blocks
            .iter()
            .all(|block| rest.split_off(..block.bytes()).is_some_and(|content| block.is_intact(content)))
        {
            return Err(damaged());
        }
        let headers = Batches::of(&bytes).map_while(Result::ok).map(|batch| *batch.header());
        let mut epochs = Vec::from_iter(headers.map(|header| (header.leader_epoch, header.base_offset)));
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        Ok(epochs)
    }
}

async fn repeat_damaged<T, F>(read: impl Fn() -> F) -> Result<T, LoadError>
where
    F: Future<Output = Result<T, LoadError>>,
{
    for _ in 1..DAMAGED_READS {
        match read().await {
            Err(LoadError::Format { .. }) => {}
            result => return result,
        }
    }
    read().await
}

fn unless_damaged<T>(result: Result<T, LoadError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(LoadError::Store(error)) => Err(error),
        Err(error @ LoadError::Format { error: FormatError::NewerRelease(_), .. }) => {
            Err(StoreError::new(StoreErrorKind::Rejected, error.to_string()))
        }
        result => Ok(result.ok()),
    }
}
