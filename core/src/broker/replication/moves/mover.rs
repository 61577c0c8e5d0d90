//! The thread that performs the moves, one after the other.

use std::{io, sync::Arc, time::Duration};

use quorate_protocol::apis::ApiKey;
use thiserror::Error;
use tokio::sync::oneshot;

use super::{Move, Phase, Switch};
use crate::{
    broker::storage::layout::log_directory::LogDirectory,
    broker::{
        node::NodeContext,
        replication::{Replication, quota::ReplicationQuota},
        settings::StorageSettings,
        storage::layout::{checkpoints::Checkpoint, future_dir::FutureDir},
    },
    log::{Log, partition_dir_name, wal::WalNumber},
    metadata::{balancer, configs::keys::CORDONED_LOG_DIRS, cordon},
    partition::replica::{CopyError, FutureLog},
    runtime::ErrorClass,
};

/// The pause while a move waits for its quota, the log cleaner, an ISR change or file descriptors.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The copy is synced after as many bytes, so that other syncs of its disk never wait for many.
const SYNC_BYTES: u64 = 16 << 20;

#[derive(Debug, Error)]
enum MoveError {
    #[error("it was cancelled, or the replica was removed")]
    Cancelled,
    #[error("the node stops")]
    Stopped,
    #[error("one of its log directories has failed")]
    DiskFailed,
    #[error("{free} bytes are free, and {needed} are needed for the log and quorate.log.reserve.bytes")]
    NoSpace { free: u64, needed: u64 },
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Performs the requested moves until the node stops.
pub(crate) async fn run(replication: Arc<Replication>) {
    let mut changes = replication.partitions.moves.changes.subscribe();
    let mut quota = ReplicationQuota::of_moves();
    loop {
        let Some(request) = replication.partitions.moves.next_queued() else {
            tokio::select! { biased;
                () = replication.node.runtime.tasks.stopping() => return,
                _ = changes.changed() => continue,
            }
        };
        let name = partition_dir_name(&request.replica.topic, request.replica.partition.index);
        let (from, to) = (request.source.path.display(), request.destination.path.display());
        let node = &replication.node;
        if request.automatic_rate.is_none() {
            tracing::info!("{name}: moving from {from} to {to}");
        } else if balancer::is_enabled(&node.image(), node.runtime.clock.wall_ms())
            && !cordon::includes(&node.value(CORDONED_LOG_DIRS), &request.destination.path)
        {
            let description = format!("the balancer moves {name} to {to}: {from} is filling");
            node.record_balancer_step(ApiKey::ALTER_REPLICA_LOG_DIRS, &description);
        } else {
            replication.partitions.moves.abandon(&request);
            continue;
        }
        quota.begin_move(request.automatic_rate);
        let result = Mover::new(&replication, &quota, &request).run().await;
        request.replica.with_log(|log, _| log.bypass_wal(false));
        match result {
            Ok(()) => tracing::info!("{name}: moved to {to}"),
            Err(MoveError::Stopped) => return,
            Err(error @ MoveError::Cancelled) => {
                tracing::info!("{name}: the move to {to} has ended: {error}")
            }
            Err(error) => tracing::error!(
                "{name}: the move to {to} failed: {error}. The replica stays in {from}; correct the cause and repeat the move"
            ),
        }
    }
}

struct Mover<'a> {
    node: &'a NodeContext,
    replication: &'a Replication,
    quota: &'a ReplicationQuota,
    request: &'a Arc<Move>,
    dir: FutureDir,
    copy: FutureLog,
}

impl<'a> Mover<'a> {
    fn new(replication: &'a Replication, quota: &'a ReplicationQuota, request: &'a Arc<Move>) -> Self {
        let Move { replica, destination, .. } = &**request;
        let name = (replica.topic.clone(), replica.partition.index);
        let dir =
            FutureDir { name, destination: destination.clone(), id: replication.node.runtime.rng.uuid() };
        let context = replication.storage.dirs.log_context(destination);
        let log = Log::create(&dir.path(), replica.partition.topic, replica.settings().log, &context);
        Self {
            node: &replication.node,
            replication,
            quota,
            request,
            dir,
            copy: FutureLog::new(replica.clone(), log),
        }
    }

