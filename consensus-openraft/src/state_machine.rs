//! openraft's state machine. It keeps only the position of the last applied entry: the broker reads the entries from the log.

use std::{io, sync::Arc};

use futures_util::{Stream, TryStreamExt as _};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftLogStorage as _, RaftStateMachine},
};
use parking_lot::Mutex;
use quorate_consensus::ids::{Epoch, LogIndex};
use quorate_consensus_kit::snapshot::SnapshotFile;

use crate::{
    config::{MembershipHistory, Shared, VoterStorage},
    storage::Store,
    types::{
        Entry, EntryId, Payload, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, epoch_of, index_of,
        index_or_zero, snapshot_meta, to_kit_membership,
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
    store: Store,
}

impl StateMachine {
    /// A state machine that continues after `applied`.
    pub(crate) fn new(
        shared: Arc<Shared>,
        storage: VoterStorage,
        buffer: Arc<WriteBuffer>,
        applied: Option<EntryId>,
    ) -> Self {
        let store = Store::new(shared.clone(), storage.clone(), buffer.clone());
        Self { shared, storage, buffer, applied, epoch_start: EpochStart::default(), store }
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
    type SnapshotData = Arc<SnapshotFile>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredMembership)> {
        // Before the first entry openraft expects no members.
        let (_, membership) = self.applied.map(|_| self.storage.membership()).unwrap_or_default();
        Ok((self.applied, membership))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<Entry>, Vec<_>) = entries.try_collect().await?;
        let synced = self.buffer.synced(index_or_zero(entries.last().map(|last| &last.log_id))).await;
        synced.map_err(io::Error::other)?;
        entries.into_iter().for_each(|entry| self.apply_entry(entry));
        self.shared.publish(index_or_zero(self.applied.as_ref()));
        // An entry is readable by the time that it is acknowledged.
        responders.into_iter().flatten().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder(self.storage.clone())
    }

    /// Applies a snapshot that is durable already. The entries that it replaces are deleted first, so that readers do not find
    /// them. openraft would delete them only after this call, and does not write to the log in the meantime.
    async fn install_snapshot(&mut self, meta: &SnapshotMeta, _file: Arc<SnapshotFile>) -> io::Result<()> {
        let Some(last) = meta.last_log_id else { return Ok(()) };
        self.store.purge(last).await?;
        let index = index_of(&last);
        self.applied = Some(last);
        let membership = meta.last_membership.clone();
        self.shared.transport.set_members(&to_kit_membership(&membership), index);
        *self.storage.membership.lock() = MembershipHistory::new(index, membership);
        self.shared.publish(index);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        newest_snapshot(&self.storage)
    }
}

/// Returns the newest snapshot to openraft. The broker creates it, and the node saves it, before openraft requests it here.
pub(crate) struct SnapshotBuilder(VoterStorage);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Arc<SnapshotFile>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        newest_snapshot(&self.0)?.ok_or_else(|| io::Error::other("there is no snapshot"))
    }
}

fn newest_snapshot(storage: &VoterStorage) -> io::Result<Option<Snapshot>> {
    let Some(file) = storage.snapshots.newest() else { return Ok(None) };
    let malformed = || io::Error::other("the newest snapshot contains no valid membership");
    let meta = snapshot_meta(&file.meta(), file.membership()).ok_or_else(malformed)?;
    Ok(Some(Snapshot { meta, snapshot: file }))
}
