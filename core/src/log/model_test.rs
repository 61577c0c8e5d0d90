//! The log against a model: after any sequence of changes, restarts and power cuts it contains the batches that the
//! model lists.

use proptest::prelude::*;

use super::{
    scan::{BatchScanner, SCAN_BYTES},
    testing::{self, Bench, append, batch, block_on, read_all},
    *,
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::simulated::{Crash, Fault},
};

#[derive(Clone, Debug)]
enum Op {
    /// Records and payload size of each batch; whether a new leader epoch starts; a gap before the first offset.
    Append {
        batches: Vec<(i32, usize)>,
        epoch_ends: bool,
        gap: i64,
    },
    /// An append whose write fails.
    FailAppend,
    Sync(SyncScope),
    /// The log directory's checkpoint is written. With `confirmed` false the process dies before it confirms this to
    /// the log.
    WriteCheckpoint {
        confirmed: bool,
    },
    /// A sync that is still running while the log is truncated.
    SyncOvertaken {
        scope: SyncScope,
        cut: prop::sample::Index,
    },
    Truncate(prop::sample::Index),
    TruncateInside(prop::sample::Index),
    TruncateFully {
        ahead: i64,
    },
    DeleteBefore(prop::sample::Index),
    Expire {
        keep_bytes: u64,
    },
    Reopen,
    Crash(Crash),
}

fn crash() -> impl Strategy<Value = Crash> {
    prop_oneof![Just(Crash::Process), Just(Crash::PowerLossDuringWriteback), Just(Crash::PowerLoss)]
}

fn op() -> impl Strategy<Value = Op> {
    let index = || any::<prop::sample::Index>();
    let scope = || prop_oneof![Just(SyncScope::Batches), Just(SyncScope::Full)];
    let batches = prop::collection::vec((1..5_i32, 0..400_usize), 1..4);
    let append = (batches, prop::bool::weighted(0.2), prop_oneof![9 => Just(0_i64), 1 => 1..9_i64]);
    prop_oneof![
        12 => append.prop_map(|(batches, epoch_ends, gap)| Op::Append { batches, epoch_ends, gap }),
        1 => Just(Op::FailAppend),
        4 => scope().prop_map(Op::Sync),
        3 => prop::bool::weighted(0.7).prop_map(|confirmed| Op::WriteCheckpoint { confirmed }),
        1 => (scope(), index()).prop_map(|(scope, cut)| Op::SyncOvertaken { scope, cut }),
        2 => index().prop_map(Op::Truncate),
        1 => index().prop_map(Op::TruncateInside),
        1 => (0..20_i64).prop_map(|ahead| Op::TruncateFully { ahead }),
        1 => index().prop_map(Op::DeleteBefore),
        1 => (0..4000_u64).prop_map(|keep_bytes| Op::Expire { keep_bytes }),
        2 => Just(Op::Reopen),
        3 => crash().prop_map(Op::Crash),
    ]
}

struct Whole {
    base: i64,
    end: i64,
    epoch: i32,
    timestamp: i64,
    bytes: Vec<u8>,
}

struct Model {
    bench: Bench,
    log: Option<Log>,
    batches: Vec<Whole>,
    start: i64,
    end: i64,
    epoch: i32,
    /// The recovery point in the log directory's checkpoint.
    kept: Option<i64>,
    clock: i64,
    /// After a power cut an index may lack entries that recovery does not rebuild.
    power_was_cut: bool,
}

impl Model {
    fn new(seed: u64) -> Self {
        let bench = Bench::new(seed);
        let (log, _) = bench.open(RecoveryOptions::unknown());
        let log = Some(log);
        Self {
            bench,
            log,
            batches: Vec::new(),
            start: 0,
            end: 0,
            epoch: 0,
            kept: None,
            clock: 0,
            power_was_cut: false,
        }
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().unwrap()
    }

    fn border(&self, index: &prop::sample::Index) -> i64 {
        let borders: Vec<i64> = self.batches.iter().map(|batch| batch.base).chain([self.end]).collect();
        borders[index.index(borders.len())].max(self.start)
    }

    fn cut(&mut self, end: i64) {
        self.batches.retain(|batch| batch.end <= end);
        self.end = self.end.min(end);
    }

    fn options(&self) -> RecoveryOptions {
        RecoveryOptions {
            rewrite: false,
            recovery_point: self.kept.map(Offset),
            log_start: Some(Offset(self.start)),
            high_watermark: None,
            first_dirty: None,
            replayed_end: None,
            is_complete: false,
            leader_epoch: None,
            page_cache: PageCache::Kept,
        }
    }

