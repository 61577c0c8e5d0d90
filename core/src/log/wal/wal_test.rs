//! Logs that share a WAL, with a crash at every write and sync.

use std::{
    error::Error,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use uuid::Uuid;

use super::{format::ALIGNMENT, open::FILE_NAMES, *};
use crate::{
    ids::{DirectoryId, Offset, PartitionId, TopicId},
    log::{
        FileCache, Log, LogConfig, LogContext, LogDirState, PageCache, RecoveryOptions, SyncJob, SyncScope,
        read_topic_id,
        testing::{append, batch, read_all, small},
    },
    runtime::{
        Clock, Disk as _, Open, Rng, TaskScope,
        simulated::{Crash, Fault, SimulatedDisk},
    },
};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

const FIRST_BOOT: &str = "boot-0";
const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

fn disk(seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(Clock::simulated(0).0, Rng::seeded(seed));
    disk.mount("/data".as_ref()).unwrap();
    disk
}

fn options(disk: &SimulatedDisk) -> WalOptions<'static> {
    WalOptions {
        disk: Arc::new(disk.clone()),
        rng: Rng::seeded(disk.operations()),
        dir: "/data".as_ref(),
        directory: DirectoryId::default(),
        bytes_max: 64 << 10,
        page_cache: PageCache::Lost,
        rewrite: false,
        was_clean: false,
        is_expected: true,
        is_checkpointed: &|_, _| false,
    }
}

fn id(index: usize) -> PartitionId {
    PartitionId { topic: TOPIC, index: index as i32 }
}

/// The WAL and the logs of one process.
struct Process {
    wal: Wal,
    logs: Vec<Log>,
}

/// The batches of a log, one for each offset, and the offsets that must survive a crash.
#[derive(Clone, Default)]
struct Expected {
    batches: Vec<Vec<u8>>,
    start: usize,
    synced: usize,
}

impl Process {
    fn open(disk: &SimulatedDisk, count: usize) -> Fallible<Self> {
        let mut wal = Wal::open(&options(disk))?;
        wal.write_back.tasks = Some(TaskScope::single_threaded());
        let context = LogContext {
            disk: Arc::new(disk.clone()),
            file_cache: FileCache::new(64),
            clock: Clock::simulated(0).0,
            shared: Arc::new(LogDirState { wal: wal.releases.clone(), ..LogDirState::default() }),
        };
        let mut logs = Vec::new();
        for index in 0..count {
            let dir = Path::new("/data").join(format!("orders-{index}"));
            let replayed_end = wal.replayed.get(&id(index)).map(|replayed| match replayed {
                Replayed::UpTo(end) => *end,
                Replayed::Deferred { reason, .. } => panic!("{reason}"),
            });
            if read_topic_id(disk, &dir)?.is_some() {
                let options = RecoveryOptions { replayed_end, ..RecoveryOptions::unknown() };
                logs.push(Log::open(&dir, small(), &context, options)?.0);
                continue;
            }
            if disk.exists(&dir)? {
                disk.remove_dir_all(&dir)?;
                disk.sync_dir("/data".as_ref())?;
            }
            logs.push(Log::create(&dir, TOPIC, small(), &context));
        }
        Ok(Self { wal, logs })
    }

    /// A process whose logs have `rounds` batches each, durable only in the WAL.
    async fn with_entries(disk: &SimulatedDisk, count: usize, rounds: i64) -> Self {
        let mut process = Self::open(disk, count).unwrap();
        process.wal.write_back.run().await.unwrap();
        for offset in 0..rounds {
            process.append_to_all(offset);
            process.commit().await.unwrap();
        }
        process
    }

    fn append_to_all(&mut self, offset: i64) {
        for log in &mut self.logs {
            append(log, &[&batch(offset, 1, 0, 0, 10)]).unwrap();
        }
    }

