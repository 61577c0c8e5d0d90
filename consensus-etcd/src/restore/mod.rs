//! Recovery after etcd was restored from an old backup: the newest state that a node has stored becomes the start of
//! the next generation of the log. A command uses this while no node runs.
//!
//! A new generation is a log that was compacted up to its base: one snapshot and no entries. The transaction that
//! creates it also marks every earlier generation as ended, so that a node of an earlier generation stops instead of
//! writing to it.

mod comparison;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::{Epoch, LogId, LogIndex, Snapshot, SnapshotMeta, runtime::Clock};

pub use self::comparison::{ContinuedLog, EntriesLost, Generation, LogCheck, RestoreError, StoredState};
use crate::{
    compaction::Chunker,
    config::EtcdConfig,
    log_state::{KnownTail, LogCheckError, LogState, check_log},
    storage::{
        Compare, KeyValue, Op, Range, Store, StoreError, Txn, TxnResponse,
        keys::Keys,
        records::{HistoryRecord, SnapshotRecord, Tail, read_entry, write_ended, write_epoch, write_id},
    },
    transport::Connection,
};

/// Attempts of a request that etcd has not responded to.
const ATTEMPTS_MAX: u32 = 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// Generations without a log in etcd that are marked as ended, for nodes that have missed them.
const ENDED_MAX: u64 = 32;

/// A connection to the cluster's keys in etcd that neither registers a node nor campaigns.
pub struct Restore {
    store: Arc<dyn Store>,
    keys: Keys,
    chunk_bytes: usize,
    clock: Clock,
    continued: Option<ContinuedLog>,
}

impl Restore {
    /// Reads the TLS files. Connects at the first request.
    ///
    /// # Errors
    /// A message with the invalid configuration key or the unreadable file.
    pub fn new(config: &EtcdConfig) -> Result<Self, String> {
        config.validate().map_err(|error| error.to_string())?;
        let store = Arc::new(Connection::new(config)?);
        let (keys, clock) = (Keys::new(&config.prefix, 1), config.runtime.clock.clone());
        Ok(Self { store, keys, chunk_bytes: config.chunk_bytes, clock, continued: None })
    }

    /// Sets the log of the node's generation. The generation that replaces it has the usual keys and positions.
    #[must_use]
    pub fn with_continued_log(self, log: ContinuedLog) -> Self {
        Self { continued: Some(log), ..self }
    }

    /// Compares the log in etcd with a node's state.
    ///
    /// # Errors
    /// [`RestoreError`].
    pub async fn check(&self, stored: &StoredState) -> Result<LogCheck, RestoreError> {
        let state = self.log_state(stored.generation).await?;
        match state.ended {
            Some(next) => self.check_replaced(stored, &state, next).await,
            None => self.check_current(stored, state).await,
        }
    }

    /// Checks a node whose generation is the newest.
    async fn check_current(&self, stored: &StoredState, state: LogState) -> Result<LogCheck, RestoreError> {
        let compared = self.compare(stored, &state).await;
        let mut earlier = Vec::new();
        for generation in 1..stored.generation {
            earlier.push((generation, self.log_state(generation).await?));
        }
        let reason = match compared {
            Ok(()) => return Ok(LogCheck::Complete),
            Err(Difference::Log(
                error @ (LogCheckError::Rewound { .. } | LogCheckError::Diverged { .. }),
            )) => error.to_string(),
            // The backup is older than this generation, but contains the previous one.
            Err(Difference::Log(missing @ LogCheckError::Missing { .. }))
                if earlier.iter().any(|(generation, state)| {
                    let found = state.owner.as_ref().map(|(owner, _)| owner.cluster).or(state.id);
                    // A backup from before a switch to etcd has no key of the cluster.
                    (self.continued.is_some() && *generation == 1 && found.is_none())
                        || stored
                            .cluster
                            .is_some_and(|cluster| found == Some(LogId::of(cluster, *generation)))
                }) =>
            {
                missing.to_string()
            }
            Err(Difference::Log(error)) => return Err(error.into()),
            Err(Difference::Unavailable(error)) => return Err(error),
        };
        earlier.push((stored.generation, state));
        Ok(LogCheck::EntriesLost(Box::new(self.entries_lost(stored.generation + 1, reason, earlier))))
    }

