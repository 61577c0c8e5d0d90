//! Runs openraft's own test suite for storages.
//!
//! The suite does what openraft itself never does: it appends entries after a gap or before the base of the log, deletes entries that
//! no snapshot contains, and expects the state machine to create snapshots. The wrappers here fill the gaps, and create and receive
//! snapshots as the broker and the peers do. They also remember that a quorum has granted the vote, which the storage omits on purpose.
//! All other calls reach the storage unchanged.

use std::{
    fmt::Debug,
    io,
    ops::RangeBounds,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::{Stream, StreamExt as _};
use openraft::{
    LogState, OptionalSend, RaftLogReader, StorageError,
    entry::RaftEntry as _,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    testing::log::{StoreBuilder, Suite},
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
        Entry, EntryId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, encode_membership, entry_id_at,
        epoch_of, index_of,
    },
    vote::Vote,
    write_buffer::WriteBuffer,
};

struct NewStorage;

#[derive(Clone)]
struct SuiteStore {
    store: Store,
    storage: VoterStorage,
    is_vote_committed: Arc<AtomicBool>,
}

struct SuiteStateMachine {
    state_machine: StateMachine,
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
    async fn build(&self) -> Result<(Handle, SuiteStore, SuiteStateMachine), StorageError<TypeConfig>> {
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
        let state_machine = StateMachine::new(voter.shared.clone(), storage.clone(), buffer, None);
        let state_machine = SuiteStateMachine { state_machine, storage: storage.clone() };
        Ok((voter, SuiteStore { store, storage, is_vote_committed: Arc::default() }, state_machine))
    }
}

impl RaftLogReader<TypeConfig> for SuiteStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.store.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.store.limited_get_log_entries(start, end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let vote = self.store.read_vote().await?;
        assert!(vote.is_none_or(|vote| !vote.committed), "a leader would resume its epoch after a restart");
        Ok(vote.map(|vote| Vote { committed: self.is_vote_committed.load(Ordering::Relaxed), ..vote }))
    }
}

impl RaftLogStorage<TypeConfig> for SuiteStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.store.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        Self { store: self.store.get_log_reader().await, ..self.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.is_vote_committed.store(vote.committed, Ordering::Relaxed);
        self.store.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<EntryId>) -> io::Result<()> {
        self.store.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<EntryId>> {
        self.store.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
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

    async fn truncate_after(&mut self, last: Option<EntryId>) -> io::Result<()> {
        self.store.truncate_after(last).await
    }

    async fn purge(&mut self, last: EntryId) -> io::Result<()> {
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
    type SnapshotData = Arc<SnapshotFile>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<EntryId>, StoredMembership)> {
        self.state_machine.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        self.state_machine.apply(entries).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let (applied, membership) = self.state_machine.applied_state().await.unwrap();
        save_snapshot(&self.storage, &applied.unwrap(), &membership, b"state").await;
        self.state_machine.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, file: Arc<SnapshotFile>) -> io::Result<()> {
        let mut data = Vec::new();
        let mut chunks = file.clone().chunks();
        while let Some(chunk) = chunks.next().await {
            data.extend_from_slice(&chunk.unwrap());
        }
        let at = meta.last_log_id.unwrap();
        save_snapshot(&self.storage, &at, &meta.last_membership, &data).await;
        self.state_machine.install_snapshot(meta, file).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.state_machine.get_current_snapshot().await
    }
}

#[tokio::test(start_paused = true)]
async fn the_storage_passes_the_suite_of_openraft() {
    Suite::<TypeConfig, SuiteStore, SuiteStateMachine, NewStorage, Handle>::test_all(NewStorage)
        .await
        .unwrap();
}