    async fn run(mut self) -> Result<(), MoveError> {
        match self.copy_and_close().await {
            Ok(()) => {}
            Err(MoveError::Stopped) => return Err(MoveError::Stopped),
            Err(error) => {
                self.dir.discard(&*self.node.runtime.disk);
                self.replication.partitions.moves.abandon(self.request);
                return Err(if self.request.replica.is_stopped() { MoveError::Cancelled } else { error });
            }
        }
        let committed = self.commit().await;
        if matches!(committed, Err(MoveError::Stopped)) {
            return committed;
        }
        let is_moved = self.resolve().await?;
        self.replication
            .partitions
            .moves
            .switches
            .push(Switch::Reopen { closed: self.request.replica.clone(), is_moved });
        if !is_moved {
            return committed;
        }
        self.request.replica.with_log(|log, _| log.close_files());
        self.dir.delete_source(&self.request.source);
        Ok(())
    }

    async fn copy_and_close(&mut self) -> Result<(), MoveError> {
        self.check_name_is_free()?;
        self.wait_while(|| self.replication.storage.log_cleaner.is_cleaning(&self.request.replica)).await?;
        self.catch_up().await?;
        // These are repeated while the replica is closed, and have little left to do then.
        self.copy.copy_kept_segments()?;
        self.sync().await?;
        self.request.replica.with_log(|log, _| log.bypass_wal(true));
        self.release_wal_entries().await?;
        loop {
            self.catch_up().await?;
            self.enter(Phase::Switching)?;
            let (respond, response) = oneshot::channel();
            self.replication
                .partitions
                .moves
                .switches
                .push(Switch::Close(self.request.replica.clone(), respond));
            if self.unless_stopped(response).await? == Ok(true) {
                return Ok(());
            }
            self.enter(Phase::Copying)?;
            self.pause().await?;
        }
    }

    async fn catch_up(&mut self) -> Result<(), MoveError> {
        loop {
            if self.copy.log().unsynced_bytes() >= SYNC_BYTES {
                self.sync().await?;
            }
            self.wait_while(|| self.quota.is_exceeded(self.node)).await?;
            self.check_space()?;
            let chunk = self.copy.copy_chunk()?;
            self.quota.record(self.node, chunk.bytes);
            let mut status = self.request.status.lock();
            (status.size_bytes, status.end) = (self.copy.log().size_bytes(), self.copy.log().end_offset());
            if !chunk.has_more {
                return Ok(());
            }
        }
    }

    fn check_name_is_free(&self) -> io::Result<()> {
        self.dir.check_name_is_free(
            &*self.node.runtime.disk,
            &self.online_directories(),
            &self.request.source,
        )
    }

    /// A move must not fill a disk, because its other partitions would reject producers.
    fn check_space(&self) -> Result<(), MoveError> {
        let reserve = self.node.settings(StorageSettings::read).reserve_bytes;
        let size = self.request.replica.with_log(|log, _| log.size_bytes());
        let needed = size.saturating_sub(self.copy.log().size_bytes()).saturating_add(reserve);
        let free = self.node.runtime.disk.free_bytes(&self.request.destination.path)?;
        if free < needed { Err(MoveError::NoSpace { free, needed }) } else { Ok(()) }
    }

    async fn commit(&mut self) -> Result<(), MoveError> {
        // First, because the reconciler also relies on it if the partition is deleted meanwhile.
        self.release_wal_entries().await?;
        self.copy.complete()?;
        self.copy.copy_kept_segments()?;
        self.sync().await?;
        let Move { replica, source, .. } = &**self.request;
        let offsets = Checkpoint {
            recovery_point: self.copy.log().recovery_point(),
            local_start: self.copy.log().local_start(),
            high_watermark: replica.progress().high_watermark,
            first_dirty: replica.with_log(|log, _| log.cleaner_checkpoint()),
        };
        self.check_name_is_free()?;
        self.dir.commit(&*self.node.runtime.disk, source, offsets).map_err(|error| self.sync_error(error))
    }

