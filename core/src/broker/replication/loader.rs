//! Loads and recovers the logs that are on the disks, on several threads, while the node serves the other partitions.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use thiserror::Error;

use super::{
    Replication,
    load_queue::{Load, Priority},
    replica_state::{Loaded, Placement},
};
use crate::{
    broker::{
        settings::StorageSettings,
        storage::layout::{
            log_directory::LogDirectory,
            partition_dirs::{Found, without_path},
            strays,
        },
    },
    ids::PartitionId,
    log::{Log, OpenError, ReadError, RecoveryOptions, partition_dir_name, wal::Replayed},
    metadata::{Image, balancer::AutomaticMove, configs::keys::CORDONED_LOG_DIRS},
    partition::{
        read_errors::{InSyncPeers, NEEDED_RETRY_TIME},
        replica::{PartitionMirror, Replica, WorkQueues},
        work_queue::WorkQueue,
    },
    runtime::ErrorClass,
};

/// Limits `num.recovery.threads.per.data.dir`.
const THREADS_PER_DIRECTORY_MAX: usize = 64;

/// Pause before a replica is opened again after the disk was full or file descriptors were exhausted.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why a replica without files is not replaced by an empty one.
pub(super) const IN_OFFLINE_DIRECTORY: &str = "its log may be in a log directory that is offline";

#[derive(Debug, Error)]
enum OpenReplicaError {
    /// See [`ErrorClass::is_retriable`].
    #[error("{0}")]
    Retriable(String),
    /// See [`Loader::reads_again`].
    #[error("{0}")]
    Unreadable(String),
    /// The partition's directory or one of its files is damaged or denied. Other partitions of the disk are not
    /// affected.
    #[error("{reason}")]
    OutOfService {
        reason: String,
        /// The process has no permission. The operator has to correct that, perhaps for many partitions.
        is_denied: bool,
    },
    #[error("{0}")]
    Fatal(String),
}

impl OpenReplicaError {
    /// `cause` is the IO error, if there is one.
    fn new(error: &dyn std::fmt::Display, cause: Option<&io::Error>) -> Self {
        match cause.map(|cause| (ErrorClass::of(cause), cause.kind())) {
            Some((ErrorClass::NoSpace | ErrorClass::NoDescriptors, _)) => Self::Retriable(error.to_string()),
            Some((ErrorClass::Unreadable, _)) => Self::Unreadable(error.to_string()),
            Some((ErrorClass::Path, kind)) => Self::OutOfService {
                reason: error.to_string(),
                is_denied: kind == io::ErrorKind::PermissionDenied,
            },
            _ => Self::Fatal(error.to_string()),
        }
    }
}

impl From<io::Error> for OpenReplicaError {
    fn from(error: io::Error) -> Self {
        Self::new(&error, Some(without_path(&error)))
    }
}

impl From<OpenError> for OpenReplicaError {
    fn from(error: OpenError) -> Self {
        match &error {
            OpenError::Disk(failure) => Self::new(&error, Some(&failure.source)),
            OpenError::TooLarge { .. } => Self::OutOfService { reason: error.to_string(), is_denied: false },
        }
    }
}

impl From<ReadError> for OpenReplicaError {
    fn from(error: ReadError) -> Self {
        let cause = if let ReadError::Disk(failure) = &error { Some(&failure.source) } else { None };
        Self::new(&error, cause)
    }
}

/// Creates the replicas of a node.
pub(super) struct Loader {
    replication: Arc<Replication>,
    pub(super) completed: WorkQueue<(Load, Loaded<Arc<Replica>>)>,
}

impl Loader {
    /// Starts the threads that take loads from the node's queue.
    pub(super) fn start(replication: &Arc<Replication>) -> Arc<Self> {
        let per_directory = replication.node.settings(StorageSettings::read).recovery_threads_per_directory;
        let threads =
            THREADS_PER_DIRECTORY_MAX.min(per_directory) * replication.storage.dirs.directories.len();
        let loader = Arc::new(Self { replication: replication.clone(), completed: WorkQueue::default() });
        for number in 0..threads {
            replication.node.spawn_disk_thread(&format!("log-loader-{number}"), loader.clone().run());
        }
        loader
    }

    /// Creates a replica with an empty log, without access to the disk.
    pub(super) fn create(&self, load: &Load) -> Option<Arc<Replica>> {
        create_in(&self.replication, &*self.place(&load.topic, load.partition)?, load)
    }

    /// Chooses the log directory of a new replica.
    pub(super) fn place(&self, topic: &Arc<str>, id: PartitionId) -> Option<Arc<LogDirectory>> {
        let (node, dirs) = (&self.replication.node, &self.replication.storage.dirs);
        let (image, cordoned) = (node.image(), node.value(CORDONED_LOG_DIRS));
        let preferred =
            self.replication.partitions.moves.take_preferred(&(topic.clone(), id.index)).or_else(|| {
                image.reassignments.get(&id)?;
                dirs.reserve(AutomaticMove::of(&image, id).map(|mark| mark.bytes), &cordoned)
            });
        dirs.place(preferred, &cordoned)
    }

