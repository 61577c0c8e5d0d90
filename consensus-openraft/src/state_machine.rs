//! openraft's state machine. It keeps only the position of the last applied entry: the broker reads the entries from the log.

use std::sync::Arc;

use openraft::{AnyError, OptionalSend, RaftSnapshotBuilder, StorageIOError, storage::RaftStateMachine};
use parking_lot::Mutex;
use quorate_consensus::ids::{Epoch, LogIndex};
use quorate_consensus_kit::snapshot::SnapshotFile;
use tokio::sync::watch;

use crate::{
    config::{MembershipHistory, Shared, VoterStorage},
    types::{
        Entry, EntryId, Payload, Snapshot, SnapshotMeta, StorageError, StoredMembership, TypeConfig,
        epoch_of, index_of, index_or_zero, snapshot_meta, to_kit_membership,
    },
    write_buffer::WriteBuffer,
};

/// The epoch of the last applied entry, and the first entry of that epoch.
pub(crate) type EpochStart = Arc<Mutex<Option<(Epoch, LogIndex)>>>;

pub(crate) struct StateMachine {
    shared: Arc<Shared>,
    storage: VoterStorage,
    buffer: Arc<WriteBuffer>,
    applied: Option<EntryId>,
    epoch_start: EpochStart,
    log_base: watch::Receiver<LogIndex>,
}

impl StateMachine {
    /// A state machine that continues after `applied`. `log_base` is the index before the first entry of the log.
    pub(crate) fn new(
        shared: Arc<Shared>,
        storage: VoterStorage,
        buffer: Arc<WriteBuffer>,
        applied: Option<EntryId>,
        log_base: watch::Receiver<LogIndex>,
    ) -> Self {
        Self { shared, storage, buffer, applied, epoch_start: EpochStart::default(), log_base }
    }

    pub(crate) fn epoch_start(&self) -> EpochStart {
        self.epoch_start.clone()
    }

    fn apply_entry(&mut self, entry: Entry) {
        let (index, epoch) = (index_of(&entry.log_id), epoch_of(&entry.log_id));
        if self.applied.is_none_or(|last| epoch_of(&last) != epoch) {
            *self.epoch_start.lock() = Some((epoch, index));
        }
        self.applied = Some(entry.log_id);
        if let Payload::Membership(membership) = entry.payload {
            let membership = StoredMembership::new(Some(entry.log_id), membership);
            self.shared.transport.set_members(&to_kit_membership(&membership), index);
            self.storage.membership.lock().push(index, membership);
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<EntryId>, StoredMembership), StorageError> {
        // Before the first entry openraft expects no members.
        let (_, membership) = self.applied.map(|_| self.storage.membership()).unwrap_or_default();
        Ok((self.applied, membership))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let synced = self.buffer.synced(index_or_zero(entries.last().map(|last| &last.log_id))).await;
        synced.map_err(|error| StorageIOError::write_logs(AnyError::error(error)))?;
        let responses = entries.into_iter().map(|entry| self.apply_entry(entry)).collect();
        self.shared.publish(index_or_zero(self.applied.as_ref()));
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder(self.storage.clone())
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Option<Arc<SnapshotFile>>>, StorageError> {
        Ok(Box::new(None))
    }

    /// Applies a snapshot that is durable already. openraft resets the log in its next step (`Store::purge`). Until then readers would
    /// find the old entries; therefore this waits for the reset.
    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        _file: Box<Option<Arc<SnapshotFile>>>,
    ) -> Result<(), StorageError> {
        let index = index_or_zero(meta.last_log_id.as_ref());
        let reset = self.log_base.wait_for(|base| *base >= index).await.map(|_| ());
        reset.map_err(|error| StorageIOError::write_snapshot(None, AnyError::error(error)))?;
        self.applied = meta.last_log_id;
        let membership = meta.last_membership.clone();
        self.shared.transport.set_members(&to_kit_membership(&membership), index);
        *self.storage.membership.lock() = MembershipHistory::new(index, membership);
        self.shared.publish(index);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        newest_snapshot(&self.storage)
    }
}

/// Returns the newest snapshot to openraft. The broker creates it, and the node saves it, before openraft requests it here.
pub(crate) struct SnapshotBuilder(VoterStorage);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot, StorageError> {
        let missing = || StorageIOError::read_snapshot(None, AnyError::error("there is no snapshot")).into();
        newest_snapshot(&self.0)?.ok_or_else(missing)
    }
}

#[expect(clippy::result_large_err, reason = "the error is openraft's")]
fn newest_snapshot(storage: &VoterStorage) -> Result<Option<Snapshot>, StorageError> {
    let Some(file) = storage.snapshots.newest() else { return Ok(None) };
    let malformed = || {
        let reason = "the newest snapshot contains no valid membership";
        StorageError::from(StorageIOError::read_snapshot(None, AnyError::error(reason)))
    };
    let meta = snapshot_meta(&file.meta(), file.membership()).ok_or_else(malformed)?;
    Ok(Some(Snapshot { meta, snapshot: Box::new(Some(file)) }))
}
