//! The reader of committed entries: reads the log in etcd by index.

mod position;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use quorate_consensus::{Chain, Committed, LogIndex, Snapshot};

use self::position::{Page, Position, Step};
use crate::{
    compaction,
    log_state::{LogCheckError, LogState},
    shared::Shared,
    storage::{Rejection, StoreError, records::Entry},
};

/// Entries in a page. Pages shrink while their responses are too large.
const PAGE_ENTRIES_MAX: i64 = 500;
/// Between attempts of a request that etcd has not responded to.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct LogReader {
    shared: Arc<Shared>,
    position: Position,
    /// True if this node has read the log up to the start position. Otherwise the reader does not update the last known entry.
    is_verified: bool,
    entries: VecDeque<Entry>,
    page_entries: i64,
    /// A log state that was read because the log was compacted after the published one.
    newer_state: Option<Arc<LogState>>,
}

impl LogReader {
    pub(crate) fn new(shared: Arc<Shared>, after: LogIndex) -> Self {
        let known = shared.known();
        let chain = if after == LogIndex(0) {
            None
        } else if after == shared.resume.applied {
            Some(shared.resume.chain)
        } else {
            (known.index == after).then_some(known.chain)
        };
        let is_verified = after <= known.index;
        let position = Position { index: after, chain };
        let (entries, page_entries) = (VecDeque::new(), PAGE_ENTRIES_MAX);
        Self { shared, position, is_verified, entries, page_entries, newer_state: None }
    }

    /// The next item; `None` once the backend has stopped.
    pub(crate) async fn next(&mut self) -> Option<Committed> {
        let shared = self.shared.clone();
        loop {
            if shared.is_stopping() {
                return None;
            }
            if let Some(Entry { index, epoch, data, .. }) = self.entries.pop_front() {
                return Some(Committed::Entry { index, epoch, data });
            }
            let read = tokio::select! { biased;
                () = shared.stopping() => return None,
                read = self.read_page() => read,
            };
            match read {
                Ok(None) => {}
                Ok(snapshot) => return snapshot.map(Committed::Snapshot),
                Err(error) => {
                    shared.fail(&error.to_string());
                    return None;
                }
            }
        }
    }

    /// Reads a page of entries, waits for new ones, or returns the snapshot that replaces the next entries.
    async fn read_page(&mut self) -> Result<Option<Snapshot>, LogCheckError> {
        let shared = self.shared.clone();
        let mut log_state = shared.log_state.subscribe();
        let Some(state) = self.newer_state.take().or_else(|| log_state.borrow_and_update().clone()) else {
            let _ = log_state.changed().await;
            return Ok(None);
        };
        match self.position.next_step(&shared.keys, &state, self.page_entries)? {
            Step::Wait => {
                let _ = log_state.changed().await;
            }
            Step::Install(record) => {
                self.position = Position { index: record.index, chain: Some(record.chain) };
                self.note_verified(record.index, record.chain);
                return Ok(Some(compaction::read(&shared, record, state.revision)));
            }
            Step::Read(range) => match shared.store.range(&range).await {
                Ok(response) => {
                    self.page_entries = self.page_entries.saturating_mul(2).min(PAGE_ENTRIES_MAX);
                    match self.position.verify(&shared.keys, &response.kvs, &state)? {
                        Page::Entries(entries) => {
                            if let Some(last) = entries.last() {
                                self.note_verified(last.index, last.chain);
                            }
                            self.entries = entries.into();
                        }
                        Page::Stale => self.refresh_state().await?,
                    }
                }
                Err(StoreError::Rejected(Rejection::ResponseTooLarge, _)) => {
                    self.page_entries = (self.page_entries / 4).max(1);
                }
                Err(_) => shared.runtime.clock.sleep(RETRY_INTERVAL).await,
            },
        }
        Ok(None)
    }

    fn note_verified(&self, index: LogIndex, chain: Chain) {
        if self.is_verified {
            self.shared.verified(index, chain);
        }
    }

    /// Reads the log state after a page without the next entry. If the log was compacted meanwhile, the reader
    /// continues with the new state; otherwise the entry is missing.
    async fn refresh_state(&mut self) -> Result<(), LogCheckError> {
        let Ok(state) = self.shared.read_log_state().await else {
            self.shared.runtime.clock.sleep(RETRY_INTERVAL).await;
            return Ok(());
        };
        let (state, index) = (state?, self.position.index.next());
        if state.first <= index {
            let (root, first, tail) = (self.shared.keys.root(), state.first, state.tail.index);
            return Err(LogCheckError::MissingEntry { root, index, first, tail });
        }
        self.newer_state = Some(Arc::new(state));
        Ok(())
    }
}