    /// Commits the logs that fit into the WAL.
    async fn commit(&mut self) -> Fallible {
        let mut writer = self.wal.writer.lock().await;
        let Some(number) = writer.number() else { return Ok(()) };
        let mut added = Vec::new();
        for (index, log) in self.logs.iter_mut().enumerate() {
            let point =
                log.begin_wal_append(number).and_then(|append| writer.add(id(index), "orders", &append));
            added.extend(point.map(|point| (log, point)));
        }
        writer.commit().await.map_err(|error| format!("{error:?}"))?;
        for (log, point) in added {
            log.finish_wal_append(point);
        }
        Ok(())
    }

    /// Runs `job` for acknowledgements, or in the background while the WAL commits or a later job overtakes it.
    async fn sync_beside_acks(&mut self, index: usize, mut job: SyncJob, variant: u64) -> Fallible {
        let tasks = TaskScope::single_threaded();
        match variant {
            0 => job.run_for_acks(&tasks).await?,
            1 => {
                job.run_in_background().await?;
                self.commit().await?;
            }
            _ => {
                let later = self.logs[index].begin_sync(SyncScope::Batches)?.ok_or("a job is needed")?;
                later.run_for_acks(&tasks).await?;
                self.logs[index].finish_sync(later);
                job.run_in_background().await?;
            }
        }
        self.logs[index].finish_sync(job);
        Ok(())
    }

    async fn random_step(&mut self, rng: &Rng, expected: &mut [Expected]) -> Fallible {
        let index = rng.below(expected.len() as u64) as usize;
        let (log, model) = (&mut self.logs[index], &mut expected[index]);
        let end = model.batches.len();
        let offset = model.start + rng.below((end - model.start) as u64 + 1) as usize;
        match rng.below(20) {
            0..9 => {
                let bytes = batch(end as i64, 1, 0, rng.below(1000) as i64, rng.below(900) as usize);
                model.batches.push(bytes.clone());
                append(log, &[&bytes])?;
            }
            9..15 => self.commit().await?,
            15 => self.wal.write_back.run().await?,
            16 => {
                let Some(job) = log.begin_sync(SyncScope::Batches)? else { return Ok(()) };
                self.sync_beside_acks(index, job, rng.below(3)).await?;
            }
            17 => {
                model.start = offset.min(model.synced).max(model.start);
                log.delete_before(Offset(model.start as i64))?;
            }
            _ => {
                model.synced = model.synced.min(offset);
                log.truncate_to(Offset(offset as i64))?;
                model.batches.truncate(offset);
            }
        }
        for (log, model) in self.logs.iter().zip(expected) {
            model.synced = model.synced.max(log.synced_end().0 as usize);
        }
        Ok(())
    }

    /// Asserts that each log has all synced batches and no truncated one.
    fn check(&mut self, expected: &mut [Expected], context: &str) {
        assert_eq!(self.wal.damage, None, "{context}");
        for (log, model) in self.logs.iter_mut().zip(expected) {
            assert_eq!(log.unusable(), None, "{context}");
            let (start, end) = (log.local_start().0, log.end_offset().0);
            assert!(start as usize <= model.start, "{context}: {log:?}");
            assert!((model.synced..=model.batches.len()).contains(&(end as usize)), "{context}: {log:?}");
            model.batches.truncate(end as usize);
            assert!(
                read_all(log, start, end) == model.batches[start as usize..].concat(),
                "{context}: {log:?}"
            );
        }
    }
}

