//! The threads of the log cleaner: they clean the dirtiest logs of this node with `cleanup.policy=compact`, one log each.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt as _;
use parking_lot::Mutex;

use super::log_maintenance::delete_old_segments;
use crate::{
    broker::{
        node::NodeContext,
        settings::CleanerSettings,
        storage::{Storage, layout::checkpoints::PartitionName},
    },
    log::cleaner::{CleanError, CleanedBytes, DirtyLog, MapLimits, Throttler},
    partition::replica::Replica,
    runtime::{Moment, Runtime},
};

const LOGGER: &str = "quorate_core::broker::storage::log_cleaner";

/// Time after which a log that could not be cleaned is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);

/// The pause after a pass over a log that has changed meanwhile, so that other logs are cleaned first.
const POSTPONED_INTERVAL: Duration = Duration::from_mins(1);

/// The minimum of `log.cleaner.dedupe.buffer.size` for each thread, as in Kafka.
const MAP_BYTES_MIN: usize = 1 << 20;

/// Limits `log.cleaner.threads`. Each thread takes file descriptors, which a mistyped value would exhaust on every broker.
const THREADS_MAX: usize = 64;

/// The state that the threads share.
pub(crate) struct LogCleaner {
    throttler: Throttler,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The numbers of the running threads.
    threads: BTreeSet<usize>,
    /// By name, because the directory of a deleted topic may belong to a new one while its pass ends.
    in_progress: BTreeSet<PartitionName>,
    uncleanable: BTreeMap<PartitionName, Uncleanable>,
    /// Logs that changed during their last pass, with the time of the next one.
    postponed: BTreeMap<PartitionName, Moment>,
    status: CleanerStatus,
    checked_at: Option<Moment>,
}

#[derive(Clone, Copy, Debug)]
struct Uncleanable {
    bytes: u64,
    retry_at: Moment,
    /// The free space with which the log is tried again earlier.
    needed_bytes: Option<u64>,
}

/// The metrics of the log cleaner, with Kafka's meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanerStatus {
    /// Partitions that could not be cleaned.
    pub uncleanable_partitions: usize,
    /// The size of their logs.
    pub uncleanable_bytes: u64,
    /// The dirty ratio of the dirtiest log at the last check, in percent.
    pub max_dirty_percent: u64,
    /// The time by which the oldest dirty record exceeds `max.compaction.lag.ms`.
    pub max_compaction_delay: Duration,
    /// The time since the logs were last checked.
    pub since_last_run: Duration,
    /// The duration of the last pass.
    pub last_duration: Duration,
    /// The size of the log after the last pass, in percent of that before.
    pub recopy_percent: u64,
    /// The used share of the memory for keys in the last pass, in percent.
    pub buffer_utilization_percent: u64,
}

impl LogCleaner {
    pub(crate) fn new(runtime: &Runtime) -> Self {
        let throttler = Throttler::new(runtime.clock.clone(), runtime.tasks.clone());
        Self { throttler, state: Mutex::default() }
    }

    pub(crate) fn status(&self, now: Moment) -> CleanerStatus {
        let state = self.state.lock();
        CleanerStatus {
            uncleanable_partitions: state.uncleanable.len(),
            uncleanable_bytes: state.uncleanable.values().map(|log| log.bytes).sum(),
            since_last_run: state.checked_at.map_or(Duration::ZERO, |at| now.since(at)),
            ..state.status
        }
    }

    pub(crate) fn is_cleaning(&self, replica: &Replica) -> bool {
        self.state.lock().in_progress.contains(&name_of(replica))
    }

    /// True if no thread cleans the log, and its last pass has not failed recently, or has lacked space that is free now.
    fn is_available(&self, replica: &Replica, now: Moment, free: impl Fn() -> Option<u64>) -> bool {
        let name = name_of(replica);
        let uncleanable = self.state.lock().uncleanable.get(&name).copied();
        let has_space = |log: Uncleanable| log.needed_bytes.is_some_and(|needed| free() >= Some(needed));
        let has_failed = uncleanable.is_some_and(|log| log.retry_at > now && !has_space(log));
        let state = self.state.lock();
        let waits = has_failed || state.postponed.get(&name).is_some_and(|next| *next > now);
        !waits && !state.in_progress.contains(&name)
    }
}

