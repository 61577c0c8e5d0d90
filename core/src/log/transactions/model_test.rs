//! Compares the last stable offset and the aborted transactions of a log with those that its batches define, through random
//! changes, power cuts and damaged files.

use std::{error::Error, ops::Range, path::Path, sync::Arc};

use quorate_protocol::{
    batch::{MemoryRecords, patch_position},
    builder::BatchBuilder,
    compression::Codec,
    transaction::{Marker, TransactionResult, TransactionVersion},
};
use uuid::Uuid;

use super::{AbortedTransaction, CHECKPOINT_FILE};
use crate::{
    ids::{DirectoryId, LeaderEpoch, Offset, PartitionId, ProducerId, TopicId},
    log::{
        AppendError, FileCache, Log, LogConfig, LogContext, LogDirState, PageCache, RecoveryOptions,
        SyncScope,
        producer_states::ProducerStates,
        testing::small,
        wal::{Wal, WalOptions},
    },
    runtime::{
        Clock, Disk as _, Moment, Open, Rng, read_file,
        simulated::{Crash, Fault, SimulatedDisk},
    },
};

use Step::{Abort, Commit, Data, Plain};

#[path = "files_test.rs"]
mod files;

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

const DIR: &str = "/data/orders-0";
const PARTITION: PartitionId = PartitionId { topic: TopicId(Uuid::from_u128(7)), index: 0 };

/// A batch with one offset, and its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Plain,
    Data(i64),
    Commit(i64),
    Abort(i64),
}

impl Step {
    fn random(rng: &Rng) -> Self {
        // Rare producers have long transactions.
        let producer = rng.below(1 + rng.below(5)) as i64;
        [Plain, Data(producer), Data(producer), Commit(producer), Abort(producer)][rng.below(5) as usize]
    }

    fn encode(self, offset: i64) -> Vec<u8> {
        let data = BatchBuilder::new(Codec::None.into());
        let mut bytes = match self {
            Plain => data.simple(0, None, Some(&[0; 100])).build_uncompressed(),
            Data(id) => {
                data.producer(ProducerId(id), 0, 0).transactional().simple(0, None, None).build_uncompressed()
            }
            Commit(id) | Abort(id) => {
                let (result, version) =
                    (TransactionResult::from_committed(self == Commit(id)), TransactionVersion::V0);
                Marker { producer: ProducerId(id), producer_epoch: 0, coordinator_epoch: 0, result, version }
                    .batch(0)
            }
        };
        patch_position(&mut bytes, Offset(offset), LeaderEpoch(0)).unwrap();
        bytes
    }
}

/// A log with the calls that its replica and its log directory make.
struct Model {
    disk: SimulatedDisk,
    wal: Wal,
    log: Log,
    producers: ProducerStates,
    high_watermark: Offset,
    checkpoint: RecoveryOptions,
    /// By offset, including deleted ones.
    steps: Vec<Step>,
}

fn open_wal(disk: &SimulatedDisk) -> Fallible<(Wal, LogContext)> {
    let wal = Wal::open(&WalOptions {
        disk: Arc::new(disk.clone()),
        rng: Rng::seeded(disk.operations()),
        dir: "/data".as_ref(),
        directory: DirectoryId::default(),
        bytes_max: 64 << 10,
        page_cache: PageCache::Lost,
        rewrite: false,
        was_clean: false,
        is_expected: true,
        is_checkpointed: &|_, _| true,
    })?;
    let shared = Arc::new(LogDirState { wal: wal.releases.clone(), ..LogDirState::default() });
    let (disk, clock) = (Arc::new(disk.clone()), Clock::simulated(0).0);
    Ok((wal, LogContext { disk, file_cache: FileCache::new(8), clock, shared }))
}

impl Model {
    /// The log has `steps`, all below its recovery point and its high watermark.
    async fn new(seed: u64, config: LogConfig, steps: &[Step]) -> Self {
        let disk = SimulatedDisk::new(Clock::simulated(0).0, Rng::seeded(seed));
        disk.mount("/data".as_ref()).unwrap();
        let (wal, context) = open_wal(&disk).unwrap();
        let log = Log::create(DIR.as_ref(), PARTITION.topic, config, &context);
        let (producers, checkpoint) = (ProducerStates::default(), RecoveryOptions::unknown());
        let high_watermark = Offset(steps.len() as i64);
        let mut model = Self { disk, wal, log, producers, high_watermark, checkpoint, steps: Vec::new() };
        model.wal.write_back.run().await.unwrap();
        steps.chunks(4).for_each(|steps| model.append(steps).unwrap());
        model.snapshot().unwrap();
        model.sync(SyncScope::Full, &[]).await.unwrap();
        model.write_checkpoint().unwrap();
        model
    }