    /// Checks a node whose generation was replaced by `next`, or by one after it.
    async fn check_replaced(
        &self,
        stored: &StoredState,
        state: &LogState,
        next: u64,
    ) -> Result<LogCheck, RestoreError> {
        let mut generation = next;
        let mut newest = self.log_state(generation).await?;
        while let Some(next) = newest.ended.filter(|next| *next > generation) {
            generation = next;
            newest = self.log_state(generation).await?;
        }
        let keys = self.keys.of(generation);
        if let (Some(cluster), found) = (stored.cluster, newest.id)
            && found != Some(LogId::of(cluster, generation))
        {
            let known = LogId::of(cluster, generation);
            let root = keys.root();
            return Err(RestoreError::from(found.map_or_else(
                || LogCheckError::Missing { root: root.clone(), known },
                |found| LogCheckError::WrongCluster { root: root.clone(), found, known },
            )));
        }
        let Some(history) = newest.history else {
            return Err(RestoreError::Rejected(format!("the key {} is missing in etcd", keys.history())));
        };
        let is_used = newest.tail.index > history.base;
        let has_more = stored.generation == history.generation && stored.index > history.index;
        if has_more
            && !is_used
            && self.compare(stored, &LogState { ended: None, ..state.clone() }).await.is_err()
        {
            let mut earlier = Vec::new();
            for generation in 1..generation {
                earlier.push((generation, self.log_state(generation).await?));
            }
            let reason = format!(
                "generation {generation} started from the state of node {}, up to entry {}; the state of this node is \
                 newer, up to entry {}, and the generation has no entries yet",
                history.node, history.index, stored.index
            );
            let lost = self.entries_lost(generation, reason, earlier);
            let (replaces, tail_revision) = (Some(history.node), newest.tail_revision);
            // Higher than the replaced state, so that no chunk overwrites one of its chunks.
            let highest = (lost.highest.0.max(newest.tail.index), lost.highest.1.max(newest.epoch));
            let lost = EntriesLost { replaces, tail_revision, highest, ..lost };
            return Ok(LogCheck::EntriesLost(Box::new(lost)));
        }
        let discarded = has_more.then_some(stored.index);
        let HistoryRecord { node, index, .. } = history;
        Ok(LogCheck::Replaced(Generation { generation, node, index, is_used, discarded }))
    }

    /// Compares a log state with the last entry that the node has applied.
    async fn compare(&self, stored: &StoredState, state: &LogState) -> Result<(), Difference> {
        let keys = self.keys_of(stored.generation);
        let mut log = stored.cluster.map(|cluster| LogId::of(cluster, stored.generation));
        let mut stored = *stored;
        if let Some(ContinuedLog { id, base: (base, _), .. }) = self.continued_log(stored.generation) {
            log = id.or(state.id).or(log);
            stored.index = LogIndex(stored.index.0.saturating_sub(base.0));
        }
        check_log(&keys, &KnownTail { log, index: stored.index, chain: stored.chain }, state)?;
        if stored.index == LogIndex(0) || state.tail.index == stored.index {
            return Ok(());
        }
        let range = Keys::one(keys.entry(stored.index));
        let response = self.retry(|| self.store.range(&range)).await.map_err(Difference::Unavailable)?;
        // If that entry was compacted, the log is longer than after a restore.
        let Some(kv) = response.kvs.first() else { return Ok(()) };
        let entry = read_entry(&keys, kv).map_err(LogCheckError::from)?;
        match entry.chain == stored.chain {
            true => Ok(()),
            false => Err(LogCheckError::Diverged { root: keys.root(), index: stored.index }.into()),
        }
    }

    /// Creates a generation that starts from `state`, if the log is still as [`Restore::check`] has found it. Returns
    /// false if the log has changed and must be checked again. Idempotent.
    ///
    /// # Errors
    /// [`RestoreError`].
    pub async fn create_generation(
        &self,
        stored: &StoredState,
        lost: &EntriesLost,
        log: LogId,
        state: Snapshot,
    ) -> Result<bool, RestoreError> {
        let keys = self.keys.of(lost.generation);
        let meta = state.meta;
        let is_unchanged = Compare::ModRevision(keys.tail(), lost.tail_revision);
        let mut chunker = Chunker::new(state, self.chunk_bytes);
        while let Some((number, chunk)) =
            chunker.next().await.map_err(|error| RestoreError::Rejected(error.to_string()))?
        {
            let put = Op::Put { key: keys.chunk(meta.index, number), value: chunk, lease: None };
            let txn = Txn { compare: vec![is_unchanged.clone()], success: vec![put], failure: Vec::new() };
            if !self.txn(&txn).await?.succeeded {
                return Ok(false);
            }
        }
        let record = chunker.record();
        Ok(self.txn(&self.creation(stored, lost, log, &record, is_unchanged)).await?.succeeded)
    }

