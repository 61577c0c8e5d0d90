//! Recovery after etcd was restored from an old backup: the newest state that a node has stored becomes the start of
//! the next generation of the log. A command uses this while no node runs.
//!
//! A new generation is a log that was compacted up to its base: one snapshot and no entries. The transaction that
//! creates it also marks every earlier generation as ended, so that a node of an earlier generation stops instead of
//! writing to it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::{Chain, Epoch, LogId, LogIndex, NodeId, Snapshot, SnapshotMeta, runtime::Clock};
use thiserror::Error;
use uuid::Uuid;

use crate::{
    compaction::Chunker,
    config::EtcdConfig,
    log_state::{KnownTail, LogCheckError, LogState, check_log},
    storage::{
        Compare, KeyValue, Op, Range, Revision, Store, StoreError, Txn, TxnResponse,
        keys::Keys,
        records::{HistoryRecord, SnapshotRecord, Tail, read_entry, write_ended, write_epoch, write_id},
    },
    transport::Connection,
};

/// Attempts of a request that etcd has not responded to.
const ATTEMPTS_MAX: u32 = 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// The newest state that a node has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredState {
    pub node: NodeId,
    /// `None` on a node that has never joined a cluster.
    pub cluster: Option<Uuid>,
    /// The generation of the node's directories.
    pub generation: u64,
    /// The last entry that the state contains; 0 without a state.
    pub index: LogIndex,
    /// The chain at that entry.
    pub chain: Chain,
}

/// The log in etcd, compared with the state that a node has stored.
#[derive(Clone, Debug)]
pub enum LogCheck {
    /// The log contains every entry that the node has applied.
    Complete,
    /// Entries that the node has applied are lost, and no generation with them has been created.
    EntriesLost(Box<EntriesLost>),
    /// A later generation exists.
    Replaced(Generation),
}

/// The loss that [`Restore::create_generation`] accepts, provided that the log has not changed since.
#[derive(Clone, Debug)]
pub struct EntriesLost {
    /// The generation to create.
    pub generation: u64,
    /// A description for the operator.
    pub reason: String,
    /// The highest index and epoch in etcd.
    pub highest: (LogIndex, Epoch),
    /// The node whose older state is to be replaced in this generation.
    pub replaces: Option<NodeId>,
    /// Nodes whose registration has not expired.
    pub registered: Vec<(NodeId, String)>,
    /// The earlier generations, which end.
    earlier: Vec<(u64, LogState)>,
    /// The revision of the tail in the generation to create; 0 if it has none.
    tail_revision: Revision,
}

/// A generation that was created after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    pub generation: u64,
    /// The node whose state it started from.
    pub node: NodeId,
    /// The last entry of the previous generation that the state contains.
    pub index: LogIndex,
    /// True if it has entries of its own.
    pub is_used: bool,
    /// The last entry that the requesting node has applied, if that is more than the state contains.
    pub discarded: Option<LogIndex>,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum RestoreError {
    #[error("etcd does not respond: {0}")]
    Unavailable(String),
    /// The log cannot be restored.
    #[error("{0}")]
    Rejected(String),
}

impl From<LogCheckError> for RestoreError {
    fn from(error: LogCheckError) -> Self {
        Self::Rejected(error.to_string())
    }
}

/// A connection to the cluster's keys in etcd that neither registers a node nor campaigns.
pub struct Restore {
    store: Arc<dyn Store>,
    keys: Keys,
    chunk_bytes: usize,
    clock: Clock,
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
        Ok(Self { store, keys, chunk_bytes: config.chunk_bytes, clock })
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
                    stored.cluster.is_some_and(|cluster| state.id == Some(LogId::of(cluster, *generation)))
                }) =>
            {
                missing.to_string()
            }
            Err(Difference::Log(error)) => return Err(error.into()),
            Err(Difference::Unavailable(error)) => return Err(error),
        };
        earlier.push((stored.generation, state));
        Ok(LogCheck::EntriesLost(Box::new(EntriesLost::new(stored.generation + 1, reason, earlier))))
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
            return Err(found.map_or_else(
                || LogCheckError::Missing { root: root.clone(), known },
                |found| LogCheckError::WrongCluster { root: root.clone(), found, known },
            ))?;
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
            let lost = EntriesLost::new(generation, reason, earlier);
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
        let keys = self.keys.of(stored.generation);
        let log = stored.cluster.map(|cluster| LogId::of(cluster, stored.generation));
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
        for (generation, state) in &lost.earlier {
            let earlier = self.keys.of(*generation);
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

    async fn log_state(&self, generation: u64) -> Result<LogState, RestoreError> {
        let keys = self.keys.of(generation);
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

impl EntriesLost {
    fn new(generation: u64, reason: String, earlier: Vec<(u64, LogState)>) -> Self {
        let mut highest = (LogIndex(0), Epoch(0));
        let mut registered = Vec::new();
        for (_, state) in &earlier {
            highest = (highest.0.max(state.tail.index), highest.1.max(state.epoch));
            let candidates = state.candidates.iter();
            registered.extend(candidates.map(|(node, candidate)| (*node, candidate.endpoint.clone())));
            registered.extend(state.leader.iter().map(|(leader, _)| (leader.node, leader.endpoint.clone())));
        }
        registered.sort();
        registered.dedup();
        Self { generation, reason, highest, replaces: None, registered, earlier, tail_revision: 0 }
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
