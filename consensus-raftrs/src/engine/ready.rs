//! Processes the output of the Raft node (`Ready`). Safety depends on this order:
//!
//! 1. send messages that need no durable state (a leader's AppendEntries);
//! 2. install a snapshot;
//! 3. apply committed entries, which are durable on this node;
//! 4. write entries and vote in one batch, and sync it;
//! 5. send messages that acknowledge what was written: votes, responses to AppendEntries;
//! 6. apply the entries that became committed by it.

use quorate_consensus::{
    Leader,
    ids::{Epoch, LogIndex},
};
use quorate_consensus_kit::{
    log::{LogError, LogWrite},
    membership::Membership,
    snapshot::position,
};
use raft::eraftpb::{Entry, EntryType, HardState, Message, MessageType, Snapshot};

use super::{Engine, ReceivedSnapshot};
use crate::{
    config::MembershipHistory,
    node::EngineError,
    storage::{change_of, conf_change, to_kit, to_kit_hard_state},
    transport::{encode, is_response, node_of},
};

impl Engine {
    pub(super) async fn process_ready(&mut self) -> Result<(), EngineError> {
        while let Some(mut ready) = self.node.ready()? {
            self.send(ready.take_messages());
            if !ready.snapshot().is_empty() {
                self.install_snapshot(ready.snapshot(), ready.hs()).await?;
            }
            self.apply(ready.take_committed_entries())?;
            self.write(ready.take_entries(), ready.hs(), ready.must_sync()).await?;
            for read in ready.take_read_states() {
                self.state.reads.confirmed(&read.request_ctx, LogIndex(read.index));
            }
            self.send(ready.take_persisted_messages());
            let mut light = self.node.advance(ready)?;
            if let Some(commit) = light.commit_index() {
                self.state.hard_state.commit = LogIndex(commit);
            }
            self.send(light.take_messages());
            self.apply(light.take_committed_entries())?;
            self.node.advance_apply()?;
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let Some(to) = node_of(message.to) else { continue };
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.send_snapshot(&message);
            } else if !self.shared.transport.send(to, encode(&message)) {
                self.state.unreachable.push(to);
            } else if !is_response(&message) {
                self.shared.transport.count_request();
            }
        }
    }

    fn send_snapshot(&self, message: &Message) {
        let Some(to) = node_of(message.to) else { return };
        // The newest snapshot may be newer than the one in the message. Then the peer rejects it, and Raft sends the newer one.
        if let Some(newest) = self.storage.snapshots.newest() {
            self.shared.transport.send_snapshot(to, encode(message), newest);
        }
    }

    /// Writes entries and the vote in one batch. A new commit index alone is written with the next batch: after a restart
    /// the leader sends it again.
    async fn write(
        &mut self,
        entries: Vec<Entry>,
        state: Option<&HardState>,
        must_sync: bool,
    ) -> Result<(), EngineError> {
        if let Some(state) = state {
            self.state.hard_state = to_kit_hard_state(state);
        }
        if !must_sync && entries.is_empty() {
            return Ok(());
        }
        let entries = entries.into_iter().map(to_kit).collect();
        let write = LogWrite { truncate_after: None, entries, hard_state: Some(self.state.hard_state) };
        let log = self.storage.log.clone();
        self.await_write(log.write(write)).await
    }

    /// Waits for the disk. A leader whose disk hangs sends no heartbeats: as soon as the others may have elected another
    /// leader, it announces that the leader is unknown.
    async fn await_write(
        &mut self,
        writing: impl Future<Output = Result<(), LogError>>,
    ) -> Result<(), EngineError> {
        let mut writing = std::pin::pin!(writing);
        let limit = self.timings.election_min;
        let written = match self.runtime.clock.timeout(limit, writing.as_mut()).await {
            Ok(written) => written,
            Err(_) => {
                if let Some(last) = self.shared.announcer.last() {
                    self.shared.announcer.announce(last.epoch, Leader::Unknown);
                }
                self.shared.engine.lock().leader = None;
                writing.await
            }
        };
        written.map_err(|error| EngineError(error.to_string()))
    }

    /// Applies committed entries: changes the membership, completes proposals, and makes the entries visible to readers.
    fn apply(&mut self, entries: Vec<Entry>) -> Result<(), EngineError> {
        for entry in entries {
            let (index, epoch) = (LogIndex(entry.index), Epoch(entry.term));
            if let Some(change) = change_of(&entry) {
                self.node.apply_change(&conf_change(&change))?;
                let (_, mut membership) = self.storage.membership();
                membership.apply(&change, index);
                self.storage.membership.lock().push(index, membership.clone());
                self.shared.transport.set_members(&membership, index);
            }
            self.record_epoch_start(&entry, index, epoch);
            self.state.proposals.committed(index, epoch, self.node.leader());
            self.state.applied = index;
        }
        self.shared.publish(self.state.applied);
        Ok(())
    }

    /// The first entry of an epoch is empty and appended by Raft itself.
    fn record_epoch_start(&mut self, entry: &Entry, index: LogIndex, epoch: Epoch) {
        let empty = entry.data.is_empty() && entry.get_entry_type() == EntryType::EntryNormal;
        let leads = self.node.is_leader() && self.node.term() == epoch;
        let known = self.state.opened.is_some_and(|(opened, _)| opened == epoch);
        if empty && leads && !known {
            self.state.opened = Some((epoch, index));
        }
    }

    /// Replaces the log by a snapshot that has arrived. The snapshot becomes durable before the log is reset; after a crash
    /// between the two, the next start resets the log.
    async fn install_snapshot(
        &mut self,
        snapshot: &Snapshot,
        state: Option<&HardState>,
    ) -> Result<(), EngineError> {
        let expected = snapshot.metadata.as_ref().map(|meta| LogIndex(meta.index));
        let received = self.state.received.take();
        let Some(ReceivedSnapshot { staged, membership: encoded }) =
            received.filter(|received| Some(received.staged.meta().index) == expected)
        else {
            return Err(EngineError("Raft installs a snapshot that has not arrived".to_owned()));
        };
        let at = position(&staged.meta());
        let membership = Membership::decode(&encoded)
            .ok_or_else(|| EngineError("a received snapshot contains no valid membership".to_owned()))?;
        let published = self.storage.snapshots.publish(staged).await;
        published.map_err(|error| EngineError(error.to_string()))?;
        let hard_state = state.map_or(self.state.hard_state, to_kit_hard_state);
        let log = self.storage.log.clone();
        self.await_write(log.reset(at, hard_state)).await?;
        self.state.hard_state = self.storage.log.hard_state();
        self.state.proposals.skip_to(at.index);
        self.state.applied = at.index;
        *self.storage.membership.lock() = MembershipHistory::new(at.index, membership.clone());
        self.shared.transport.set_members(&membership, at.index);
        self.shared.publish(at.index);
        Ok(())
    }
}
