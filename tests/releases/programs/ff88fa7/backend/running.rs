//! The running node.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use quorate_consensus::{
    Committed, CompactError, ConsensusHandle, Epoch, LeaderAnnouncer, LeaderEvents, LogId, LogIndex,
    MembershipChange, MembershipError, NodeId, Peer, ProposeError, Resume, Snapshot, SnapshotError,
    StartError, Status, Unavailable, catch_panic, leader_channel,
    runtime::{Runtime, TaskScope, watch},
};
use tokio::sync::{mpsc, oneshot};

use crate::{
    Settings,
    engine::{Command, Engine, EngineStatus, fail},
    lease::monotonic,
    log::ENTRY_BYTES_MAX,
    snapshot::{self, SnapshotWriter},
    store::Store,
};

/// The length of the engine's queue. If it is full, proposals are rejected as busy.
const QUEUED_COMMANDS_MAX: usize = 256;

pub(crate) async fn start(
    settings: Settings,
    runtime: Runtime,
    resume: Resume,
) -> Result<Arc<dyn ConsensusHandle>, StartError> {
    let new_id = LogId(*runtime.rng.uuid().as_bytes());
    let store = Arc::new(Store::open(&settings.store, new_id, resume)?);
    let (announcer, _) = leader_channel();
    let (status, _) = watch::channel(EngineStatus::default());
    let (sender, commands) = mpsc::channel(QUEUED_COMMANDS_MAX);
    let tasks = runtime.tasks.child();
    let engine = Engine {
        node: settings.config.node,
        store: store.clone(),
        lease: settings.lease,
        tail: settings.tail,
        clock: runtime.clock.clone(),
        rng: runtime.rng.clone(),
        announcer: announcer.clone(),
        status: status.clone(),
        leader: None,
        campaign_at: None,
    };
    engine.publish();
    let (failed, events) = (status.clone(), announcer.clone());
    let engine = catch_panic(engine.run(commands), move |reason| fail(&failed, &events, reason));
    tasks.spawn_thread("shared-folder", engine);
    Ok(Arc::new(SharedFolderHandle {
        settings,
        store,
        announcer,
        status,
        commands: Mutex::new(Some(sender)),
        runtime,
        tasks,
    }))
}

/// A running node. Dropping it without a shutdown is a crash.
struct SharedFolderHandle {
    settings: Settings,
    store: Arc<Store>,
    announcer: LeaderAnnouncer,
    status: watch::Sender<EngineStatus>,
    /// `None` after the shutdown. The engine ends when the sender is dropped.
    commands: Mutex<Option<mpsc::Sender<Command>>>,
    runtime: Runtime,
    tasks: TaskScope,
}

impl Drop for SharedFolderHandle {
    fn drop(&mut self) {
        self.tasks.kill();
        self.announcer.stop();
        self.status.send_modify(|status| status.stopped = true);
    }
}

impl SharedFolderHandle {
    fn commands(&self) -> Option<mpsc::Sender<Command>> {
        self.commands.lock().clone()
    }

    /// Sends a command to the engine and waits for the result; `None` if the engine has stopped.
    async fn call<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (done, result) = oneshot::channel();
        self.commands()?.send(command(done)).await.ok()?;
        result.await.ok()
    }

    async fn write_snapshot(&self, snapshot: Snapshot) -> Result<SnapshotWriter, CompactError> {
        let storage = |error: std::io::Error| CompactError::Storage(error.to_string());
        let folder = self.store.folder();
        let name = format!("{}-{:016x}", self.settings.config.node, self.runtime.rng.next_u64());
        let id = self.store.log.lock().id;
        let mut writer = SnapshotWriter::create(folder, &name, id, snapshot.meta).map_err(storage)?;
        let mut chunks = snapshot.chunks;
        while let Some(chunk) = chunks.next().await {
            if !writer.push(&chunk?).map_err(storage)? {
                return Err(SnapshotError("the chunks exceed the length in the meta".to_owned()).into());
            }
        }
        if !writer.finish().map_err(storage)? {
            return Err(SnapshotError("the chunks do not reach the length in the meta".to_owned()).into());
        }
        Ok(writer)
    }
}

