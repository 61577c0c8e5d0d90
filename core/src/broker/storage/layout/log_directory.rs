//! One entry of `log.dirs`: opened at start-up, then shared by its tasks.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{
    checkpoints::{Checkpoints, PartitionName},
    future_dir::FutureDir,
    strays::Strays,
};
use crate::{
    broker::storage::{cold_reads::ColdReads, previous_run::PreviousRun},
    ids::{DirectoryId, PartitionId},
    log::{
        DiskHealth, FileSystemSync, LogDirState, is_renamed_dir_name, parse_partition_dir_name,
        partition_dir_name,
        wal::{ReplayTarget, Replayed, Wal, WalError, WalOptions, WalWriter, WriteBack},
    },
    metrics::Histogram,
    partition::{
        directory_syncs::{DirectorySyncs, SyncLimits},
        replica::Replica,
        work_queue::WorkQueue,
    },
    runtime::{Disk, ErrorClass, Runtime, create_dir_durably},
};

/// Kafka's suffix of a directory that is being deleted.
pub(crate) const DELETED: &str = "-delete";

/// The least rate of one sync on a healthy disk.
const HEALTHY_MB_PER_SECOND: u64 = 100;

pub(crate) struct LogDirectory {
    pub(crate) path: PathBuf,
    /// The replicas for the next block of the WAL.
    pub(crate) wal_queue: Arc<WorkQueue<Arc<Replica>>>,
    /// The replicas whose own files are synced next.
    pub(crate) sync_queue: Arc<WorkQueue<Arc<Replica>>>,
    pub(crate) syncs: Arc<DirectorySyncs>,
    /// The replicas for the next checkpoint.
    pub(crate) checkpoint_queue: Arc<WorkQueue<Arc<Replica>>>,
    /// Requests for a checkpoint before its interval has passed. Each is completed when the files are durable.
    pub(crate) checkpoint_requests: WorkQueue<oneshot::Sender<()>>,
    /// The durations of the commits of the WAL, and of the syncs of single logs.
    pub(crate) sync_latency: Histogram,
    /// The durations of the syncs for acknowledgements, less the time that their bytes take on a healthy disk.
    pub(crate) ack_delays: Histogram,
    pub(crate) cold_reads: ColdReads,
    pub(crate) wal_writer: Arc<tokio::sync::Mutex<WalWriter>>,
    pub(crate) checkpoints: Checkpoints,
    /// For the task that writes the checkpoints.
    pub(crate) file_system: FileSystemSync,
    pub(crate) shared: Arc<LogDirState>,
    /// The results of the WAL's replay, until their logs are loaded or removed.
    pub(crate) replayed: Mutex<BTreeMap<PartitionId, Replayed>>,
    /// The number of partitions, with those that have no directory yet.
    pub(crate) partitions: AtomicUsize,
    /// New partitions should go elsewhere.
    pub(crate) is_filling: AtomicBool,
    /// The free space at the last measurement, less the copies that are expected.
    pub(crate) available_bytes: AtomicU64,
    pub(crate) strays: Strays,
}

/// A log directory whose WAL is replayed, and whose logs are not loaded yet.
pub(crate) struct OpenedDirectory {
    pub(crate) directory: Arc<LogDirectory>,
    pub(crate) write_back: WriteBack,
    /// The partitions with a directory, a checkpoint or deferred WAL entries.
    pub(crate) stored: Vec<PartitionName>,
    /// The copies of interrupted moves.
    pub(crate) futures: Vec<FutureDir>,
    /// See [`Wal::damage`].
    pub(crate) wal_damage: Option<String>,
}