/// Starts the threads, unless `log.cleaner.enable` is false.
pub(crate) fn start(storage: &Arc<Storage>) {
    if !storage.node.settings(CleanerSettings::read).is_enabled {
        return tracing::warn!(
            target: LOGGER,
            "log.cleaner.enable=false: topics with cleanup.policy=compact keep every record and grow without bound"
        );
    }
    storage.node.runtime.tasks.spawn(apply_configs(storage.clone()));
}

/// Applies the number of threads and the limit of reads and writes, also during a pass, until the node stops.
async fn apply_configs(storage: Arc<Storage>) {
    let mut applied = storage.node.applied();
    loop {
        let limit = storage.node.settings(CleanerSettings::read).bytes_per_second_max;
        storage.log_cleaner.throttler.set_limit(limit);
        start_threads(&storage, thread_count(&storage.node));
        tokio::select! { biased;
            () = storage.node.runtime.tasks.stopping() => return,
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}

/// Starts threads until there are `count`.
fn start_threads(storage: &Arc<Storage>, count: usize) {
    for number in 0..count {
        if storage.log_cleaner.state.lock().threads.insert(number) {
            storage
                .node
                .runtime
                .tasks
                .spawn_thread(&format!("cleaner-{number}"), run(storage.clone(), number));
        }
    }
}

/// Cleans one log after the other until the node stops, or `log.cleaner.threads` is reduced.
async fn run(storage: Arc<Storage>, number: usize) {
    while !storage.node.runtime.tasks.is_stopping() && storage.node.fatal().borrow().is_none() {
        let threads = thread_count(&storage.node);
        if number >= threads {
            storage.log_cleaner.state.lock().threads.remove(&number);
            return;
        }
        if let Some((replica, dirty)) = next_log(&storage)
            && clean(&storage, &replica, &dirty, threads).await
        {
            continue;
        }
        back_off(&storage.node).await;
    }
}

fn thread_count(node: &NodeContext) -> usize {
    node.settings(CleanerSettings::read).threads.min(THREADS_MAX)
}

/// Waits for `log.cleaner.backoff.ms`, which may change meanwhile, or until the node stops.
async fn back_off(node: &NodeContext) {
    let (begun, mut applied) = (node.runtime.clock.now(), node.applied());
    loop {
        let backoff = node.settings(CleanerSettings::read).backoff;
        let left = backoff.saturating_sub(node.runtime.clock.now().since(begun));
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            () = node.runtime.clock.sleep(left) => return,
            Ok(()) = applied.changed() => {}
        }
    }
}

fn name_of(replica: &Replica) -> PartitionName {
    (replica.topic.clone(), replica.partition.index)
}

/// Chooses the dirtiest log that should be cleaned, and marks it as being cleaned.
fn next_log(storage: &Storage) -> Option<(Arc<Replica>, DirtyLog)> {
    let now = storage.node.runtime.clock.now();
    let (mut max_dirty_percent, mut max_compaction_delay) = (0, Duration::ZERO);
    let mut compacted = BTreeSet::new();
    let mut dirtiest: Option<(Arc<Replica>, DirtyLog)> = None;
    for replica in storage.replicas.all() {
        let Some(config) = replica.settings().log.compaction else { continue };
        compacted.insert(name_of(&replica));
        // A log that is out of service is cleaned once it is repaired.
        let Ok(Some(dirty)) = replica.dirty_part() else { continue };
        let percent = (dirty.dirty_ratio() * 100.0) as u64;
        max_dirty_percent = percent.max(max_dirty_percent);
        let delay = Duration::from_millis(dirty.delay_ms.unsigned_abs());
        max_compaction_delay = delay.max(max_compaction_delay);
        let is_dirtier = dirtiest.as_ref().is_none_or(|(_, other)| dirty.dirty_ratio() > other.dirty_ratio());
        let directory = storage.log_directory_of(&replica);
        let is_urgent = dirty.dirty_bytes > 0 && directory.is_some_and(|one| one.shared.health.is_full());
        let is_due = (is_urgent || dirty.is_due(&config)) && !storage.replicas.is_copying(replica.partition);
        let free = || storage.node.runtime.disk.free_bytes(&directory?.path).ok();
        if is_due && is_dirtier && storage.log_cleaner.is_available(&replica, now, free) {
            dirtiest = Some((replica, dirty));
        }
    }
    let mut state = storage.log_cleaner.state.lock();
    state.postponed.retain(|_, next| *next > now);
    state.uncleanable.retain(|name, _| compacted.contains(name));
    state.checked_at = Some(now);
    state.status = CleanerStatus { max_dirty_percent, max_compaction_delay, ..state.status };
    // Another thread may have chosen the same log, or begun to move it.
    dirtiest.filter(|(replica, _)| {
        !storage.replicas.is_copying(replica.partition) && state.in_progress.insert(name_of(replica))
    })
}

/// Runs a pass over one log. Returns whether it was cleaned.
async fn clean(storage: &Storage, replica: &Arc<Replica>, dirty: &DirtyLog, threads: usize) -> bool {
    let (cleaner, clock) = (&storage.log_cleaner, &storage.node.runtime.clock);
    let settings = storage.node.settings(CleanerSettings::read);
    let bytes_max = (settings.map_bytes / threads).max(MAP_BYTES_MIN);
    let map = MapLimits { bytes_max, load_factor: settings.map_load_factor };
    let begun = clock.now();
    let pass = replica.clean(map, &storage.node.runtime.rng, &cleaner.throttler);
    // A log whose cleaning panics must not keep this thread from cleaning the others.
    let result = AssertUnwindSafe(pass).catch_unwind().await.unwrap_or(Err(CleanError::Panicked));
    let duration = clock.now().since(begun);
    let name = name_of(replica);
    if replica.settings().log.deletes {
        delete_old_segments(replica);
    }
    let mut state = cleaner.state.lock();
    state.in_progress.remove(&name);
    match result {
        Ok(None) | Err(CleanError::Stopped) => {}
        Ok(Some(bytes)) => {
            state.uncleanable.remove(&name);
            state.status.record_pass(&bytes, duration);
            log_pass(&name, &bytes, duration);
            return true;
        }
        Err(CleanError::Outdated) if replica.is_stopped() => {}
        Err(CleanError::Outdated) => {
            tracing::info!(
                target: LOGGER,
                "{}-{}: the log changed while it was cleaned: the next pass is in a minute",
                name.0,
                name.1
            );
            state.postponed.insert(name, clock.now().plus(POSTPONED_INTERVAL));
        }
        Err(error) => {
            let needed_bytes =
                if let CleanError::NoSpace { needed, .. } = error { Some(needed) } else { None };
            let earlier = if needed_bytes.is_some() { ", or when there is space" } else { "" };
            tracing::warn!(
                target: LOGGER,
                "{}-{}: the log cannot be cleaned and keeps growing; the next attempt is in {} s{earlier}: {error}",
                name.0,
                name.1,
                RETRY_INTERVAL.as_secs()
            );
            let retry_at = clock.now().plus(RETRY_INTERVAL);
            let bytes = dirty.clean_bytes + dirty.dirty_bytes;
            state.uncleanable.insert(name, Uncleanable { bytes, retry_at, needed_bytes });
        }
    }
    false
}

fn log_pass((topic, index): &PartitionName, bytes: &CleanedBytes, duration: Duration) {
    let CleanedBytes { mapped, read, written, .. } = bytes;
    tracing::info!(
        target: LOGGER,
        "{topic}-{index}: log cleaned from {read} to {written} bytes in {} ms, {mapped} of them were dirty",
        duration.as_millis()
    );
}

impl CleanerStatus {
    fn record_pass(&mut self, bytes: &CleanedBytes, duration: Duration) {
        self.last_duration = duration;
        self.recopy_percent = bytes.written.saturating_mul(100) / bytes.read.max(1);
        self.buffer_utilization_percent = bytes.map_percent;
    }
}

#[cfg(test)]
#[path = "log_cleaner_test.rs"]
mod tests;
