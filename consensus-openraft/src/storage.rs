//! The log as openraft writes and reads it, and the membership in it.
//!
//! openraft writes votes and entries one after the other from one task. Each call returns, and each callback is called, after the
//! sync. Only a leader's proposals are reported before it, see `write_buffer`.

use std::{
    collections::BTreeMap,
    io,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};
use quorate_consensus_kit::{
    config::MESSAGE_ENTRIES_BYTES,
    log::{HardState, Log, LogError, LogWrite},
    membership::Member,
    snapshot::position,
    storage::MembershipCodec,
};

use crate::{
    config::{Shared, VoterStorage},
    types::{
        Entry, EntryId, Payload, StoredMembership, TypeConfig, decode_membership, encode_membership,
        entry_id_at, from_kit_entry, index_of, index_or_zero, initial_membership, is_own_proposal, node_of,
        raft_id, to_kit_entry,
    },
    vote::{LeaderId, Vote},
    write_buffer::WriteBuffer,
};

/// Entries that are read from the log at once, in bytes.
const READ_BYTES: u64 = 4 << 20;

/// Stores openraft's membership, which includes the two sets of voters of joint consensus.
pub(crate) const CODEC: MembershipCodec<StoredMembership> = MembershipCodec {
    initial: |cluster| StoredMembership::new(None, initial_membership(&cluster.voters)),
    encode: encode_membership,
    decode: decode_membership,
    apply: |_, entry| match from_kit_entry(entry)? {
        Entry { log_id, payload: Payload::Membership(membership) } => {
            Some(StoredMembership::new(Some(log_id), membership))
        }
        _ => None,
    },
};

/// Writes the first entry of a new log, which contains the voters of the initial cluster and is the same on each of them.
///
/// openraft's `initialize` would write it too, but not on a node that has voted: if the first candidate were lost after its
/// election, the others could never form a cluster.
pub(crate) async fn write_first_entry(log: &Log, voters: &BTreeMap<NodeId, Member>) -> Result<(), LogError> {
    let payload = Payload::Membership(initial_membership(voters));
    let entry = Entry { log_id: EntryId::new(Epoch(0), 0), payload };
    log.write(LogWrite { entries: vec![to_kit_entry(&entry)], ..LogWrite::default() }).await
}

/// Votes and entries. Clones are the same log.
#[derive(Clone)]
pub(crate) struct Store {
    shared: Arc<Shared>,
    storage: VoterStorage,
    buffer: Arc<WriteBuffer>,
}

impl Store {
    pub(crate) fn new(shared: Arc<Shared>, storage: VoterStorage, buffer: Arc<WriteBuffer>) -> Self {
        Self { shared, storage, buffer }
    }

    /// Converts an error, which ends openraft, and records it as the failure of the backend.
    fn failed(&self, error: &LogError) -> io::Error {
        if *error != LogError::Closed {
            self.shared.fail(error.to_string());
        }
        io::Error::other(error.clone())
    }

    async fn flush(&self) -> io::Result<()> {
        self.buffer.flush().await.map_err(|error| self.failed(&error))
    }

    /// Writes and syncs a change after the buffered entries.
    async fn write(&self, write: LogWrite) -> io::Result<()> {
        self.flush().await?;
        self.storage.log.write(write).await.map_err(|error| self.failed(&error))
    }

    fn entries(&self, from: LogIndex, to: LogIndex, max_bytes: u64) -> io::Result<Vec<Entry>> {
        let entries = self.buffer.entries(from, to, max_bytes).map_err(|error| self.failed(&error))?;
        let convert = |entry: quorate_consensus_kit::log::Entry| {
            let index = entry.index;
            let unknown =
                || LogError::Damaged(format!("entry {index} has a kind that this build does not support"));
            from_kit_entry(entry).ok_or_else(|| self.failed(&unknown()))
        };
        entries.into_iter().map(convert).collect()
    }

    /// Resets the log to the newest snapshot, which ends at `last`.
    async fn reset(&self, last: &EntryId) -> Result<(), LogError> {
        let newest = self.storage.snapshots.newest().map(|newest| position(&newest.meta()));
        let newest = newest.filter(|newest| entry_id_at(*newest) == Some(*last)).ok_or_else(|| {
            LogError::Storage(format!(
                "openraft deletes the entries up to {last}, which no snapshot contains"
            ))
        })?;
        self.storage.log.reset(newest, self.buffer.hard_state()).await
    }
}

impl RaftLogReader<TypeConfig> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        // The last entry before openraft's index `end` has the index `end` in the kit.
        let to = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let to = LogIndex(to);
        let mut next = LogIndex(start).max(self.storage.log.base().index).next();
        let mut entries = Vec::new();
        while next <= to {
            let more = self.entries(next, to, READ_BYTES)?;
            let Some(last) = more.last() else { break };
            next = index_of(&last.log_id).next();
            entries.extend(more);
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        if start >= end {
            return Ok(Vec::new());
        }
        self.entries(LogIndex(start).next(), LogIndex(end), MESSAGE_ENTRIES_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let HardState { term, voted_for, .. } = self.storage.log.hard_state();
        let vote = Vote { leader_id: LeaderId::of(term, voted_for.map(raft_id)), committed: false };
        Ok((term > 0 || voted_for.is_some()).then_some(vote))
    }
}

impl RaftLogStorage<TypeConfig> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let log = &self.storage.log;
        Ok(LogState { last_purged_log_id: entry_id_at(log.base()), last_log_id: entry_id_at(log.last()) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Writes the vote without openraft's mark that a quorum has granted it: a leader that restarts does not lead its epoch any
    /// more.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (term, voted_for) = (vote.leader_id.term, vote.leader_id.voted_for());
        let state = HardState { term, voted_for: voted_for.and_then(node_of), ..self.buffer.hard_state() };
        self.write(LogWrite { hard_state: Some(state), ..LogWrite::default() }).await
    }

    async fn save_committed(&mut self, committed: Option<EntryId>) -> io::Result<()> {
        self.buffer.record_commit(index_or_zero(committed.as_ref()));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<EntryId>> {
        let committed = self.buffer.hard_state().commit;
        Ok(self.storage.log.position(committed).and_then(entry_id_at))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        if entries.iter().all(is_own_proposal) {
            self.buffer.append(entries);
        } else {
            let entries = entries.iter().map(to_kit_entry).collect();
            self.write(LogWrite {
                truncate_after: None,
                entries,
                hard_state: Some(self.buffer.hard_state()),
            })
            .await?;
        }
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<EntryId>) -> io::Result<()> {
        let after = index_or_zero(last.as_ref());
        self.write(LogWrite { truncate_after: Some(after), ..LogWrite::default() }).await
    }

    /// Deletes entries that a durable snapshot contains. If the log does not reach the end of a received snapshot, it is reset to
    /// that snapshot.
    async fn purge(&mut self, last: EntryId) -> io::Result<()> {
        self.flush().await?;
        let log = &self.storage.log;
        let index = index_of(&last);
        let purged = if log.base().index >= index {
            Ok(())
        } else if log.position(index).and_then(entry_id_at) == Some(last) {
            log.compact(index).await
        } else {
            self.reset(&last).await
        };
        purged.map_err(|error| self.failed(&error))
    }
}
