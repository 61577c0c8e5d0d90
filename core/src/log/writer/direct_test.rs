use std::sync::Arc;

use quorate_protocol::batch::Batches;

use super::DirectBuffers;
use crate::{
    ids::Offset,
    log::{
        Log, LogConfig, RecoveryOptions, SyncScope,
        file_names::FileKind,
        testing::{Bench, batch, known, read_all, real, small, sync},
    },
    runtime::{Open, Rng, simulated::Crash},
};

/// A direct write on the simulated disk.
const LARGE: usize = 301;

struct Follower {
    log: Log,
    buffers: Arc<DirectBuffers>,
    appended: Vec<u8>,
}

impl Follower {
    fn new(log: Log) -> Self {
        log.health().set_spare_bytes(u64::MAX);
        Self { buffers: DirectBuffers::new(log.files.disk.direct_block_bytes()), log, appended: Vec::new() }
    }

    fn simulated(seed: u64, segment_bytes: u32) -> (Bench, Self) {
        let mut bench = Bench::new(seed);
        bench.config = LogConfig { segment_bytes, index_bytes_max: 1 << 20, ..small() };
        let follower = Self::new(bench.open(RecoveryOptions::unknown()).0);
        (bench, follower)
    }

    fn append(&mut self, payload: usize) {
        let bytes = batch(self.log.end_offset().0, 1, 1, 1_000_000, payload);
        let header = *Batches::of(&bytes).next().unwrap().unwrap().header();
        let (head, records) = bytes.split_at(payload / 3);
        self.log.append_with(&[header], &[head, records], Some(&self.buffers)).unwrap();
        self.appended.extend(bytes);
    }

