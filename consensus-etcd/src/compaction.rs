//! Compaction: writes a snapshot's chunks, then the key that makes it the newest snapshot, then deletes the entries and
//! snapshots that it replaces. Every step is a transaction with the fence of this node's leadership.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use quorate_consensus::{CompactError, LogIndex, Snapshot, SnapshotError, SnapshotMeta};

use crate::{
    log_state::LogState,
    shared::{Fence, Shared},
    storage::{
        Op, Range, Revision, StoreError, Txn,
        keys::Keys,
        records::{SnapshotRecord, read_entry},
    },
};

/// Entries deleted by one transaction. etcd carries out no other request meanwhile.
const DELETED_ENTRIES_MAX: u64 = 1_000;
/// Attempts of a request that etcd has not responded to, before the compaction is abandoned.
const ATTEMPTS_MAX: u32 = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Writes the snapshot to etcd and deletes what it replaces. Does nothing on a follower: all nodes share the log in
/// etcd, and its entries stay readable there.
pub(crate) async fn compact(shared: &Shared, snapshot: Snapshot) -> Result<(), CompactError> {
    let meta = snapshot.meta;
    let state = match shared.read_log_state().await {
        Ok(Ok(state)) => state,
        Ok(Err(error)) => {
            shared.fail(&error.to_string());
            return Err(CompactError::Storage(error.to_string()));
        }
        Err(error) => return Err(CompactError::Unavailable(error.to_string())),
    };
    if meta.index > state.tail.index || meta.index == LogIndex(0) {
        return Err(CompactError::Foreign);
    }
    if state.snapshot.is_some_and(|newest| newest.index >= meta.index) {
        return Ok(());
    }
    let Some(fence) = shared.fence.borrow().clone() else { return Ok(()) };
    let compaction = Compaction { shared, fence };
    compaction.verify(&state, meta).await?;
    let record = compaction.upload(snapshot).await?;
    compaction.put(vec![Op::Put { key: shared.keys.snapshot(), value: record.write(), lease: None }]).await?;
    compaction.delete(&state, record.index).await?;
    shared.refresh.notify_one();
    Ok(())
}

struct Compaction<'a> {
    shared: &'a Shared,
    fence: Fence,
}

impl Compaction<'_> {
    /// Verifies that the snapshot belongs to this log.
    async fn verify(&self, state: &LogState, meta: SnapshotMeta) -> Result<(), CompactError> {
        let keys = &self.shared.keys;
        if meta.index < state.first {
            return Ok(());
        }
        let range = Keys::one(keys.entry(meta.index));
        let mut attempts = 0;
        let response = loop {
            match self.shared.store.range(&range).await {
                Ok(response) => break response,
                Err(error) => self.retry_after(&mut attempts, &error).await?,
            }
        };
        let entry = response.kvs.first().map(|kv| read_entry(keys, kv)).transpose();
        let entry = entry.map_err(|damaged| CompactError::Storage(damaged.to_string()))?;
        match entry {
            Some(entry) if entry.chain != meta.chain || entry.epoch != meta.epoch => {
                Err(CompactError::Foreign)
            }
            _ => Ok(()),
        }
    }

    async fn upload(&self, snapshot: Snapshot) -> Result<SnapshotRecord, CompactError> {
        let index = snapshot.meta.index;
        let mut chunker = Chunker::new(snapshot, self.shared.chunk_bytes);
        while let Some((number, chunk)) = chunker.next().await? {
            let key = self.shared.keys.chunk(index, number);
            self.put(vec![Op::Put { key, value: chunk, lease: None }]).await?;
        }
        Ok(chunker.record())
    }

    /// Deletes the entries up to `index`, except the newest `catch_up_entries` of the log, and older snapshots.
    async fn delete(&self, state: &LogState, index: LogIndex) -> Result<(), CompactError> {
        let keys = &self.shared.keys;
        let newest = state.tail.index.0.saturating_sub(self.shared.catch_up_entries);
        let end = newest.min(index.0).saturating_add(1);
        let mut from = state.first.0;
        while from < end {
            let to = from.saturating_add(DELETED_ENTRIES_MAX).min(end);
            let (first, next) = (keys.entry(LogIndex(from)), keys.entry(LogIndex(to)));
            self.put(vec![Op::Delete { from: first, to: next }]).await?;
            from = to;
        }
        let (from, to) = keys.chunks_before(index);
        self.put(vec![Op::Delete { from, to }]).await
    }

    /// Sends a fenced transaction until there is a response. The operations are idempotent.
    async fn put(&self, success: Vec<Op>) -> Result<(), CompactError> {
        let txn = Txn { compare: vec![self.fence.compare.clone()], success, failure: Vec::new() };
        let mut attempts = 0;
        loop {
            match self.shared.store.txn(&txn).await {
                Ok(response) if response.succeeded => return Ok(()),
                Ok(_) => return Err(CompactError::Unavailable("this node no longer leads".to_owned())),
                Err(error) => self.retry_after(&mut attempts, &error).await?,
            }
        }
    }

    /// Pauses before the next attempt; an error if the request was rejected or this node no longer leads.
    async fn retry_after(&self, attempts: &mut u32, error: &StoreError) -> Result<(), CompactError> {
        *attempts += 1;
        let is_leader = self.shared.fence.borrow().as_ref() == Some(&self.fence);
        if *attempts >= ATTEMPTS_MAX || !is_leader || matches!(error, StoreError::Rejected(..)) {
            return Err(CompactError::Unavailable(error.to_string()));
        }
        self.shared.runtime.clock.sleep(RETRY_INTERVAL).await;
        Ok(())
    }
}