#[async_trait]
impl ConsensusHandle for SharedFolderHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let (store, status) = (self.store.clone(), self.status.clone());
        let reader = LogReader { store, status, announcer: self.announcer.clone(), after };
        stream::unfold(reader, |mut reader| async move { Some((reader.next().await?, reader)) }).boxed()
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        if entry.is_empty() || entry.len() > ENTRY_BYTES_MAX {
            return Err(ProposeError::TooLarge);
        }
        let (done, result) = oneshot::channel();
        let commands = self.commands().ok_or(ProposeError::Stopped)?;
        match commands.try_send(Command::Propose(epoch, entry, done)) {
            Ok(()) => drop(commands),
            Err(mpsc::error::TrySendError::Full(_)) => return Err(ProposeError::Busy),
            Err(mpsc::error::TrySendError::Closed(_)) => return Err(ProposeError::Stopped),
        }
        result.await.unwrap_or(Err(ProposeError::Unknown))
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        let stopped = || Err(Unavailable("the backend has stopped".to_owned()));
        self.call(Command::ReadBarrier).await.unwrap_or_else(stopped)
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        let writer = self.write_snapshot(snapshot).await?;
        let stopped = || Err(CompactError::Unavailable("the backend has stopped".to_owned()));
        self.call(|done| Command::Compact(Box::new(writer), done)).await.unwrap_or_else(stopped)
    }

    async fn change_membership(&self, _: MembershipChange) -> Result<(), MembershipError> {
        Err(MembershipError::Unsupported)
    }

    async fn resign(&self, epoch: Epoch) {
        self.call(|done| Command::Resign(Some(epoch), done)).await;
    }

    fn status(&self) -> Status {
        let status = self.status.borrow().clone();
        let age = monotonic().saturating_sub(status.transaction_at);
        let peer = |(node, endpoint): (&NodeId, &String)| Peer {
            node: Some(*node),
            endpoint: endpoint.clone(),
            ..Peer::default()
        };
        let config = &self.settings.config;
        Status {
            backend: "shared-folder",
            log_id: Some(self.store.log.lock().id),
            epoch: self.announcer.last().map_or(Epoch(0), |last| last.epoch),
            committed: status.last.index,
            first: status.first,
            quorum_contact_age: Some(if age < Duration::from_millis(100) { Duration::ZERO } else { age }),
            voters: config.peers.clone(),
            peers: config.peers.iter().filter(|(node, _)| **node != config.node).map(peer).collect(),
            max_entry_bytes: ENTRY_BYTES_MAX,
            fatal: status.fatal,
            ..Status::default()
        }
    }

    async fn shutdown(&self) {
        self.call(|done| Command::Resign(None, done)).await;
        drop(self.commands.lock().take());
        self.tasks.stop().await;
    }
}

/// A stream of the committed log.
struct LogReader {
    store: Arc<Store>,
    status: watch::Sender<EngineStatus>,
    announcer: LeaderAnnouncer,
    after: LogIndex,
}

impl LogReader {
    async fn next(&mut self) -> Option<Committed> {
        let mut changes = self.status.subscribe();
        loop {
            if changes.borrow_and_update().stopped {
                return None;
            }
            match self.read() {
                Ok(Some(item)) => return Some(item),
                Ok(None) => changes.changed().await.ok()?,
                Err(error) => {
                    let reason = format!("{}: {error}", self.store.folder().display());
                    fail(&self.status, &self.announcer, reason);
                }
            }
        }
    }

    /// The next item, if there is one. The part of the log that this process has read is synced.
    fn read(&mut self) -> std::io::Result<Option<Committed>> {
        let index = self.after.next();
        let (first, position, file) = {
            let log = self.store.log.lock();
            (log.first(), log.position(index), log.file())
        };
        if index < first {
            let Some((meta, file)) = snapshot::current(self.store.folder())? else { return Ok(None) };
            self.after = meta.index;
            return Ok(Some(Committed::Snapshot(snapshot::read(meta, file))));
        }
        let Some(position) = position else { return Ok(None) };
        let data = position.read(&file)?;
        self.after = index;
        Ok(Some(Committed::Entry { index, epoch: position.entry.epoch, data }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_consensus::ids::DirectoryId;
    use quorate_consensus_plugin::PluginConfig;

    use super::*;

    #[tokio::test]
    async fn a_panic_of_the_engine_is_fatal_and_ends_the_streams() {
        let folder = tempfile::tempdir().unwrap();
        let config = PluginConfig {
            node: NodeId(1),
            directory_id: DirectoryId::default(),
            folder: folder.path().join("node"),
            listener: None,
            peers: BTreeMap::new(),
            options: BTreeMap::new(),
        };
        // The end of this lease overflows, so that the engine panics.
        let settings = Settings { config, store: folder.path().join("store"), lease: Duration::MAX, tail: 1 };
        let node = start(settings, Runtime::real(), Resume::default()).await.unwrap();
        let mut log = node.committed(LogIndex(0));
        while log.next().await.is_some() {}
        let mut events = node.leader_events();
        while events.next().await.is_some() {}
        assert!(node.status().fatal.is_some_and(|fatal| fatal.contains("panicked")));
        node.shutdown().await;
    }
}