    async fn step(&mut self, op: &Op) {
        match op {
            Op::Append { batches, epoch_ends, gap } => self.append(batches, *epoch_ends, *gap),
            Op::FailAppend => self.fail_append(),
            Op::Sync(scope) => {
                let end = self.end;
                assert_eq!(testing::sync(self.log(), *scope).await, Offset(end));
            }
            Op::WriteCheckpoint { confirmed } => {
                let kept = self.log().recovery_point_to_checkpoint(Offset(0));
                self.kept = Some(kept.0);
                if *confirmed {
                    self.log().set_checkpointed(kept, Offset(0)).unwrap();
                }
            }
            Op::SyncOvertaken { scope, cut } => self.sync_overtaken(*scope, cut).await,
            Op::Truncate(index) => {
                let to = self.border(index);
                self.truncate(to);
            }
            Op::TruncateInside(index) => {
                let base = self.border(index);
                let Some(batch) = self.batches.iter().find(|batch| batch.base == base) else { return };
                self.truncate((batch.end - 1).max(self.start));
            }
            Op::TruncateFully { ahead } => {
                let start = (self.end + ahead - 10).max(0);
                self.log().truncate_fully_and_start_at(Offset(start)).unwrap();
                self.batches.clear();
                (self.start, self.end) = (start, start);
            }
            Op::DeleteBefore(index) => {
                let start = self.border(index);
                self.log().delete_before(Offset(start)).unwrap();
                self.start = start;
            }
            Op::Expire { keep_bytes } => {
                let config = self.bench.config;
                let end = self.end;
                self.log().reconfigure(LogConfig { retention_bytes: Some(*keep_bytes), ..config });
                self.log().delete_old_segments(0, Offset(end)).unwrap();
                self.log().reconfigure(config);
                self.start = self.log().local_start().0;
            }
            Op::Reopen => {
                self.log = None;
                let (log, recovery) = self.bench.open(self.options());
                assert_eq!((recovery.damage, recovery.torn_tail), (None, None));
                assert_eq!(log.end_offset().0, self.end);
                self.log = Some(log);
            }
            Op::Crash(crash) => self.crash(*crash),
        }
    }

    fn fail_append(&mut self) {
        let bytes = batch(self.end, 1, self.epoch, 0, 90);
        self.bench.disk.inject(".log", Fault::FailWrite, 1);
        assert!(matches!(append(self.log(), &[&bytes]), Err(AppendError::Disk(_))));
        self.log().health().forget_lost_writes();
    }

    async fn sync_overtaken(&mut self, scope: SyncScope, cut: &prop::sample::Index) {
        let to = self.border(cut);
        let job = self.log().begin_sync(scope).unwrap();
        if let Some(job) = &job {
            job.run().await.unwrap();
        }
        self.truncate(to);
        if let Some(job) = job {
            let end = self.log().end_offset();
            assert!(self.log().finish_sync(job) <= end);
        }
    }

    fn append(&mut self, batches: &[(i32, usize)], epoch_ends: bool, gap: i64) {
        self.epoch += i32::from(epoch_ends);
        let mut base = self.end + gap;
        let mut parts = Vec::new();
        for (records, payload) in batches {
            self.clock += [7, -3, 11, 0][(base % 4) as usize];
            let bytes = batch(base, *records, self.epoch, self.clock, *payload);
            let end = base + i64::from(*records);
            let whole = Whole { base, end, epoch: self.epoch, timestamp: self.clock, bytes: bytes.clone() };
            self.batches.push(whole);
            parts.push(bytes);
            base = end;
        }
        let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
        let appended = append(self.log(), &parts).unwrap();
        assert_eq!(appended.end.0, base);
        self.end = base;
    }

    fn truncate(&mut self, to: i64) {
        let old_end = self.end;
        let first = self.log().segments[0].base().0;
        let reached = self.log().truncate_to(Offset(to)).unwrap().0;
        if to >= old_end {
            assert_eq!(reached, old_end);
            return;
        }
        self.batches.retain(|batch| batch.end <= to);
        let last = self.batches.last().map_or(first, |batch| batch.end).max(first);
        assert_eq!(reached, last);
        self.end = reached;
        self.start = self.start.min(reached);
    }

    fn crash(&mut self, crash: Crash) {
        let log = self.log.take().unwrap();
        let synced = log.synced_end();
        let options = self.options();
        let (log, recovery) = self.bench.crash(log, crash, options);
        assert_eq!(recovery.damage, None);
        let end = log.end_offset().0;
        assert!(log.end_offset() >= synced, "{} was synced, {end} was found", synced.0);
        assert!(log.synced_end() <= synced.max(log.local_start()));
        self.power_was_cut |= crash != Crash::Process;
        if crash == Crash::Process {
            assert_eq!((end, recovery.torn_tail), (self.end, None));
        }
        assert!(
            end == self.end
                || self.batches.iter().any(|batch| [batch.base, batch.end].contains(&end))
                || end == self.start
        );
        self.cut(end);
        self.end = end;
        self.start = log.local_start().0;
        self.log = Some(log);
    }