/// Splits a snapshot into the chunks that are written to etcd, and holds one chunk at a time.
pub(crate) struct Chunker {
    meta: SnapshotMeta,
    chunk_bytes: usize,
    source: BoxStream<'static, Result<Bytes, SnapshotError>>,
    buffer: BytesMut,
    is_read: bool,
    chunks: u64,
    bytes: u64,
}

impl Chunker {
    pub(crate) fn new(snapshot: Snapshot, chunk_bytes: usize) -> Self {
        let Snapshot { meta, chunks: source } = snapshot;
        Self { meta, chunk_bytes, source, buffer: BytesMut::new(), is_read: false, chunks: 0, bytes: 0 }
    }

    /// The next chunk with its number; `None` after the last one. The total length must be the announced one.
    pub(crate) async fn next(&mut self) -> Result<Option<(u64, Bytes)>, SnapshotError> {
        while !self.is_read && self.buffer.len() < self.chunk_bytes {
            match self.source.next().await.transpose()? {
                Some(bytes) => self.buffer.extend_from_slice(&bytes),
                None => self.is_read = true,
            }
        }
        if self.buffer.is_empty() {
            let Self { bytes, meta, .. } = self;
            return match *bytes == meta.bytes {
                true => Ok(None),
                false => {
                    let reason = format!("the snapshot has {bytes} bytes instead of {}", meta.bytes);
                    Err(SnapshotError(reason))
                }
            };
        }
        let chunk = self.buffer.split_to(self.buffer.len().min(self.chunk_bytes)).freeze();
        let number = self.chunks;
        self.chunks += 1;
        self.bytes = self.bytes.saturating_add(chunk.len() as u64);
        Ok(Some((number, chunk)))
    }

    /// The record of the snapshot whose chunks have been returned so far.
    pub(crate) fn record(&self) -> SnapshotRecord {
        let Self { meta: SnapshotMeta { index, epoch, chain, .. }, bytes, chunks, .. } = *self;
        SnapshotRecord { index, epoch, chain, bytes, chunks }
    }
}

/// The snapshot of `record`, read chunk by chunk at `revision`.
pub(crate) fn read(shared: &Arc<Shared>, record: SnapshotRecord, revision: Revision) -> Snapshot {
    let source = ChunkReader { shared: shared.clone(), record, revision, next: 0, bytes: 0 };
    let chunks = stream::try_unfold(source, |mut source| async move {
        Ok(source.next().await?.map(|chunk| (chunk, source)))
    });
    let chunks: BoxStream<'static, Result<Bytes, SnapshotError>> = chunks.boxed();
    Snapshot { meta: record.meta(), chunks }
}

struct ChunkReader {
    shared: Arc<Shared>,
    record: SnapshotRecord,
    revision: Revision,
    next: u64,
    bytes: u64,
}

impl ChunkReader {
    async fn next(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        if self.next >= self.record.chunks {
            return match self.bytes == self.record.bytes {
                true => Ok(None),
                false => {
                    let Self { bytes, record, .. } = self;
                    Err(SnapshotError(format!("etcd has {bytes} of {} bytes of the snapshot", record.bytes)))
                }
            };
        }
        let key = self.shared.keys.chunk(self.record.index, self.next);
        let range = Range { revision: self.revision, ..Keys::one(key) };
        let mut attempts = 0;
        let response = loop {
            match self.shared.store.range(&range).await {
                Ok(response) => break response,
                Err(StoreError::Unknown(_)) if attempts < ATTEMPTS_MAX && !self.shared.is_stopping() => {
                    attempts += 1;
                    self.shared.runtime.clock.sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return Err(SnapshotError(error.to_string())),
            }
        };
        let Some(chunk) = response.kvs.into_iter().next() else {
            return Err(SnapshotError(
                "the snapshot was replaced by a newer one; read the log again".to_owned(),
            ));
        };
        self.next += 1;
        self.bytes = self.bytes.saturating_add(chunk.value.len() as u64);
        Ok(Some(chunk.value))
    }
}