    /// Creates a replica without a log, which leaves the ISR so that others can lead.
    pub(super) fn create_out_of_service(&self, load: &Load, reason: String) -> Option<Arc<Replica>> {
        let directory = self.replication.storage.dirs.directories.first()?;
        let context = self.replication.storage.dirs.log_context(directory);
        let log = Log::unopened(&path(directory, load), load.settings.log, &context, reason);
        new_replica(&self.replication, load, log, directory).ok()
    }

    async fn run(self: Arc<Self>) {
        let replication = &self.replication;
        loop {
            let mut load = tokio::select! { biased;
                () = replication.node.runtime.tasks.stopping() => return,
                Some(load) = replication.partitions.loads.next() => load,
            };
            let name = partition_dir_name(&load.topic, load.partition.index);
            // A load may wait for the WAL, whose task ends with the node.
            let loaded = tokio::select! { biased;
                loaded = self.load(&mut load) => loaded,
                () = replication.node.runtime.tasks.stopping() => return,
            };
            match loaded {
                Ok(loaded) => self.completed.push((load, loaded)),
                Err(OpenReplicaError::OutOfService { reason, is_denied }) => {
                    self.completed.push((load, Loaded::OutOfService { reason, is_denied }));
                }
                Err(OpenReplicaError::Unreadable(reason)) if !self.reads_again(&mut load) => {
                    self.completed.push((load, Loaded::OutOfService { reason, is_denied: false }));
                }
                Err(OpenReplicaError::Retriable(reason) | OpenReplicaError::Unreadable(reason)) => {
                    tracing::error!("{name}: the replica cannot be opened yet: {reason}");
                    self.retry(load);
                }
                Err(OpenReplicaError::Fatal(reason)) if replication.storage.is_failure_contained() => {
                    self.completed.push((load, Loaded::OutOfService { reason, is_denied: true }));
                }
                // Recovery syncs its changes, and the error may come from that fsync.
                Err(OpenReplicaError::Fatal(reason)) => {
                    return replication
                        .storage
                        .fail_sync(&format!("the log of {name} cannot be opened: {reason}"));
                }
            }
        }
    }

    /// Records a failed read. Returns whether the log is opened again: the error may pass, and the ISR needs the replica.
    fn reads_again(&self, load: &mut Load) -> bool {
        let node = &self.replication.node;
        let (now, image) = (node.runtime.clock.now(), node.image_arc());
        let peers = image.partition(load.partition).map(|partition| InSyncPeers::of(partition, node.id()));
        now.since(*load.unreadable_since.get_or_insert(now)) < NEEDED_RETRY_TIME
            && peers.is_some_and(|peers| peers.are_below_min_isr(&load.settings))
    }

    /// Ends a running replica, and loads its log when the segments have all records of the WAL.
    pub(super) fn reopen(&self, load: Load) {
        let Some(replica) = self.replication.partitions.remove(load.partition) else { return };
        tracing::warn!("{}-{}: opening the log again after a read error", load.topic, load.partition.index);
        replica.mark_removed();
        let entries = replica.with_log(|log, _| log.wal_entries());
        self.load_after(load, async move { entries.release().await });
    }

    fn retry(&self, load: Load) {
        let clock = self.replication.node.runtime.clock.clone();
        self.load_after(load, async move { clock.sleep(RETRY_INTERVAL).await });
    }

    fn load_after(&self, load: Load, wait: impl Future<Output = ()> + Send + 'static) {
        let replication = self.replication.clone();
        self.replication.node.runtime.tasks.spawn(async move {
            tokio::select! { biased;
                () = replication.node.runtime.tasks.stopping() => return,
                () = wait => {}
            }
            replication.partitions.loads.push(Priority::Follower, load);
        });
    }