    async fn resolve(&self) -> Result<bool, MoveError> {
        let disk = &*self.node.runtime.disk;
        loop {
            let is_in_destination = self.dir.resolve(disk, &self.online_directories());
            let is_in_source = self.dir.is_partition_in(disk, &self.request.source);
            match is_in_destination.and_then(|is_in_destination| Ok(is_in_destination && !is_in_source?)) {
                Ok(is_moved) => return Ok(is_moved),
                Err(error) if ErrorClass::of(&error).is_retriable() => {
                    let path = self.dir.path();
                    tracing::warn!(
                        "{}: {error}; the replica is closed until that is corrected",
                        path.display()
                    );
                    self.pause().await?;
                }
                Err(error) => return Err(self.fail_node(&error)),
            }
        }
    }

    /// A replay must find no entry of the partition in a log directory that it leaves, or has left before a restart.
    async fn release_wal_entries(&self) -> Result<(), MoveError> {
        let own = self.request.replica.with_log(|log, _| log.wal_entries());
        let replayed = self.request.destination.shared.wal.entries_up_to(WalNumber::REPLAYED);
        self.unless_stopped(own.release()).await?;
        self.unless_stopped(replayed.release()).await
    }

    async fn sync(&mut self) -> Result<(), MoveError> {
        let Err(source) = self.copy.sync().await.map_err(|failure| failure.source) else { return Ok(()) };
        if ErrorClass::of(&source) == ErrorClass::Failed {
            self.replication.storage.fail_disk(&self.request.destination, &self.operation(), &source);
        }
        Err(source.into())
    }

    fn operation(&self) -> String {
        format!("the move of a replica to {}", self.dir.path().display())
    }

    fn online_directories(&self) -> Vec<Arc<LogDirectory>> {
        let is_used = |one: &&Arc<LogDirectory>| {
            !one.shared.health.is_offline()
                || [&self.request.source.path, &self.request.destination.path].contains(&&one.path)
        };
        self.replication.storage.dirs.directories.iter().filter(is_used).cloned().collect()
    }

    /// Fails the node if an fsync may have failed.
    fn sync_error(&self, error: io::Error) -> MoveError {
        if ErrorClass::of(&error) == ErrorClass::Failed { self.fail_node(&error) } else { error.into() }
    }

    fn fail_node(&self, error: &io::Error) -> MoveError {
        self.replication.storage.fail_node(&self.operation(), error);
        MoveError::Stopped
    }

    fn enter(&self, phase: Phase) -> Result<(), MoveError> {
        let is_requested = self.replication.partitions.moves.enter(self.request, phase)
            && !self.request.replica.is_stopped();
        if self.node.runtime.tasks.is_stopping() || self.node.fatal().borrow().is_some() {
            return Err(MoveError::Stopped);
        }
        if [&self.request.source, &self.request.destination]
            .iter()
            .any(|one| one.shared.health.failure().is_some())
        {
            return Err(MoveError::DiskFailed);
        }
        if is_requested { Ok(()) } else { Err(MoveError::Cancelled) }
    }

    async fn wait_while(&self, condition: impl Fn() -> bool) -> Result<(), MoveError> {
        loop {
            self.enter(Phase::Copying)?;
            if !condition() {
                return Ok(());
            }
            self.pause().await?;
        }
    }

    async fn pause(&self) -> Result<(), MoveError> {
        self.unless_stopped(self.node.runtime.clock.sleep(RETRY_INTERVAL)).await
    }

    async fn unless_stopped<T>(&self, event: impl Future<Output = T>) -> Result<T, MoveError> {
        tokio::select! { biased;
            () = self.node.runtime.tasks.stopping() => Err(MoveError::Stopped),
            result = event => Ok(result),
        }
    }
}