    /// The transaction that creates the generation and ends the earlier ones.
    fn creation(
        &self,
        stored: &StoredState,
        lost: &EntriesLost,
        log: LogId,
        record: &SnapshotRecord,
        is_unchanged: Compare,
    ) -> Txn {
        let keys = self.keys.of(lost.generation);
        let put = |key: String, value: Bytes| Op::Put { key, value, lease: None };
        let SnapshotRecord { index, epoch, chain, chunks, .. } = *record;
        let history = HistoryRecord {
            generation: stored.generation,
            index: stored.index,
            chain: stored.chain,
            node: stored.node,
            base: index,
        };
        let mut compare = vec![is_unchanged];
        let mut success = vec![
            put(keys.id(), write_id(log)),
            put(keys.epoch(), write_epoch(epoch)),
            put(keys.tail(), Tail { index, epoch, chain }.write()),
            put(keys.snapshot(), record.write()),
            put(keys.history(), history.write()),
        ];
        success.extend(keys.other_chunks(index, chunks).map(|(from, to)| Op::Delete { from, to }));
        // Most numbers before a continued log have never had these keys, and etcd limits the size of a transaction.
        let may_be_read = |(generation, state): &&(u64, LogState)| {
            [1, stored.generation].contains(generation)
                || state.id.is_some()
                || lost.generation - generation <= ENDED_MAX
        };
        for (generation, state) in lost.earlier.iter().filter(may_be_read) {
            let earlier = self.keys_of(*generation);
            compare.push(Compare::ModRevision(earlier.tail(), state.tail_revision));
            compare.push(Compare::ModRevision(earlier.leader(), 0));
            success.push(put(earlier.ended(), write_ended(lost.generation)));
            if state.epoch_revision > 0 {
                // Fences a campaign that is in flight: it compares this key's revision.
                success.push(put(earlier.epoch(), write_epoch(state.epoch)));
            }
        }
        Txn { compare, success, failure: Vec::new() }
    }

    /// Reads the newest snapshot of a generation and passes its chunks to `receive`.
    ///
    /// # Errors
    /// [`RestoreError`]; also the error of `receive`.
    pub async fn read_snapshot(
        &self,
        generation: u64,
        mut receive: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<SnapshotMeta, RestoreError> {
        let keys = self.keys.of(generation);
        let state = self.log_state(generation).await?;
        let missing =
            || RestoreError::Rejected(format!("etcd has no complete snapshot under {}", keys.root()));
        let record = state.snapshot.ok_or_else(missing)?;
        for number in 0..record.chunks {
            let one = Keys::one(keys.chunk(record.index, number));
            let range = Range { revision: state.revision, ..one };
            let response = self.retry(|| self.store.range(&range)).await?;
            let KeyValue { value, .. } = response.kvs.into_iter().next().ok_or_else(missing)?;
            receive(&value).map_err(RestoreError::Rejected)?;
        }
        Ok(record.meta())
    }

    fn continued_log(&self, generation: u64) -> Option<ContinuedLog> {
        self.continued.filter(|log| log.continuation.number == generation)
    }

    fn keys_of(&self, generation: u64) -> Keys {
        match self.continued_log(generation) {
            Some(log) => Keys::new(&log.continuation.prefix(self.keys.prefix()), 1),
            None => self.keys.of(generation),
        }
    }

    fn entries_lost(&self, generation: u64, reason: String, earlier: Vec<(u64, LogState)>) -> EntriesLost {
        let mut lost = EntriesLost::new(generation, reason, earlier);
        if let Some(ContinuedLog { base: (index, epoch), .. }) = self.continued {
            let (highest_index, highest_epoch) = lost.highest;
            lost.highest = (
                LogIndex(index.0.saturating_add(highest_index.0)),
                Epoch(epoch.0.saturating_add(highest_epoch.0)),
            );
        }
        lost
    }

    async fn log_state(&self, generation: u64) -> Result<LogState, RestoreError> {
        let keys = self.keys_of(generation);
        let response = self.txn(&LogState::request(&keys)).await?;
        LogState::of(&keys, &response).map_err(|damaged| RestoreError::Rejected(damaged.to_string()))
    }

    async fn txn(&self, txn: &Txn) -> Result<TxnResponse, RestoreError> {
        self.retry(|| self.store.txn(txn)).await
    }

    /// Repeats a request until there is a response, at most [`ATTEMPTS_MAX`] times.
    async fn retry<T, F>(&self, mut request: impl FnMut() -> F) -> Result<T, RestoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let mut attempts = 0;
        loop {
            match request().await {
                Ok(response) => return Ok(response),
                Err(StoreError::Unknown(_)) if attempts < ATTEMPTS_MAX => {
                    attempts += 1;
                    self.clock.sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return Err(RestoreError::Unavailable(error.to_string())),
            }
        }
    }
}

/// The reason why a log state could not be matched with a node's state.
enum Difference {
    Log(LogCheckError),
    Unavailable(RestoreError),
}

impl From<LogCheckError> for Difference {
    fn from(error: LogCheckError) -> Self {
        Self::Log(error)
    }
}