    async fn load(&self, load: &mut Load) -> Result<Loaded<Arc<Replica>>, OpenReplicaError> {
        let Load { partition, ref topic, ref settings, .. } = *load;
        let (name, dirs) = ((topic.clone(), partition.index), &self.replication.storage.dirs);
        let placed = Placement::of(&self.replication.node.image(), self.replication.node.id(), &name)
            .map(|placed| (placed.id, placed.may_adopt_stray()));
        if placed == Some((partition, true)) {
            dirs.adopt_stray(&name, partition)?;
        }
        let is_current = dirs.resolve_superseded(&name, partition).await?;
        let directory = match dirs.find(&name, partition)? {
            Found::In(directory) if is_current => directory,
            Found::Obsolete if !dirs.has_offline() => return Ok(Loaded::Obsolete),
            Found::Missing(path) if !dirs.has_offline() => return Ok(Loaded::Missing(path)),
            _ => {
                return Ok(Loaded::OutOfService { reason: IN_OFFLINE_DIRECTORY.to_owned(), is_denied: true });
            }
        };
        // Checkpoints and the WAL rely on syncs of the log directory's file system.
        if let Ok(false) =
            self.replication.node.runtime.disk.is_same_file_system(&directory.path, &path(&directory, load))
        {
            let reason = format!(
                "its directory is a link or mount on another file system than {}. Add an empty directory of that \
                 file system to log.dirs and start this node once. Then stop it, remove the link, and move the partition there",
                directory.path.display()
            );
            return Ok(Loaded::OutOfService { reason, is_denied: true });
        }
        let disk = &*self.replication.node.runtime.disk;
        directory.replay_deferred(disk, partition, dirs.previous.is_page_cache_suspect)?;
        let mut replayed_end = None;
        for any in &dirs.directories {
            match any.replayed.lock().get(&partition) {
                Some(Replayed::UpTo(end)) => replayed_end = Some(*end),
                Some(Replayed::Deferred { reason, .. }) => {
                    let reason = format!("{reason}. Correct that and start this node again");
                    return Ok(Loaded::OutOfService { reason, is_denied: false });
                }
                None => {}
            }
        }
        let checkpoint = directory.checkpoints.get(topic, partition.index);
        // The image has the registration of this process, so it is newer than every batch unless metadata was lost, and it has
        // the losses of earlier processes.
        let image = self.replication.node.image_arc();
        let known = image.partition(partition);
        let start_of_stray = || {
            (placed == Some((partition, true)))
                .then(|| strays::read_log_start(disk, &path(&directory, load)))?
        };
        let options = RecoveryOptions {
            recovery_point: checkpoint.recovery_point,
            log_start: checkpoint.local_start.or_else(start_of_stray),
            high_watermark: checkpoint.high_watermark,
            first_dirty: checkpoint.first_dirty,
            replayed_end,
            is_complete: known
                .is_some_and(|known| known.is_complete(self.replication.node.id()) && !known.recovering),
            leader_epoch: known.map(|known| known.leader_epoch),
            page_cache: dirs.previous.page_cache(),
            rewrite: dirs.previous.is_page_cache_suspect,
        };
        let context = dirs.log_context(&directory);
        let (log, report) = Log::open(&path(&directory, load), settings.log, &context, options)?;
        let replica = new_replica(&self.replication, load, log, &directory)?;
        if replica.with_log(|log, _| log.is_unreadable()) && self.reads_again(load) {
            return Err(OpenReplicaError::Retriable("the disk cannot read its log".to_owned()));
        }
        replica.restore(&report);
        directory.replayed.lock().remove(&partition);
        Ok(Loaded::Replica(replica))
    }
}

impl Replication {
    /// Records that every stored log is loaded or removed according to `image`. Returns true the first time.
    pub(super) fn complete_loads(&self, image: &Image) -> bool {
        self.storage.record_reconciled(image);
        !self.partitions.are_logs_loaded.swap(true, Ordering::AcqRel)
    }
}

/// As [`Loader::create`], for a partition that is placed in `directory`.
pub(super) fn create_in(
    replication: &Replication,
    directory: &LogDirectory,
    load: &Load,
) -> Option<Arc<Replica>> {
    // The WAL may have had entries of a log that was removed without being loaded.
    for any in &replication.storage.dirs.directories {
        let mut replayed = any.replayed.lock();
        if let Some(Replayed::UpTo(_)) = replayed.get(&load.partition) {
            replayed.remove(&load.partition);
        }
    }
    let context = replication.storage.dirs.log_context(directory);
    let log = Log::create(&path(directory, load), load.partition.topic, load.settings.log, &context);
    new_replica(replication, load, log, directory).ok()
}

fn new_replica(
    replication: &Replication,
    load: &Load,
    mut log: Log,
    directory: &LogDirectory,
) -> Result<Arc<Replica>, ReadError> {
    // The producer states are loaded, and retention may run, before the replica gets its role.
    log.set_mirror(PartitionMirror::of(&replication.node.image(), load.partition).log_config());
    let partitions = &replication.partitions;
    let queues = WorkQueues {
        wal: directory.wal_queue.clone(),
        sync: directory.sync_queue.clone(),
        checkpoint: directory.checkpoint_queue.clone(),
        alter_partition: partitions.alter_partition.clone(),
        first_records: partitions.first_records.clone(),
        fetch_updates: partitions.fetch_updates.clone(),
    };
    let node = (replication.node.id(), replication.node.runtime.clock.clone());
    Replica::new(load.partition, load.topic.clone(), log, load.settings.clone(), node, queues)
        .inspect(|replica| replica.join_syncs(&directory.syncs))
}

fn path(directory: &LogDirectory, load: &Load) -> PathBuf {
    directory.path.join(partition_dir_name(&load.topic, load.partition.index))
}
