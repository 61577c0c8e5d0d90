//! Maintains a log directory: writes its checkpoints, applies retention, and monitors the disk.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use tokio::sync::oneshot;

use crate::{
    broker::{
        monitored_disk::PROBE,
        node::NodeContext,
        settings::StorageSettings,
        storage::{
            Storage,
            identity::meta_properties,
            layout::{
                checkpoints::{Checkpoint, PartitionName},
                log_directory::LogDirectory,
            },
            sync::full_sync::sync_replicas,
        },
    },
    log::{AppendClass, DeletedSegments, Log, ReadError, SyncScope},
    partition::replica::Replica,
    runtime::{Disk, is_out_of_descriptors, is_path_error, replace_file, watch},
};

pub(super) const LOGGER: &str = "quorate_core::broker::storage::log_maintenance";

/// Bounds the age of the high watermarks that consumers see after a restart.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// Every twelfth checkpoint, once a minute, syncs all logs with their indexes. Recovery reads the records after that.
const FULL_SYNC_CHECKPOINTS: u32 = 12;

/// A log with more unsynced bytes is synced at the next checkpoint: recovery reads that many in a second.
const FULL_SYNC_BYTES: u64 = 256 << 20;

/// Limits `log.retention.check.interval.ms` while the disk is full.
const FULL_RETENTION_INTERVAL: Duration = Duration::from_secs(5);

const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Applies from [`NEARLY_FULL_BYTES`] above `quorate.log.reserve.bytes` on, as the records of one interval use up the reserve.
const NEARLY_FULL_CHECK_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const NEARLY_FULL_BYTES: u64 = 2 << 30;

/// Internal topics leave a quarter of the reserve for metadata and checkpoints, but not more than this.
const METADATA_RESERVE_BYTES_MAX: u64 = 64 << 20;

/// Kafka's marker file of a clean shutdown.
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// Attempts to collect the checkpoints while partitions are removed; the next interval tries again.
const COLLECT_ATTEMPTS: usize = 3;

/// Attempts to sync at shutdown while file descriptors are exhausted; the node's own connections close meanwhile.
const SHUTDOWN_SYNC_ATTEMPTS: u32 = 20;
const SHUTDOWN_SYNC_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// No producer waits at shutdown, so the logs are synced in parallel.
const SHUTDOWN_SYNC_THREADS: usize = 16;

impl Storage {
    /// Requests a checkpoint with the current offsets of a replica. The receiver completes when it is durable, and fails if the
    /// node stops before.
    pub(crate) fn request_checkpoint(&self, replica: &Replica) -> oneshot::Receiver<()> {
        let (request, written) = oneshot::channel();
        if let Some(directory) = self.log_directory_of(replica) {
            directory.checkpoint_requests.push(request);
        }
        written
    }
}

/// Writes the checkpoints of a directory until the node stops. Then it syncs everything, writes them once more, and
/// drops `_requests`, which ends the `Syncer` and closes the WAL.
pub(crate) async fn write_checkpoints(
    storage: Arc<Storage>,
    directory: Arc<LogDirectory>,
    _requests: watch::Sender<()>,
) {
    let node = &storage.node;
    if let Err(error) = remove_clean_shutdown(&*node.runtime.disk, &directory) {
        return node.fail_directory(
            &directory.path,
            &format!("{}: {error}", directory.path.join(CLEAN_SHUTDOWN).display()),
        );
    }
    let (mut round, mut written) = (0_u32, CheckpointResult::Postponed);
    let clock = &node.runtime.clock;
    let (mut due_at, mut waiting) = (clock.now().plus(CHECKPOINT_INTERVAL), Vec::new());
    loop {
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => break,
            requests = directory.checkpoint_requests.take() => waiting.extend(requests),
            () = clock.sleep_until(due_at) => {}
        }
        if storage.has_failed(&directory) {
            return;
        }
        let is_periodic = clock.now() >= due_at;
        directory.syncs.direct_buffers.iter().filter(|_| is_periodic).for_each(|buffers| buffers.trim());
        round = round.wrapping_add(u32::from(is_periodic));
        let all = is_periodic && round.is_multiple_of(FULL_SYNC_CHECKPOINTS);
        let is_due = |replica: &Replica| {
            // A new log is synced at once, so that the checkpoints list it and its loss is detected.
            let is_urgent = |log: &Log| {
                !log.is_dir_synced()
                    || (log.bytes_past_recovery_point() >= FULL_SYNC_BYTES
                        && !would_delay_acks(&directory, log))
            };
            (all || replica.with_log(|log, _| is_urgent(log))) && replica.needs_sync(SyncScope::Full)
        };
        // Idle partitions are visited once a minute, and after an incomplete checkpoint.
        let mut changed = directory.checkpoint_queue.take_now();
        changed.iter().for_each(|replica| replica.take_checkpoint_update());
        if all || written == CheckpointResult::Postponed {
            changed = replicas(&storage, &directory);
        }
        written = write_once(&storage, &directory, &changed, is_due).await;
        match written {
            CheckpointResult::Durable => waiting.drain(..).for_each(|request| _ = request.send(())),
            CheckpointResult::Postponed => waiting.retain(|request| !request.is_closed()),
            CheckpointResult::DirectoryFailed => return,
        }
        if is_periodic {
            due_at = clock.now().plus(CHECKPOINT_INTERVAL);
        }
    }
    // After a failed fsync the state of the disk is unknown, and the files stay as they are.
    let has_failed = || storage.has_failed(&directory);
    let is_synced = !has_failed() && sync_all(&storage, &directory).await;
    if !has_failed()
        && write_once(&storage, &directory, &replicas(&storage, &directory), |_| false).await
            == CheckpointResult::Durable
        && is_synced
        && let Err(error) = write_clean_shutdown(&storage.node, &directory)
    {
        tracing::warn!(target: LOGGER, "{}: {CLEAN_SHUTDOWN} was not written: {error}", directory.path.display());
    }
}