impl LogDirectory {
    /// Reads the checkpoints, replays the WAL and lists the partitions. Resumes deletions that a crash has interrupted.
    pub(crate) fn open(
        runtime: &Runtime,
        path: &Path,
        id: DirectoryId,
        previous: &PreviousRun,
        limits: SyncLimits,
        health: Arc<DiskHealth>,
    ) -> Result<OpenedDirectory, WalError> {
        let disk = &runtime.disk;
        create_dir_durably(&**disk, path)?;
        let checkpoints = Checkpoints::new(disk.clone(), path);
        checkpoints.load()?;
        let mut wal = Wal::open(&WalOptions {
            disk: disk.clone(),
            rng: runtime.rng.clone(),
            dir: path,
            directory: id,
            bytes_max: limits.wal_bytes,
            page_cache: previous.page_cache(),
            rewrite: previous.is_page_cache_suspect,
            was_clean: previous.was_clean,
            is_expected: previous.had_wal,
            is_checkpointed: &|topic, index| checkpoints.contains(topic, index),
        })?;
        wal.write_back.tasks = Some(runtime.tasks.clone());
        let shared = Arc::new(LogDirState { health, wal: wal.releases, ..LogDirState::default() });
        let (mut stored, strays) = (Vec::new(), Strays::default());
        let names = disk.list(path)?;
        for name in &names {
            if is_renamed_dir_name(name, DELETED) {
                shared.deleted_files.push(path.join(name));
            }
            strays.add(&**disk, &path.join(name));
            stored.extend(parse_partition_dir_name(name).map(|(topic, index)| (Arc::from(topic), index)));
        }
        let partitions = AtomicUsize::new(stored.len());
        stored.extend(checkpoints.partitions());
        stored.extend(wal.replayed.iter().filter_map(|(partition, replayed)| match replayed {
            Replayed::Deferred { topic, .. } => Some((topic.clone(), partition.index)),
            Replayed::UpTo(_) => None,
        }));
        let directory = Arc::new(Self {
            path: path.to_owned(),
            wal_queue: Arc::default(),
            sync_queue: Arc::default(),
            syncs: Arc::new(DirectorySyncs::new(runtime.clock.clone(), limits)),
            checkpoint_queue: Arc::default(),
            checkpoint_requests: WorkQueue::default(),
            sync_latency: Histogram::default(),
            ack_delays: Histogram::default(),
            cold_reads: ColdReads::default(),
            wal_writer: wal.writer,
            checkpoints,
            file_system: Wal::file_system(&**disk, path)?,
            shared,
            replayed: Mutex::new(wal.replayed),
            partitions,
            is_filling: AtomicBool::new(false),
            available_bytes: AtomicU64::new(0),
            strays,
        });
        let futures = names.iter().filter_map(|name| FutureDir::parse(&directory, name)).collect();
        Ok(OpenedDirectory { directory, write_back: wal.write_back, stored, futures, wal_damage: wal.damage })
    }

    /// Lowers `available_bytes` until the next measurement.
    pub(crate) fn reserve(&self, bytes: u64) {
        let lower = |available: u64| Some(available.saturating_sub(bytes));
        let _ = self.available_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, lower);
    }

    /// Records a sync that acknowledgements have waited for.
    pub(crate) fn record_ack_sync(&self, bytes: u64, duration: Duration) {
        self.sync_latency.record(duration);
        self.ack_delays.record(duration.saturating_sub(Duration::from_micros(bytes / HEALTHY_MB_PER_SECOND)));
    }

    /// The smoothed duration of the fsyncs for acknowledgements; `None` if none has ended in the last half second.
    pub(crate) fn recent_sync_time(&self) -> Option<Duration> {
        self.syncs.times.recent()
    }

    /// The duration of such an fsync on the undisturbed disk; `None` before the first one.
    pub(crate) fn usual_sync_time(&self) -> Option<Duration> {
        self.syncs.times.usual()
    }

    /// Repeats the replay of a partition if it was deferred. It stays deferred while a file is missing or denied.
    pub(crate) fn replay_deferred(&self, disk: &dyn Disk, id: PartitionId, rewrite: bool) -> io::Result<()> {
        let replayed = self.replayed.lock().get(&id).cloned();
        let Some(Replayed::Deferred { topic, file, .. }) = replayed else { return Ok(()) };
        let dir = self.path.join(partition_dir_name(&topic, id.index));
        let is_new_dir = !self.checkpoints.contains(&topic, id.index);
        match (ReplayTarget { disk, dir: &dir, is_new_dir, rewrite }).replay_deferred(&file) {
            Ok(Some(end)) => drop(self.replayed.lock().insert(id, Replayed::UpTo(end))),
            Ok(None) => drop(self.replayed.lock().remove(&id)),
            Err(error) if ErrorClass::of(&error) == ErrorClass::Path => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Deletes the deferred WAL entries of the partitions for which `is_removed` returns true, without a sync.
    pub(crate) fn remove_deferred(
        &self,
        disk: &dyn Disk,
        is_removed: impl Fn(&PartitionName) -> bool,
    ) -> io::Result<()> {
        let mut result = Ok(());
        self.replayed.lock().retain(|partition, replayed| match replayed {
            Replayed::Deferred { topic, file, .. } if is_removed(&(topic.clone(), partition.index)) => {
                match disk.remove_file(file) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        result = Err(error);
                        true
                    }
                    _ => false,
                }
            }
            _ => true,
        });
        result
    }
}
