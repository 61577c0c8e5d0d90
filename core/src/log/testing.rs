//! Helpers of the log's tests: generated batches and a simulated partition directory.

use std::{path::PathBuf, sync::Arc};

use quorate_protocol::batch::{BatchError, BatchHeader, Batches, checksum};

use super::{
    AppendError, AppendInfo, FileCache, Log, LogConfig, LogContext, LogDirState, PageCache, ReadRequest,
    RecoveryOptions, RecoveryReport, SyncScope,
};
use crate::{
    broker::monitored_disk::MonitoredDisk,
    ids::Offset,
    runtime::{
        Clock, Disk, RealDisk, Rng,
        simulated::{Crash, SimulatedDisk},
    },
};

/// Builds a batch of `records` offsets with `payload` bytes that depend on `base` and `epoch`.
pub(super) fn batch(base: i64, records: i32, epoch: i32, timestamp: i64, payload: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(61 + payload);
    bytes.extend(base.to_be_bytes());
    bytes.extend((49 + payload as i32).to_be_bytes());
    bytes.extend(epoch.to_be_bytes());
    bytes.extend([2, 0, 0, 0, 0]);
    bytes.extend(0_i16.to_be_bytes());
    bytes.extend((records - 1).to_be_bytes());
    bytes.extend(timestamp.to_be_bytes());
    bytes.extend(timestamp.to_be_bytes());
    bytes.extend((-1_i64).to_be_bytes());
    bytes.extend((-1_i16).to_be_bytes());
    bytes.extend((-1_i32).to_be_bytes());
    bytes.extend(records.to_be_bytes());
    bytes.extend((0..payload).map(|at| (at as i64 * 31 + base * 7 + i64::from(epoch)) as u8));
    let crc = checksum(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Runs a test on a runtime with paused time.
pub(super) fn block_on<T>(test: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(test)
}

/// A log on a simulated disk, which can crash and be recovered.
pub(super) struct Bench {
    pub(super) disk: SimulatedDisk,
    pub(super) context: LogContext,
    pub(super) dir: PathBuf,
    pub(super) config: LogConfig,
}

impl Bench {
    /// Requires a tokio runtime.
    pub(super) fn new(seed: u64) -> Self {
        let (clock, _) = Clock::simulated(1_000_000);
        let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(seed));
        let dir = PathBuf::from("/data/orders-0");
        disk.mount(&dir).unwrap();
        let context = monitored_context(&disk, clock);
        Self { disk, context, dir, config: small() }
    }

    pub(super) fn open(&self, options: RecoveryOptions) -> (Log, RecoveryReport) {
        self.context.shared.health.forget_lost_writes();
        Log::open(&self.dir, self.config, &self.context, options).unwrap()
    }

    /// Crashes the disk and recovers the log with an empty file cache, as a new process does.
    pub(super) fn crash(
        &mut self,
        log: Log,
        crash: Crash,
        mut options: RecoveryOptions,
    ) -> (Log, RecoveryReport) {
        drop(log);
        self.disk.crash(crash);
        self.context.file_cache = FileCache::new(64);
        options.page_cache = if crash == Crash::Process { PageCache::Kept } else { PageCache::Lost };
        self.open(options)
    }
}

fn monitored_context(disk: &SimulatedDisk, clock: Clock) -> LogContext {
    let dir = PathBuf::from("/data");
    let disk = MonitoredDisk::new(Arc::new(disk.clone()), [&dir]);
    let shared =
        Arc::new(LogDirState { health: disk.health_of(&dir).unwrap().clone(), ..LogDirState::default() });
    LogContext { disk: Arc::new(disk), file_cache: FileCache::new(64), clock, shared }
}

/// Opens a log on the real disk.
pub(super) fn real(config: LogConfig) -> (tempfile::TempDir, Log) {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let context =
        LogContext { disk, file_cache: FileCache::new(64), clock: Clock::system(), shared: Arc::default() };
    let log =
        Log::open(&dir.path().join("orders-0"), config, &context, RecoveryOptions::unknown()).unwrap().0;
    (dir, log)
}

/// Segments and index intervals so small that a few batches cross every boundary.
pub(super) fn small() -> LogConfig {
    LogConfig { segment_bytes: 2000, index_interval_bytes: 200, index_bytes_max: 400, ..LogConfig::default() }
}

pub(super) fn known(recovery_point: i64) -> RecoveryOptions {
    RecoveryOptions { recovery_point: Some(Offset(recovery_point)), ..RecoveryOptions::unknown() }
}

/// Syncs and returns the synced end.
pub(super) async fn sync(log: &mut Log, scope: SyncScope) -> Offset {
    let Some(job) = log.begin_sync(scope).unwrap() else { return log.synced_end() };
    job.run().await.unwrap();
    log.finish_sync(job)
}

/// Appends the whole batches in `pieces`.
pub(super) fn append(log: &mut Log, pieces: &[&[u8]]) -> Result<AppendInfo, AppendError> {
    let batches = pieces.iter().flat_map(|piece| Batches::of(piece));
    let headers: Vec<BatchHeader> =
        batches.map(|batch| Ok(*batch?.header())).collect::<Result<_, BatchError>>()?;
    log.append(&headers, pieces)
}

/// Reads all batches from `from` to `below`, as a consumer does.
pub(super) fn read_all(log: &mut Log, from: i64, below: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut from = Offset(from);
    while let Some(region) = log
        .read(ReadRequest { from, below: Offset(below), max_bytes: 700, at_least_one: true })
        .unwrap()
        .region
    {
        let part = region.read().unwrap();
        let mut whole = 0;
        for batch in Batches::of(&part).map_while(Result::ok) {
            batch.check_crc().unwrap();
            from = batch.header().next_offset();
            whole += batch.bytes().len();
        }
        assert!(whole > 0, "the read returned no whole batch");
        bytes.extend(&part[..whole]);
    }
    bytes
}