/// Returns whether the fsyncs of other logs would wait behind a large backlog. Its sync is left to the flusher, for up to a minute.
fn would_delay_acks(directory: &LogDirectory, log: &Log) -> bool {
    directory.recent_sync_time().is_some() && directory.syncs.budget.step_bytes(log.backlog_bytes()).is_some()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckpointResult {
    Durable,
    /// The old files stay, so that recovery reads more. The next interval tries again.
    Postponed,
    DirectoryFailed,
}

/// Syncs the replicas that are due, and writes the checkpoints of the `changed` ones.
async fn write_once(
    storage: &Arc<Storage>,
    directory: &LogDirectory,
    changed: &[Arc<Replica>],
    is_due: impl Fn(&Replica) -> bool,
) -> CheckpointResult {
    if changed.is_empty() {
        return CheckpointResult::Durable;
    }
    let due: Vec<_> = changed.iter().filter(|replica| is_due(replica)).cloned().collect();
    // One at a time, so that the disk stays available for the syncs that producers wait for.
    let unsynced = sync_replicas(storage, directory, &due, 1).await.into_iter().next();
    // The checkpoints of the log directory have only the local start of a tiered log.
    let unstored = changed
        .iter()
        .filter_map(|replica| replica.tiering().store_offsets().err())
        .map(|failure| failure.source);
    let unsynced = unstored.fold(unsynced, |first, error| first.or(Some(error)));
    if storage.has_failed(directory) {
        return CheckpointResult::DirectoryFailed;
    }
    match collect_and_write(directory, changed).and_then(|written| unsynced.map_or(Ok(written), Err)) {
        Ok(written) => written,
        Err(error)
            if storage.survives(
                directory,
                &format!("checkpoints of {}", directory.path.display()),
                &error,
            ) =>
        {
            tracing::warn!(target: LOGGER, "{}: checkpoints are incomplete: {error}", directory.path.display());
            CheckpointResult::Postponed
        }
        Err(_) => CheckpointResult::DirectoryFailed,
    }
}

/// Syncs everything at shutdown, so that the next start recovers nothing. False if a replica is not synced.
async fn sync_all(storage: &Arc<Storage>, directory: &LogDirectory) -> bool {
    let mut unsynced = 0;
    for _ in 0..SHUTDOWN_SYNC_ATTEMPTS {
        let mut left = replicas(storage, directory);
        left.retain(|replica| replica.needs_sync(SyncScope::Full));
        let errors = sync_replicas(storage, directory, &left, SHUTDOWN_SYNC_THREADS).await;
        unsynced = errors.iter().filter(|error| is_out_of_descriptors(error)).count();
        if unsynced == 0 {
            if let Some(error) = errors.first() {
                tracing::warn!(target: LOGGER, "{}: {error}: the next start recovers its logs", directory.path.display());
            }
            return errors.is_empty();
        }
        storage.node.runtime.clock.sleep(SHUTDOWN_SYNC_RETRY_INTERVAL).await;
    }
    storage.node.fail(&format!("{unsynced} partitions were not synced at shutdown: too many open files"));
    false
}

fn collect_and_write(directory: &LogDirectory, running: &[Arc<Replica>]) -> io::Result<CheckpointResult> {
    for _ in 0..COLLECT_ATTEMPTS {
        let removals = directory.checkpoints.removals();
        let mut checkpoints: BTreeMap<PartitionName, Checkpoint> = BTreeMap::new();
        for replica in running.iter().filter(|replica| !replica.is_stopped()) {
            let high_watermark = replica.progress().high_watermark;
            let checkpoint = replica.with_log(|log, _| {
                // The checkpoints of a log that is out of service stay as they are: its missing end is detected by
                // them, also at the next start.
                if log.unusable().is_some() || !log.is_dir_synced() {
                    return None;
                }
                // The log may have been truncated since. After a crash of the process, the files must reach these offsets.
                let high_watermark = high_watermark.min(log.written_end());
                let recovery_point = log.recovery_point_to_checkpoint(high_watermark);
                let first_dirty = log.cleaner_checkpoint();
                Some(Checkpoint {
                    recovery_point,
                    local_start: log.local_start().min(log.written_end()),
                    high_watermark,
                    first_dirty,
                })
            });
            let Some(checkpoint) = checkpoint else { continue };
            checkpoints.insert((replica.topic.clone(), replica.partition.index), checkpoint);
        }
        if !directory.checkpoints.write(removals, &checkpoints)? {
            continue;
        }
        for replica in running.iter().filter(|replica| !replica.is_stopped()) {
            let name = (replica.topic.clone(), replica.partition.index);
            let Some(checkpoint) = checkpoints.get(&name) else { continue };
            let noted = replica.with_log(|log, _| {
                log.set_checkpointed(checkpoint.recovery_point, checkpoint.high_watermark)
            });
            // A damage marker that stays makes recovery read more.
            if let Err(failure) = noted {
                tracing::warn!(target: LOGGER, "{failure}");
            }
        }
        return Ok(CheckpointResult::Durable);
    }
    Ok(CheckpointResult::Postponed)
}

/// The replicas in service that have a directory in the log directory.
pub(super) fn replicas(storage: &Storage, directory: &LogDirectory) -> Vec<Arc<Replica>> {
    let all = storage.replicas.all().into_iter();
    all.filter(|replica| {
        replica.is_synced_by(&directory.sync_queue)
            && replica.with_log(|log, _| log.has_dir() && log.unusable().is_none())
    })
    .collect()
}

fn write_clean_shutdown(node: &NodeContext, directory: &LogDirectory) -> io::Result<()> {
    let content = format!("{{\"version\":\"0\",\"broker_epoch\":\"{}\"}}", node.broker_epoch());
    replace_file(&*node.runtime.disk, &directory.path.join(CLEAN_SHUTDOWN), content.as_bytes())
}

fn remove_clean_shutdown(disk: &dyn Disk, directory: &LogDirectory) -> io::Result<()> {
    match disk.remove_file(&directory.path.join(CLEAN_SHUTDOWN)) {
        Ok(()) => disk.sync_dir(&directory.path),
        // The file does not exist, or it is not a file and marks nothing.
        Err(error) if is_path_error(&error) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Removes segments by `retention.ms` and `retention.bytes` until the node stops.
pub(crate) async fn apply_retention(storage: Arc<Storage>, directory: Arc<LogDirectory>) {
    let node = &storage.node;
    let interval = node.settings(StorageSettings::read).retention_check_interval;
    let mut held = BTreeSet::new();
    loop {
        let full = async {
            node.runtime.clock.sleep(FULL_RETENTION_INTERVAL).await;
            while !directory.shared.health.is_full() {
                node.runtime.clock.sleep(DISK_CHECK_INTERVAL).await;
            }
        };
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = full => {}
            () = node.runtime.clock.sleep(interval) => {}
        }
        for replica in replicas(&storage, &directory) {
            // A deletion would void the pass of the log cleaner, which applies retention at its end.
            if replica.is_stopped() || storage.log_cleaner.is_cleaning(&replica) {
                continue;
            }
            let (topic, index) = (&replica.topic, replica.partition.index);
            match delete_old_segments(&replica) {
                Some(timestamp) if held.insert(replica.partition) => tracing::warn!(
                    target: LOGGER,
                    "{topic}-{index}: retention.ms removes no segment until {timestamp}, the timestamp of a record in the \
                     future; lower retention.bytes to free space"
                ),
                Some(_) => {}
                None => drop(held.remove(&replica.partition)),
            }
        }
    }
}

/// Applies retention to one log. Returns the timestamp in the future that keeps its oldest segment, if any.
pub(super) fn delete_old_segments(replica: &Arc<Replica>) -> Option<i64> {
    log_deletion(replica, replica.expire())
}

/// Logs the result of a retention, and returns its [`DeletedSegments::held_by_timestamp`].
pub(super) fn log_deletion(
    replica: &Arc<Replica>,
    expired: Result<DeletedSegments, ReadError>,
) -> Option<i64> {
    let (topic, index) = (&replica.topic, replica.partition.index);
    let expired = expired
        .inspect_err(|error| tracing::warn!(target: LOGGER, "{topic}-{index}: retention failed to remove segments: {error}"));
    let DeletedSegments { segments, bytes, held_by_timestamp } = expired.ok()?;
    if segments > 0 {
        let start = replica.progress().log_start;
        let local = replica
            .tiering()
            .local_start()
            .map(|start| format!(", local log start offset {start}"))
            .unwrap_or_default();
        tracing::info!(
            target: LOGGER,
            "{topic}-{index}: retention removed {segments} segments with {bytes} bytes; log start offset {start}{local}"
        );
    }
    held_by_timestamp
}

/// Reads the free space of a directory until the node stops: while the disk is full, produce requests are rejected. These
/// calls also let the [`disk_policy`](crate::broker::disk_policy) detect an idle disk that hangs.
pub(crate) async fn monitor_disk(node: Arc<NodeContext>, directory: Arc<LogDirectory>) {
    let reserve = node.settings(StorageSettings::read).reserve_bytes;
    let path = directory.path.display();
    let has_properties = || node.runtime.disk.exists(&directory.path.join(meta_properties::NAME)).ok();
    let had_properties = has_properties();
    while !directory.shared.health.is_offline() {
        let _ = node.runtime.disk.remove_file(&directory.path.join(PROBE));
        let free = node.runtime.disk.free_bytes(&directory.path);
        let is_emptied = had_properties == Some(true) && has_properties() == Some(false);
        // New partitions would be created without the identity of the log directory, and be rejected at the next start.
        if is_emptied {
            let failure = format!(
                "the log directory {path} was emptied or unmounted. Mount the disk and start again; if its content is lost, run \
                 'quorate log-dirs accept-loss FILE'"
            );
            return node.fail_directory(&directory.path, &failure);
        }
        match &free {
            Ok(free) => compare_with_reserve(&directory, *free, reserve),
            Err(error) => tracing::warn!(target: LOGGER, "{path}: the free space cannot be read: {error}"),
        }
        let is_nearly_full =
            free.is_ok_and(|free| (reserve..reserve.saturating_add(NEARLY_FULL_BYTES)).contains(&free));
        let interval = if is_nearly_full { NEARLY_FULL_CHECK_INTERVAL } else { DISK_CHECK_INTERVAL };
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = node.runtime.clock.sleep(interval) => {}
        }
    }
}

/// Marks the disk as full or not, and logs a change. Internal topics may use most of the reserve, so that groups can read the
/// records that must be deleted. The other classes of appends that free space have limits above and below theirs.
fn compare_with_reserve(directory: &LogDirectory, free: u64, reserve: u64) {
    let (path, health) = (directory.path.display(), &directory.shared.health);
    health.set_spare_bytes(free.saturating_sub(reserve).saturating_sub(NEARLY_FULL_BYTES));
    if health.set_full(free < reserve) {
        if free < reserve {
            tracing::error!(
                target: LOGGER,
                "{path}: {free} bytes are free, less than quorate.log.reserve.bytes={reserve}: produce requests are \
                 rejected until there is free space; delete topics or reduce retention.ms or retention.bytes"
            );
        } else {
            tracing::info!(
                target: LOGGER,
                "{path}: free space is above quorate.log.reserve.bytes, produce requests are accepted again"
            );
        }
    }
    let metadata_reserve = (reserve / 4).min(METADATA_RESERVE_BYTES_MAX);
    let cleanup_floor = 2 * metadata_reserve;
    health.set_cleanup_floor(cleanup_floor);
    health.set_full_for(AppendClass::Cleanup, free < cleanup_floor);
    health.set_full_for(AppendClass::InternalCleanup, free < metadata_reserve / 2);
    if health.set_full_for_internal_topics(free < metadata_reserve) && free < metadata_reserve {
        tracing::error!(
            target: LOGGER,
            "{path}: {free} bytes are free: groups cannot rebalance or commit offsets here until there are \
             {metadata_reserve}; delete topics or reduce retention.ms or retention.bytes"
        );
    }
}

#[cfg(test)]
#[path = "log_maintenance_test.rs"]
mod tests;