    fn append(&mut self, steps: &[Step]) -> Fallible {
        let end = self.log.end_offset();
        self.steps.splice(end.0 as usize.., steps.iter().copied());
        let bytes: Vec<u8> =
            steps.iter().zip(end.0..).flat_map(|(step, offset)| step.encode(offset)).collect();
        let records = MemoryRecords::parse(&bytes, |_| Ok::<_, AppendError>(()))?;
        if let Some(base) = self.log.append(records.headers(), &[&bytes])?.rolled {
            self.log.write_producer_snapshot(&self.producers, base)?;
        }
        self.log.apply_appended(&mut self.producers, end, &records);
        Ok(())
    }

    fn snapshot(&mut self) -> Fallible {
        Ok(self.log.write_producer_snapshot(&self.producers, self.log.end_offset())?)
    }

    async fn sync(&mut self, scope: SyncScope, meanwhile: &[Step]) -> Fallible {
        let Some(job) = self.log.begin_sync(scope)? else { return Ok(()) };
        job.run().await?;
        meanwhile.iter().try_for_each(|step| self.append(&[*step]))?;
        self.log.finish_sync(job);
        Ok(())
    }

    async fn commit_to_wal(&mut self) -> Fallible {
        let mut writer = self.wal.writer.lock().await;
        let append = writer.number().and_then(|number| self.log.begin_wal_append(number));
        if let Some(point) = append.and_then(|append| writer.add(PARTITION, "orders", &append)) {
            writer.commit().await.map_err(|error| format!("{error:?}"))?;
            self.log.finish_wal_append(point);
        }
        Ok(())
    }

    fn write_checkpoint(&mut self) -> Fallible {
        let recovery_point = self.log.recovery_point_to_checkpoint(self.high_watermark);
        self.checkpoint.recovery_point = Some(recovery_point);
        self.checkpoint.high_watermark = Some(self.high_watermark);
        self.checkpoint.log_start = Some(self.log.local_start());
        Ok(self.log.set_checkpointed(recovery_point, self.high_watermark)?)
    }

    fn truncate(&mut self, end: Offset) -> Fallible {
        self.log.truncate_to(end)?;
        self.producers = self.log.reload_producer_states_at(self.high_watermark)?;
        self.high_watermark = self.high_watermark.min(end);
        Ok(())
    }

    fn recover(&mut self) -> Fallible {
        let (wal, context) = open_wal(&self.disk)?;
        // As the first write-back does: the model cannot follow batches that return from an interrupted truncation.
        self.disk.sync_dir(DIR.as_ref())?;
        self.files(".log").iter().try_for_each(|path| self.disk.open(path, Open::Write)?.sync_now())?;
        self.load(wal, &context)
    }

    fn load(&mut self, wal: Wal, context: &LogContext) -> Fallible {
        let (log, report) = Log::open(DIR.as_ref(), self.log.config, context, self.checkpoint)?;
        assert_eq!(report.damage, None);
        (self.wal, self.log) = (wal, log);
        self.producers = self.log.load_producer_states()?;
        self.high_watermark = self.log.opened_high_watermark.clamp(self.log.local_start(), self.log.end);
        Ok(())
    }

    fn files(&self, suffix: &str) -> Vec<std::path::PathBuf> {
        let names = self.disk.list(DIR.as_ref()).unwrap_or_default().into_iter();
        names.filter(|name| name.ends_with(suffix)).map(|name| Path::new(DIR).join(name)).collect()
    }

    fn damage_file(&self, rng: &Rng) -> Fallible {
        let suffix = [".txnindex", ".txnindex", ".snapshot", CHECKPOINT_FILE][rng.below(4) as usize];
        let paths = self.files(suffix);
        let Some(path) = paths.get(rng.below(paths.len().max(1) as u64) as usize) else { return Ok(()) };
        let file = self.disk.open(path, Open::Write)?;
        match (rng.below(3), file.len()?) {
            (0, length @ 1..) => self.disk.flip_bit(path, rng.below(length), rng.below(8) as u8)?,
            (1, length @ 1..) => file.set_len(rng.below(length) / 34 * 34)?,
            _ => self.disk.remove_file(path)?,
        }
        Ok(())
    }