    /// The content of the first segment, as another descriptor reads it.
    fn file(&self) -> Vec<u8> {
        let path = self.log.files.path(Offset(0), FileKind::Log);
        let file = self.log.files.disk.open(&path, Open::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        bytes
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_append_reaches_the_file_with_its_sync() {
    let (mut bench, mut follower) = Follower::simulated(1, 1 << 20);
    follower.append(10);
    let small_bytes = follower.appended.len();
    [LARGE, 10, 5000].into_iter().for_each(|payload| follower.append(payload));
    assert_eq!(follower.file().len(), small_bytes, "a small append follows a large one into the buffers");
    assert_eq!(follower.log.written_end(), Offset(0));

    assert_eq!(sync(&mut follower.log, SyncScope::Batches).await, Offset(4));
    assert_eq!(follower.log.written_end(), Offset(4));
    assert_eq!(follower.log.cached_start(), Offset(4));
    let (mut log, _) = bench.crash(follower.log, Crash::PowerLoss, known(0));
    assert_eq!(read_all(&mut log, 0, 4), follower.appended);
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_and_a_read_move_the_buffered_batches_to_the_file() {
    let (_bench, mut follower) = Follower::simulated(2, 1 << 20);
    follower.append(LARGE);
    let mut checkpoint = follower.log.begin_sync(SyncScope::Full).unwrap().unwrap();
    checkpoint.write_files().unwrap();
    assert_eq!(follower.file(), follower.appended);

    let position = follower.appended.len() as u32;
    follower.append(LARGE);
    assert!(follower.log.recent.copied_region(position, 1).is_none(), "the WAL would not read the file");
    assert_eq!(read_all(&mut follower.log, 0, 2), follower.appended);
    assert_eq!(follower.file(), follower.appended);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_is_ahead_of_its_disk_or_short_of_space_uses_the_page_cache() {
    let (_bench, mut follower) = Follower::simulated(3, 1 << 20);
    (0..10).for_each(|_| follower.append(5000));
    assert_eq!(follower.file(), follower.appended);
    assert!((1..=17).contains(&follower.buffers.mapped()), "{}", follower.buffers.mapped());
    sync(&mut follower.log, SyncScope::Batches).await;

    follower.log.health().set_spare_bytes(0);
    follower.append(LARGE);
    assert_eq!(follower.file(), follower.appended);
    follower.buffers.trim();
    follower.buffers.trim();
    assert_eq!(follower.buffers.mapped(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_append_without_free_buffers_follows_the_buffered_ones() {
    let (_bench, mut follower) = Follower::simulated(4, 1 << 20);
    follower.append(LARGE);
    let _others: Vec<_> = std::iter::from_fn(|| follower.buffers.take()).collect();
    follower.append(5000);
    assert_eq!(follower.file(), follower.appended);
}

#[tokio::test(start_paused = true)]
async fn a_crash_keeps_the_synced_batches_and_leaves_a_prefix_of_the_others() {
    for seed in 0..300 {
        let (rng, (mut bench, mut follower)) = (Rng::seeded(seed), Follower::simulated(seed, 12_000));
        let (mut ends, mut job) = (vec![0], None);
        for _ in 0..rng.below(60) {
            match (rng.below(10), job.take()) {
                (0, None) => job = follower.log.begin_sync(SyncScope::Batches).unwrap(),
                (1 | 2, Some(job)) => {
                    job.run().await.unwrap();
                    follower.log.finish_sync(job);
                }
                (3, running) => {
                    ends.truncate(ends.len().saturating_sub(rng.below(4) as usize).max(1));
                    follower.log.truncate_to(Offset(ends.len() as i64 - 1)).unwrap();
                    follower.appended.truncate(*ends.last().unwrap());
                    job = running;
                }
                (_, running) => {
                    follower.append([10, LARGE, 3000][rng.below(3) as usize] + rng.below(9) as usize);
                    ends.push(follower.appended.len());
                    job = running;
                }
            }
        }
        let crash = [Crash::Process, Crash::PowerLossDuringWriteback, Crash::PowerLoss][seed as usize % 3];
        let log = follower.log;
        let kept = if crash == Crash::Process { log.written_end() } else { log.synced_end() };
        // Before the log is dropped, which would write its buffers.
        bench.disk.crash(crash);
        let (mut log, _) = bench.crash(log, crash, known(0));
        let end = log.end_offset();
        assert!(log.unusable().is_none() && end >= kept, "seed {seed}: {log:?}, expected {kept}");
        assert_eq!(read_all(&mut log, 0, end.0), follower.appended[..ends[end.0 as usize]], "seed {seed}");
    }
}

/// On a file system without direct writes, this tests the page cache.
#[tokio::test]
async fn a_real_file_has_exactly_the_appended_bytes() {
    let (_dir, log) = real(LogConfig::default());
    let mut follower = Follower::new(log);
    for payloads in [&[200_001, 7][..], &[4096 * 40 - 61], &[5 << 20, 300_000, 1], &[9], &[1 << 17]] {
        payloads.iter().for_each(|payload| follower.append(*payload));
        sync(&mut follower.log, SyncScope::Batches).await;
        assert!(follower.file() == follower.appended, "{payloads:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_between_a_direct_write_and_its_sync_leaves_a_complete_replica() {
    let mut holes = 0;
    for seed in 0..20 {
        let (mut bench, mut follower) = Follower::simulated(seed, 1 << 20);
        follower.append(LARGE);
        sync(&mut follower.log, SyncScope::Batches).await;
        let acknowledged = follower.appended.clone();
        [10, 5000].into_iter().for_each(|payload| follower.append(payload));
        bench.disk.inject(".log", crate::runtime::simulated::Fault::HangSync, 1);
        assert_eq!(futures_util::FutureExt::now_or_never(sync(&mut follower.log, SyncScope::Batches)), None);
        let options = RecoveryOptions { is_complete: true, ..known(0) };
        let (mut log, report) = bench.crash(follower.log, Crash::PowerLossDuringWriteback, options);
        if report.torn_tail.is_some_and(|tail| tail.position as usize == acknowledged.len()) {
            assert!(!report.may_lack_records, "seed {seed}");
            assert_eq!(read_all(&mut log, 0, 1), acknowledged);
            holes += 1;
        }
    }
    assert!(holes >= 5, "{holes}");
}
