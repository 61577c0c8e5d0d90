//! Runs openraft's own test suite for storages.
//!
//! The suite does what openraft itself never does: it appends entries after a gap or before the base of the log, deletes entries that
//! no snapshot contains, and expects the state machine to create snapshots. The wrappers here fill the gaps, and create and receive
//! snapshots as the broker and the peers do. All other calls reach the storage unchanged.

use std::{fmt::Debug, ops::RangeBounds, path::Path, sync::Arc};

use futures_util::StreamExt as _;
use openraft::{
    LogState, OptionalSend, RaftLogReader, Vote,
    entry::RaftEntry as _,
    storage::{LogFlushed, RaftLogStorage, RaftStateMachine},
    testing::{StoreBuilder, Suite},
};
use quorate_consensus::{
    Chain, LogId, Resume, SnapshotMeta as PortSnapshotMeta,
    ids::{DirectoryId, NodeId},
    runtime::{Clock, RealNetwork, Rng, Runtime, TaskScope, simulated::SimulatedDisk},
};
use quorate_consensus_kit::{
    bootstrap::InitialCluster,
    config::{Timings, VoterConfig},
    snapshot::SnapshotFile,
    startup::start_voter,
};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::{
    config::{Handle, Recovered, VoterStorage},
    state_machine::{SnapshotBuilder, StateMachine},
    storage::{CODEC, Store},
    types::{
        Entry, EntryId, Snapshot, SnapshotMeta, StorageError, StoredMembership, TypeConfig,
        encode_membership, entry_id_at, epoch_of, index_of,
    },
    write_buffer::WriteBuffer,
};

struct NewStorage;

struct SuiteStore {
    store: Store,
    storage: VoterStorage,
}

struct SuiteStateMachine {
    state_machine: StateMachine,
    store: Store,
    storage: VoterStorage,
}

async fn save_snapshot(storage: &VoterStorage, last: &EntryId, membership: &StoredMembership, data: &[u8]) {
    let bytes = data.len() as u64;
    let meta =
        PortSnapshotMeta { index: index_of(last), epoch: epoch_of(last), chain: Chain::default(), bytes };
    let mut writer = storage.snapshots.begin(meta, encode_membership(membership)).unwrap();
    writer.push(data).unwrap();
    storage.snapshots.publish(writer.finish().unwrap()).await.unwrap();
}

impl StoreBuilder<TypeConfig, SuiteStore, SuiteStateMachine, Handle> for NewStorage {
    async fn build(&self) -> Result<(Handle, SuiteStore, SuiteStateMachine), StorageError> {
        let (clock, _wall) = Clock::simulated(0);
        let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(1));
        disk.mount(Path::new("/data")).unwrap();
        let runtime = Runtime {
            clock,
            rng: Rng::seeded(2),
            disk: Arc::new(disk),
            network: Arc::new(RealNetwork),
            tasks: TaskScope::single_threaded(),
        };
        let config = VoterConfig {
            node: NodeId(0),
            directory_id: DirectoryId(Uuid::from_u128(7)),
            dir: "/data/raft".into(),
            voters: [(NodeId(0), "n0:9000".to_owned())].into(),
            incoming: mpsc::channel(1).1,
            timings: Timings::default(),
            catch_up_entries: 0,
            runtime,
        };
        let (voter, context) = start_voter("openraft", config, Resume::default()).unwrap();
        let cluster = InitialCluster { log_id: LogId([7; 16]), voters: Default::default() };
        let recovered = context.recover(cluster, Resume::default(), &CODEC).await.unwrap();
        let Recovered { storage, hard_state, .. } = recovered;
        let buffer = WriteBuffer::start(
            voter.shared.clone(),
            storage.log.clone(),
            hard_state.commit,
            &context.runtime.tasks,
        );
        let store = Store::new(voter.shared.clone(), storage.clone(), buffer.clone());
        let state_machine =
            StateMachine::new(voter.shared.clone(), storage.clone(), buffer, None, store.base());
        let state_machine =
            SuiteStateMachine { state_machine, store: store.clone(), storage: storage.clone() };
        Ok((voter, SuiteStore { store, storage }, state_machine))
    }
}

impl RaftLogReader<TypeConfig> for SuiteStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, StorageError> {
        self.store.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        self.store.limited_get_log_entries(start, end).await
    }
}

impl RaftLogStorage<TypeConfig> for SuiteStore {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        self.store.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Store {
        self.store.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), StorageError> {
        self.store.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, StorageError> {
        self.store.read_vote().await
    }

    async fn save_committed(&mut self, committed: Option<EntryId>) -> Result<(), StorageError> {
        self.store.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> Result<Option<EntryId>, StorageError> {
        self.store.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut next = self.storage.log.last().index.0;
        let mut dense = Vec::new();
        let base = self.storage.log.base().index;
        for entry in entries.into_iter().filter(|entry| index_of(&entry.log_id) > base) {
            let missing = next..entry.log_id.index;
            dense.extend(missing.map(|index| Entry::new_blank(EntryId { index, ..entry.log_id })));
            next = entry.log_id.index + 1;
            dense.push(entry);
        }
        self.store.append(dense, callback).await
    }

    async fn truncate(&mut self, since: EntryId) -> Result<(), StorageError> {
        self.store.truncate(since).await
    }

    async fn purge(&mut self, last: EntryId) -> Result<(), StorageError> {
        let log = &self.storage.log;
        let is_in_log = log.position(index_of(&last)).and_then(entry_id_at) == Some(last);
        if !is_in_log && log.base().index < index_of(&last) {
            save_snapshot(&self.storage, &last, &StoredMembership::default(), b"state before the new base")
                .await;
        }
        self.store.purge(last).await
    }
}

impl RaftStateMachine<TypeConfig> for SuiteStateMachine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<EntryId>, StoredMembership), StorageError> {
        self.state_machine.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.state_machine.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let (applied, membership) = self.state_machine.applied_state().await.unwrap();
        // The suite deletes entries that were never applied.
        let last = applied.or_else(|| entry_id_at(self.storage.log.base())).unwrap();
        save_snapshot(&self.storage, &last, &membership, b"state").await;
        self.state_machine.get_snapshot_builder().await
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Option<Arc<SnapshotFile>>>, StorageError> {
        self.state_machine.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        file: Box<Option<Arc<SnapshotFile>>>,
    ) -> Result<(), StorageError> {
        let mut data = Vec::new();
        let mut chunks = file.as_ref().as_ref().unwrap().clone().chunks();
        while let Some(chunk) = chunks.next().await {
            data.extend_from_slice(&chunk.unwrap());
        }
        let at = meta.last_log_id.unwrap();
        save_snapshot(&self.storage, &at, &meta.last_membership, &data).await;
        let (installed, purged) =
            tokio::join!(self.state_machine.install_snapshot(meta, file), self.store.purge(at));
        installed.and(purged)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        self.state_machine.get_current_snapshot().await
    }
}

#[test]
fn the_storage_passes_the_suite_of_openraft() {
    Suite::<TypeConfig, SuiteStore, SuiteStateMachine, NewStorage, Handle>::test_all(NewStorage).unwrap();
}