    async fn random_step(&mut self, rng: &Rng) -> Fallible {
        let (start, end) = (self.log.local_start(), self.log.end);
        let steps: Vec<_> = (0..=rng.below(5)).map(|_| Step::random(rng)).collect();
        match rng.below(60) {
            0..22 => self.append(&steps)?,
            22..30 => self.commit_to_wal().await?,
            30..32 => self.wal.write_back.run().await?,
            32 => self.sync(SyncScope::Batches, &steps).await?,
            33..37 => self.sync(SyncScope::Full, &steps[1..]).await?,
            37..41 => self.snapshot()?,
            41..46 => self.write_checkpoint()?,
            46..53 => {
                self.high_watermark = between(rng, self.high_watermark, end);
                self.producers.advance(self.high_watermark, Moment::default());
            }
            53..55 => self.truncate(between(rng, start.max(self.high_watermark.plus(-10)), end))?,
            55 => _ = self.log.delete_before(between(rng, start, self.high_watermark))?,
            // The leader has deleted more records than this follower has.
            56 if rng.below(4) == 0 => {
                self.high_watermark = end.plus(steps.len() as i64);
                self.steps.splice(end.0 as usize.., steps);
                self.log.truncate_fully_and_start_at(self.high_watermark)?;
                self.producers = self.log.reload_producer_states_at(self.high_watermark)?;
            }
            _ => self.damage_file(rng)?,
        }
        let from = between(rng, self.log.local_start(), self.log.end);
        self.check(from..between(rng, from, self.log.end))
    }

    /// Offset, producer and marker of each transactional record in `range`.
    fn records(&self, range: Range<Offset>) -> impl Iterator<Item = (Offset, i64, Option<Offset>)> {
        (range.start.0..range.end.0).filter_map(|offset| {
            let Data(id) = self.steps[offset as usize] else { return None };
            let is_marker = |at: &i64| [Commit(id), Abort(id)].contains(&self.steps[*at as usize]);
            Some((Offset(offset), id, (offset..self.log.end.0).find(is_marker).map(Offset)))
        })
    }

    fn last_stable(&self, from: Offset, high_watermark: Offset) -> Offset {
        let mut records = self.records(from..high_watermark);
        let unstable = records.find(|(_, _, marker)| marker.is_none_or(|marker| marker >= high_watermark));
        unstable.map_or(high_watermark, |(offset, ..)| offset)
    }

    fn check(&mut self, range: Range<Offset>) -> Fallible {
        for high_watermark in [self.high_watermark, range.end.max(self.high_watermark)] {
            // Deleted records may count or not.
            let bounds = self.last_stable(Offset(0), high_watermark)
                ..=self.last_stable(self.log.local_start(), high_watermark);
            let found = self.producers.last_stable(high_watermark);
            assert!(
                bounds.contains(&found),
                "last stable offset {found} at {high_watermark}, not {bounds:?}"
            );
        }
        let aborted = self.log.aborted_transactions(range.clone())?;
        assert!(aborted.is_empty() || self.log.has_aborted_transactions(range.clone()));
        assert!(aborted.is_sorted_by(|a, b| a.marker < b.marker));
        for entry in &aborted {
            assert!(
                (range.start..self.log.end).contains(&entry.marker) && entry.first < range.end,
                "{entry:?}"
            );
            assert_eq!(self.steps[entry.marker.0 as usize], Abort(entry.producer.0), "{entry:?}");
        }
        for (offset, id, marker) in self.records(range) {
            let covers = |entry: &AbortedTransaction| {
                entry.producer.0 == id && (entry.first..entry.marker).contains(&offset)
            };
            let is_aborted = marker.is_some_and(|marker| self.steps[marker.0 as usize] == Abort(id));
            assert_eq!(aborted.iter().any(covers), is_aborted, "offset {offset} in {aborted:?}");
        }
        Ok(())
    }

    fn check_all(&mut self) {
        self.check(self.log.local_start()..self.log.end).unwrap();
    }
}

fn between(rng: &Rng, low: Offset, high: Offset) -> Offset {
    low.plus(rng.below((high.0 - low.0) as u64 + 1) as i64)
}

async fn run(seed: u64) {
    let (rng, mut model) = (Rng::seeded(seed), Model::new(seed, small(), &[Plain]).await);
    for _ in 0..8 {
        model.disk.cut_power_after(rng.below(150));
        for _ in 0..rng.below(80) {
            if let Err(error) = model.random_step(&rng).await {
                assert!(model.disk.is_without_power(), "{error}");
                break;
            }
        }
        model.disk.crash(
            [Crash::Process, Crash::PowerLoss, Crash::PowerLossDuringWriteback][rng.below(3) as usize],
        );
        if rng.below(4) == 0 {
            model.disk.cut_power_after(rng.below(20));
            assert!(model.recover().is_ok() || model.disk.is_without_power());
            model.disk.crash(Crash::PowerLossDuringWriteback);
        }
        model.recover().unwrap();
        model.check_all();
        // A torn tail resets the high watermark.
        let lower = between(&rng, model.log.local_start(), model.high_watermark);
        assert!(model.producers.last_stable(lower) <= model.last_stable(model.log.local_start(), lower));
    }
}

#[tokio::test(start_paused = true)]
async fn transactions_match_the_batches_through_power_cuts_and_damaged_files() {
    for seed in 0..60 {
        println!("seed {seed}");
        run(seed).await;
    }
}