    /// Compares offsets, batches, leader epochs, indexes and timestamps with the model.
    fn check(&mut self) {
        let (start, end) = (self.start, self.end);
        let log = self.log.as_mut().unwrap();
        assert!(log.unusable().is_none());
        assert_eq!((log.local_start().0, log.end_offset().0), (start, end));
        let expected: Vec<u8> = self
            .batches
            .iter()
            .filter(|batch| batch.end > start)
            .flat_map(|batch| batch.bytes.clone())
            .collect();
        assert_eq!(read_all(log, start, end), expected);
        let mut epochs = LeaderEpochCache::default();
        for batch in self.batches.iter().filter(|batch| batch.end > start) {
            epochs.assign(LeaderEpoch(batch.epoch), Offset(batch.base.max(start)));
        }
        // The epoch of the log start offset starts there, although after a gap its next batch starts later.
        let mut found = log.epochs().clone();
        let mut listed = epochs.clone();
        found.delete_before(Offset(start));
        listed.delete_before(Offset(start));
        let firsts = (found.entries().first().copied(), listed.entries().first().copied());
        if let (Some(found), Some(listed)) = firsts {
            assert!(found.start <= listed.start);
        }
        let tail = |cache: &LeaderEpochCache| cache.entries().iter().skip(1).copied().collect::<Vec<_>>();
        if found.entries().len() == listed.entries().len() {
            assert_eq!(tail(&found), tail(&listed));
        } else {
            // The epoch before the log start offset has no batch left.
            assert_eq!(found.entries()[1..], *listed.entries());
        }
        check_indexes(log, self.power_was_cut);
        self.check_times();
    }

    fn check_times(&mut self) {
        let start = self.start;
        let listed: Vec<(i64, i64, i64)> = self
            .batches
            .iter()
            .filter(|batch| batch.end > start)
            .map(|batch| (batch.base, batch.end, batch.timestamp))
            .collect();
        let newest = listed.iter().map(|(_, _, timestamp)| *timestamp).max().filter(|newest| *newest >= 0);
        let log = self.log();
        if start == log.segments[0].base().0 {
            assert_eq!(
                log.batch_with_max_timestamp(Offset(0)).unwrap().map(|batch| batch.header.max_timestamp),
                newest
            );
        }
        for wanted in [0, newest.unwrap_or(0) / 2, newest.unwrap_or(0)] {
            let found = log.first_batch_since(wanted).unwrap().map(|batch| batch.header.base_offset.0);
            let expected =
                listed.iter().find(|(_, _, timestamp)| *timestamp >= wanted).map(|(base, _, _)| *base);
            assert_eq!(found, expected, "timestamp {wanted}");
        }
    }
}

/// The offset index must equal one that is built from the first batch. The time index must contain at least those
/// entries, and no invalid one.
fn check_indexes(log: &mut Log, power_was_cut: bool) {
    let (files, config) = (&log.files, &log.config);
    for segment in &mut log.segments {
        if !segment.is_created() {
            continue;
        }
        let (offsets, times) = segment.index_entries(files, config);
        let file = segment.file(files).unwrap();
        assert_eq!(file.len().unwrap(), u64::from(segment.size()));
        let mut scan = BatchScanner::new(&*file, 0, segment.size(), SCAN_BYTES);
        let (mut since, mut largest) = (0, None);
        let (mut expected_offsets, mut expected_times, mut true_times) = (Vec::new(), Vec::new(), Vec::new());
        while let Some((position, header)) = scan.next().unwrap() {
            let offset = segment.relative(header.last_offset()).unwrap();
            if header.max_timestamp >= 0
                && largest.is_none_or(|(timestamp, _)| header.max_timestamp > timestamp)
            {
                largest = Some((header.max_timestamp, offset));
                true_times.push((header.max_timestamp, offset));
            }
            if since > config.index_interval_bytes as usize {
                expected_offsets.push((offset, position));
                expected_times.extend(largest.filter(|largest| expected_times.last() != Some(largest)));
                since = 0;
            }
            since += header.size_bytes;
        }
        let offsets: Vec<(u32, u32)> = offsets.iter().map(|entry| (entry.offset, entry.position)).collect();
        assert_eq!(offsets, expected_offsets);
        let times: Vec<(i64, u32)> = times.iter().map(|entry| (entry.timestamp, entry.offset)).collect();
        assert!(times.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "{times:?}");
        assert!(times.iter().all(|entry| true_times.contains(entry)), "{times:?} of {true_times:?}");
        let all = expected_times.iter().all(|entry| times.contains(entry));
        assert!(all || power_was_cut, "{expected_times:?} in {times:?}");
        let newest = segment.max_timestamp(files, config).unwrap().map(|largest| largest.timestamp);
        assert_eq!(newest, true_times.last().map(|(timestamp, _)| *timestamp));
    }
}

proptest! {
    #[test]
    fn the_log_matches_the_model_after_any_changes_restarts_and_power_cuts(
        seed in any::<u64>(),
        ops in prop::collection::vec(op(), 1..40),
    ) {
        block_on(async {
            let mut model = Model::new(seed);
            for op in &ops {
                model.step(op).await;
                model.check();
            }
        });
    }
}