async fn run(disk: &SimulatedDisk, rng: &Rng, expected: &mut [Expected], context: &str) -> Fallible {
    let mut process = Process::open(disk, expected.len())?;
    if disk.boot_id()? == FIRST_BOOT {
        // Until then, a power cut can undo a truncation that the crash of a process has interrupted.
        process.wal.write_back.run().await?;
    }
    if disk.is_without_power() {
        return Ok(());
    }
    process.check(expected, context);
    for step in 0..50 {
        if step == 3 {
            process.wal.write_back.run().await?;
        }
        process.random_step(rng, expected).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn synced_batches_survive_a_crash_at_every_write_and_a_second_one_during_or_after_recovery() {
    let crashes = [Crash::PowerLoss, Crash::PowerLossDuringWriteback, Crash::Process];
    for (seed, crash) in (0..12).zip(crashes.into_iter().cycle()) {
        for operations in 0.. {
            let context = format!("seed {seed}, {crash:?} after {operations}");
            let (disk, rng) = (disk(seed * 1000 + operations), Rng::seeded(seed));
            let mut expected = vec![Expected::default(); 2];
            disk.cut_power_after(operations);
            let result = run(&disk, &rng, &mut expected, &context).await;
            if !disk.is_without_power() {
                result.unwrap();
                break;
            }
            disk.crash(crash);
            disk.cut_power_after(disk.operations() + operations * 7 % 60);
            let result = run(&disk, &rng, &mut expected, &context).await;
            assert!(result.is_ok() || disk.is_without_power(), "{context}: {result:?}");
            disk.crash(crashes[operations as usize % 2]);
            Process::open(&disk, 2).unwrap().check(&mut expected, &context);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_is_one_write_and_one_sync_and_a_write_back_does_not_grow_with_the_partitions() {
    let disk = disk(1);
    let mut process = Process::with_entries(&disk, 200, 0).await;
    process.append_to_all(0);
    let before = disk.operations();
    process.commit().await.unwrap();
    assert_eq!(disk.operations() - before, 2);
    process.wal.write_back.run().await.unwrap();
    assert!(disk.operations() - before < 10);
    disk.crash(Crash::PowerLoss);
    let process = Process::open(&disk, 200).unwrap();
    assert!(process.wal.replayed.is_empty());
    assert!(process.logs.iter().all(|log| log.end_offset() == Offset(1)));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_cut_or_missing_file_is_reported_and_a_torn_last_block_is_not() {
    let path = Path::new("/data").join(FILE_NAMES[1]);
    let block = |number: usize| (number * ALIGNMENT) as u64;
    let cut = |disk: &SimulatedDisk| disk.open(&path, Open::Write)?.set_len(block(2));
    type FileFault<'a> = &'a dyn Fn(&SimulatedDisk) -> std::io::Result<()>;
    let cases: [(FileFault<'_>, Option<&str>); 6] = [
        (&|disk| disk.flip_bit(&path, block(4) + 50, 1), None),
        (&|disk| disk.flip_bit(&path, block(2) + 50, 1), Some("the block at byte 8192")),
        (&|disk| disk.flip_bit(&path, 30, 1), Some("header")),
        (&|disk| disk.remove_file(&path), Some("missing")),
        (&|disk| disk.open(&path, Open::Write)?.set_len(block(3)), Some("has 12288 of")),
        (&cut, Some("has 8192 of")),
    ];
    for (file_fault, problem) in cases {
        let disk = disk(1);
        Process::with_entries(&disk, 1, 4).await;
        disk.sync_dir("/data".as_ref()).unwrap();
        disk.crash(Crash::PowerLoss);
        file_fault(&disk).unwrap();
        let damage = Wal::open(&options(&disk)).unwrap().damage;
        assert_eq!(damage.is_some(), problem.is_some(), "{damage:?} {problem:?}");
        assert!(damage.iter().zip(problem).all(|(damage, problem)| damage.contains(problem)), "{damage:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_with_a_gap_between_its_entries_is_damaged_not_torn() {
    let disk = disk(1);
    Process::with_entries(&disk, 1, 3).await;
    disk.crash(Crash::PowerLoss);
    disk.flip_bit(&Path::new("/data").join(FILE_NAMES[1]), 2 * ALIGNMENT as u64 + 50, 1).unwrap();
    assert!(Process::open(&disk, 1).unwrap().logs[0].unusable().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_wal_of_another_log_directory_is_rejected() {
    let disk = disk(1);
    Process::with_entries(&disk, 1, 1).await;
    let other = WalOptions { directory: DirectoryId(Uuid::from_u128(9)), ..options(&disk) };
    assert!(matches!(Wal::open(&other), Err(WalError::Foreign { .. })));
}

#[tokio::test(start_paused = true)]
async fn an_empty_wal_of_another_log_directory_counts_as_damaged() {
    let disk = disk(1);
    Wal::open(&options(&disk)).unwrap();
    disk.create_dir_all("/data/orders-0".as_ref()).unwrap();
    let other = WalOptions { directory: DirectoryId(Uuid::from_u128(9)), ..options(&disk) };
    assert!(Wal::open(&other).unwrap().damage.is_some());
}

#[tokio::test(start_paused = true)]
async fn entries_of_a_denied_partition_are_kept_for_the_next_start() {
    let disk = disk(1);
    Process::with_entries(&disk, 2, 3).await;
    disk.crash(Crash::PowerLoss);
    disk.inject("orders-0", Fault::Denied, u32::MAX);
    let mut wal = Wal::open(&options(&disk)).unwrap();
    assert!(matches!(wal.replayed[&id(0)], Replayed::Deferred { .. }));
    assert_eq!(wal.replayed[&id(1)], Replayed::UpTo(Offset(3)));
    wal.write_back.run().await.unwrap();
    disk.heal();
    for _ in 0..2 {
        disk.crash(Crash::PowerLoss);
        assert!(Process::open(&disk, 2).unwrap().logs.iter().all(|log| log.end_offset() == Offset(3)));
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_write_back_the_next_start_writes_the_segments_again() {
    let disk = disk(1);
    let mut process = Process::with_entries(&disk, 1, 3).await;
    disk.inject(".log", Fault::FailSync, 1);
    assert!(process.wal.write_back.run().await.is_err());
    disk.crash(Crash::Process);
    Wal::open(&WalOptions { rewrite: true, ..options(&disk) }).unwrap().write_back.run().await.unwrap();
    disk.crash(Crash::PowerLoss);
    assert_eq!(Process::open(&disk, 1).unwrap().logs[0].end_offset(), Offset(3));
}

#[tokio::test(start_paused = true)]
async fn entries_are_not_released_after_another_sync_has_got_the_error_of_their_segment() {
    let disk = disk(1);
    let mut process = Process::with_entries(&disk, 1, 3).await;
    disk.inject(".log", Fault::FailSync, 1);
    assert!(process.logs[0].begin_sync(SyncScope::Full).unwrap().unwrap().run().await.is_err());
    assert!(process.wal.write_back.run().await.is_err());
    disk.crash(Crash::PowerLoss);
    assert_eq!(Process::open(&disk, 1).unwrap().logs[0].end_offset(), Offset(3));
}

#[tokio::test(start_paused = true)]
async fn the_write_back_of_a_segment_starts_as_it_grows_and_excludes_its_last_page() {
    let disk = disk(1);
    let mut process = Process::open(&disk, 1).unwrap();
    process.wal = Wal::open(&WalOptions { bytes_max: 4 << 20, ..options(&disk) }).unwrap();
    process.wal.write_back.run().await.unwrap();
    process.logs[0].reconfigure(LogConfig::default());
    let segment = Path::new("/data/orders-0/00000000000000000000.log");
    let mut started = Vec::new();
    for offset in 0..10 {
        append(&mut process.logs[0], &[&batch(offset, 1, 0, 0, 60_000)]).unwrap();
        process.commit().await.unwrap();
        let by_commit = disk.write_back_len(segment).unwrap();
        assert_eq!(by_commit, started.last().copied().unwrap_or(0), "a commit starts no write-back");
        process.wal.writer.lock().await.early_write_backs.start();
        started.push(disk.write_back_len(segment).unwrap());
    }
    assert_eq!(
        started,
        [0, 0, 0, 0, 1, 1, 1, 1, 2, 2].map(|steps| steps * early_write_backs::EARLY_WRITE_BACK_BYTES)
    );
}

#[tokio::test(start_paused = true)]
async fn a_write_back_syncs_the_file_system_if_a_segment_could_not_stay_open() {
    // Half of the file cache can be pinned. Only a sync of the file system covers the other file.
    for (logs, syncs_file_system) in [(32, false), (33, true)] {
        let disk = disk(1);
        let mut process = Process::with_entries(&disk, logs, 2).await;
        let other = Path::new("/data/other");
        disk.open(other, Open::Write).unwrap().set_len(1).unwrap();
        process.wal.write_back.run().await.unwrap();
        assert_eq!(disk.is_clean(other).unwrap(), syncs_file_system, "{logs} logs");
        assert_eq!(process.logs[0].shared.has_unpinned_writes.load(Ordering::Relaxed), syncs_file_system);
    }
}

#[tokio::test(start_paused = true)]
async fn a_background_sync_does_not_count_after_another_descriptor_has_got_the_error() {
    let disk = disk(1);
    let mut process = Process::with_entries(&disk, 1, 1).await;
    let mut begin = || process.logs[0].begin_sync(SyncScope::Batches).unwrap().unwrap();
    let (for_acks, mut background) = (begin(), begin());
    disk.set_sync_delay(Duration::from_millis(1), Duration::from_millis(1));
    disk.inject(".log", Fault::FailSync, 1);
    let (failed, unaware) = tokio::join!(for_acks.run(), async {
        tokio::task::yield_now().await;
        background.run_in_background().await
    });
    assert!(failed.is_err() && unaware.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_write_back_syncs_its_logs_in_parallel() {
    let (disk, clock, sync) = (disk(1), Clock::simulated(0).0, Duration::from_secs(1));
    let mut process = Process::with_entries(&disk, 16, 1).await;
    disk.set_sync_delay(sync, sync);
    let begun = clock.now();
    process.wal.write_back.run().await.unwrap();
    // Zeros and header of the next file, eight logs at a time, and the release.
    assert_eq!(clock.now().since(begun).as_secs(), 2 + 2 + 1);
}

#[tokio::test(start_paused = true)]
async fn files_grow_in_the_write_back_and_not_in_a_commit_unless_space_is_short() {
    for (capacity, expected) in [(None, [256 << 10, 2 << 20]), (Some(20 << 20), [256 << 10, 16 << 10])] {
        let disk = disk(1);
        disk.set_capacity(capacity);
        let mut process = Process::open(&disk, 1).unwrap();
        process.wal = Wal::open(&WalOptions { bytes_max: 128 << 20, ..options(&disk) }).unwrap();
        process.wal.write_back.run().await.unwrap();
        let len = |name| disk.open(&Path::new("/data").join(name), Open::Read).unwrap().len().unwrap();
        process.logs[0].reconfigure(LogConfig::default());
        append(&mut process.logs[0], &[&batch(0, 1, 0, 0, 200_000)]).unwrap();
        process.commit().await.unwrap();
        process.wal.releases.write_back_requested().await;
        process.wal.write_back.run().await.unwrap();
        assert_eq!([len(FILE_NAMES[1]), len(FILE_NAMES[0])], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sync_through_a_new_descriptor_waits_for_the_write_back_of_its_own_log_only() {
    async fn hangs(sync: impl Future) -> bool {
        let clock = Clock::simulated(0).0;
        tokio::select! { biased;
            _ = sync => false,
            () = clock.sleep(Duration::from_secs(60)) => true,
        }
    }
    let disk = disk(1);
    let Process { mut wal, mut logs } = Process::with_entries(&disk, 2, 1).await;
    disk.inject("orders-0/00000000000000000000.log", Fault::HangSync, 1);
    let mut write_back = std::pin::pin!(wal.write_back.run());
    assert!(hangs(&mut write_back).await);
    for (log, waits) in logs.iter_mut().zip([true, false]) {
        let mut job = log.begin_sync(SyncScope::Batches).unwrap().unwrap();
        assert_eq!(hangs(job.run_in_background()).await, waits);
    }
}
