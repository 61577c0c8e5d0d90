//! Group commit: the proposals of a leader share a sync.
//!
//! `storage` reports a proposal to openraft as durable at once, and leaves it in this buffer. One task writes all buffered entries
//! as a batch, while openraft replicates them (Raft thesis 10.2.1).
//!
//! openraft thus counts the leader into a quorum too early: its commit index holds only once the leader has synced up to it. Each
//! use of that index waits for [`WriteBuffer::synced`]:
//! - `state_machine`, before it applies entries, which delivers and acknowledges them;
//! - `network`, before it sends the index to a follower;
//! - `node`, before it returns a read index.
//!
//! Every other write waits for [`WriteBuffer::flush`]. So only a leader has unsynced entries, and it syncs them before it votes
//! or follows another leader.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::{
    ids::LogIndex,
    runtime::{Moment, TaskScope},
};
use quorate_consensus_kit::log::{Entry as KitEntry, HardState, Log, LogError, LogWrite};
use tokio::sync::Notify;

use crate::{
    config::Shared,
    types::{Entry, index_of, to_kit_entry},
};

/// The end of the log that is not durable yet.
pub(crate) struct WriteBuffer {
    log: Log,
    state: Mutex<State>,
    appended: Notify,
    written: Notify,
}

#[derive(Default)]
struct State {
    /// Consecutive entries. Each proposal holds its permit, which limits their number and size.
    entries: VecDeque<Entry>,
    /// openraft's commit index. It becomes durable with the next batch, which contains all entries up to it.
    committed: LogIndex,
    writing_since: Option<Moment>,
    failure: Option<LogError>,
}

impl WriteBuffer {
    /// Starts the task that writes to `log`.
    pub(crate) fn start(shared: Arc<Shared>, log: Log, committed: LogIndex, tasks: &TaskScope) -> Arc<Self> {
        let state = Mutex::new(State { committed, ..State::default() });
        let buffer = Arc::new(Self { log, state, appended: Notify::new(), written: Notify::new() });
        tasks.spawn(buffer.clone().run(shared));
        buffer
    }

    pub(crate) fn append(&self, entries: Vec<Entry>) {
        self.state.lock().entries.extend(entries);
        self.appended.notify_one();
    }

    /// Waits until no entry up to `index` is unsynced.
    pub(crate) async fn synced(&self, index: LogIndex) -> Result<(), LogError> {
        loop {
            let written = self.written.notified();
            {
                let state = self.state.lock();
                if state.entries.front().is_none_or(|first| index_of(&first.log_id) > index) {
                    return Ok(());
                }
                if let Some(failure) = &state.failure {
                    return Err(failure.clone());
                }
            }
            written.await;
        }
    }

    /// Waits until all entries are synced.
    pub(crate) async fn flush(&self) -> Result<(), LogError> {
        self.synced(LogIndex(u64::MAX)).await
    }

    /// Reads synced or unsynced entries, as [`Log::entries`] does.
    pub(crate) fn entries(
        &self,
        from: LogIndex,
        to: LogIndex,
        max_bytes: u64,
    ) -> Result<Vec<KitEntry>, LogError> {
        // An entry leaves the buffer after it has entered the log: read in this order, it is in one of them.
        let unsynced: Vec<KitEntry> = {
            let state = self.state.lock();
            let wanted = state.entries.iter().filter(|entry| (from..=to).contains(&index_of(&entry.log_id)));
            wanted.map(to_kit_entry).collect()
        };
        let synced_to = unsynced.first().map_or(to, |first| LogIndex(first.index.0.saturating_sub(1)));
        let mut entries = self.log.entries(from, synced_to, max_bytes)?;
        let mut bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
        for entry in unsynced {
            bytes += entry.data.len();
            let is_next = entry.index == entries.last().map_or(from, |last| last.index.next());
            if !is_next || bytes as u64 > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    pub(crate) fn record_commit(&self, committed: LogIndex) {
        let mut state = self.state.lock();
        state.committed = state.committed.max(committed);
    }

    /// Returns the durable vote with the current commit index.
    pub(crate) fn hard_state(&self) -> HardState {
        let committed = self.state.lock().committed;
        self.hard_state_at(committed)
    }

    /// Returns the start of the write in progress.
    pub(crate) fn writing_since(&self) -> Option<Moment> {
        self.state.lock().writing_since
    }

    fn hard_state_at(&self, committed: LogIndex) -> HardState {
        let durable = self.log.hard_state();
        HardState { commit: durable.commit.max(committed), ..durable }
    }

    async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        let failure = loop {
            self.appended.notified().await;
            if let Err(failure) = self.write_batch(shared.clock.now()).await {
                break failure;
            }
            self.written.notify_waiters();
        };
        if failure != LogError::Closed {
            shared.fail(failure.to_string());
        }
        self.state.lock().failure = Some(failure);
        self.written.notify_waiters();
    }

    async fn write_batch(&self, now: Moment) -> Result<(), LogError> {
        let (entries, commit): (Vec<KitEntry>, _) = {
            let mut state = self.state.lock();
            if state.entries.is_empty() {
                return Ok(());
            }
            state.writing_since = Some(now);
            (state.entries.iter().map(to_kit_entry).collect(), state.committed)
        };
        // The vote does not change while the buffer has entries.
        let hard_state = Some(self.hard_state_at(commit));
        let count = entries.len();
        self.log.write(LogWrite { truncate_after: None, entries, hard_state }).await?;
        let mut state = self.state.lock();
        state.entries.drain(..count);
        state.writing_since = None;
        Ok(())
    }
}
